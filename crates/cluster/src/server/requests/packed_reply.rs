//! Avoids the extra record that keeps a reply for a repeated request, if the reply is a small
//! number. The number goes into the spare bits of the request's entry instead (R47).
//!
//! ```text
//! number    | the reply's upper 28 bits | the round, 36 bits |
//! outcome   | 1 | the reply's lower 7 bits |
//! ```
//!
//! A router sends a client's writes in *rounds*, and a slot keeps only the client's last entry. So
//! only the last write of a round to the slot can pack its reply. That write's number is always the
//! round times 128, plus 127, so the entry need only store the round.

use crate::event::WriteOutcome;
use crate::request_id::RequestId;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::Request;

const ROUND_BITS: u32 = 36;
const LOW_BITS: u32 = 7;
const IS_PACKED: u8 = 1 << LOW_BITS;

/// The two parts of a request entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unpacked {
    /// The entry as it would be without a reply.
    pub(super) entry: Request,
    /// The reply, if the entry has one.
    pub(super) code: Option<i64>,
}

/// Returns the entry of a request with the reply `code` packed into it. `None` if the request is
/// not the last of its round, or if the round or the reply is too large.
pub(super) fn pack(request: RequestId, code: i64) -> Option<Request> {
    let round = request.number / REPLY_COUNT;
    let is_last_of_round = request.number % REPLY_COUNT == REPLY_COUNT - 1;
    let high = (code >> LOW_BITS) << ROUND_BITS;
    let fits = round >> ROUND_BITS == 0 && high >> ROUND_BITS == code >> LOW_BITS;
    if !is_last_of_round || !fits {
        return None;
    }
    Some(Request {
        client: request.client,
        number: high.cast_unsigned() | round,
        outcome: code.to_le_bytes()[0] | IS_PACKED,
    })
}

/// Separates an entry from its reply.
pub(super) fn unpack(entry: Request) -> Unpacked {
    if entry.outcome < IS_PACKED {
        return Unpacked { entry, code: None };
    }
    let number = entry.number % (1 << ROUND_BITS) * REPLY_COUNT + (REPLY_COUNT - 1);
    let high = entry.number.cast_signed() >> ROUND_BITS;
    let code = (high << LOW_BITS) | i64::from(entry.outcome - IS_PACKED);
    let request = RequestId { client: entry.client, number };
    Unpacked { entry: request.entry(WriteOutcome::Replaced), code: Some(code) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_of_35_bits_fits_into_the_entry_of_a_rounds_last_write_r47() {
        let last = (1 << 43) - 1;
        let limit = 1 << 34;
        for number in [127, last] {
            for code in [0, 1, -1, 127, 128, -129, limit - 1, -limit] {
                let plain = WriteOutcome::Replaced.request((7, number));
                assert_eq!(
                    unpack(pack(RequestId { client: 7, number }, code).unwrap()),
                    Unpacked { entry: plain, code: Some(code) }
                );
                assert_eq!(unpack(plain), Unpacked { entry: plain, code: None });
            }
        }
        for (number, code) in
            [(127, limit), (127, -limit - 1), (127, i64::MIN), (126, 1), (last + 128, 1)]
        {
            assert_eq!(pack(RequestId { client: 7, number }, code), None);
        }
    }
}
