//! Moves a string into a single page when its deadline changes, and reads it there (R91).
//!
//! A record holds its value together with its deadline, so each new deadline would write the value
//! again. After the move, a new deadline writes only the head. `record_names/single_page.rs`
//! describes the format.
//!
//! Any other change replaces the head. The background sweep then deletes the page (R54).

use record_names::SinglePage;

use crate::failure::Outcome;
use crate::keys::Keys;

/// A string of up to this many bytes stays one record when its deadline changes. Such a record
/// fills about one block of the disk.
pub const RENEWED_LEN_MAX: u16 = 4096;

/// A string longer than this also stays one record, because its page must fit into an atomic batch.
pub const LEN_MAX: usize = 8 << 20;

/// Stores a string in a new page under the key `name`.
pub fn store(
    keys: &mut dyn Keys,
    name: &[u8],
    string: &[u8],
    expires_at_ms: Option<u64>,
) -> Outcome<()> {
    let page = SinglePage { id: keys.new_pages_id(name), len: string.len() };
    // Write the head last. If a script runs out of time before that, no head refers to the page,
    // and the page is dropped.
    keys.put(&page.name(), Some((SinglePage::page_of(string), None)))?;
    if !mutant!("a string's page without an anchor") {
        keys.put(&page.id.anchor(), Some((name.to_vec(), None)))?;
    }
    keys.put(name, Some((page.to_head(), expires_at_ms)))
}

/// Calls `look` with the string in a page, and returns the result. Returns `None` if the page is
/// missing or has another format. The caller must then open the string as a tree, which reports any
/// damage.
pub fn look_at<T>(
    keys: &mut dyn Keys,
    page: SinglePage,
    mut look: impl FnMut(&[u8]) -> T,
) -> Outcome<Option<T>> {
    let mut seen = None;
    // Unlike `read_page`, `read` caches a long value, which a script may read again and again.
    keys.read(&page.name(), &mut |stored| {
        seen = stored.and_then(|stored| page.string_in(stored.value)).map(&mut look);
    })?;
    Ok(seen)
}
