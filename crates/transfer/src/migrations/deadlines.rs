//! Shifts expiry times far into the future while a Redis is followed by replication. Only the Redis
//! may decide that a key has expired, because a command that extends the key's life may still be in
//! flight.
//!
//! | deadline | is stored |
//! |---|---|
//! | before the year 3084 | 1,115 years later |
//! | up to the year 4199 | not at all: it would look shifted |
//! | later | unchanged |
//!
//! Shifting preserves the order of expiry times, which the options `GT` and `LT` need. Shifting
//! back twice does no harm.

use crate::keys::entry::End;
use crate::keys::skew::Skew;

/// The largest shift whose results are still valid for a hash field, whose expiry time has 46 bits.
const SHIFT_MS: u64 = 1 << 45;

/// Returns the shifted expiry time to store.
pub(crate) fn shift(at_ms: u64) -> Result<u64, String> {
    match at_ms / SHIFT_MS {
        0 => Ok(at_ms + SHIFT_MS),
        1 => Err("an expiry time in the years 3084 to 4199 cannot be followed".to_owned()),
        _ => Ok(at_ms),
    }
}

/// Returns the real expiry time, or `None` if `stored_ms` is not shifted. Shifted times use the
/// Redis's clock, and `skew` converts from that clock to Ringcask's.
pub(crate) fn shift_back(stored_ms: u64, skew: Skew) -> Option<u64> {
    let at_ms = stored_ms.checked_sub(SHIFT_MS).filter(|at_ms| *at_ms < SHIFT_MS)?;
    Some(skew.apply(End(at_ms)).0.min(SHIFT_MS - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shifted_expiry_time_is_restored_exactly_and_only_once() {
        for at_ms in [0, SHIFT_MS - 1, 2 * SHIFT_MS, u64::MAX] {
            let stored_ms = shift(at_ms).unwrap();
            assert!(stored_ms >= SHIFT_MS);
            assert_eq!(shift_back(stored_ms, Skew::default()).unwrap_or(stored_ms), at_ms);
            assert_eq!(shift_back(at_ms, Skew::default()), None);
        }
        assert!(shift(SHIFT_MS).is_err() && shift(2 * SHIFT_MS - 1).is_err());
    }
}
