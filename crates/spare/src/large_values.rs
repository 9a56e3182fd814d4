//! Decides whether a value that is larger than its pool's limit fits into the spare memory.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::fence;

use crate::{Pool, RUN_FACTOR, RUN_LEN_MIN, SpareMemory};

/// A value that is written needs so many times its bytes, until all copies have it.
const WRITE_FACTOR: usize = 4;

/// All input together has this part of the spare memory at most. That limit covers a value within it.
const INPUT_PART: usize = 6;

/// What a request does with a value, and the value's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeValue {
    /// It arrives in a request, and is copied into a record, the log's buffer and a message.
    Received(usize),
    /// It is read from a file, and copied into a reply.
    Read(usize),
    /// It is read, changed and written again.
    Rewritten(usize),
}

impl LargeValue {
    /// Returns the pool that has counted the value itself.
    fn pool(self) -> Pool {
        if matches!(self, Self::Received(_)) { Pool::Input } else { Pool::Runs }
    }

    /// Returns the memory of the value and all its copies.
    fn needed_len(self) -> usize {
        match self {
            Self::Read(len) => len.saturating_mul(RUN_FACTOR),
            Self::Received(len) | Self::Rewritten(len) => len.saturating_mul(WRITE_FACTOR),
        }
    }
}

/// The memory that is counted for a large value. Dropping it gives that back.
#[derive(Debug)]
pub struct HeldValue {
    spare: &'static SpareMemory,
    len: usize,
}

impl Drop for HeldValue {
    fn drop(&mut self) {
        self.spare.remove(Pool::Values, self.len);
    }
}

impl SpareMemory {
    /// Returns whether a value is so small that the limit of its pool covers it.
    fn covers(&self, value: LargeValue) -> bool {
        match value {
            LargeValue::Received(len) => len <= self.len.load(Relaxed) / INPUT_PART,
            _ => value.needed_len() <= RUN_LEN_MIN * RUN_FACTOR,
        }
    }

    /// Returns the memory that the other pools and the allocator leave for a value.
    fn left_for_value(&self, value: LargeValue) -> usize {
        self.left_by_others(value.pool()).saturating_sub(self.kept_len.load(Relaxed))
    }

    /// Returns whether a value fits beside what the other pools hold now.
    #[must_use]
    pub fn fits_now(&self, value: LargeValue) -> bool {
        self.covers(value) || value.needed_len() <= self.left_for_value(value)
    }

    /// Returns whether a value would fit if no other client held anything.
    #[must_use]
    pub fn fits_alone(&self, value: LargeValue) -> bool {
        let unused = Self::new();
        unused.set_len(self.len.load(Relaxed));
        unused.set_kept_len(self.kept_len.load(Relaxed));
        unused.fits_now(value)
    }

    /// Counts the memory of a value, or returns `None` if it does not fit now.
    #[must_use]
    pub fn hold(&'static self, value: LargeValue) -> Option<HeldValue> {
        if self.covers(value) {
            return Some(HeldValue { spare: self, len: 0 });
        }
        // It is counted before the check, so that two values never take the same memory. The check
        // then only asks whether anything is left.
        let len = value.needed_len().saturating_sub(1);
        self.add(Pool::Values, len);
        fence(SeqCst);
        let held = HeldValue { spare: self, len };
        if self.left_for_value(value) > 0 { Some(held) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn spare_of_96_mib() -> &'static SpareMemory {
        let spare = Box::leak(Box::new(SpareMemory::new()));
        spare.set_len(96 * MIB);
        spare
    }

    #[test]
    fn a_value_fits_with_its_copies_up_to_the_last_byte_r78() {
        let spare = spare_of_96_mib();
        for (value, len_max) in [
            (LargeValue::Received as fn(usize) -> LargeValue, 22 * MIB),
            (LargeValue::Read, 48 * MIB),
            (LargeValue::Rewritten, 24 * MIB),
        ] {
            assert!(spare.fits_alone(value(len_max)) && !spare.fits_alone(value(len_max + 1)));
            assert!(spare.hold(value(len_max + 1)).is_none());
            assert!(spare.hold(value(len_max)).is_some());
        }
        spare.set_kept_len(2);
        assert!(!spare.fits_alone(LargeValue::Read(48 * MIB)));
    }

    #[test]
    fn a_held_value_keeps_other_large_ones_out_and_no_small_one_r78() {
        let spare = spare_of_96_mib();
        let held = spare.hold(LargeValue::Received(22 * MIB));
        let large = LargeValue::Read(RUN_LEN_MIN + 1);
        assert!(spare.hold(large).is_none() && !spare.fits_now(large) && spare.fits_alone(large));
        assert!(spare.hold(LargeValue::Read(RUN_LEN_MIN)).is_some());
        drop(held);
        assert_eq!(spare.held_len(Pool::Values), 0);
        assert!(spare.hold(large).is_some());
    }
}
