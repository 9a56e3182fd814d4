//! The wire format of a recorder's requests and replies: a line with a prefix, and then the
//! message's [bytes](Wire) in Base64.
//!
//! A server answers `error …` if the user lacks a permission, or if the server is too old.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use record_names::{Pinned, STORED_DATABASE_COUNT};

use super::messages::{Page, Range, Read, Refusal, Reply, Request, Settle, SlotPage, Stored, Take};
use super::restore_point::{
    ChainEnd, Position, RecorderId, Report, RestorePoint, RestorePointId, SlotPoint, SourceId,
};
use crate::map::level::Level;
use crate::map::placements::Placements;
use crate::txn::codec::{Wire, wire};
use crate::types::{Bytes, Epoch, Record};

/// The prefix of a request's line.
pub const REQUEST_PREFIX: &str = "history ";

/// The line with which an operator tells a server to stop monitoring the history. The host handles
/// it, not the state machine.
pub const END_REQUEST: &str = "history end";

/// The prefix of a reply's line.
pub const REPLY_PREFIX: &str = "history_success ";

impl Request {
    /// Returns the request as a line, without a line end.
    #[must_use]
    pub fn to_line(&self) -> String {
        to_line(REQUEST_PREFIX, self)
    }

    /// Parses a line as a request. Returns `None` if the line is not one.
    #[must_use]
    pub fn from_line(line: &[u8]) -> Option<Self> {
        from_line(REQUEST_PREFIX, line)
    }
}

impl Reply {
    /// Returns the reply as a line, without a line end.
    #[must_use]
    pub fn to_line(&self) -> String {
        to_line(REPLY_PREFIX, self)
    }

    /// Parses a line as a reply. Returns `None` if the line is not one.
    #[must_use]
    pub fn from_line(line: &[u8]) -> Option<Self> {
        from_line(REPLY_PREFIX, line)
    }
}

fn to_line(prefix: &str, message: &impl Wire) -> String {
    let mut line = prefix.to_owned();
    BASE64.encode_string(message.to_bytes(), &mut line);
    line
}

fn from_line<T: Wire>(prefix: &str, line: &[u8]) -> Option<T> {
    T::from_bytes(&BASE64.decode(line.strip_prefix(prefix.as_bytes())?).ok()?)
}

wire!(enum Request {
    0 => Take(take),
    1 => Read(read),
    2 => Settle(settle),
    4 => Pause(take),
    5 => Release(id),
    6 => HoldReplies(id),
    7 => Stored(store, stored),
});
wire!(enum Reply {
    0 => Done,
    1 => RestorePoint(restore_point),
    2 => Page(page),
    3 => Settled(edits),
    4 => Released(report),
    5 => Refused(refusal),
    6 => Committed,
    7 => Uncommitted,
});
wire!(enum Refusal {
    1 => OtherRecorder,
    2 => Unavailable,
    3 => Incomplete,
    4 => ChainEnded(end),
});
wire!(enum ChainEnd {
    0 => BelowFloor(slot),
    1 => LostRecords(slot),
    2 => OtherSource,
});
wire!(struct Take { id, recorder, pause_max_ms });
wire!(struct Range { slot, epoch, above, upto });
wire!(struct Read { source, restore_point, left_out, len_max, ranges });
wire!(struct Page { slots, rest_ms });
wire!(struct SlotPage { slot, records, upto, is_readable, is_exact });
wire!(struct Settle { restore_point, left_out, slots, committed });
wire!(struct Stored { recorder, positions, restorable_at_ms, chain_ended_at_ms });
wire!(struct SourceId { store, life });
wire!(struct Position { epoch, lsn });
wire!(struct SlotPoint { slot, primary, epoch, commit, lost_in, has_votes, is_exact });
wire!(struct Report { version, placements, slots, committed });
wire!(struct RestorePoint {
    id, source, level, at_ms, pause_us, placements, slot_count, slots, committed, servers
});

/// Implements [`Wire`] for types that wrap one number.
macro_rules! wire_numbers {
    ($($name:ident),*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.put(out);
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                Wire::take(input).map(Self)
            }
        }
    )*};
}
wire_numbers!(RestorePointId, RecorderId, Epoch, Level);

/// Implements [`Wire`] for numbers of fewer than 64 bits.
macro_rules! wire_short_numbers {
    ($($name:ident),*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                u64::from(*self).put(out);
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                u64::take(input)?.try_into().ok()
            }
        }
    )*};
}
wire_short_numbers!(u8, u16, u32);

impl Wire for u128 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_le_bytes());
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Some(Self::from_le_bytes(input.split_off(..size_of::<Self>())?.try_into().ok()?))
    }
}

impl Wire for String {
    fn put(&self, out: &mut Vec<u8>) {
        Bytes::from(self.as_bytes()).put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Bytes::take(input)?.to_vec()).ok()
    }
}

impl Wire for Placements {
    fn put(&self, out: &mut Vec<u8>) {
        self.pinned.0.put(out);
        self.closed.put(out);
        self.change_count.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let pinned = Pinned(Wire::take(input)?);
        let closed: Option<u8> = Wire::take(input)?;
        if closed.is_some_and(|database| database >= STORED_DATABASE_COUNT) {
            return None;
        }
        Some(Self { pinned, closed, change_count: Wire::take(input)? })
    }
}

/// A record is sent without its request id.
impl Wire for Record {
    fn put(&self, out: &mut Vec<u8>) {
        self.lsn.put(out);
        self.key.put(out);
        self.value.put(out);
        self.expires_at_ms.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Some(Self {
            lsn: Wire::take(input)?,
            key: Wire::take(input)?,
            value: Wire::take(input)?,
            expires_at_ms: Wire::take(input)?,
            request: None,
        })
    }
}
