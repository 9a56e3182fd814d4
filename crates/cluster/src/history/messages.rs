//! The requests that a recorder or a backup sends to servers, the requests between servers that
//! take a snapshot, and the replies to both.
//!
//! All requests may be repeated, except that each `Take` needs a new id.

use std::fmt;

use super::restore_point::{
    ChainEnd, Position, RecorderId, Report, RestorePoint, RestorePointId, SourceId,
};
use crate::txn::steps::{Edit, Name};
use crate::types::{Epoch, Lsn, Record, SlotId};

/// A request to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Takes a snapshot. Any server can answer, with [`Reply::RestorePoint`].
    Take(Take),
    /// Reads records. The answer is [`Reply::Page`].
    Read(Read),
    /// Reads the changes of committed votes. The answer is [`Reply::Settled`].
    Settle(Settle),
    /// Tells a server what the recorder has on disk. The answer is [`Reply::Done`]. The number
    /// identifies the store that is being recorded, because another store may have taken over an
    /// address.
    Stored(u128, Stored),
    /// From the server that takes a snapshot: stop committing. The answer is [`Reply::Done`].
    Pause(Take),
    /// From the server that takes a snapshot: resume committing. The answer is [`Reply::Released`].
    Release(RestorePointId),
    /// From the server that takes a snapshot, before the pause: acknowledge no relaxed write before
    /// its commit (R146). The answer is [`Reply::Committed`] or [`Reply::Uncommitted`].
    HoldReplies(RestorePointId),
}

impl Request {
    /// Returns the recorder's report, if this is a `Stored` request.
    #[must_use]
    pub fn report(&self) -> Option<&Stored> {
        match self {
            Self::Stored(_, stored) => Some(stored),
            _ => None,
        }
    }
}

/// A request for a snapshot (R128).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Take {
    /// The snapshot's id.
    pub id: RestorePointId,
    /// The recorder for which the primaries preserve records (R130). `None` for a backup in one
    /// file.
    pub recorder: Option<RecorderId>,
    /// A primary resumes committing by itself after this many milliseconds.
    pub pause_max_ms: u64,
}

/// The records of a slot whose lsns are above `above`, and up to `upto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The slot.
    pub slot: SlotId,
    /// The epoch of the position that the reader builds on.
    pub epoch: Epoch,
    /// The reader has the records up to this lsn.
    pub above: Lsn,
    /// A commit point of the slot.
    pub upto: Lsn,
}

/// A request for the next page of an increment or a base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// The source that the chain belongs to.
    pub source: SourceId,
    /// The snapshot that an increment is read from. `None` for a base.
    pub restore_point: Option<RestorePointId>,
    /// A bitmask of the databases whose keys are left out.
    pub left_out: u64,
    /// The page ends after about this many bytes of records.
    pub len_max: u64,
    /// What to read, in this order.
    pub ranges: Vec<Range>,
}

/// The answer to a [`Read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The records of the first ranges of the request: one entry for each range, and at least one
    /// entry. Apart from unreadable ranges, only the last entry can be unfinished.
    pub slots: Vec<SlotPage>,
    /// How long the reader of a base waits before it asks this server for more.
    pub rest_ms: u64,
}

/// The first records of a [`Range`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotPage {
    /// The slot.
    pub slot: SlotId,
    /// Values, tombstones, clearings, pages, anchors and system keys, by lsn, without request ids.
    pub records: Vec<Record>,
    /// The reader now has all records up to this lsn. The range is finished if this is the range's
    /// end.
    pub upto: Lsn,
    /// Whether the server can read the range now. If not, the server lacks the slot or a record is
    /// damaged.
    pub is_readable: bool,
    /// Whether these are exactly the records of the snapshot. Otherwise some records that were
    /// replaced since may be missing, and the snapshot is incomplete (R130). Never set for a base.
    pub is_exact: bool,
}

/// A request for the changes of the votes that were still open at a snapshot, but whose
/// transactions had committed (R129).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// The snapshot.
    pub restore_point: RestorePointId,
    /// A bitmask of the databases whose keys are left out.
    pub left_out: u64,
    /// The slots that had votes at this server.
    pub slots: Vec<SlotId>,
    /// The attempts that had committed at the snapshot, sorted.
    pub committed: Vec<Name>,
}

/// A recorder's report of what it has on disk. The report ends the recorder's snapshot (R130), and
/// lets the tombstone floors advance (R132).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The recorder.
    pub recorder: RecorderId,
    /// The positions of all slots, indexed by slot number.
    pub positions: Vec<Position>,
    /// The time of the newest restore point, in milliseconds since 1970-01-01 UTC.
    pub restorable_at_ms: Option<u64>,
    /// When a chain of this history last ended, in milliseconds since 1970-01-01 UTC.
    pub chain_ended_at_ms: Option<u64>,
}

/// A server's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The request was executed.
    Done,
    /// The snapshot, which may be incomplete.
    RestorePoint(RestorePoint),
    /// Records.
    Page(Page),
    /// The changes of the committed votes. They come after all records of the snapshot.
    Settled(Vec<(SlotId, Edit)>),
    /// The server's part of a snapshot.
    Released(Report),
    /// Nothing was done.
    Refused(Refusal),
    /// The server has committed all writes that it has acknowledged.
    Committed,
    /// The server has acknowledged writes that it has not committed yet, and must be asked again.
    Uncommitted,
}

/// Why a request was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another recorder was heard from in the last minute.
    OtherRecorder,
    /// The server is starting, stopping or busy with other snapshots. Another server may be able to
    /// answer.
    Unavailable,
    /// The server no longer has the snapshot, so the snapshot is incomplete.
    Incomplete,
    /// The chain cannot be continued.
    ChainEnded(ChainEnd),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherRecorder => {
                "another recorder keeps a history of this store; stop it first. If its machine has failed, wait for a minute"
            }
            Self::Unavailable => "the server is starting, stopping or busy",
            Self::Incomplete => "the server no longer has this snapshot",
            Self::ChainEnded(end) => return end.fmt(f),
        })
    }
}
