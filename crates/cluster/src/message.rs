//! The messages between servers, and between servers and the coordinator.
//!
//! A server opens one connection to each peer with which it shares a slot. On that connection the
//! opener sends its messages as **primary**. The other side, the *acceptor*, answers on the same
//! connection, as replica or learner. So two servers that share slots have two connections, one
//! opened by each.
//!
//! ```text
//!  opener (primary of the slots in its messages)          acceptor (replica, learner)
//!   Hello ───────────────────────────────────────────────▶
//!   Slot(Open) ──────────────────────────────────────────▶
//!                               ◀─────────────────────────  Slot(State): a part; if not `is_last`, Open asks for the next
//!   Slot(Prepare …), Slot(Group …), Slot(Chunk …), Slot(Commit) ▶
//!                              ◀─────────────────────────  Ack: everything before this position is durable
//!   AskWritten ──────────────────────────────────────────▶
//!                              ◀─────────────────────────  Written: the kernel has everything before this position
//!  Commits: for many slots, a few bytes each ───────────▶
//! ```
//!
//! Each of these *data connections* is accompanied by a *heartbeat connection*. If there is none,
//! lease renewals (`Beacon`) use the data connection.
//!
//! ```text
//!   Terms ◀──────────────────────────────────────────────▶ Terms
//!   Heartbeat ◀──────────────────────────────────────────▶ Heartbeat
//!   Beacon ──────────────────────────────────────────────▶
//! ```
//!
//! Both sides count the opener's messages from 1. An [`Message::Ack`] names a position in that count and covers all messages before
//! it, except those that the acceptor has refused. A refusal names the message, and is sent before any acknowledgement of a later
//! position.
//!
//! Every message about a slot carries the slot's epoch (R9). The sender's incarnation is that of
//! its connection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::map::Delta;
use crate::map::marks::LogEnd;
use crate::types::{
    Bytes, Epoch, Incarnation, Lsn, Number, Record, Request, ServerId, Session, SlotId, SlotLoad,
    Time, Version,
};

/// A message between servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The first message on a connection. It says which server opened it, and which of its sessions this is.
    Hello {
        /// The session, which ends all earlier sessions of the same server.
        session: Session,
        /// The version of the opener's map.
        version: Version,
    },
    /// A lease renewal: a sign of life that may grant leases.
    Beacon(Beacon),
    /// The handshake: the first message of each side of a heartbeat connection.
    HeartbeatHandshake(HeartbeatHandshake),
    /// A sign of life that needs no turn of the sender's state machine.
    Heartbeat(Heartbeat),
    /// Asks for the changes of the map since a version. The first `Pull` on a connection has
    /// another meaning: it says that the acceptor supports atomic batches.
    Pull {
        /// The version that the sender has.
        version: Version,
    },
    /// The requested changes of the map.
    Push(Delta),
    /// A message about one slot.
    Slot {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The message.
        body: SlotMessage,
    },
    /// From the primary to a replica: publish the records up to these commit points, in many slots.
    /// This is for slots in which nothing else has changed since the last
    /// [`Commit`](SlotMessage::Commit) of this epoch on this connection.
    Commits(Vec<CommitPoint>),
    /// From the acceptor: everything up to this position of the opener's messages is durable,
    /// except what was refused. Everything that the acceptor has reported is durable too.
    Ack {
        /// The position.
        upto: u64,
    },
    /// From the primary, after relaxed records: answer with [`Written`](Self::Written).
    AskWritten {
        /// Whether the acceptor may delay the sync of the messages so far, because nothing waits
        /// for their acknowledgement (R170). `false` also ends a delay.
        may_delay_sync: bool,
    },
    /// From the acceptor: its kernel has everything up to this position of the opener's messages,
    /// except what was refused (R139).
    Written {
        /// The position of an [`AskWritten`](Self::AskWritten).
        upto: u64,
    },
}

/// How far a slot is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPoint {
    /// The slot.
    pub slot: SlotId,
    /// The slot's epoch, as the primary knows it.
    pub epoch: Epoch,
    /// The commit point.
    pub commit: Lsn,
}

impl Message {
    /// Returns the message's approximate size in memory, in bytes.
    pub(crate) fn byte_len(&self) -> usize {
        /// The memory that every message needs.
        const HEAD_LEN: usize = 64;
        let records: &[Record] = match self {
            Self::Slot { body: SlotMessage::Prepare { record, .. }, .. } => {
                std::slice::from_ref(record)
            }
            Self::Slot {
                body: SlotMessage::Chunk { records, .. } | SlotMessage::Group { records, .. },
                ..
            } => records,
            Self::Slot { body: SlotMessage::State(state), .. } => &state.records,
            Self::Slot { body: SlotMessage::Repair(message), .. } => message.records(),
            Self::Commits(points) => return HEAD_LEN + size_of_val(points.as_slice()),
            _ => &[],
        };
        HEAD_LEN + records.iter().map(Record::byte_len).sum::<usize>()
    }

    /// Returns whether the message names an lsn of a later epoch than its own, which no valid
    /// message does.
    pub(crate) fn is_nonsense(&self) -> bool {
        match self {
            Self::Slot { epoch, body, .. } => body.newest().epoch() > epoch.0,
            Self::Commits(points) => points.iter().any(|p| p.commit.epoch() > p.epoch.0),
            Self::Hello { .. }
            | Self::Beacon(_)
            | Self::HeartbeatHandshake(_)
            | Self::Heartbeat(_)
            | Self::Pull { .. }
            | Self::Push(_)
            | Self::Ack { .. }
            | Self::AskWritten { .. }
            | Self::Written { .. } => false,
        }
    }
}

/// A message about one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotMessage {
    /// From the primary, first in each session and epoch: report which records you hold.
    Open {
        /// The primary's commit point.
        commit: Lsn,
        /// Whether the receiver is the slot's learner.
        is_learner: bool,
        /// Report only records above this lsn, because the report comes in parts. Zero for the first part.
        above: Lsn,
    },
    /// A new record, or one that the receiver may have missed.
    Prepare {
        /// The primary's commit point; `None` for a learner whose copy is not complete.
        commit: Option<Lsn>,
        /// The record.
        record: Record,
    },
    /// An atomic batch: records with one lsn, of which the receiver keeps all or none (R25).
    Group {
        /// As in `Prepare`.
        commit: Option<Lsn>,
        /// The records.
        records: Vec<Record>,
    },
    /// To a learner: committed records in lsn order.
    Chunk {
        /// The records.
        records: Vec<Record>,
        /// All committed records up to this lsn have now been sent, or newer records of the same
        /// keys.
        upto: Lsn,
    },
    /// To a learner: your copy cannot be continued. Drop it, and begin with an empty one.
    Fresh,
    /// Publish the records up to the commit point.
    Commit {
        /// The commit point.
        commit: Lsn,
        /// The slot's tombstone floor (R5). It is never above the commit point.
        floor: Lsn,
        /// Requests below this lsn are forgotten, because their clients have been silent for too
        /// long (R24).
        request_floor: Lsn,
        /// Whether the receiver may serve reads in this epoch, once it holds a read lease.
        has_reads: bool,
    },
    /// To a replica that is about to be removed: stop serving reads (R21).
    StopReads,
    /// From the acceptor: a part of the report on the records that it holds above the lower of both commit points.
    State(State),
    /// From the acceptor: it has stopped serving reads, and will not start again in this epoch.
    ReadsStopped,
    /// From the acceptor: it refuses the message, because the slot has another epoch there.
    Refused {
        /// The slot's epoch at the acceptor.
        known: Epoch,
    },
    /// Between any holders of the slot: a message that repairs or compares copies (R80, R81).
    Repair(Box<RepairMessage>),
}

impl From<RepairMessage> for SlotMessage {
    fn from(message: RepairMessage) -> Self {
        Self::Repair(Box::new(message))
    }
}

impl SlotMessage {
    /// Returns the highest lsn that the message names. In a valid message, no lsn is of a later
    /// epoch than the message itself.
    pub(crate) fn newest(&self) -> Lsn {
        let last = |records: &[Record]| records.iter().map(|record| record.lsn).max();
        let named = match self {
            Self::Open { commit, above, .. } => [Some(*commit), Some(*above), None],
            Self::Prepare { commit, record } => [*commit, Some(record.lsn), None],
            Self::Group { commit, records } => [*commit, last(records), None],
            Self::Chunk { records, upto } => [Some(*upto), last(records), None],
            Self::Commit { commit, floor, request_floor, .. } => {
                [Some(*commit), Some(*floor), Some(*request_floor)]
            }
            Self::State(state) => [Some(state.commit), Some(state.held), last(&state.records)],
            Self::Repair(message) => [Some(message.newest()), None, None],
            Self::Fresh | Self::StopReads | Self::ReadsStopped | Self::Refused { .. } => [None; 3],
        };
        named.into_iter().flatten().max().unwrap_or_default()
    }
}

/// A part of a secondary's report on the records that it holds of a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The secondary's commit point.
    pub commit: Lsn,
    /// Up to this lsn, the secondary holds every committed record or a newer record of the same
    /// key. This is at least the commit point, and may be higher for a learner whose copy was
    /// interrupted.
    pub held: Lsn,
    /// Whether this is a learner with an empty copy.
    pub is_empty: bool,
    /// The records.
    pub records: Vec<Record>,
    /// Whether the report ends here. If not, the next part begins above the last record of this one.
    pub is_last: bool,
}

/// A lease renewal: a sign of life, and a grant of leases (R13 to R15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// When the renewal was sent, by the sender's clock. Only the sender can use this time, when it
    /// is echoed.
    pub sent_at: Time,
    /// Echoes the receiver's newest lease renewal: the receiver's incarnation, and when that
    /// renewal was sent.
    pub echo: Option<(Incarnation, Time)>,
    /// Whether the sender grants a primary lease: as a replica, it will not accuse the receiver
    /// while the lease lasts.
    pub is_grant: bool,
    /// Whether the sender grants a read lease: the receiver may read slots as the sender's replica.
    pub is_read_grant: bool,
    /// The version of the sender's map, which decides for which slots the leases count.
    pub version: Version,
    /// The servers from which the sender holds primary leases, with the map version for which each
    /// lease counts. A replica reads a slot only if all the slot's other replicas are in this list
    /// (R14).
    pub leases: BTreeMap<ServerId, Version>,
    /// Whether the sender's disk is full.
    pub is_full: bool,
    /// If the sender is full, how many bytes of *drains* it accepts from the receiver until its
    /// next lease renewal. A drain is a request that may use a full disk's reserve, such as a pop
    /// (R65).
    pub drain_len: Option<u64>,
}

/// The handshake of a heartbeat connection, in which a server describes itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatHandshake {
    /// The run id: the random number that the server's process drew at its start.
    pub life: u64,
    /// How long the server reads as a primary on a lease that it is granted.
    pub lease: Duration,
    /// How long the server reads as a replica on a lease that it is granted.
    pub read_lease: Duration,
}

/// A sign of life, with the facts that distinguish a slow server from a stalled server (R16, R28).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// When the heartbeat was sent, by the sender's clock.
    pub sent_at: Time,
    /// When the receiver sent its newest heartbeat on this connection.
    pub echo: Option<Time>,
    /// The sender's own time of day, in milliseconds since 1970-01-01 UTC (R29).
    pub wall_ms: u64,
    /// How long the sender's syncs take.
    pub syncs: SyncTimes,
    /// A number that changes while the sender is working but cannot answer yet: it is receiving a
    /// large value from the receiver, or its state machine is waiting for a sync.
    pub progress: u64,
}

/// How long the sync calls of a server take, for records and for maps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// The age of the oldest call that has not returned; zero if there is none.
    pub running: Duration,
    /// The slowest call that returned in the last minute.
    pub slowest: Duration,
}

impl SyncTimes {
    /// Returns the longer of the two times.
    #[must_use]
    pub fn longest(self) -> Duration {
        self.running.max(self.slowest)
    }
}

/// A host's measurements of its own server's health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// A number that rises with each step of the server's state machine.
    pub step_count: u64,
    /// How long the disk's syncs take.
    pub syncs: SyncTimes,
    /// The computer's own time of day, in milliseconds since 1970-01-01 UTC.
    pub wall_ms: u64,
}

/// A message from a server to the ECS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToEcs {
    /// Asks for an incarnation. The message is repeated until it is answered, and `life` shows that
    /// the repetitions come from the same process.
    Register {
        /// The server.
        server: ServerId,
        /// The address on which the server listens.
        address: String,
        /// The run id: a random number that the process draws at its start.
        life: u64,
        /// Whether the server certainly has everything that it ever acknowledged.
        is_complete: bool,
        /// Whether the server stays on standby until it is needed.
        is_standby: bool,
        /// The version of the map in the server's folder.
        version: Version,
        /// The highest epoch in data that the server had before it joined this cluster; 0 if it had
        /// none.
        brings: Epoch,
        /// The databases that are pinned in that data.
        pinned: record_names::Pinned,
    },
    /// The servers that every peer suspects, as gossip reports. This replaces the last report on this connection, and needs no
    /// answer.
    UnanimousSuspects {
        /// The server.
        server: ServerId,
        /// The server's incarnation.
        incarnation: Incarnation,
        /// The suspected servers.
        suspects: BTreeSet<ServerId>,
    },
    /// Reports the number of keys of the closed database in the slots that the server leads (R106).
    /// Needs no answer.
    Counted {
        /// The server.
        server: ServerId,
        /// The server's incarnation.
        incarnation: Incarnation,
        /// The version of the server's map, in which the database is closed.
        version: Version,
        /// The number of keys.
        key_count: u64,
    },
    /// Reports the writes of a server's own clients since its last report (R196). Needs no answer.
    Writes {
        /// The server.
        server: ServerId,
        /// The pinned slots that had writes, each with its number of writes.
        counts: Vec<(SlotId, u32)>,
    },
    /// Reports that a large slot's learner has stored more of its copy (R109). Needs no answer.
    Copying {
        /// The slot's primary.
        server: ServerId,
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, which identifies the learner.
        epoch: Epoch,
    },
    /// Requests changes of the map. The message also serves as a sign of life.
    Request {
        /// The server.
        server: ServerId,
        /// The server's incarnation.
        incarnation: Incarnation,
        /// The request's number, which rises within an incarnation.
        number: Number,
        /// The version of the server's map.
        version: Version,
        /// Whether the server's disk is full.
        is_full: bool,
        /// The requested changes. Each is made only if the slot still has the epoch that the change
        /// names. If the list is empty, the answer only settles earlier requests.
        changes: Vec<Change>,
        /// The loads of the slots that the server leads, if a report is due.
        loads: Vec<(SlotId, SlotLoad)>,
        /// All slots in which the server's copy waits for other copies, if that list has changed.
        waits: Option<Vec<WaitReport>>,
    },
}

/// What a restarted server's copy of a slot waits for (R100 to R103). A primary does not serve a
/// slot while its copy waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// A restarted member waits for the slot's other copies, at most for the rejoin timeout
    /// (`--rejoin-grace-ms`).
    RejoinGrace,
    /// A member's copy is unfinished. The member waits without a time limit, until the servers of
    /// the other copies return or are told to leave.
    WholeCopy,
    /// A restarted primary waits to yield to a better copy.
    BetterCopy,
    /// A non-member's copy waits until its server has saved its files in a separate folder. Only
    /// then may the copy be replaced.
    SetAside,
}

/// A server's report that its copy of a slot waits (R114).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitReport {
    /// The slot.
    pub slot: SlotId,
    /// The slot's term, as the sender knows it. The report says nothing about a later term.
    pub term: Epoch,
    /// What the sender waits for.
    pub wait: Wait,
}

impl ToEcs {
    /// Returns the sender.
    #[must_use]
    pub fn server(&self) -> ServerId {
        match self {
            Self::Register { server, .. }
            | Self::Request { server, .. }
            | Self::Counted { server, .. }
            | Self::Writes { server, .. }
            | Self::Copying { server, .. }
            | Self::UnanimousSuspects { server, .. } => *server,
        }
    }
}

/// A change that a server requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// From a replica: the primary is silent. Make the sender primary in its place.
    Depose {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From the primary: remove this replica.
    Remove {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The replica.
        member: ServerId,
    },
    /// From a primary that has not served since its start: remove this replica, and remember its
    /// copy even if the slot has enough other copies (R101).
    Exclude {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The replica.
        member: ServerId,
    },
    /// From the primary: the learner's copy is complete. Make the learner a replica.
    Promote {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The learner, with the incarnation whose copy is complete.
        learner: (ServerId, Incarnation),
    },
    /// From the primary, which has stopped serving the slot: make this replica the primary.
    HandOver {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The replica.
        to: ServerId,
    },
    /// From a member: its copy is damaged. Remove the sender, if there are other members (R4).
    Resign {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From a primary that has not served since its start: ask the servers that were removed from
    /// the slot to check their copies for records that the sender lacks (R101).
    AskForChecks {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// Where the sender's log ends.
        log_end: LogEnd,
    },
    /// From any server: a finding about its own copy.
    Report {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
        /// The finding.
        report: CopyReport,
    },
    /// From the primary, which has stopped serving the slot: give the slot to a server whose copy
    /// has another history (R101, R103).
    GiveWay {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From a serving primary: forget the absent copies that the slot no longer needs, so that their
    /// servers may drop them (R101).
    ForgetCopies {
        /// The slot.
        slot: SlotId,
        /// The slot's epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// The sender's disk has failed. Remove it from all slots that have other members.
    Fail,
    /// The sender wants to leave the ring, if enough servers remain. It stops when it holds no more
    /// slots. Sent together with `Stop`, this means that the sender has given up a leave that it
    /// had requested (R149).
    Leave,
    /// The sender is stopping. Mark it in the map, until it registers again (R58).
    Stop,
}

/// A server's finding about its copy of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyReport {
    /// The copy has no committed record beyond the primary's log.
    Behind,
    /// The copy has committed records beyond the primary's log, and all records before them.
    Ahead,
    /// The copy has committed records beyond the primary's log, but may lack other records.
    AheadWithHoles,
    /// The copy has all of the primary's log, and a *tail* of further pending records that begins
    /// in this epoch. The copy's files are saved in a separate folder, and it can take the slot
    /// over (R181).
    Tail(Epoch),
    /// From the primary: it keeps the slot, so the copies that have offered their tails must catch
    /// up with it.
    DeclinesTails,
    /// The replica differs from its primary.
    Differs,
    /// The replica no longer differs from its primary.
    Equal,
    /// The copy that an operator has marked wrong is dropped.
    Dropped,
}

/// A message from the ECS to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromEcs {
    /// Answers a registration.
    Registered {
        /// The run id from the registration.
        life: u64,
        /// The server's new incarnation.
        incarnation: Incarnation,
        /// The changes since the server's version.
        delta: Delta,
        /// The ECS's `--min-copies`. If it is `None`, the map says how many copies a write needs.
        min_copies: Option<usize>,
    },
    /// Answers a request. The map shows which changes were made, because a changed slot has a new epoch.
    Answer {
        /// The request's number. That request and all earlier requests are settled.
        number: Number,
        /// The changes since the server's version.
        delta: Delta,
        /// The ECS's `--min-copies`. If it is `None`, the map says how many copies a write needs.
        min_copies: Option<usize>,
    },
    /// The map changed.
    Push(Delta),
    /// The request came from an earlier incarnation of the server. The server must stop or register
    /// again.
    Superseded,
    /// How long absent servers may take to return. This message precedes `Registered`.
    RejoinGrace(Duration),
    /// The server lacks the free space to finish its copies of these slots. It must drop each copy,
    /// if the slot still has this epoch (R115).
    DropUnfinished(Vec<(SlotId, Epoch)>),
}

/// A client's request id, with the lsn of its record. The higher lsn is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestEntry {
    /// The client's id, its request's number, and the outcome.
    pub request: Request,
    /// The lsn of the record that carried the request id.
    pub lsn: Lsn,
}

/// Identifies a record within its slot. All copies of a record with the same name have the same
/// content (R19).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordName {
    /// The record's lsn.
    pub lsn: Lsn,
    /// The record's key.
    pub key: Bytes,
}

/// A message by which the holders of a slot repair and compare their copies (R80, R81).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairMessage {
    /// To any server that may have a record which the sender cannot read: send that record.
    Fetch(RecordName),
    /// The answer to `Fetch`.
    Fetched {
        /// The record that was asked for.
        name: RecordName,
        /// That record, or none if the sender has no readable copy.
        records: Vec<Record>,
    },
    /// Between a primary and a replica: describe a part of your published records.
    List(ListRequest),
    /// The answer to `List`, on the connection that its sender has opened.
    Listing(Listing),
    /// The answer to `List` from a server that cannot describe its records now.
    Unlisted,
    /// Between a primary and a replica: a record with this lsn is committed.
    /// A member whose log ends before it is outdated (R100).
    Committed(Lsn),
}

/// The contents of [`RepairMessage::List`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListRequest {
    /// The part begins above this lsn.
    pub above: Lsn,
    /// The requester's tombstone floor.
    pub floor: Lsn,
    /// Whether the records' names are wanted, because the digests have differed.
    pub wants_names: bool,
    /// Whether the requester's copy is *unverified*: damage may have destroyed unknown records in
    /// it.
    pub is_unverified: bool,
}

/// A part of a copy at one commit point: its published records above `above` and up to `upto`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The commit point. Only copies at the same commit point can be compared.
    pub commit: Lsn,
    /// The part begins above this lsn.
    pub above: Lsn,
    /// The part ends with this lsn.
    pub upto: Lsn,
    /// Records without a live value count only from this lsn on, because older ones may be gone (R5).
    pub floor: Lsn,
    /// The time that decides which values are live, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The digest of the names of the records that count.
    pub digest: u64,
    /// Whether `records` lists the records that count.
    pub has_names: bool,
    /// Whether the sender's copy is unverified.
    pub is_unverified: bool,
    /// The records, with empty values. For a requester whose copy is unverified, the first part
    /// also includes the clients' last requests and the slot's clearing.
    pub records: Vec<Record>,
}

impl RepairMessage {
    /// Returns the records that the message carries.
    pub(crate) fn records(&self) -> &[Record] {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => records,
            Self::Fetch(_) | Self::List(_) | Self::Unlisted | Self::Committed(_) => &[],
        }
    }

    /// Returns the message's list of records for changing, if the message can carry any.
    pub(crate) fn records_mut(&mut self) -> Option<&mut Vec<Record>> {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => Some(records),
            Self::Fetch(_) | Self::List(_) | Self::Unlisted | Self::Committed(_) => None,
        }
    }

    /// Returns the highest lsn that the message names.
    pub(crate) fn newest(&self) -> Lsn {
        let named = match self {
            Self::Fetch(name) | Self::Fetched { name, .. } => name.lsn,
            Self::List(request) => request.above.max(request.floor),
            Self::Listing(it) => it.commit.max(it.above).max(it.upto).max(it.floor),
            Self::Unlisted => Lsn(0),
            Self::Committed(lsn) => *lsn,
        };
        self.records().iter().map(|record| record.lsn).fold(named, Lsn::max)
    }
}
