//! The messages between servers, and between servers and the coordinator.
//!
//! A server opens one connection to each peer with which it shares a slot. On it the opener sends its messages as **primary**.
//! The other side answers on the same connection, as backup or learner. So two servers that share slots have two
//! connections, one opened by each.
//!
//! ```text
//!  opener (primary of the slots in its messages)          acceptor (backup, learner)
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
//! Beside each of these *data connections* is a *heartbeat connection*. Without one, beacons use the data connection.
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
//! Every message about a slot carries the slot's epoch (R9). The sender's incarnation is that of the connection.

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
        /// The session. It ends all earlier ones of the same server.
        session: Session,
        /// The version of the opener's map.
        version: Version,
    },
    /// A sign of life with a grant.
    Beacon(Beacon),
    /// The first message of each side of a heartbeat connection.
    Terms(Terms),
    /// A sign of life that needs no turn of the sender's state machine.
    Heartbeat(Heartbeat),
    /// Asks for the changes of the map since a version. The first one on a connection says instead that the acceptor knows groups of
    /// records.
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
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The message.
        body: SlotMessage,
    },
    /// From the primary to a backup: publish records up to here, in many slots. This is for slots in which nothing else has
    /// changed since the last [`Commit`](SlotMessage::Commit) of this epoch on this connection.
    Commits(Vec<CommitPoint>),
    /// From the acceptor: everything up to this position of the opener's messages is durable, except what was refused. So is
    /// everything that the acceptor has reported.
    Ack {
        /// The position.
        upto: u64,
    },
    /// From the primary, after relaxed records: answer with [`Written`](Self::Written).
    AskWritten {
        /// Whether nothing waits for the acknowledgement of the messages so far, so that their sync
        /// may be delayed (R170). `false` also ends a delay.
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
    /// Its epoch, as the primary knows it.
    pub epoch: Epoch,
    /// The commit point.
    pub commit: Lsn,
}

impl Message {
    /// Returns about how many bytes it takes in memory.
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

    /// Returns whether it names an lsn of a later epoch than its own, which is impossible.
    pub(crate) fn is_nonsense(&self) -> bool {
        match self {
            Self::Slot { epoch, body, .. } => body.newest().epoch() > epoch.0,
            Self::Commits(points) => points.iter().any(|p| p.commit.epoch() > p.epoch.0),
            Self::Hello { .. }
            | Self::Beacon(_)
            | Self::Terms(_)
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
    /// Records of one lsn, of which the receiver keeps all or none (T12).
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
        /// All committed records up to this lsn have now been sent, or newer ones of the same keys.
        upto: Lsn,
    },
    /// To a learner: your copy cannot be continued. Drop it, and begin with an empty one.
    Fresh,
    /// Publish up to here.
    Commit {
        /// The commit point.
        commit: Lsn,
        /// The slot's tombstone floor (R5). It is never above the commit point.
        floor: Lsn,
        /// Requests below this are forgotten: their clients have been silent for too long (R24).
        request_floor: Lsn,
        /// Whether the receiver may serve reads in this epoch, once it holds a read lease.
        has_reads: bool,
    },
    /// To a backup that is about to be removed: stop serving reads (R21).
    StopReads,
    /// From the acceptor: a part of the report on the records that it holds above the lower of both commit points.
    State(State),
    /// From the acceptor: it no longer reads, and will not begin again in this epoch.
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
    /// Returns the highest lsn that it names. None is of a later epoch than the message.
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

/// A part of a follower's report on a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Its commit point.
    pub commit: Lsn,
    /// Up to this lsn, it holds every committed record or a newer one of the same key. This is at least the commit point, and may
    /// be higher for a learner whose copy was interrupted.
    pub held: Lsn,
    /// Whether this is a learner with an empty copy.
    pub is_empty: bool,
    /// The records.
    pub records: Vec<Record>,
    /// Whether the report ends here. If not, the next part begins above the last record of this one.
    pub is_last: bool,
}

/// A sign of life, and a grant of leases (R13 to R15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beacon {
    /// When it was sent, by the sender's clock. Only the sender can use this, when it is echoed.
    pub sent_at: Time,
    /// The receiver's newest beacon: its incarnation, and when it was sent.
    pub echo: Option<(Incarnation, Time)>,
    /// Whether the sender grants a primary lease: as a backup, it will not accuse the receiver while the lease lasts.
    pub is_grant: bool,
    /// Whether the sender grants a read lease: the receiver may read slots as the sender's backup.
    pub is_read_grant: bool,
    /// The version of the sender's map, which decides for which slots the leases count.
    pub version: Version,
    /// The servers from which the sender holds primary leases, with the map version for which each counts. A backup reads a
    /// slot only if all its other backups are among them (R14).
    pub leases: BTreeMap<ServerId, Version>,
    /// Whether the sender's disk is full.
    pub is_full: bool,
    /// If so, how many bytes of drains it takes from the receiver until its next beacon (R65).
    pub drain_len: Option<u64>,
}

/// What a server states about itself when a heartbeat connection opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The random number that its process drew at its start.
    pub life: u64,
    /// How long it reads as a primary on a lease that it is granted.
    pub lease: Duration,
    /// How long it reads as a backup on a lease that it is granted.
    pub read_lease: Duration,
}

/// A sign of life, with what tells a slow server from a stalled one (R16, R28).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// When it was sent, by the sender's clock.
    pub sent_at: Time,
    /// When the receiver sent its newest heartbeat on this connection.
    pub echo: Option<Time>,
    /// The sender's own time of day, in milliseconds since 1970-01-01 UTC (R29).
    pub wall_ms: u64,
    /// How long the sender's disk takes.
    pub syncs: SyncTimes,
    /// A number that changes while the sender cannot answer yet but works: it is receiving a large value from the receiver, or its
    /// state machine is waiting for a sync.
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

/// What a host measures of its own server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// A number that rises with each step of the server's state machine.
    pub step_count: u64,
    /// How long the disk takes.
    pub syncs: SyncTimes,
    /// The machine's own time of day, in milliseconds since 1970-01-01 UTC.
    pub wall_ms: u64,
}

/// A message from a server to the ECS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToEcs {
    /// Asks for an incarnation. It is repeated until it is answered, and `life` shows that it is the same process.
    Register {
        /// The server.
        server: ServerId,
        /// Where it listens.
        address: String,
        /// A random number that the process draws at its start.
        life: u64,
        /// Whether it certainly has everything that it ever acknowledged.
        is_complete: bool,
        /// Whether it stays on standby until it is needed.
        is_standby: bool,
        /// The version of the map in its folder.
        version: Version,
        /// The highest epoch in data that it had before it joined this cluster; 0 if it had none.
        brings: Epoch,
        /// The databases that are pinned in that data.
        pinned: record_names::Pinned,
    },
    /// The servers that every peer suspects, as gossip reports. This replaces the last report on this connection, and needs no
    /// answer.
    UnanimousSuspects {
        /// The server.
        server: ServerId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// The suspected servers.
        suspects: BTreeSet<ServerId>,
    },
    /// The keys of the closed database in the slots that the server leads (R106). It needs no answer.
    Counted {
        /// The server.
        server: ServerId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// The version of its map, in which the database is closed.
        version: Version,
        /// The number of keys.
        key_count: u64,
    },
    /// The writes of a server's own clients since its last report (R196). It needs no answer.
    Writes {
        /// The server.
        server: ServerId,
        /// The pinned slots that had writes, each with their number.
        counts: Vec<(SlotId, u32)>,
    },
    /// A large slot's learner has stored more of its copy (R109). It needs no answer.
    Copying {
        /// The slot's primary.
        server: ServerId,
        /// The slot.
        slot: SlotId,
        /// Its epoch, which names the learner.
        epoch: Epoch,
    },
    /// Requests changes. It also serves as a sign of life.
    Request {
        /// The server.
        server: ServerId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Rises within an incarnation.
        number: Number,
        /// The version of its map.
        version: Version,
        /// Whether its disk is full.
        is_full: bool,
        /// The changes that it requests. Each is made only if the slot still has the epoch that the request names. If there are
        /// none, the answer settles earlier requests.
        changes: Vec<Change>,
        /// The loads of slots of which it is primary, if they are due.
        loads: Vec<(SlotId, SlotLoad)>,
        /// All slots in which it waits, if they have changed.
        waits: Option<Vec<WaitReport>>,
    },
}

/// What a copy waits for (R100 to R103). A primary does not serve a slot while its copy waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// A restarted member waits for the slot's other copies, for the rejoin grace at most.
    RejoinGrace,
    /// A member's copy is unfinished. It waits without a limit, until the servers of the other
    /// copies return or are told to leave.
    WholeCopy,
    /// A restarted primary waits to give way to a better copy.
    BetterCopy,
    /// A copy that is no member's is replaced only when its server has set its files aside.
    SetAside,
}

/// A server's word that it waits in a slot (R114).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitReport {
    /// The slot.
    pub slot: SlotId,
    /// Its term, as the sender knows it. The report says nothing about a later one.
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
    /// From a backup: the primary is silent. Make the sender primary in its place.
    Depose {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From the primary: remove this backup.
    Remove {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The backup.
        member: ServerId,
    },
    /// From a primary that has not served since its start: remove this backup, and remember its copy
    /// even if the slot has enough others (R101).
    Exclude {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The backup.
        member: ServerId,
    },
    /// From the primary: the learner's copy is complete. Make it a backup.
    Promote {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The learner, with the incarnation whose copy is complete.
        learner: (ServerId, Incarnation),
    },
    /// From the primary, which has stopped serving the slot: make this backup the primary.
    HandOver {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The backup.
        to: ServerId,
    },
    /// From a member: its copy is damaged. Remove it, if there are other members (R4).
    Resign {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From a primary that has not served since its start: have the copies that the slot has lost
    /// checked for records that it lacks (R101).
    AskForChecks {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// Where the sender's log ends.
        log_end: LogEnd,
    },
    /// From any server: what it has found out about its own copy.
    Report {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
        /// The finding.
        report: CopyReport,
    },
    /// From the primary, which has stopped serving the slot: give it to a server with another
    /// history (R101, R103).
    GiveWay {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// From a serving primary: forget the absent copies that the slot no longer needs, so that their
    /// servers may drop them (R101).
    ForgetCopies {
        /// The slot.
        slot: SlotId,
        /// Its epoch, as the sender knows it.
        epoch: Epoch,
    },
    /// The sender's disk has failed. Remove it from all slots that have other members.
    Fail,
    /// The sender wants to leave the ring, if enough servers remain. It stops when it holds no more
    /// slots. Together with `Stop`, the sender has given up a leave that it had asked for (R149).
    Leave,
    /// The sender is stopping. Mark it in the map, until it registers again (R58).
    Stop,
}

/// What a server has found out about its copy of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyReport {
    /// The copy has no committed record beyond the primary's log.
    Behind,
    /// The copy has such records, and all before them.
    Ahead,
    /// The copy has such records, but may lack others.
    AheadWithHoles,
    /// The copy has all of that log, and a *tail* of pending records that begins in this epoch. It
    /// is set aside, and can take the slot over (R181).
    Tail(Epoch),
    /// From the primary: its copy stays, so the copies that offer their tails catch up with it.
    DeclinesTails,
    /// The replica differs from its primary.
    Differs,
    /// The replica no longer differs from its primary.
    Equal,
    /// The wrong copy is dropped.
    Dropped,
}

/// A message from the ECS to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromEcs {
    /// Answers a registration.
    Registered {
        /// The random number from the registration.
        life: u64,
        /// Its new incarnation.
        incarnation: Incarnation,
        /// The changes since the server's version.
        delta: Delta,
        /// The ECS's `--min-copies`. Without it, the map says how many copies a write needs.
        min_copies: Option<usize>,
    },
    /// Answers a request. The map shows which changes were made, because a changed slot has a new epoch.
    Answer {
        /// The request's number. It and all earlier ones are settled.
        number: Number,
        /// The changes since the server's version.
        delta: Delta,
        /// The ECS's `--min-copies`. Without it, the map says how many copies a write needs.
        min_copies: Option<usize>,
    },
    /// The map changed.
    Push(Delta),
    /// The request came from an earlier life of the server. The server must stop or register again.
    Superseded,
    /// How long absent servers may take to return. It comes before `Registered`.
    RejoinGrace(Duration),
    /// The server has no room to finish its copies of these slots. It drops each, if the slot still
    /// has this epoch (R115).
    DropUnfinished(Vec<(SlotId, Epoch)>),
}

/// A client's request id, with the lsn of its record. The higher lsn is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestEntry {
    /// The client's id, its request's number, and the outcome.
    pub request: Request,
    /// The lsn of the record that carried it.
    pub lsn: Lsn,
}

/// What names a record in its slot. All copies with one name have the same content (R19).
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
    /// To any server that may have a record which the sender cannot read: send it.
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
    /// The asker's tombstone floor.
    pub floor: Lsn,
    /// Whether the records' names are wanted, because the digests have differed.
    pub wants_names: bool,
    /// Whether the asker's copy is unverified.
    pub is_unverified: bool,
}

/// A part of a copy at one commit point: its published records above `above` and up to `upto`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The commit point. Only a copy at the same one can be compared.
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
    /// Whether `records` has these records.
    pub has_names: bool,
    /// Whether the sender's copy is unverified.
    pub is_unverified: bool,
    /// Records whose values are left empty. For an unverified asker, the first part also has the
    /// clients' last requests and the slot's clearing.
    pub records: Vec<Record>,
}

impl RepairMessage {
    /// Returns the records that it carries.
    pub(crate) fn records(&self) -> &[Record] {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => records,
            Self::Fetch(_) | Self::List(_) | Self::Unlisted | Self::Committed(_) => &[],
        }
    }

    /// Returns the place for those records, if it can carry any.
    pub(crate) fn records_mut(&mut self) -> Option<&mut Vec<Record>> {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => Some(records),
            Self::Fetch(_) | Self::List(_) | Self::Unlisted | Self::Committed(_) => None,
        }
    }

    /// Returns the highest lsn that it names.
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
