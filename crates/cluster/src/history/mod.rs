//! The protocol between the servers and a *recorder*, which writes a continuous backup as a
//! *chain*: a full copy (the *base*), followed by *increments*. This folder also implements how one
//! server takes a *snapshot* (a `RestorePoint`): the commit points of all slots at one instant
//! (R128 to R133).
//!
//! ```text
//! recorder ──Take──▶ one server ──Pause──▶ all primaries     they stop committing
//!          ◀─Moment─            ─Release─▶                   when all have answered
//!          ──Read, Settle──▶ each slot's primary of that moment
//!          ──Stored──▶ all servers                           when the increment is on disk
//! ```
//!
//! | file | what it has |
//! |---|---|
//! | `restore_point` | snapshots, positions, and what ends a chain |
//! | `messages` | the requests and replies |
//! | `lines` | the wire format of the requests and replies |
//! | `jobs` | what a server's state machine leaves to its host, and the rules of that work |
//! | `backup_label` | the label of a backup in a folder |
//! | `taker` | the state machine of the server that is asked for a snapshot |
//!
//! `server/history/` implements each server's own part.
//!
//! **Owns** nothing that outlasts a request.
//!
//! **May call** `map/`; `txn/` for the names and changes of transactions, and for their codec.

pub(crate) mod backup_label;
mod jobs;
mod lines;
mod messages;
pub(crate) mod restore_point;
mod taker;

pub use jobs::{
    Answer, Job, Kept, Limits, Status, is_below_floor, is_left_out, is_recorded, settled_edits,
};
pub use lines::{END_REQUEST, REPLY_PREFIX, REQUEST_PREFIX};
pub use messages::{Page, Range, Read, Refusal, Reply, Request, Settle, SlotPage, Stored, Take};
pub use restore_point::{
    ChainEnd, PAUSE_MAX, PAUSE_USUAL, Position, RecorderId, Report, RestorePoint, RestorePointId,
    SlotPoint, SourceId,
};

pub use taker::{Taker, TakerAction, TakerEvent};

pub use crate::txn::codec::Wire;
pub use crate::txn::steps::{Edit, Name};
