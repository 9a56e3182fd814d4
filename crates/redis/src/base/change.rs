//! Describes the change that a command makes to a key.
//!
//! A command that changes part of a value describes only that part. So a transaction or a script
//! that changes one value many times copies the value only once.

use bitcask::reserved::PREFIX;
use collections::{PresentValue, Written};
use record_names::{FieldExpiry, is_head};

/// The change that a command makes to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Same,
    Absent,
    Value {
        value: Vec<u8>,
        expires_at_ms: Option<u64>,
    },
    /// Changes part of the current value. Valid only for a key that has a value.
    Edit(ValueEdit),
    /// The command changed nothing and wrote no reply, because the string is stored in pages or
    /// must be moved into pages (R91).
    NeedsPages,
}

/// A change to a part of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValueEdit {
    /// The value's new length. A value that grows is padded with zeros.
    pub(crate) len: usize,
    /// The offset at which `bytes` are written. They end within `len`.
    offset: usize,
    pub(crate) bytes: Vec<u8>,
    expires_at_ms: Option<u64>,
}

impl Change {
    /// Returns the change that writes `bytes` at `offset` and keeps the expiry.
    pub(crate) fn patch(current: Option<PresentValue<'_>>, offset: usize, bytes: &[u8]) -> Self {
        let end = offset + bytes.len();
        let Some(PresentValue { value, expires_at_ms }) = current else {
            let mut value = vec![0; end];
            value.split_at_mut(offset).1.copy_from_slice(bytes);
            return Self::Value { value, expires_at_ms: None };
        };
        Self::Edit(ValueEdit {
            len: end.max(value.len()),
            offset,
            bytes: bytes.to_vec(),
            expires_at_ms,
        })
    }

    /// Returns the change that sets a value's expiry.
    pub(crate) fn expiry(current: PresentValue<'_>, expires_at_ms: Option<u64>) -> Self {
        if let Some(old) = FieldExpiry::in_head(current.value) {
            let new = FieldExpiry { key_ms: expires_at_ms, ..old };
            let bytes = new.to_bytes();
            let len = current.value.len();
            let offset = len - bytes.len();
            return Self::Edit(ValueEdit { len, offset, bytes, expires_at_ms: new.record_ms() });
        }
        Self::Edit(ValueEdit {
            len: current.value.len(),
            offset: 0,
            bytes: Vec::new(),
            expires_at_ms,
        })
    }

    /// Returns the new expiry of `value`, if the change leaves its bytes as they are.
    pub(crate) fn as_expiry_of(&self, value: &[u8]) -> Option<Option<u64>> {
        let Self::Edit(edit) = self else { return None };
        (edit.bytes.is_empty() && edit.len == value.len()).then_some(edit.expires_at_ms)
    }

    /// Converts a change to a whole string into a change to the head (the record under the key's
    /// own name) of a string that is stored in pages. An edit may change only the expiry.
    pub(crate) fn for_head(self, head: Option<PresentValue<'_>>) -> Self {
        let (Self::Edit(edit), Some(head)) = (&self, head) else { return self };
        assert!(edit.bytes.is_empty(), "a command that edits bytes has a function for parts");
        Self::expiry(head, edit.expires_at_ms)
    }

    /// Returns whether this change writes a string that would be mistaken for the head of a
    /// collection (R51).
    pub(crate) fn makes_a_head(&self, current: Option<PresentValue<'_>>) -> bool {
        match self {
            Self::Value { value, .. } => is_head(value),
            Self::Edit(ValueEdit { offset, bytes, .. })
                if *offset < PREFIX.len() && !bytes.is_empty() =>
            {
                let old = current.map_or(&[][..], |current| current.value);
                let new = |at: usize| at.checked_sub(*offset).and_then(|at| bytes.get(at));
                let byte = |at| new(at).or(old.get(at));
                PREFIX.iter().enumerate().all(|(at, reserved)| byte(at) == Some(reserved))
            }
            Self::Same | Self::Absent | Self::Edit(_) | Self::NeedsPages => false,
        }
    }

    /// Converts an edit of `current` into a change that holds the whole new value. Other changes
    /// are returned as they are.
    pub(crate) fn into_whole(self, current: Option<PresentValue<'_>>) -> Self {
        let Self::Edit(edit) = self else { return self };
        let mut value = Vec::with_capacity(edit.len);
        value.extend_from_slice(current.map_or(&[], |current| current.value));
        let mut written = (value, None);
        edit.apply(&mut written);
        Self::Value { value: written.0, expires_at_ms: written.1 }
    }

    /// Returns what to write to a key whose value is `current`; `None` if nothing changes.
    pub(crate) fn into_written(self, current: Option<PresentValue<'_>>) -> Option<Written> {
        match self.into_whole(current) {
            Self::Same => None,
            Self::Absent => Some(None),
            Self::Value { value, expires_at_ms } => Some(Some((value, expires_at_ms))),
            Self::Edit(_) => unreachable!("it was made whole"),
            Self::NeedsPages => unreachable!("the command runs again"),
        }
    }
}

impl ValueEdit {
    /// Changes a value in place.
    pub(crate) fn apply(&self, (value, expires_at_ms): &mut (Vec<u8>, Option<u64>)) {
        value.resize(self.len, 0);
        if let Some(place) = value.get_mut(self.offset..self.offset + self.bytes.len()) {
            place.copy_from_slice(&self.bytes);
        }
        *expires_at_ms = self.expires_at_ms;
    }

    /// Returns the edit that undoes this edit.
    pub(crate) fn inverse(&self, (value, expires_at_ms): &(Vec<u8>, Option<u64>)) -> Self {
        let offset = self.offset.min(value.len());
        let old = value.split_at(offset).1;
        let bytes = old.get(..self.bytes.len()).unwrap_or(old).to_vec();
        Self { len: value.len(), offset, bytes, expires_at_ms: *expires_at_ms }
    }
}
