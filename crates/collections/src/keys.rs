//! What collections need from the command that opens them: its keys, and its settings.

use std::borrow::Cow;

use record_names::{Name, NameBuffer, PagesId, Pinned};

use crate::failure::Outcome;
use crate::value::{PresentValue, Written};

/// The maximum bytes of changes that one request may collect.
pub const CHANGES_LEN_MAX: usize = 512 << 20;

/// Access to a request's records by their [names](record_names). Reads see the request's own
/// changes that are not written yet.
///
/// A function fails if its record cannot be read or may not be used, or if the request has reached
/// a limit.
pub trait Keys {
    /// Calls `look` with a key's value, even if the value has expired.
    fn read(&mut self, name: &[u8], look: &mut dyn FnMut(Option<PresentValue<'_>>)) -> Outcome<()>;

    /// Calls `look` with a page's bytes, if the page exists.
    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()>;

    /// Hints that these pages will probably be read next, in this order.
    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]);

    /// Returns whether a key has a value, without reading it.
    fn has_value(&mut self, name: &[u8], now_ms: u64) -> Outcome<bool>;

    /// Replaces or deletes a record's value, without reading it.
    fn put(&mut self, name: &[u8], written: Written) -> Outcome<()>;

    /// Returns an unused id for the pages of the collection `owner`.
    fn new_pages_id(&mut self, owner: &[u8]) -> PagesId;

    /// Announces that `len` bytes of a paged string are about to be read or written.
    fn expect_string(&mut self, len: usize) -> Outcome<()>;

    /// Announces that the running command now needs `len` bytes of memory.
    fn reserve_for_command(&mut self, len: usize) -> Outcome<()>;

    /// Reports the effects of saving the collection whose head was put last. Subscribers and
    /// blocked clients may need to hear of them.
    fn note_saved(&mut self, saved: Saved);
}

/// The effects of saving a collection, besides the change of its records.
#[derive(Debug)]
pub struct Saved {
    /// The stored name of the collection's key.
    pub name: Name,
    /// The keyspace event for a side effect of the command, if it has one.
    pub side_event: Option<&'static str>,
    /// Whether the collection is a hash from which expired fields were removed.
    pub has_expired_fields: bool,
    /// Whether the change may give a blocked client something that it could not find before.
    pub is_ready: bool,
}

/// The time and the database of a command, and the storage formats that its cluster allows (R48).
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The time that decides all expiry, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The stored number of the database.
    pub database: u8,
    /// The databases that are pinned, which decides the names of their keys (R105).
    pub pinned: Pinned,
    /// If the command counts hits and misses, this is called for each opened key with whether the
    /// key has a value.
    pub note_hit: Option<fn(bool)>,
    /// The maximum size of a leaf in bytes.
    pub leaf_len_max: usize,
    /// The chunk size in bytes for a string that moves into pages (R91).
    pub chunk_len: u16,
    /// A removal of at least this many whole pages leaves their deletion to the background sweep
    /// (R64).
    pub cut_count_min: u16,
}

impl Settings {
    /// Returns the name under which a key is stored.
    #[inline]
    pub fn name<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        self.pinned.name(self.database, key)
    }

    /// Like `name`, but builds the name in `buffer` to avoid an allocation.
    #[inline]
    pub(crate) fn name_in<'k>(&self, key: &'k [u8], buffer: &'k mut NameBuffer) -> &'k [u8] {
        self.pinned.name_in(self.database, key, buffer)
    }
}
