//! Moves a string into a single page when its deadline changes, and reads it there (R91).
//!
//! A record holds its value with its deadline, so each new deadline would write the value again.
//! After the move it writes only the head. `record_names/single_page.rs` has the bytes.
//!
//! Any other change replaces the head, and leaves the page to the sweep (R54).

use record_names::SinglePage;

use crate::failure::Outcome;
use crate::keys::Keys;

/// A string of up to so many bytes stays one record, which fills about one block of the disk.
pub const RENEWED_LEN_MAX: u16 = 4096;

/// A longer string stays one record too, because its page must fit into an atomic batch.
pub const LEN_MAX: usize = 8 << 20;

/// Gives the key `name` a string in a new page.
pub fn store(
    keys: &mut dyn Keys,
    name: &[u8],
    string: &[u8],
    expires_at_ms: Option<u64>,
) -> Outcome<()> {
    let page = SinglePage { id: keys.new_pages_id(name), len: string.len() };
    // The head comes last. If a script's time ends before, no head names the page, and it is dropped.
    keys.put(&page.name(), Some((SinglePage::page_of(string), None)))?;
    if !mutant!("a string's page without an anchor") {
        keys.put(&page.id.anchor(), Some((name.to_vec(), None)))?;
    }
    keys.put(name, Some((page.to_head(), expires_at_ms)))
}

/// Returns what `look` makes of the string in a page. `None`: the page is missing or has another
/// form, so the string must be opened as a tree, which reports any damage.
pub fn look_at<T>(
    keys: &mut dyn Keys,
    page: SinglePage,
    mut look: impl FnMut(&[u8]) -> T,
) -> Outcome<Option<T>> {
    let mut seen = None;
    // Unlike `read_page`, this keeps a long value that a script reads again and again.
    keys.read(&page.name(), &mut |stored| {
        seen = stored.and_then(|stored| page.string_in(stored.value)).map(&mut look);
    })?;
    Ok(seen)
}
