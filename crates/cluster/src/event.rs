//! The events that a server's state machine handles, and the actions that it returns.
//!
//! The host calls [`Server::step`](crate::Server::step) with an event and the time, and executes
//! the actions in order. Repeating an action does no harm. The host, which is either a process with
//! threads and sockets or the simulator, makes no decisions.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use records::budget::Exit;
use smallvec::SmallVec;

#[doc(inline)]
pub use records::Refusal;

use crate::clocks::AgreedTime;
use crate::map::Delta;
use crate::message::{Beacon, FromEcs, HeartbeatHandshake, Message, ToEcs, Vitals};
use crate::storage_types::{Page, Position};
use crate::txn::codec::{Wire, wire};
use crate::txn::settlement::Settlement;
use crate::txn::steps::{Answer, Step};
use crate::types::{Bytes, Lsn, Request, ServerId, Session, SlotId, Time, Version};
use crate::update::Update;
use crate::write::Durability;

/// Identifies a client's operation. The host assigns the number, which is unique until the
/// operation is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u64);

/// A connection between servers: the other server, and the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Link {
    /// Opened by this server.
    Out(ServerId, Session),
    /// Opened by the peer.
    In(ServerId, Session),
}

impl Link {
    /// Returns the server at the other end.
    #[must_use]
    pub fn peer(self) -> ServerId {
        let (Self::Out(id, _) | Self::In(id, _)) = self;
        id
    }
}

/// Why this server asks the ECS to remove a peer, and how long that cause has lasted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// Nothing was heard from the peer.
    Silent(Duration),
    /// Nothing was heard from the peer, and it refuses connections.
    Gone(Duration),
    /// This server hears the peer, but the peer does not hear this server.
    Deaf(Duration),
    /// One of the peer's syncs does not return.
    HungDisk(Duration),
    /// The peer sends heartbeats, but its state machine sends no lease renewals.
    Stuck(Duration),
    /// The peer owes answers on the data connection, and sends none.
    Unanswered(Duration),
}

impl Cause {
    /// Returns whether the peer runs and can be reached, but makes no progress.
    pub(crate) fn is_stall(self) -> bool {
        matches!(self, Self::HungDisk(_) | Self::Stuck(_) | Self::Unanswered(_))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, time) = match self {
            Self::Silent(time) => ("it has been silent", time),
            Self::Gone(time) => ("it refuses connections and has been silent", time),
            Self::Deaf(time) => ("it has not heard this server", time),
            Self::HungDisk(time) => ("a sync of its disk has not returned", time),
            Self::Stuck(time) => ("it sends heartbeats but has done no work", time),
            Self::Unanswered(time) => ("it has not answered on the connection for records", time),
        };
        write!(f, "{what} for {} ms", time.as_millis())
    }
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key has no value.
    Absent,
    /// The key's value was written by the record of this lsn.
    Version(Lsn),
}

/// When the value of a put expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// At this many milliseconds since 1970-01-01 UTC.
    At(u64),
    /// This many milliseconds after the put is executed, however long it waits.
    After(u64),
}

/// A client's operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Reads the key.
    Get,
    /// Stores a value.
    Put {
        /// The value.
        value: Bytes,
        /// When the value expires, in milliseconds since 1970-01-01 UTC.
        expires_at_ms: Option<u64>,
        /// The condition, if any.
        condition: Option<Condition>,
        /// The client's id and number, for retries (R24).
        request: Option<(u64, u64)>,
    },
    /// Stores a value whose time to live counts from when it is stored, however long it waits.
    TimedPut {
        /// The value.
        value: Bytes,
        /// The value's time to live.
        ttl_ms: u64,
        /// The condition, if any.
        condition: Option<Condition>,
        /// The client's id and number, for retries (R24).
        request: Option<(u64, u64)>,
    },
    /// Stores a value for a client that learns neither the key's former state nor its new version.
    /// So the put may share its lsn with other writes (R197).
    BlindPut {
        /// The value.
        value: Bytes,
        /// When the value expires.
        deadline: Option<Deadline>,
        /// The client's id and number, for retries (R24).
        request: Option<(u64, u64)>,
    },
    /// Deletes the key.
    Delete {
        /// The client's id and number, for retries (R24).
        request: Option<(u64, u64)>,
    },
    /// Changes the key, depending on its current value.
    Update {
        /// The change.
        update: Update,
        /// The client's id and number, for retries (R24).
        request: Option<(u64, u64)>,
    },
    /// A step of a transaction. It needs no key.
    Step(Box<Step>),
}

/// The reply to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The value and its lsn, if the key has one.
    Value(Option<(Bytes, Lsn)>),
    /// A new key was stored, with this lsn.
    Stored(Lsn),
    /// A value was replaced. The new record has this lsn.
    Replaced(Lsn),
    /// The value was deleted.
    Deleted,
    /// There was no value to delete.
    Missing,
    /// The condition did not hold, so nothing was done. The lsn is that of the current value, if any.
    ConditionFailed(Option<Lsn>),
    /// An update was executed.
    Updated {
        /// The reply that the update computed. A short reply, such as a number, needs no allocation
        /// while it waits.
        reply: SmallVec<u8, 16>,
        /// Whether the update changed anything. Otherwise the reply only reports what is stored.
        has_written: bool,
    },
    /// A step of a transaction was executed.
    Answered {
        /// The step's answer.
        answer: Box<Answer>,
        /// Whether the step has written records.
        has_written: bool,
    },
    /// The operation was refused, and nothing was done.
    Refused(Refusal),
    /// The write may or may not take effect.
    Unknown,
}

impl Reply {
    /// Returns whether the reply only reports what is stored.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        match self {
            Self::Value(_) | Self::Missing | Self::ConditionFailed(_) => true,
            Self::Updated { has_written, .. } | Self::Answered { has_written, .. } => !has_written,
            _ => false,
        }
    }

    /// Returns what this reply becomes if the server can no longer track its record, or could not
    /// write it. A write's outcome becomes unknown. A reply that reports no write becomes a
    /// refusal.
    #[must_use]
    pub fn given_up(self) -> Self {
        match self {
            Self::Stored(_)
            | Self::Replaced(_)
            | Self::Deleted
            | Self::Updated { has_written: true, .. }
            | Self::Answered { has_written: true, .. }
            | Self::Unknown => Self::Unknown,
            Self::Value(_)
            | Self::Missing
            | Self::ConditionFailed(_)
            | Self::Updated { has_written: false, .. }
            | Self::Answered { has_written: false, .. }
            | Self::Refused(_) => Self::Refused(Refusal::Stopped),
        }
    }

    /// Returns the reply to a step that was executed.
    #[must_use]
    pub fn answered(answer: Answer, has_written: bool) -> Self {
        Self::Answered { answer: Box::new(answer), has_written }
    }

    /// Returns the answer, if this is the reply to a step that was executed.
    #[must_use]
    pub fn answer(&self) -> Option<&Answer> {
        if let Self::Answered { answer, .. } = self { Some(answer) } else { None }
    }
}

/// Only the replies to steps are sent in this encoding. Any other reply is sent as unknown.
impl Wire for Reply {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Answered { answer, has_written } => {
                out.push((*has_written).into());
                answer.put(out);
            }
            Self::Refused(refusal) => (2_u64, *refusal).put(out),
            _ => out.push(3),
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        match input.split_off_first()? {
            case @ (0 | 1) => Some(Self::answered(Answer::take(input)?, *case == 1)),
            2 => Refusal::take(input).map(Self::Refused),
            _ => Some(Self::Unknown),
        }
    }
}

wire!(enum Refusal {
    0 => NotResponsible, 1 => WriteLock, 2 => Stopped, 3 => Busy, 4 => FewCopies, 5 => Full, 6 => Failed,
    7 => Broken, 8 => TooLarge, 9 => OldRequest, 10 => Locked, 11 => NeedsLocks, 12 => CrossSlot,
      15 => Occupied, 16 => TooMuchUsed, 17 => SlotOverflow,
    18 => NoMemory, 19 => Left(why), 30 => AfterFailure,
});

wire!(enum Exit {
    0 => Expiry, 1 => Held, 2 => UndeclaredKey, 3 => OtherSlot, 4 => Subscribers, 5 => Size, 6 => Time,
    7 => Listing, 8 => LongScript,
});

/// A read whose value is being fetched. When the value arrives, the server checks whether it may
/// still be returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadTicket {
    /// The operation.
    pub op: OpId,
    /// The slot.
    pub slot: SlotId,
    /// Identifies the server's role when the read began. If the role has changed, the value is not
    /// returned.
    pub role_number: u64,
    /// The key, in case it must be read again.
    pub key: Bytes,
}

/// A request for a page of published records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageTicket {
    /// The slot.
    pub slot: SlotId,
    /// The learner that gets the page.
    pub peer: ServerId,
    /// The number of the transfer.
    pub transfer: u64,
    /// The page begins above this lsn.
    pub above: Lsn,
    /// The page's approximate length in bytes.
    pub len_max: usize,
}

/// An event for a server's state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Time has passed. The host sends this at least every 10 ms.
    Tick,
    /// A connection that [`Action::Connect`] asked for is open.
    Connected(Link),
    /// A connection ended, or could not be made.
    Closed(Link),
    /// A connection could not be made because nothing listens at the address. This is a hint that the peer is gone (R27).
    Refused(Link),
    /// A heartbeat or a lease renewal arrived on a heartbeat connection: see
    /// [`Heartbeats`](crate::Heartbeats).
    Heard {
        /// The connection.
        link: Link,
        /// The peer's handshake on that connection.
        terms: HeartbeatHandshake,
        /// When the message arrived.
        arrived_at: Time,
        /// The message.
        message: Message,
    },
    /// The host's measurements of this server's health. The host sends them before each tick.
    Vitals(Vitals),
    /// A message arrived. The first message on a [`Link::In`] is a [`Message::Hello`].
    Received(Link, Message),
    /// The connection to the ECS is open.
    EcsConnected,
    /// The connection to the ECS ended.
    EcsClosed,
    /// A message from the ECS arrived.
    FromEcs(FromEcs),
    /// A change of the map arrived by gossip.
    GossipedDelta(Delta),
    /// Gossip reports which servers every peer suspects. The ECS must be told.
    UnanimousSuspects(BTreeSet<ServerId>),
    /// The map that [`Action::PersistMap`] gave is durable.
    MapPersisted(Version),
    /// Everything appended before this position is durable under the sync policy.
    Durable(Position),
    /// The kernel has everything that was appended before this position, so the end of the process
    /// does not lose it. The host sends this when the server [awaits](crate::Server::awaits_write) it.
    Written(Position),
    /// A write or sync failed. The storage accepts no more writes (R3).
    StorageFailed,
    /// Whether the host accepts connections (R16). At the start, it is assumed to.
    Accepting(bool),
    /// A client's operation.
    Client {
        /// The operation's id.
        op: OpId,
        /// The key's slot.
        slot: SlotId,
        /// The key.
        key: Bytes,
        /// What the operation does.
        ask: Ask,
    },
    /// A client's operation in a relaxed database (R137).
    RelaxedClient {
        /// The operation's id.
        op: OpId,
        /// The key's slot.
        slot: SlotId,
        /// The key.
        key: Bytes,
        /// What the operation does.
        ask: Ask,
        /// The stored database.
        database: u8,
    },
    /// A waiting script may run now: the answer to [`Action::WantTurn`].
    Turn,
    /// Seal the open batches that are due. The host sends this when the server
    /// [has one](crate::Server::has_due_batch).
    SealDue,
    /// The value that [`Action::Read`] asked for.
    ReadDone {
        /// The ticket of the read.
        ticket: ReadTicket,
        /// The newest published value and its lsn, if any.
        value: Option<(Bytes, Lsn)>,
    },
    /// The value that [`Action::Read`] asked for exists but cannot be read (R4).
    ReadFailed(ReadTicket),
    /// A thread found no [permit](crate::Permits) for the slot. The server grants one if the slot
    /// may be read now.
    PermitWanted(SlotId),
    /// The page that [`Action::ReadPage`] asked for.
    PageDone(PageTicket, Page),
    /// A client's requests in a slot no longer need to be remembered (R24).
    Forget {
        /// The slot.
        slot: SlotId,
        /// The client.
        client: u64,
    },
    /// An operator or a scrub asks this server to compare its replicas with their primaries. The result is its
    /// [`verification`](crate::Server::verification).
    Verify,
    /// Whether the host has done what [`Action::SetAside`] asked for.
    SetAside(bool),
    /// A signal asks this server to leave the ring. [`Action::Stay`] follows if it cannot.
    Leave,
    /// A signal asks this server to stop. The server gives up its roles, and then sends
    /// [`Action::Stop`].
    Stop,
    /// The host has answered and disconnected its clients, after [`Action::Stop`].
    Drained,
}

impl Event {
    /// Returns the event for a client's operation with this durability.
    #[must_use]
    #[inline]
    pub fn of_client(op: OpId, slot: SlotId, key: Bytes, ask: Ask, durability: Durability) -> Self {
        match durability {
            Durability::Synced => Self::Client { op, slot, key, ask },
            Durability::Relaxed(database) => Self::RelaxedClient { op, slot, key, ask, database },
        }
    }
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Open a connection to a peer. [`Event::Connected`] or [`Event::Closed`] reports the result.
    Connect {
        /// The connection to make.
        link: Link,
        /// Where the peer listens.
        address: String,
    },
    /// Open a heartbeat connection to a peer, and send [`Server::terms`](crate::Server::terms) on
    /// it as the handshake. When the peer's handshake has arrived, add the connection to the host's
    /// [`Heartbeats`](crate::Heartbeats). Report the connection's end as [`Event::Closed`].
    ConnectHeartbeats {
        /// The connection to make.
        link: Link,
        /// Where the peer listens.
        address: String,
    },
    /// Send a lease renewal on a heartbeat connection.
    SendBeacon(Link, Beacon),
    /// Stop sending heartbeats because this server cannot work, or resume them (R16).
    Mute(bool),
    /// Use these clocks from now on (R29).
    SetTime(AgreedTime),
    /// Log that this server asks the ECS to remove a peer from slots.
    Accused {
        /// The peer.
        peer: ServerId,
        /// Why the peer is accused.
        cause: Cause,
    },
    /// Log a finding about this server's copies.
    Notice(crate::Notice),
    /// Keep all of the storage's files in a folder of their own, and then report [`Event::SetAside`].
    SetAside,
    /// Close a connection.
    Close(Link),
    /// Send a message. If that fails, drop the message and report the connection closed.
    Send(Link, Message),
    /// Send a message to the ECS.
    ToEcs(ToEcs),
    /// Close the connection to the ECS and open a new one, because nothing arrives on this one.
    CloseEcs,
    /// Make this change of the map durable, and then report [`Event::MapPersisted`].
    PersistMap(Delta),
    /// Sync the disk whatever the sync policy. Until that sync has ended, report no
    /// [`Event::Durable`] for this position or a later one.
    ForceSync(Position),
    /// Scripts are waiting. Send [`Event::Turn`] after ticks and other servers' messages have had
    /// their turn.
    WantTurn,
    /// Send the steps of a settlement in the background, and those of the rounds that follow.
    Settle(Settlement),
    /// These operations have run in this order, and share an atomic batch. Only test builds emit
    /// this action, for the simulator's checks.
    Sealed(Lsn, Vec<(OpId, Reply)>),
    /// Answer a client.
    Reply(OpId, Reply),
    /// Read the newest published value of a key, and then report [`Event::ReadDone`].
    Read {
        /// The ticket to return with the value.
        ticket: ReadTicket,
        /// The key.
        key: Bytes,
    },
    /// Read a page of published records, and then report [`Event::PageDone`].
    ReadPage(PageTicket),
    /// A new map has been applied, with this version.
    MapChanged(Version),
    /// This server has given up leaving the ring, and continues as after [`Event::Stop`].
    Stay(crate::LeaveObstacle),
    /// Drain the clients, send [`Event::Drained`], and serve the peers until the server
    /// [has stopped](crate::Server::has_stopped).
    Stop(StopReason),
}

/// Why a server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A newer incarnation of the same server is registered.
    Superseded,
    /// The server has left the ring, and holds no more slots.
    Left,
    /// The server's disk has failed.
    Failed,
    /// [`Event::Stop`] has asked for the stop. The server keeps its place on the ring.
    Asked,
    /// Older programs run the cluster at a format level that this version cannot serve (R155).
    OldCluster,
}

/// The outcome of a request, which is stored with its record as one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// A new key was stored.
    Stored = 0,
    /// A value was replaced.
    Replaced = 1,
    /// A value was deleted.
    Deleted = 2,
    /// The outcome is unknown. An entry with this outcome overwrites an entry that was never
    /// committed.
    Void = 3,
}

impl WriteOutcome {
    /// Returns the byte that is stored with the record.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Returns the outcome for a stored byte.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        [Self::Stored, Self::Replaced, Self::Deleted, Self::Void]
            .into_iter()
            .find(|o| o.code() == code)
    }

    /// Returns the reply to a repeated request.
    #[must_use]
    pub fn reply(self, lsn: Lsn) -> Option<Reply> {
        match self {
            Self::Stored => Some(Reply::Stored(lsn)),
            Self::Replaced => Some(Reply::Replaced(lsn)),
            Self::Deleted => Some(Reply::Deleted),
            Self::Void => None,
        }
    }

    /// Returns the request id of a record with this outcome.
    #[must_use]
    pub fn request(self, (client, number): (u64, u64)) -> Request {
        Request { client, number, outcome: self.code() }
    }
}
