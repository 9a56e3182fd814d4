//! Admission control for large values: decides whether a value still fits into the spare memory,
//! although it exceeds the limit of its *pool*, the account for one kind of client memory.
//!
//! The pools' counts alone cannot decide that. The allocator keeps the memory of deleted keys and
//! of finished scripts in fragments, which no large value can use. So the size of the process is
//! measured too.
//!
//! The server that executes a Redis command makes the decision. It never refuses a retry from
//! another server, because a write that is already committed would then get `OOM` (R78).

use std::fmt::Debug;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::fence;

use crate::{Pool, RUN_FACTOR, RUN_LEN_MIN, SpareMemory};

/// A value that is being written needs this many times its size, until all copies have received it.
const WRITE_FACTOR: usize = 4;

/// All input together is limited to the spare memory divided by this. A value within that limit
/// needs no further accounting.
const INPUT_PART: usize = 6;

/// The margin that a large value leaves for the growth of other requests is at most the spare
/// memory divided by this.
const MARGIN_PART: usize = 6;

/// Measures the memory of the process.
pub trait ProcessGauge: Debug + Send + Sync {
    /// Returns by how many bytes the process can grow now before it reaches its limit.
    fn unused_len(&self) -> usize;
}

/// What a request does with a value, and the value's size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeValue {
    /// The value arrives in a request, and is copied into a record, the log's buffer and a message.
    Received(usize),
    /// The value is read from a file, and copied into a reply.
    Read(usize),
    /// The value is read, changed and written again.
    Rewritten(usize),
}

impl LargeValue {
    /// Returns the pool in which the value itself is already counted.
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

    /// Returns whether the value and its copies fit into the memory that any run may always use.
    fn is_small(self) -> bool {
        self.needed_len() <= RUN_LEN_MIN * RUN_FACTOR
    }
}

/// A guard for the memory that is counted for a large value. Dropping it releases that memory.
#[derive(Debug)]
pub struct HeldValue {
    spare: &'static SpareMemory,
    /// The bytes that are counted in `Pool::Values`.
    len: usize,
    promised_len: usize,
}

impl Drop for HeldValue {
    fn drop(&mut self) {
        self.spare.remove(Pool::Values, self.len);
        self.spare.promised_len.fetch_sub(self.promised_len, Relaxed);
    }
}

impl SpareMemory {
    /// Returns whether a value is so small that the limit of its pool covers it.
    fn covers(&self, value: LargeValue) -> bool {
        match value {
            LargeValue::Received(len) => len <= self.len.load(Relaxed) / INPUT_PART,
            _ => value.is_small(),
        }
    }

    /// Returns by how much a value's copies make the process grow.
    fn missing_len(&self, value: LargeValue) -> usize {
        let is_standalone = self.is_standalone.load(Relaxed);
        let copy_count = if is_standalone { WRITE_FACTOR - 1 } else { WRITE_FACTOR };
        match value {
            LargeValue::Read(_) => value.needed_len(),
            // One copy fewer is missing, because the request already holds one.
            LargeValue::Received(len) => len.saturating_mul(copy_count - 1),
            LargeValue::Rewritten(len) => len.saturating_mul(copy_count),
        }
    }

    /// Returns whether the process can grow by `len` bytes.
    fn can_grow_by(&self, len: usize) -> bool {
        self.process.get().is_none_or(|gauge| len <= gauge.unused_len())
    }

    /// Returns the margin for what other requests may add to the process while a value is copied:
    /// as much as they hold now. So on a quiet server a value can use all the memory that is left.
    fn margin_len(&self, value: LargeValue) -> usize {
        let others = Pool::ALL.into_iter().filter(|it| ![value.pool(), Pool::Values].contains(it));
        let others_len: usize = others.map(|pool| self.held_len(pool)).sum();
        others_len.min(self.len.load(Relaxed) / MARGIN_PART)
    }

    /// Returns whether a value fits, given that the other pools leave `left_len` bytes.
    fn fits_into(&self, value: LargeValue, left_len: usize) -> bool {
        self.covers(value)
            || (value.needed_len() <= left_len && self.can_grow_by(self.missing_len(value)))
    }

    /// Returns whether a value fits beside what the other pools hold now.
    #[must_use]
    pub fn fits_now(&self, value: LargeValue) -> bool {
        self.fits_into(value, self.left_by_others(value.pool()))
    }

    /// Returns whether a value would fit if all other pools were empty.
    #[must_use]
    pub fn fits_alone(&self, value: LargeValue) -> bool {
        let unused = Self::new();
        unused.set_len(self.len.load(Relaxed));
        self.fits_into(value, unused.left_by_others(value.pool()))
    }

    /// Counts the memory of a value, or returns `None` if it does not fit now.
    #[must_use]
    pub fn hold(&'static self, value: LargeValue) -> Option<HeldValue> {
        if value.is_small() {
            return Some(HeldValue { spare: self, len: 0, promised_len: 0 });
        }
        // Count the value before the checks, so that two values never take the same memory. The
        // check of the pools then only asks whether anything is left.
        let is_covered = self.covers(value);
        let len = if is_covered { 0 } else { value.needed_len() - 1 };
        let promised_len = self.missing_len(value);
        self.add(Pool::Values, len);
        let others_promised_len = self.promised_len.fetch_add(promised_len, Relaxed);
        fence(SeqCst);
        let held = HeldValue { spare: self, len, promised_len };
        let fits_pools = is_covered || self.left_by_others(value.pool()) > 0;
        let growth_len = promised_len + others_promised_len + self.margin_len(value);
        if fits_pools && self.can_grow_by(growth_len) { Some(held) } else { None }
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
    }

    #[derive(Debug)]
    struct Unused(usize);

    impl ProcessGauge for Unused {
        fn unused_len(&self) -> usize {
            self.0
        }
    }

    #[test]
    fn memory_that_the_allocator_keeps_is_not_available_to_a_large_value_r78() {
        let spare = spare_of_96_mib();
        spare.set_gauge(Unused(60 * MIB));
        for (value, len_max) in [
            (LargeValue::Received as fn(usize) -> LargeValue, 20 * MIB),
            (LargeValue::Read, 30 * MIB),
            (LargeValue::Rewritten, 15 * MIB),
        ] {
            for (len, fits) in [(len_max, true), (len_max + 1, false)] {
                assert_eq!(spare.fits_alone(value(len)), fits);
                assert_eq!(spare.fits_now(value(len)), fits);
                assert_eq!(spare.hold(value(len)).is_some(), fits);
            }
        }

        // The held value's copies must count, because they may not exist yet when the process is
        // measured for the next value.
        let held = spare.hold(LargeValue::Received(10 * MIB));
        assert!(held.is_some() && spare.hold(LargeValue::Read(15 * MIB)).is_some());
        assert!(spare.hold(LargeValue::Read(15 * MIB + 1)).is_none());
        drop(held);

        for (others_len, len_max) in [(2 * MIB, 29 * MIB), (20 * MIB, 22 * MIB)] {
            spare.add(Pool::Scripts, others_len);
            assert!(spare.hold(LargeValue::Read(len_max)).is_some());
            assert!(spare.hold(LargeValue::Read(len_max + 1)).is_none());
            spare.remove(Pool::Scripts, others_len);
        }

        spare.note_standalone();
        assert!(spare.hold(LargeValue::Rewritten(20 * MIB)).is_some());
        assert!(spare.hold(LargeValue::Rewritten(20 * MIB + 1)).is_none());

        let at_limit = spare_of_96_mib();
        at_limit.set_gauge(Unused(0));
        assert!(at_limit.hold(LargeValue::Read(RUN_LEN_MIN)).is_some());
        assert!(at_limit.hold(LargeValue::Received(2 * MIB)).is_some());
        // This value is within the limit of all input, but is refused, because that limit ignores
        // the memory that the allocator keeps.
        assert!(at_limit.hold(LargeValue::Received(2 * MIB + 1)).is_none());
    }

    #[test]
    fn a_held_value_blocks_other_large_values_but_not_small_ones_r78() {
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
