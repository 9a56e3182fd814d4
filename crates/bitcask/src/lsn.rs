//! Log sequence numbers (lsns), which order the records of a slot.

use std::fmt;

/// A log sequence number: a record's position in the order of its slot. The caller assigns it.
///
/// The high 24 bits are an epoch, the low 40 a counter. To the store it is one number: of two records with the same key, **the one
/// with the higher lsn wins** (R1), in whatever order they arrive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

impl Lsn {
    const COUNTER_BITS: u32 = 40;
    /// The largest epoch: 24 bits.
    pub const EPOCH_MAX: u32 = (1 << (64 - Self::COUNTER_BITS)) - 1;
    /// The largest counter: 40 bits.
    pub const COUNTER_MAX: u64 = (1 << Self::COUNTER_BITS) - 1;

    /// Returns the lsn of `counter` in `epoch`.
    ///
    /// # Panics
    /// If `epoch` or `counter` is out of range. Such an lsn would sort incorrectly, and would stay
    /// in the files.
    #[must_use]
    pub fn new(epoch: u32, counter: u64) -> Self {
        assert!(epoch <= Self::EPOCH_MAX && counter <= Self::COUNTER_MAX, "lsn out of range");
        Self((u64::from(epoch) << Self::COUNTER_BITS) | counter)
    }

    /// Returns the epoch.
    #[must_use]
    pub fn epoch(self) -> u32 {
        u32::try_from(self.0 >> Self::COUNTER_BITS).unwrap_or(Self::EPOCH_MAX)
    }

    /// Returns the counter.
    #[must_use]
    pub fn counter(self) -> u64 {
        self.0 & Self::COUNTER_MAX
    }
}

impl fmt::Display for Lsn {
    /// Writes `<epoch>.<counter>`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch(), self.counter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_lsn_orders_by_epoch_first() {
        assert!(Lsn::new(2, 0) > Lsn::new(1, Lsn::COUNTER_MAX));
        let lsn = Lsn::new(Lsn::EPOCH_MAX, Lsn::COUNTER_MAX);
        assert_eq!((lsn.epoch(), lsn.counter()), (Lsn::EPOCH_MAX, Lsn::COUNTER_MAX));
        assert_eq!(lsn.0, u64::MAX);
        assert_eq!(Lsn::new(3, 7).to_string(), "3.7");
    }

    #[test]
    #[should_panic(expected = "lsn out of range")]
    fn an_epoch_that_exceeds_24_bits_panics() {
        assert!(Lsn::new(Lsn::EPOCH_MAX + 1, 0) > Lsn(0));
    }
}
