//! The events that a [`Router`](super::Router) handles, and the actions that it returns to its
//! host. A *try* is one attempt to execute a command, and a *round* is the tries that are sent
//! together.

use hashring::Token;
use records::budget::{ExecutionPath, Exit};

use super::grouping::{Candidates, Grouped};
use crate::event::Reply;
use crate::map::Map;
use crate::types::{ServerId, SlotId, Time};
use crate::write::Durability;

/// The settings of a server's routers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// This server.
    pub own: ServerId,
    /// Whether the server is standalone, and so has all keys. It then executes a round in order,
    /// and no try can get lost in transit.
    pub is_standalone: bool,
}

/// Which of a router's commands take effect in the order in which they were submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// All commands take effect in order, as a client's commands must (R30).
    Total,
    /// Like `Total`, and each command begins only when the previous one has ended. A standalone
    /// server needs this while it is full, because it may then refuse one write of a round and
    /// accept the next (R183).
    OneByOne,
    /// Only the commands of each slot take effect in order. That is enough for the parts of one
    /// command, such as the 4,096 requests of a `FLUSHDB`.
    BySlot,
}

/// The server's current state, as a router needs it.
#[derive(Clone, Copy, Debug)]
pub struct RouterView<'a> {
    /// The server's map.
    pub map: &'a Map,
    /// When the server and all its peers last made progress. The router's time limits count from
    /// then.
    pub well_at: Time,
}

/// What a command does to its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The command reads one key, which any copy can answer.
    Read,
    /// The command changes nothing, but may read several records. A copy with a permit can answer
    /// it. Otherwise the primary runs it like a write.
    Inspect,
    /// The command may change keys.
    Write,
}

/// What the router must know of a command, a transaction or a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The slot of the request's first key.
    pub slot: SlotId,
    /// A [hash](Self::hash_of) of the request's key, or `None` if it may have several keys.
    pub key: Option<u64>,
    /// A number that is equal for writes with the same command or the same script, and for
    /// transactions of the same commands and scripts.
    pub shape: u64,
    /// What the request does.
    pub access: Access,
    /// Whether the request may hold up its server: a script, or a command on a collection.
    pub may_run_long: bool,
    /// Whether the request is a write that may add data.
    pub may_grow: bool,
    /// The request's execution path, unless a permit answers it: a short write, or a batch.
    pub path: ExecutionPath,
    /// Why a run of the request has left a cheaper execution path, if that has happened.
    pub exit: Option<Exit>,
}

impl Route {
    /// Makes the request a batch, because a run has left its execution path for the reason `why`.
    pub fn leave(&mut self, why: Exit) {
        self.path = ExecutionPath::Batch;
        self.exit = Some(why);
    }

    /// Returns the upper half of a key's token. Keys with the same hash are in the same slot, so
    /// they keep their order.
    #[must_use]
    pub fn hash_of(token: Token) -> u64 {
        u64::try_from(token.0 >> u64::BITS).unwrap_or_default()
    }
}

/// Whether a request may share a batch with others (R68).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// The request runs by itself.
    Never,
    /// The request may run in a group.
    Allowed,
    /// Like `Allowed`, for a request that changes a part of a string, and so rewrites all of it.
    Edit,
    /// Like `Allowed`, for a read that must not count as a use of its key (R94). A snapshot would
    /// count it as a use.
    Peek,
}

/// Identifies a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TryId {
    /// The command's position among those that were submitted since the router was last idle.
    pub index: usize,
    pub(super) round: u64,
}

/// Where a try goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// To this server's replica, which does not wait for leases or pending records.
    Replica,
    /// To the primary, which may be this server.
    Primary(ServerId),
    /// To a [transaction](crate::txn) at this server, as the only try of its round. The transaction
    /// has its own time limits, and never answers *unknown* if another try could find the outcome.
    Coordinator,
}

/// One try of a command. The tries of a round that go to one place must be executed in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Try {
    /// The try's id.
    pub id: TryId,
    /// Where the try goes.
    pub place: Place,
    /// Whether the try is executed in order with writes, on the newest records. Otherwise it is a
    /// read.
    pub is_update: bool,
    /// The client's id and number (R24).
    pub request: Option<(u64, u64)>,
    /// Whether an earlier try may have been executed, or may still be.
    pub is_retry: bool,
    /// Whether memory for large values is claimed.
    pub may_be_large: bool,
    /// The bytes of memory that are claimed.
    pub claimed_len: usize,
    /// Whether the command has waited long enough for blocked clients to go first (R90).
    pub ignores_waits: bool,
    /// Whether the command is a blocked client's, and has a short time limit (R57).
    pub is_brief: bool,
    /// Why the command has become a batch, if a run has reported the reason.
    pub exit: Option<Exit>,
}

impl Try {
    /// Returns the try's execution path. Reads that are sent together with writes take the same
    /// path as the writes.
    #[must_use]
    pub fn path(&self) -> ExecutionPath {
        match self.place {
            Place::Coordinator => ExecutionPath::Batch,
            Place::Primary(_) if self.is_update => ExecutionPath::ShortWrite,
            Place::Primary(_) | Place::Replica => ExecutionPath::Read,
        }
    }
}

/// The outcome of a try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TryOutcome {
    /// The reply. A try that was never sent is refused. A try whose connection broke has an unknown
    /// outcome.
    Replied(Reply),
    /// Nothing was executed, because the values have this many bytes. The next try gets a round of
    /// its own. If the length is zero, that is all the try needs.
    Large(usize),
}

/// An event for a router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterEvent {
    /// The client has sent another command. It begins at the next [`Tick`](Self::Tick).
    Enqueue(Route, Grouping, Durability),
    /// The outcome of [`RouterAction::Group`].
    Grouped(Grouped),
    /// A database has changed its placement, so the command at this position has new key names and
    /// this route (R106). The host sends this event during a pause, for each unanswered command.
    Reroute(usize, Route),
    /// Commands were submitted, or the time of [`RouterAction::WakeAt`] has come.
    Tick,
    /// A try has ended. The event is ignored if the router has given up waiting for that try.
    Tried(TryId, TryOutcome),
    /// The memory for [`RouterAction::Claim`] is available.
    Claimed,
    /// The server has too little memory for [`RouterAction::Claim`], so its command is refused (R78).
    ClaimRefused,
    /// The client has received all replies, and has sent nothing more so far.
    PipelineEnded,
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterAction {
    /// Try a command, and report [`RouterEvent::Tried`].
    Try(Try),
    /// Run commands in a group if that is quicker, and report [`RouterEvent::Grouped`]. Groups have their own time limits.
    Group(Candidates),
    /// Claim this many bytes of memory for the next reply, and report [`RouterEvent::Claimed`].
    Claim(usize),
    /// Answer the next command.
    Reply {
        /// The reply.
        reply: Reply,
        /// Whether the reply is a refusal after which the client may send its whole pipeline again
        /// (R31).
        may_repeat: bool,
    },
    /// Send [`RouterEvent::Tick`] at this time, unless the router is idle by then.
    WakeAt(Time),
}
