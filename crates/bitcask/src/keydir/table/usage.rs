//! What some records take.

use super::{ENTRY_LEN, INDEX_ENTRY_LEN};
use crate::keydir::entry::Entry;

/// What the values of a database take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The keys that have a value. One that has expired counts until it is removed.
    pub key_count: u64,
    /// The bytes of their records and pages.
    pub len: u64,
    /// The bytes of memory for both.
    pub memory_len: u64,
    /// The keys with a time to live.
    pub expiring_count: u64,
    /// Their part of `len`.
    pub expiring_len: u64,
    /// Their part of `memory_len`.
    pub expiring_memory_len: u64,
}

impl Usage {
    /// Returns what one record takes, as if it never expired.
    pub(super) fn of(entry: &Entry, key: &[u8]) -> Self {
        Self {
            key_count: entry.is_users().into(),
            len: entry.live_len(),
            memory_len: (ENTRY_LEN + INDEX_ENTRY_LEN + key.len()) as u64,
            ..Self::default()
        }
    }

    /// Returns the same, with all of it expiring if `is_expiring`.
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

    /// Returns what `part` of `all` equal pages take.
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
