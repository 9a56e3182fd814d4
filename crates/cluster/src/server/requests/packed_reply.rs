//! A reply that is a small number, in the spare bits of its request entry (R47).
//!
//! ```text
//! number    | the reply's upper 28 bits | the round, 36 bits |
//! outcome   | 1 | the reply's lower 7 bits |
//! ```
//!
//! A slot keeps only a client's last entry. So this is for the last write of a round to its slot, whose
//! number is the round times 128, plus 127.

use crate::event::Outcome;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::Request;

const ROUND_BITS: u32 = 36;
const LOW_BITS: u32 = 7;
const IS_PACKED: u8 = 1 << LOW_BITS;

/// Returns the entry of a request with this reply, if both fit.
pub(crate) fn pack((client, number): (u64, u64), code: i64) -> Option<Request> {
    let (round, high) = (number / REPLY_COUNT, (code >> LOW_BITS) << ROUND_BITS);
    let fits = round >> ROUND_BITS == 0 && high >> ROUND_BITS == code >> LOW_BITS;
    let (packed, outcome) = (high.cast_unsigned() | round, code.to_le_bytes()[0] | IS_PACKED);
    (fits && number % REPLY_COUNT == REPLY_COUNT - 1).then_some(Request {
        client,
        number: packed,
        outcome,
    })
}

/// Returns an entry as it would be without its reply, and the reply if it has one.
pub(crate) fn unpack(entry: Request) -> (Request, Option<i64>) {
    if entry.outcome < IS_PACKED {
        return (entry, None);
    }
    let number = entry.number % (1 << ROUND_BITS) * REPLY_COUNT + (REPLY_COUNT - 1);
    let high = entry.number.cast_signed() >> ROUND_BITS;
    let code = (high << LOW_BITS) | i64::from(entry.outcome - IS_PACKED);
    (Outcome::Replaced.request((entry.client, number)), Some(code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_of_35_bits_fits_into_the_entry_of_a_rounds_last_write_r47() {
        let (last, limit) = ((1 << 43) - 1, 1 << 34);
        for number in [127, last] {
            for code in [0, 1, -1, 127, 128, -129, limit - 1, -limit] {
                let plain = Outcome::Replaced.request((7, number));
                assert_eq!(unpack(pack((7, number), code).unwrap()), (plain, Some(code)));
                assert_eq!(unpack(plain), (plain, None));
            }
        }
        for (number, code) in
            [(127, limit), (127, -limit - 1), (127, i64::MIN), (126, 1), (last + 128, 1)]
        {
            assert_eq!(pack((7, number), code), None);
        }
    }
}
