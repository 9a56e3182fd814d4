//! The requests of a recorder or a backup, those between servers, and their replies.
//!
//! All requests may be repeated, except that each `Take` needs a new id.

use std::fmt;

use super::moment::{ChainEnd, Moment, MomentId, Position, RecorderId, Report, SourceId};
use crate::txn::steps::{Edit, Name};
use crate::types::{Epoch, Lsn, Record, SlotId};

/// What a server is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Takes a moment. Any server answers [`Reply::Moment`].
    Take(Take),
    /// Reads records. The answer is [`Reply::Page`].
    Read(Read),
    /// Reads the changes of committed votes. The answer is [`Reply::Settled`].
    Settle(Settle),
    /// Tells a server what the recorder has on disk. The answer is [`Reply::Done`].
    /// The number names the recorder's store, because another store may have taken an address.
    Stored(u128, Stored),
    /// From the server that takes a moment: stop committing. The answer is [`Reply::Done`].
    Pause(Take),
    /// From the same server: go on. The answer is [`Reply::Released`].
    Release(MomentId),
    /// From the same server, before the pause: answer no relaxed write before its commit (R146). The
    /// answer is [`Reply::Committed`] or [`Reply::Uncommitted`].
    HoldReplies(MomentId),
}

impl Request {
    /// Returns the recorder's report, if the request is one.
    #[must_use]
    pub fn report(&self) -> Option<&Stored> {
        match self {
            Self::Stored(_, stored) => Some(stored),
            _ => None,
        }
    }
}

/// A request for a moment (R128).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Take {
    /// The moment's name.
    pub id: MomentId,
    /// The recorder for which the primaries keep records (R130). `None` for a backup in one file.
    pub recorder: Option<RecorderId>,
    /// After so many milliseconds a primary goes on by itself.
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
    /// The moment of an increment. `None` for a base.
    pub moment: Option<MomentId>,
    /// A bit for each database whose keys are left out.
    pub left_out: u64,
    /// The page ends after about so many bytes of records.
    pub len_max: u64,
    /// What to read, in this order.
    pub ranges: Vec<Range>,
}

/// The answer to a [`Read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// One for each of the first ranges, and at least one. Only the last can be unfinished,
    /// unless it is unreadable.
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
    /// The reader now has all records up to this lsn. The range is finished if that is its end.
    pub upto: Lsn,
    /// Whether the server can read the range now. If not, it lacks the slot or a record is damaged.
    pub is_readable: bool,
    /// Whether these are the records of the moment. Otherwise some that were replaced since may be
    /// missing, and the moment is void (R130). Never set for a base.
    pub is_exact: bool,
}

/// A request for the changes of the votes that were open and committed at a moment (R129).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// The moment.
    pub moment: MomentId,
    /// A bit for each database whose keys are left out.
    pub left_out: u64,
    /// The slots that had votes at this server.
    pub slots: Vec<SlotId>,
    /// The moment's committed attempts, sorted.
    pub committed: Vec<Name>,
}

/// What a recorder has on disk. It ends the recorder's moment (R130), and moves the floors (R132).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The recorder.
    pub recorder: RecorderId,
    /// The positions of all slots, by their numbers.
    pub positions: Vec<Position>,
    /// The time of the newest moment that can be restored, in milliseconds since 1970-01-01 UTC.
    pub restorable_at_ms: Option<u64>,
    /// When a chain of this history has ended last, in the same unit.
    pub chain_ended_at_ms: Option<u64>,
}

/// What a server answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The request was executed.
    Done,
    /// The moment, which may be void.
    Moment(Moment),
    /// Records.
    Page(Page),
    /// The changes of the committed votes. They follow all records of the moment.
    Settled(Vec<(SlotId, Edit)>),
    /// The server's part of a moment.
    Released(Report),
    /// Nothing was done.
    Refused(Refusal),
    /// The server has committed all writes that it has answered.
    Committed,
    /// The server has not yet, and must be asked again.
    Uncommitted,
}

/// Why a request was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another recorder has been heard in the last minute.
    OtherRecorder,
    /// The server is starting, stopping or busy with other moments. Another may answer.
    Unavailable,
    /// The server no longer has the moment, which is void therefore.
    Void,
    /// The chain cannot go on.
    ChainEnded(ChainEnd),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherRecorder => {
                "another recorder keeps a history of this store; stop it first. If its machine has failed, wait for a minute"
            }
            Self::Unavailable => "the server is starting, stopping or busy",
            Self::Void => "the server no longer has this moment",
            Self::ChainEnded(end) => return end.fmt(f),
        })
    }
}
