//! Expiry: which server may decide that a value has expired (R76).
//!
//! A write that ran before a value's deadline may renew the value, and commit after the deadline.
//! Only the primary knows of every such write.

use record_names::FieldExpiry;

/// How long after its deadline a value may still be renewed. Merges keep the value for this long,
/// and no client waits this long for a commit.
const RENEWABLE_FOR_MS: u64 = 60_000;

/// Returns whether a value has expired, but so recently that a renewal may still be committed.
#[must_use]
pub fn has_just_expired(expires_at_ms: u64, now_ms: u64) -> bool {
    now_ms.checked_sub(expires_at_ms).is_some_and(|age_ms| age_ms < RENEWABLE_FOR_MS)
}

/// Returns whether a value with this deadline has expired.
pub(crate) fn has_expired(expires_at_ms: Option<u64>, now_ms: u64) -> bool {
    expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms)
}

/// Returns whether a value is the head of a hash that stores an expired field.
pub(crate) fn has_expired_field(value: &[u8], now_ms: u64) -> bool {
    FieldExpiry::in_head(value).is_some_and(|expiry| expiry.first_ms <= now_ms)
}
