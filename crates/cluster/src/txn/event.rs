//! The events that a [`Transaction`](super::Transaction) handles, and the actions that it returns.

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

/// What the coordinator must know about a request before running it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The keys that the request declares. It may use others too.
    pub keys: Vec<Bytes>,
    /// Whether the request only needs to know if its keys exist.
    pub is_blind: bool,
    /// The declared keys for which the outline of a long string is probably enough, sorted.
    pub outline_keys: Vec<Bytes>,
    /// Whether the request may change keys.
    pub is_write: bool,
    /// The client's id and number (R24). Without them, a lost commit has an unknown outcome.
    pub request: Option<(u64, u64)>,
    /// When the stored reply expires, in milliseconds since 1970. Set if the client may retry the
    /// request at any server. The home is then the first key's slot, even if that is unchanged
    /// (R47).
    pub reply_until_ms: Option<u64>,
    /// The most bytes of values that the request may read without claiming memory; `None` after a
    /// claim.
    pub small_len_max: Option<usize>,
    /// The bytes of memory that are claimed.
    pub claimed_len: usize,
    /// This server. Its slots are preferred as the home.
    pub own: Option<ServerId>,
    /// Whether this server holds all slots. If so, keys and bytes are not limited, and only a large
    /// transaction needs votes (R69).
    pub is_standalone: bool,
    /// When a commit without votes may be acknowledged (R138).
    pub durability: Durability,
}

/// Names the attempts of one process. The numbers are a Lamport clock, which also gives their ages.
#[derive(Debug)]
pub struct Names {
    run: u64,
    last: AtomicU64,
}

impl Names {
    /// Creates the name generator of the process whose random id is `run`.
    #[must_use]
    pub fn new(run: u64) -> Self {
        Self { run, last: AtomicU64::new(0) }
    }

    pub(super) fn next(&self) -> Name {
        Name { run: self.run, number: self.last.fetch_add(1, Ordering::Relaxed) + 1 }
    }

    /// Makes later attempts younger than one of this age.
    pub(super) fn see(&self, age: u64) {
        // No real clock gets this far. The cap keeps a bad age from making the counter wrap around.
        self.last.fetch_max(age.min(u64::MAX / 2), Ordering::Relaxed);
    }
}

/// What the server knows now.
#[derive(Clone, Copy, Debug)]
pub struct TxnView<'a> {
    /// The server's cluster map.
    pub map: &'a Map,
    /// When the server and all its peers last made progress.
    pub well_at: Time,
    /// The wall-clock time, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The generator of attempt names.
    pub names: &'a Names,
}

/// Names a step that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StepId {
    /// The slot that the step was sent to.
    pub slot: SlotId,
    pub(super) round: u64,
}

/// What a run waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// A key and some of its pages, read atomically. Pages after the first may be omitted.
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
    /// A lock on the keys that the run is about to list or count (R193).
    Listing(Pattern),
    /// A memory claim of this many bytes in total.
    Memory(usize),
    /// Longer-lasting locks, because the run has much work left.
    Time,
}

/// The data and memory with which a waiting run resumes.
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
    /// The transaction starts, or the time of [`TxnAction::WakeAt`] has come.
    Tick,
    /// A step has ended. An unsent step counts as refused. After a broken connection, the outcome
    /// is unknown.
    Replied(StepId, Reply),
    /// The result of [`TxnAction::Run`].
    Ran(Ran),
    /// The run waits until [`TxnAction::Resume`].
    Needs(Need),
    /// The memory of [`TxnAction::Claim`] was granted.
    Claimed,
    /// The requested memory is not free.
    NotClaimed,
    /// The run has turned out to be long, and continues (R61).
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
        /// Whether the run gets the long time limit.
        is_long: bool,
    },
    /// Resume the waiting run. Without a supply the run is abandoned, but must still be reported.
    Resume(Option<Supply>),
    /// Raise the request's claim to this many bytes without waiting, and report whether that worked.
    Claim(usize),
    /// Close the group, and report [`TxnEvent::Gathered`].
    Gather,
    /// Settle an attempt in the background.
    Settle(Settlement),
    /// Send [`TxnEvent::Tick`] at this time. This replaces any earlier timer.
    WakeAt(Time),
    /// The transaction has ended. If its outcome is unknown, it must not be retried with another
    /// id.
    End(TryOutcome),
}
