//! Counts the keys, disk bytes and memory that a set of records uses.

use super::{ENTRY_LEN, INDEX_ENTRY_LEN};
use crate::keydir::entry::Entry;

/// The keys, disk bytes and memory that a database's values use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of keys that have a value. An expired key counts until it is removed.
    pub key_count: u64,
    /// The disk bytes of the keys' records and pages.
    pub len: u64,
    /// The keydir memory for the keys and their pages, in bytes.
    pub memory_len: u64,
    /// The number of keys with a time to live.
    pub expiring_count: u64,
    /// The part of `len` that belongs to keys with a time to live.
    pub expiring_len: u64,
    /// The part of `memory_len` that belongs to keys with a time to live.
    pub expiring_memory_len: u64,
}

impl Usage {
    /// Returns the usage of one record, as if it never expired.
    pub(super) fn of(entry: &Entry, key: &[u8]) -> Self {
        Self {
            key_count: entry.is_users().into(),
            len: entry.live_len(),
            memory_len: (ENTRY_LEN + INDEX_ENTRY_LEN + key.len()) as u64,
            ..Self::default()
        }
    }

    /// Returns this usage, counted entirely as expiring if `is_expiring`.
    pub(super) fn expiring_if(self, is_expiring: bool) -> Self {
        if !is_expiring {
            return self;
        }
        let Self { key_count, len, memory_len, .. } = self;
        Self {
            expiring_count: key_count,
            expiring_len: len,
            expiring_memory_len: memory_len,
            ..self
        }
    }

    /// Returns the fraction `part / all` of this usage, assuming pages of equal size.
    pub(super) fn share(self, part: u64, all: u64) -> Self {
        if part >= all {
            return self;
        }
        let of = |len: u64| u64::try_from(u128::from(len) * u128::from(part) / u128::from(all));
        let [len, memory_len] = [self.len, self.memory_len].map(|len| of(len).unwrap_or(len));
        Self { len, memory_len, ..self }
    }

    pub(in crate::keydir) fn add(&mut self, other: Self) {
        self.key_count += other.key_count;
        self.len += other.len;
        self.memory_len += other.memory_len;
        self.expiring_count += other.expiring_count;
        self.expiring_len += other.expiring_len;
        self.expiring_memory_len += other.expiring_memory_len;
    }

    pub(in crate::keydir) fn subtract(&mut self, other: Self) {
        self.key_count -= other.key_count;
        self.len -= other.len;
        self.memory_len -= other.memory_len;
        self.expiring_count -= other.expiring_count;
        self.expiring_len -= other.expiring_len;
        self.expiring_memory_len -= other.expiring_memory_len;
    }
}
