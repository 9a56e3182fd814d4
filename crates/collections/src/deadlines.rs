//! The expiry of hash fields (R73).
//!
//! A hash's second tree has two entries for each expiring field, and is empty otherwise:
//!
//! | key | value |
//! |---|---|
//! | 0, the deadline in 6 bytes, the [hashed] field | none |
//! | 1, the hashed field | the deadline |
//!
//! An expired field stays in both trees until a write or the background sweep removes it, and reads
//! skip it. Expired fields come first in the second tree, so one search counts them. While the head
//! (the record under the hash's key) says that no field has expired, reads of values skip the
//! second tree.

use record_names::FieldExpiry;

use super::collection::{Collection, Kind};
use super::members::{ORDER_LEN, hashed, number_in, order_of, parts};

const BY_DEADLINE: u8 = 0;
const BY_FIELD: u8 = 1;

/// A write removes this many expired fields, and one more for each deadline that it sets. So
/// expired fields cannot pile up in a hash that is in use.
const REMOVED_PER_WRITE_COUNT: usize = 4;

/// A removal of expired fields stops after this many bytes, because it reads their values.
const REMOVED_LEN_MAX: usize = 256 << 10;

/// The state of the expiring fields of an open hash.
#[derive(Default)]
pub(crate) struct Deadlines {
    now_ms: u64,
    /// Whether the head's earliest deadline has passed.
    is_due: bool,
    /// The number of stored fields that have expired.
    expired_count: usize,
    /// The number of deadlines that this command has set.
    set_count: usize,
    /// Whether this command has already run its removal of expired fields.
    was_swept: bool,
    /// Whether this command has removed an expired field.
    pub(crate) has_removed_expired: bool,
}

impl Deadlines {
    /// Returns the state of a collection that is opened at `now_ms`, before its expired fields are
    /// [counted](Collection::count_expired).
    #[inline]
    pub(crate) fn at(now_ms: u64, expiry: Option<FieldExpiry>) -> Self {
        let is_due = expiry.is_some_and(|expiry| expiry.first_ms <= now_ms);
        Self { now_ms, is_due, ..Self::default() }
    }
}

fn by_deadline(at_ms: u64, field: &[u8]) -> Vec<u8> {
    [&[BY_DEADLINE][..], &order_of(at_ms), &hashed(field)].concat()
}

fn by_field(field: &[u8]) -> Vec<u8> {
    [&[BY_FIELD][..], &hashed(field)].concat()
}

impl Collection<'_> {
    /// The latest allowed deadline of a field, as in Redis.
    pub const DEADLINE_MS_MAX: u64 = (1 << 46) - 1;

    /// Counts the expired fields of a collection whose head has just been read. This may read
    /// pages.
    #[inline]
    pub(crate) fn count_expired(&mut self) {
        if self.deadlines.is_due {
            let next = order_of(self.deadlines.now_ms.min(Self::DEADLINE_MS_MAX) + 1);
            self.deadlines.expired_count =
                self.second.find(&[&[BY_DEADLINE][..], &next].concat()).0;
        }
    }

    /// Returns how many entries of the main tree are expired fields.
    #[inline]
    pub fn expired_count(&self) -> usize {
        self.deadlines.expired_count
    }

    fn expiring_count(&self) -> usize {
        if self.kind == Kind::Hash { self.second.len() / 2 } else { 0 }
    }

    /// Returns a stored field's deadline in Unix milliseconds, even if it has passed.
    pub fn deadline_of(&self, field: &[u8]) -> Option<u64> {
        if self.expiring_count() == 0 {
            return None;
        }
        self.second.find(&by_field(field)).1.map(|deadline| number_in(&deadline))
    }

    /// Returns whether a member is a field that is stored, but has expired.
    #[inline]
    pub fn has_expired(&self, member: &[u8]) -> bool {
        self.expired_count() > 0
            && self.deadline_of(member).is_some_and(|at_ms| at_ms <= self.deadlines.now_ms)
    }

    /// Returns whether the entry at a position of the main tree is an expired field.
    pub fn has_expired_at(&self, index: usize) -> bool {
        self.expired_count() > 0
            && self
                .main
                .at(index)
                .is_some_and(|(key, _)| self.has_expired(parts(&key, ORDER_LEN).1))
    }

    /// Sets a live field's deadline, capped at `DEADLINE_MS_MAX`. A deadline in the past removes
    /// the field.
    pub fn set_deadline(&mut self, field: &[u8], at_ms: u64) {
        let at_ms = at_ms.min(Self::DEADLINE_MS_MAX);
        if at_ms <= self.deadlines.now_ms {
            self.remove_member(field);
            return;
        }
        if let Some(old) = self.second.put(&by_field(field), &order_of(at_ms)) {
            self.second.remove(&by_deadline(number_in(&old), field));
        }
        self.second.put(&by_deadline(at_ms, field), &[]);
        self.deadlines.set_count += 1;
    }

    /// Removes a live field's deadline, and returns whether it had one.
    pub fn clear_deadline(&mut self, field: &[u8]) -> bool {
        if self.expiring_count() == 0 {
            return false;
        }
        let Some(old) = self.second.remove(&by_field(field)) else { return false };
        self.second.remove(&by_deadline(number_in(&old), field));
        true
    }

    /// Returns the earliest deadline that has not passed.
    #[inline]
    pub fn next_deadline(&self) -> Option<u64> {
        self.deadline_at(self.expired_count()).map(|(at_ms, _)| at_ms)
    }

    /// Returns a deadline and its field, by its position among all deadlines.
    fn deadline_at(&self, index: usize) -> Option<(u64, Vec<u8>)> {
        let (key, _) = self.second.at(index)?;
        let (deadline, field) = parts(key.strip_prefix(&[BY_DEADLINE])?, ORDER_LEN);
        Some((number_in(deadline), parts(field, ORDER_LEN).1.to_vec()))
    }

    /// Removes an expired field from both trees, and returns the bytes of its name and value.
    pub(crate) fn discard_expired(&mut self, field: &[u8]) -> usize {
        self.clear_deadline(field);
        self.deadlines.expired_count -= 1;
        self.deadlines.has_removed_expired = true;
        let value = self.key_of(field).and_then(|key| self.main.remove(&key));
        field.len() + value.map_or(0, |value| value.len())
    }

    /// Removes up to `count_max` expired fields, the oldest first.
    pub fn remove_expired(&mut self, count_max: usize) {
        self.deadlines.was_swept = true;
        let mut len = 0;
        for _ in 0..count_max.min(self.expired_count()) {
            let Some((_, field)) = self.deadline_at(0) else { return };
            len += self.discard_expired(&field);
            if len >= REMOVED_LEN_MAX {
                return;
            }
        }
    }

    /// Removes a few expired fields, as every command that changes the hash does.
    #[inline]
    pub(crate) fn remove_some_expired(&mut self) {
        if !self.deadlines.was_swept && self.expired_count() > 0 {
            self.remove_expired(REMOVED_PER_WRITE_COUNT + self.deadlines.set_count);
        }
    }

    /// Returns the summary of expiring fields that the head must store, given that the key expires
    /// at `key_ms`.
    #[inline]
    pub(crate) fn field_expiry(&self, key_ms: Option<u64>) -> Option<FieldExpiry> {
        let count = self.expiring_count();
        if count == 0 {
            return None;
        }
        let (first_ms, _) = self.deadline_at(0)?;
        let last = if count == self.main.len() { self.deadline_at(count - 1) } else { None };
        Some(FieldExpiry { first_ms, last_ms: last.map(|(at_ms, _)| at_ms), key_ms })
    }
}
