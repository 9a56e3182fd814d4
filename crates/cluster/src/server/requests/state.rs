//! Holds the operations that wait, and lets the other mechanisms wake them. A wake-up only sets a
//! flag, so the queues are checked once, at the end of the step.

use std::collections::BTreeMap;

use records::budget::Exit;

use super::credit_queue::CreditQueue;
use super::full_disks::Shortage;
use super::open_batch::OpenBatches;
use super::operation::ClientOperation;
use super::overtaking::Diverted;
use super::sealing::BatchCounts;
use super::wait_queue::{UnservedSlots, WaitQueue};
use crate::permit::UsedPermits;
use crate::server::txn::Awaited;
use crate::types::{SlotId, Time};

/// The state of clients' operations before they have a record.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Writes that wait until their slot is served again.
    pub(super) deferred_writes: WaitQueue,
    /// Reads that wait until their slot is served again.
    pub(super) deferred_reads: WaitQueue,
    /// Whether a lease has arrived that a deferred operation may need.
    has_new_lease: bool,
    /// Slots that could not be read when a client asked.
    pub(super) unserved: UnservedSlots,
    pub(super) permits_used: UsedPermits,

    /// Operations that wait for credit (R26), for a turn or for a locked key.
    pub(super) credit_queue: CreditQueue,
    /// Whether the credit queue is checked when this step ends.
    is_woken: bool,
    /// Whether the operation that is beginning has passed the credit queue, on a standalone server.
    /// It may then take the short path (`unreplicated`) although other operations wait.
    pub(super) is_admitted: bool,
    /// The operation that has just met a locked key, until it has its place in the credit queue.
    pub(super) blocked: Option<Blocked>,
    /// Whether this step may still run a script or a transaction.
    pub(super) has_turn: bool,
    /// Whether the host was asked for a turn, and has not given it yet.
    pub(super) wants_turn: bool,

    /// The writes that are executed, and not appended yet (R197).
    pub(super) open_batches: OpenBatches,
    pub(super) batch_counts: BatchCounts,

    /// The last write of each client that was sent back to its router.
    pub(super) diverted: BTreeMap<u64, Diverted>,
    /// When an update of each slot was last refused for lack of leases.
    pub(super) updates_refused_at: BTreeMap<SlotId, Time>,
    /// The slots whose last drain did not fit on a full disk (R65).
    pub(super) shortages: BTreeMap<SlotId, Shortage>,
    /// Whether any database has keys that may be evicted (R93).
    pub(super) can_evict: bool,
    /// Since when a disk, here or at a peer, has been full at every tick.
    pub(super) full_since: Option<Time>,
    /// How many short writes have left their execution path, by reason.
    pub(super) exit_counts: BTreeMap<Exit, u64>,
}

/// An operation, and the locked key that it has met.
#[derive(Debug)]
pub(super) struct Blocked {
    pub(super) operation: ClientOperation,
    pub(super) awaited: Awaited,
}

impl Requests {
    /// Lets the operation that is beginning wait for a key.
    pub(crate) fn block(&mut self, operation: ClientOperation, awaited: Awaited) {
        self.blocked = Some(Blocked { operation, awaited });
    }

    /// Schedules a check of the credit queue for when this step ends, because credit or a key may
    /// have become free.
    pub(crate) fn wake_waiting(&mut self) {
        self.is_woken = true;
    }

    /// Returns whether the credit queue was woken since the last call.
    pub(crate) fn take_wake_up(&mut self) -> bool {
        std::mem::take(&mut self.is_woken)
    }

    /// Schedules a check of the deferred operations for when this step ends.
    pub(crate) fn note_new_lease(&mut self) {
        self.has_new_lease = true;
    }

    /// Returns whether a lease has arrived since the last call.
    pub(crate) fn take_new_lease(&mut self) -> bool {
        std::mem::take(&mut self.has_new_lease)
    }

    /// Lets this step run one script or transaction.
    pub(crate) fn give_turn(&mut self) {
        self.has_turn = true;
    }

    /// Lets no script or transaction run until the next turn.
    pub(crate) fn end_turn(&mut self) {
        self.has_turn = false;
    }

    /// Records that the host has granted the step that a waiting script asked for.
    pub(crate) fn note_turn_granted(&mut self) {
        self.wants_turn = false;
        self.wake_waiting();
    }

    /// Forgets the unreadable slots that no client has asked for lately.
    pub(crate) fn forget_unasked_slots(&mut self, now: Time) {
        self.unserved.tidy(now);
    }
}
