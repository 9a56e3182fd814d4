//! What collections need from the command that opens them: its keys, and its settings.

use std::borrow::Cow;

use record_names::{Name, NameBuffer, PagesId, Pinned};

use crate::failure::Outcome;
use crate::value::{PresentValue, Written};

/// Most bytes that a request collects as changes.
pub const CHANGES_LEN_MAX: usize = 512 << 20;

/// The records of a request by their [names](record_names), under the changes that are not written yet.
///
/// A function fails if its record cannot be read or may not be used, or if the request has reached
/// a limit.
pub trait Keys {
    /// Gives a key's value to `look`, even if that has expired.
    fn read(&mut self, name: &[u8], look: &mut dyn FnMut(Option<PresentValue<'_>>)) -> Outcome<()>;

    /// Gives a page's bytes to `look`, if there is such a page.
    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()>;

    /// Says that these pages will probably be read next, in this order.
    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]);

    /// Returns whether a key has a value, without reading it.
    fn has_value(&mut self, name: &[u8], now_ms: u64) -> Outcome<bool>;

    /// Replaces or deletes a record's value, without reading it.
    fn put(&mut self, name: &[u8], written: Written) -> Outcome<()>;

    /// Returns an id for pages of the collection `owner`, which no record has yet.
    fn new_pages_id(&mut self, owner: &[u8]) -> PagesId;

    /// Says that `len` bytes of a string in pages are about to be read or written.
    fn expect_string(&mut self, len: usize) -> Outcome<()>;

    /// Says that the running command now needs `len` bytes of memory.
    fn reserve_for_command(&mut self, len: usize) -> Outcome<()>;

    /// Takes what others may hear of the collection whose head was put last.
    fn note_saved(&mut self, saved: Saved);
}

/// What saving a collection has done, besides the change of its records.
#[derive(Debug)]
pub struct Saved {
    /// The name of its key.
    pub name: Name,
    /// The event of something that the command has done besides its own work.
    pub side_event: Option<&'static str>,
    /// Whether it is a hash from which expired fields were removed.
    pub has_expired_fields: bool,
    /// Whether a blocked client may find something now that it has not found before.
    pub is_ready: bool,
}

/// The time and the database of a command, and the stored forms that its cluster allows (R48).
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Decides all expiry, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The stored number of the database.
    pub database: u8,
    /// The databases that are pinned, which decides the names of their keys (R105).
    pub pinned: Pinned,
    /// Hears whether each key that is opened has a value, if the command counts hits and misses.
    pub note_hit: Option<fn(bool)>,
    /// Most bytes of a leaf.
    pub leaf_len_max: usize,
    /// The bytes of a chunk of a string that moves into pages (R91).
    pub chunk_len: u16,
    /// A removal of so many whole pages leaves them to the sweep (R64).
    pub cut_count_min: u16,
}

impl Settings {
    /// Returns the name under which a key is stored.
    #[inline]
    pub fn name<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        self.pinned.name(self.database, key)
    }

    /// Does the same without an allocation.
    #[inline]
    pub(crate) fn name_in<'k>(&self, key: &'k [u8], buffer: &'k mut NameBuffer) -> &'k [u8] {
        self.pinned.name_in(self.database, key, buffer)
    }
}
