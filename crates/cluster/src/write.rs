//! A client's write, before it has an lsn.

use crate::event::{Condition, Reply, WriteOutcome};
use crate::request_id::RequestId;
use crate::storage::Storage;
use crate::types::Lsn;

/// A write, borrowed from a client's request line.
#[derive(Clone, Copy, Debug)]
pub struct Write<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value. `None` means a delete.
    pub value: Option<&'a [u8]>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
    /// The condition for the write.
    pub condition: Option<Condition>,
    /// The client's id and number, for retries (R24).
    pub request: Option<(u64, u64)>,
}

/// When a write may be answered. The server that the client is connected to decides this (R137).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// When all members have synced the write.
    #[default]
    Synced,
    /// When all members have handed the write to their kernels. This applies only if the write
    /// changes nothing outside the given stored database.
    Relaxed(u8),
}

impl Durability {
    /// Returns the durability of a commit that contains writes with both durabilities.
    #[must_use]
    pub fn shared_with(self, other: Self) -> Self {
        if self == other { self } else { Self::Synced }
    }
}

/// What a write does.
pub(crate) enum Effect {
    /// The write needs a record.
    Writes(WriteOutcome),
    /// The write changes nothing, and its reply reports what is stored.
    Reports(Reply),
}

impl Write<'_> {
    /// Returns the write with a value that expires `ttl_ms` from now.
    #[must_use]
    pub fn with_ttl(self, ttl_ms: u64, storage: &dyn Storage) -> Self {
        Self { expires_at_ms: Some(storage.now_ms().saturating_add(ttl_ms)), ..self }
    }

    pub(crate) fn request_id(&self) -> Option<RequestId> {
        self.request.map(RequestId::from)
    }

    /// Returns what the write does, given `live`: the lsn of the key's live value, or `None` if it
    /// has none.
    pub(crate) fn effect(&self, live: Option<Lsn>) -> Effect {
        let is_met = match self.condition {
            None => self.value.is_some() || live.is_some(),
            Some(Condition::Absent) => live.is_none(),
            Some(Condition::Version(lsn)) => live == Some(lsn),
        };
        match (is_met, self.value, live) {
            (true, Some(_), None) => Effect::Writes(WriteOutcome::Stored),
            (true, Some(_), Some(_)) => Effect::Writes(WriteOutcome::Replaced),
            (true, None, _) => Effect::Writes(WriteOutcome::Deleted),
            (false, ..) if self.condition.is_some() => {
                Effect::Reports(Reply::ConditionFailed(live))
            }
            (false, ..) => Effect::Reports(Reply::Missing),
        }
    }
}
