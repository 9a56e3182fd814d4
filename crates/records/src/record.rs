//! Records, and the states of a key that a request reads and writes.

use std::sync::Arc;

use bitcask::{Lsn, Request};

/// Reference-counted bytes, which a record's uses in memory share: the write to disk, and the
/// message to each peer.
pub type Bytes = Arc<[u8]>;

/// A record: the entry of a write in its slot's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's position in its slot's order.
    pub lsn: Lsn,
    /// The key. Empty if the record only carries a request id.
    pub key: Bytes,
    /// The value. `None` means a tombstone.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` means never.
    pub expires_at_ms: Option<u64>,
    /// The client's request id, if it must be remembered.
    pub request: Option<Request>,
}

impl Record {
    /// The approximate size of a record besides its key and value: lsn, lengths, request id.
    pub const HEAD_LEN: usize = 48;

    /// Returns a tombstone without a request id.
    #[must_use]
    pub fn tombstone(lsn: Lsn, key: Bytes) -> Self {
        Self { lsn, key, value: None, expires_at_ms: None, request: None }
    }

    /// Returns the record's approximate size in memory and on the network, in bytes.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        Self::HEAD_LEN + self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }

    /// Returns whether the record only carries a request id.
    #[must_use]
    pub fn is_request_only(&self) -> bool {
        self.key.is_empty()
    }
}

/// The facts about a key's newest published record that are kept in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The record's lsn.
    pub lsn: Lsn,
    /// Whether the record is a readable value, rather than a tombstone or an expired value.
    pub is_live: bool,
}

impl Entry {
    /// Returns a key's version, given its newest record. The version of a key without a value is at
    /// least the slot's `horizon`, the lsn below which records may have vanished. That is needed
    /// because after a restart an old tombstone may take the place of a newer one that has vanished
    /// (R45).
    pub fn version(newest: Option<Self>, horizon: impl FnOnce() -> Lsn) -> Lsn {
        match newest {
            Some(it) if it.is_live || mutant!("an old tombstone taken for the last") => it.lsn,
            Some(tombstone) => tombstone.lsn.max(horizon()),
            None => horizon(),
        }
    }
}

/// The current value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Current<'a> {
    /// The value.
    pub value: &'a [u8],
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` means never.
    pub expires_at_ms: Option<u64>,
    /// The lsn of the value's record.
    pub version: Lsn,
}

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewState {
    /// The key is unchanged. Nothing is written.
    Same,
    /// A value.
    Value {
        /// The value.
        value: Vec<u8>,
        /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` means never.
        expires_at_ms: Option<u64>,
    },
    /// No value.
    Absent,
}

impl NewState {
    /// Returns the value with its expiry, if there is one.
    #[must_use]
    pub fn into_value(self) -> Option<(Vec<u8>, Option<u64>)> {
        if let Self::Value { value, expires_at_ms } = self {
            Some((value, expires_at_ms))
        } else {
            None
        }
    }

    /// Returns the value and its expiry for a record.
    #[must_use]
    #[inline]
    pub fn parts(&self) -> (Option<&[u8]>, Option<u64>) {
        match self {
            Self::Value { value, expires_at_ms } => (Some(value), *expires_at_ms),
            Self::Same | Self::Absent => (None, None),
        }
    }
}

impl Record {
    /// Returns the value as an update sees it.
    #[must_use]
    #[inline]
    pub fn current(&self) -> Option<Current<'_>> {
        let value = self.value.as_deref()?;
        Some(Current { value, expires_at_ms: self.expires_at_ms, version: self.lsn })
    }
}
