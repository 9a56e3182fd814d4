//! Changes of keys that depend on their present values, such as adding to a counter.
//!
//! The slot's primary computes them in the same step in which it appends the result, from the key's newest record, even if that is
//! pending. So nothing can come between reading and writing, and nobody has to try again, however many clients change the key.

use std::fmt;
use std::sync::Arc;

use crate::types::{Bytes, Lsn, Record};

/// The present value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Current<'a> {
    /// The value.
    pub value: &'a [u8],
    /// When it expires, in milliseconds since 1970-01-01 UTC. `None` means never.
    pub expires_at_ms: Option<u64>,
    /// The lsn of its record.
    pub version: Lsn,
}

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewState {
    /// As before. Nothing is written.
    Same,
    /// A value.
    Value {
        /// The value.
        value: Vec<u8>,
        /// When it expires, in milliseconds since 1970-01-01 UTC. `None` means never.
        expires_at_ms: Option<u64>,
    },
    /// No value.
    Absent,
}

/// The result of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    /// The key's new state.
    pub state: NewState,
    /// The reply to the client, in the client's own form.
    pub reply: Vec<u8>,
}

/// Computes the new state of a key, or of several in one slot. It has no side effects, because it may be called more than once for a request.
pub trait Compute: fmt::Debug + Send + Sync {
    /// Returns how many bytes it takes in memory.
    fn byte_len(&self) -> usize;

    /// Returns the new state, and the reply. `current` is `None` if the key has no value.
    fn compute(&self, current: Option<Current<'_>>) -> Updated;

    /// Returns the keys if they are several. All must be in one slot.
    fn keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Returns whether it is a script or a transaction, which may take long even for one key.
    fn is_script(&self) -> bool {
        !self.keys().is_empty()
    }

    /// Returns the new states of [`keys`](Self::keys) in their order, and the reply. `current` has their values.
    fn compute_several(&self, _current: &[Option<Current<'_>>]) -> (Vec<NewState>, Vec<u8>) {
        (Vec::new(), Vec::new())
    }
}

/// A shared [`Compute`]. Two are equal if they are the same object.
#[derive(Clone, Debug)]
pub struct Update(pub Arc<dyn Compute>);

impl PartialEq for Update {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Update {}

impl NewState {
    /// Returns the value and its expiry for a record.
    pub(crate) fn into_record_parts(self) -> (Option<Bytes>, Option<u64>) {
        match self {
            Self::Value { value, expires_at_ms } => (Some(value.into()), expires_at_ms),
            Self::Same | Self::Absent => (None, None),
        }
    }
}

impl Record {
    /// Returns the value as an update sees it.
    pub(crate) fn current(&self) -> Option<Current<'_>> {
        let value = self.value.as_deref()?;
        Some(Current { value, expires_at_ms: self.expires_at_ms, version: self.lsn })
    }
}
