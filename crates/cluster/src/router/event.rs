//! What a [`Router`](super::Router) is told, and what it asks of its host.

use hashring::Token;
use records::budget::{Exit, Way};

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
    /// Whether it has all keys. It then executes a round in order, and no try gets lost on the way.
    pub is_standalone: bool,
}

/// Which of a router's commands take effect in the order in which they were submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// All, like the commands of a client (R30).
    Total,
    /// The same, and each begins when the one before it has ended. A standalone server needs that
    /// while it is full, because it then refuses one write of a round and takes the next (R183).
    OneByOne,
    /// Those of each slot. That is enough for the parts of one command, such as the 4,096 requests
    /// of a `FLUSHDB`.
    BySlot,
}

/// What the server knows now.
#[derive(Clone, Copy, Debug)]
pub struct RouterView<'a> {
    /// Its map.
    pub map: &'a Map,
    /// When it and all its peers last made progress.
    pub well_at: Time,
}

/// What a command does to its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It reads one key, which any copy can answer.
    Read,
    /// It changes nothing, but may read several records. A copy with a permit can answer it, and
    /// otherwise the primary runs it like a write.
    Inspect,
    /// It may change keys.
    Write,
}

/// What the router must know of a command, a transaction or a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The slot of its first key.
    pub slot: SlotId,
    /// A [hash](Self::hash_of) of its key; `None` if it may have several keys.
    pub key: Option<u64>,
    /// Equal for writes that are the same command, the same script, or transactions of the same
    /// ones.
    pub shape: u64,
    /// What the request does.
    pub access: Access,
    /// Whether the request may hold up its server: a script, or a command of a collection.
    pub may_run_long: bool,
    /// Whether the request is a write that may add data.
    pub may_grow: bool,
    /// The way of the request unless a permit answers it: a short write, or a batch.
    pub way: Way,
    /// Why a run of the request has left a cheaper way, if one has.
    pub exit: Option<Exit>,
}

impl Route {
    /// Makes the request a batch, because a run has taken this exit.
    pub fn leave(&mut self, why: Exit) {
        self.way = Way::Batch;
        self.exit = Some(why);
    }

    /// Returns the first half of a key's token. Keys that share it have one slot, so they keep
    /// their order.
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
    /// The same, for a request that changes a part of a string, and so writes all of it again.
    Edit,
    /// The same, for a read that is no use of its key (R94). A snapshot would count it as one.
    Peek,
}

/// Names a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TryId {
    /// The command's position among those that were submitted since the router was last idle.
    pub index: usize,
    pub(super) round: u64,
}

/// Where a try goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// To this server's replica. It does not wait for leases or pending records.
    Replica,
    /// To the primary, which may be this server.
    Primary(ServerId),
    /// To a [transaction](crate::txn) at this server, as the only try of its round. It has time
    /// limits of its own, and never says *unknown* if another try could tell more.
    Coordinator,
}

/// One try of a command. The tries of a round that go to one place must be executed in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Try {
    /// Its name.
    pub id: TryId,
    /// Where it goes.
    pub place: Place,
    /// Whether it is executed in order with writes, on the newest records. Otherwise it is a read.
    pub is_update: bool,
    /// The client's id and number (R24).
    pub request: Option<(u64, u64)>,
    /// Whether an earlier try may have been executed, or may still be.
    pub is_retry: bool,
    /// Whether memory for large values is claimed.
    pub may_be_large: bool,
    /// The bytes that are claimed.
    pub claimed_len: usize,
    /// Whether the command has waited long enough for blocked clients to go first (R90).
    pub ignores_waits: bool,
    /// Whether the command is a blocked client's, and has a short time limit (R57).
    pub is_brief: bool,
    /// Why the command has become a batch, if a run has said so.
    pub exit: Option<Exit>,
}

impl Try {
    /// Returns the way in which the try is executed. Reads among writes take the way of these.
    #[must_use]
    pub fn way(&self) -> Way {
        match self.place {
            Place::Coordinator => Way::Batch,
            Place::Primary(_) if self.is_update => Way::ShortWrite,
            Place::Primary(_) | Place::Replica => Way::Read,
        }
    }
}

/// The outcome of a try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TryOutcome {
    /// The reply. A try that was never sent is refused; one whose connection broke is unknown.
    Replied(Reply),
    /// Nothing was done, because the values have this many bytes. The next try has its round to
    /// itself. With zero bytes that is all it needs.
    Large(usize),
}

/// An event for a router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterEvent {
    /// The client has sent another command. It begins at the next [`Tick`](Self::Tick).
    Enqueue(Route, Grouping, Durability),
    /// The outcome of [`RouterAction::Group`].
    Grouped(Grouped),
    /// A database has changed its form, so the command at this position has other names and this
    /// route (R106). The host sends it during a pause, for each command that is not answered.
    Reroute(usize, Route),
    /// Commands were submitted, or the time of [`RouterAction::WakeAt`] has come.
    Tick,
    /// A try has ended. It is ignored if the router has given up waiting for it.
    Tried(TryId, TryOutcome),
    /// The memory of [`RouterAction::Claim`] is there.
    Claimed,
    /// The server has too little memory for [`RouterAction::Claim`], so its command is refused (R78).
    ClaimRefused,
    /// The client has had all replies, and has sent nothing more so far.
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
        /// Whether it is a refusal after which the client may send its whole pipeline again (R31).
        may_repeat: bool,
    },
    /// Send [`RouterEvent::Tick`] at this time, unless the router is idle by then.
    WakeAt(Time),
}
