//! A key's value, as commands read and write it.

use record_names::FieldExpiry;

/// The current value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PresentValue<'a> {
    /// The value.
    pub value: &'a [u8],
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` means never.
    pub expires_at_ms: Option<u64>,
}

impl<'a> PresentValue<'a> {
    /// Returns the value that a change has written.
    #[inline]
    pub fn of(written: &'a Written) -> Option<Self> {
        written.as_ref().map(|(value, expires_at_ms)| Self { value, expires_at_ms: *expires_at_ms })
    }

    /// Returns whether the value has not expired at `now_ms`.
    #[inline]
    pub fn is_live_at(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms)
    }

    /// Returns the key's own deadline. The record of a hash may expire earlier, with its last field.
    #[inline]
    pub fn key_deadline_ms(&self) -> Option<u64> {
        let at_ms = self.expires_at_ms?;
        FieldExpiry::in_head(self.value).map_or(Some(at_ms), |expiry| expiry.key_ms)
    }
}

impl PresentValue<'static> {
    /// A placeholder for a value that was not read, because the command only asks whether the value
    /// exists.
    pub const UNSEEN: Self = Self { value: &[], expires_at_ms: None };
}

/// A value with its expiry time, or `None` if the key has no value.
pub type Written = Option<(Vec<u8>, Option<u64>)>;
