//! What a [`Transaction`](super::Transaction) is told, and what it asks of its host.

use std::sync::atomic::{AtomicU64, Ordering};

use super::gathering::Gathered;
use super::listings::Pattern;
use super::run::Ran;
use crate::event::Reply;
use crate::map::Map;
use crate::router::TryOutcome;
use crate::txn::settlement::Settlement;
use crate::txn::steps::{Found, Name, Step};
use crate::types::{Bytes, ServerId, SlotId, Time};
use crate::update::Extent;
use crate::write::Durability;

/// What must be known of a request before it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The keys that it names. It may use others too.
    pub keys: Vec<Bytes>,
    /// Whether it needs to know only whether keys have values.
    pub is_blind: bool,
    /// Those of its keys for which the outline of a long string will probably do, sorted.
    pub outline_keys: Vec<Bytes>,
    /// Whether it may change keys.
    pub is_write: bool,
    /// The client's id and number (R24). Without them, a lost commit has an unknown outcome.
    pub request: Option<(u64, u64)>,
    /// If the client may send it again, to any server: until when its reply is kept, in milliseconds
    /// since 1970. Its home is then the slot of its first key, also if it changes nothing (R47).
    pub reply_until_ms: Option<u64>,
    /// Most bytes of values that it may read unless memory is claimed for more; `None` if it is.
    pub small_len_max: Option<usize>,
    /// The bytes of memory that are claimed.
    pub claimed_len: usize,
    /// This server, whose slots make the better homes.
    pub own: Option<ServerId>,
    /// Whether this server has all slots. It then has no limits of keys and bytes, and only a large
    /// transaction needs votes (R69).
    pub is_standalone: bool,
    /// When its commit may be answered, if that needs no votes (R138).
    pub durability: Durability,
}

/// Names the attempts of one process. The numbers are a Lamport clock, which also gives their ages.
#[derive(Debug)]
pub struct Names {
    run: u64,
    last: AtomicU64,
}

impl Names {
    /// Returns the names of the process with this random number.
    #[must_use]
    pub fn new(run: u64) -> Self {
        Self { run, last: AtomicU64::new(0) }
    }

    pub(super) fn next(&self) -> Name {
        Name { run: self.run, number: self.last.fetch_add(1, Ordering::Relaxed) + 1 }
    }

    /// Makes later attempts younger than one of this age.
    pub(super) fn see(&self, age: u64) {
        // No clock gets this far, so nonsense cannot make it wrap round.
        self.last.fetch_max(age.min(u64::MAX / 2), Ordering::Relaxed);
    }
}

/// What the server knows now.
#[derive(Clone, Copy, Debug)]
pub struct TxnView<'a> {
    /// Its map.
    pub map: &'a Map,
    /// When it and all its peers last made progress.
    pub well_at: Time,
    /// Its time of day, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The names of its attempts.
    pub names: &'a Names,
}

/// Names a step that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StepId {
    /// Its slot.
    pub slot: SlotId,
    pub(super) round: u64,
}

/// What a run waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// A key, and pages of it at the same moment. Those after the first may be left out.
    Records {
        /// The key's slot.
        slot: SlotId,
        /// The key's name.
        key: Bytes,
        /// How much of a long string the run needs.
        extent: Extent,
        /// The names of the pages.
        pages: Vec<Bytes>,
        /// The bytes of memory that the run holds while it waits.
        held_len: usize,
    },
    /// The lock on keys that it is about to list or count (R193).
    Listing(Pattern),
    /// This many bytes in all.
    Memory(usize),
    /// Its locks for longer, because it has much to do.
    Time,
}

/// What a run gets when it has waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Supply {
    pub(super) found: Vec<(Bytes, Found)>,
    pub(super) claimed_len: usize,
    /// The number of the attempt, if it has locked a listing.
    pub(super) listing_attempt: Option<u64>,
}

/// An event for a transaction.
#[derive(Debug)]
pub enum TxnEvent {
    /// It begins, or the time of [`TxnAction::WakeAt`] has come.
    Tick,
    /// A step has ended. One that was never sent is refused; one whose connection broke is unknown.
    Replied(StepId, Reply),
    /// The result of [`TxnAction::Run`].
    Ran(Ran),
    /// The run waits until [`TxnAction::Resume`].
    Needs(Need),
    /// The memory of [`TxnAction::Claim`] is there.
    Claimed,
    /// That memory is not free.
    NotClaimed,
    /// The run has proved long by itself, and goes on (R61).
    ProvedLong,
    /// The answer to [`TxnAction::Gather`].
    Gathered(Gathered),
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnAction {
    /// Send a step to its slot's primary, at most once, and report [`TxnEvent::Replied`].
    Send(StepId, ServerId, Step),
    /// Send a step whose reply does not matter.
    Tell(SlotId, Step),
    /// Run the update by `Transaction::begin_run`, and report [`TxnEvent::Ran`].
    Run {
        /// The time of day for the update. It stays the same once the attempt has read a key.
        now_ms: u64,
        /// Whether it gets the long time limit.
        is_long: bool,
    },
    /// Let the run go on that waits. Without a supply it is abandoned, and must still be reported.
    Resume(Option<Supply>),
    /// Raise the request's claim to this many bytes without waiting, and report whether that worked.
    Claim(usize),
    /// Close the group, and report [`TxnEvent::Gathered`].
    Gather,
    /// Settle an attempt in the background.
    Settle(Settlement),
    /// Send [`TxnEvent::Tick`] at this time, in place of any earlier wish.
    WakeAt(Time),
    /// The transaction has ended. One whose outcome is unknown must not be tried again with another id.
    End(TryOutcome),
}
