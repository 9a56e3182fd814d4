//! Group commit at the primary: decides which writes share a slot's [open batch](super::open_batch),
//! and when that batch is sealed, which appends it (R197, R198).
//!
//! ```text
//! a write runs on arrival ─▶ open batch ─▶ sealed: appended, sent, synced ─▶ committed ─▶ replies
//!                                 ▲            │
//!   the next writes run meanwhile └────────────┘
//! ```
//!
//! | a batch is sealed | because |
//! |---|---|
//! | when the batch before it is answered | it is *due*: waiting longer gains nothing |
//! | before any other operation of its slot, a grant of locks, or a hand-over | these rely on the slot's records, or show their versions |
//! | before a tick, a map, and any other event that is not a routine part of writing | these may rely on the records too, and so need not know of open batches |
//! | at [`Budget::batch_len`] bytes in all slots | credit is charged only for what is sent (R26) |
//!
//! Only two queries arrive without an event, and so must take open batches into account: the
//! beginning of a listing of keys (`listing`), and the confirmation of a fence
//! (`membership/fence_waits.rs`).

use records::budget::Budget;

use super::open_batch::OpenBatch;
use super::operation::ClientOperation;
use crate::event::{Action, Ask, Event, Refusal};
use crate::map::feature::Feature;
use crate::message::{Message, SlotMessage};
use crate::server::HAS_SLOW_CHECKS;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};
use crate::write::Durability;

/// Whether an operation may leave its slot's batch open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Shared,
    /// The slot has no open batch before the operation, and none after it.
    Alone,
}

/// How many writes have shared their batches at a primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchCounts {
    /// The number of sealed batches that contained several requests.
    pub shared_count: u64,
    /// The number of requests in those shared batches.
    pub member_count: u64,
    /// The requests in batches that are open now.
    pub waiting_count: u64,
}

/// Returns whether an event can be handled while batches are open. These are the events that every
/// write causes. None of them changes a role, or writes to a slot that this server leads, except
/// through an operation.
pub(crate) fn leaves_batches_open(event: &Event) -> bool {
    match event {
        Event::Client { .. }
        | Event::RelaxedClient { .. }
        | Event::Turn
        | Event::SealDue
        | Event::Durable(_)
        | Event::Written(_)
        | Event::PermitWanted(_) => true,
        Event::Received(_, message) => matches!(
            message,
            Message::Ack { .. }
                | Message::AskWritten { .. }
                | Message::Written { .. }
                | Message::Commits(_)
                | Message::Slot {
                    body: SlotMessage::Prepare { .. } | SlotMessage::Group { .. },
                    ..
                }
        ),
        _ => false,
    }
}

impl Server {
    /// Returns the slot's open batch, if it has one.
    #[inline]
    pub(crate) fn open_batch(&self, slot: SlotId) -> Option<&OpenBatch> {
        self.requests.open_batches.get(slot)
    }

    /// Lets `change` add to the slot's open batch, if it has one.
    pub(crate) fn change_open_batch(&mut self, slot: SlotId, change: impl FnOnce(&mut OpenBatch)) {
        self.requests.open_batches.change(slot, change);
    }

    /// Returns the lsn of the slot's last uncommitted write, which is either in the open batch or
    /// pending.
    pub(crate) fn last_uncommitted(&self, slot: SlotId) -> Option<Lsn> {
        let open = self.open_batch(slot).map(|batch| batch.lsn);
        open.or_else(|| self.local_slot(slot)?.pending.last())
    }

    /// Returns whether a write with this lsn is in the open batch or pending. The lsn of a batch
    /// that was refused is neither, until the slot's next write reuses it.
    pub(crate) fn awaits_commit_of(&self, slot: SlotId, lsn: Lsn) -> bool {
        !self.has_committed(slot, lsn) && self.last_uncommitted(slot) >= Some(lsn)
    }

    /// Returns how many writes have shared their batches here.
    #[must_use]
    pub fn batch_counts(&self) -> BatchCounts {
        let open = self.requests.open_batches.iter();
        let waiting_count = open.map(|(_, batch)| batch.replies.len() as u64).sum();
        BatchCounts { waiting_count, ..self.requests.batch_counts }
    }

    /// Decides whether a write may share a batch. Seals the slot's open batch unless the write may
    /// join it.
    pub(super) fn prepare_batch(
        &mut self,
        slot: SlotId,
        operation: &ClientOperation,
        cx: &mut Context<'_>,
    ) -> Sharing {
        let sharing = self.sharing_of(slot, operation, cx.storage);
        if let Some(batch) = self.open_batch(slot) {
            // The outcome of a repeated or late request can be found only in appended records
            // (R24).
            let is_repeated = operation.request().is_some_and(|request| batch.has_seen(request))
                && !mutant!("a request executed again in its open batch");
            let has_same_durability = batch.durability == operation.durability
                || mutant!("a synced write in a relaxed batch");
            if sharing == Sharing::Alone || is_repeated || !has_same_durability {
                self.seal(slot, cx);
            }
        }
        sharing
    }

    fn sharing_of(
        &self,
        slot: SlotId,
        operation: &ClientOperation,
        storage: &dyn Storage,
    ) -> Sharing {
        let may_share = match &operation.ask {
            // A retry may have to append a record of its own, which bars its earlier tries.
            Ask::Update { update, .. } => update.0.may_share_batch() && !update.0.is_retry(),
            // A put shares no batch while notifications are on, because its events depend on the
            // record that it replaces.
            Ask::BlindPut { .. } => !self.has_notifications(),
            // The replies of these operations show or depend on the key's version.
            Ask::Put { .. } | Ask::TimedPut { .. } | Ask::Delete { .. } => false,
            Ask::Get | Ask::Step(_) => false,
        };
        // No batch is shared on a standalone server, which commits at once, or with a full disk,
        // where each request is admitted separately (R65).
        let is_usual = !self.requests.open_batches.must_seal_at_once
            && !self.config.is_standalone
            && self.map.allows(Feature::SharedBatches)
            && !self.has_full_disk(slot, storage);
        let is_small = operation.byte_len() < Budget::USUAL.batch_len;
        if may_share && is_usual && is_small { Sharing::Shared } else { Sharing::Alone }
    }

    /// Gives the slot an open batch, unless it has one, and lets `add` add a write to it.
    pub(super) fn add_to_batch(
        &mut self,
        slot: SlotId,
        durability: Durability,
        add: impl FnOnce(&mut OpenBatch),
    ) {
        let Some(lsn) = self.local_slot(slot).and_then(|local| local.next_lsn()) else {
            unreachable!("only a primary executes writes")
        };
        self.requests.open_batches.open(slot, lsn, durability);
        self.change_open_batch(slot, add);
        self.note_rest(slot);
    }

    /// Seals the batch that a write has just joined, if the write may not share it. Seals all
    /// batches if together they have grown too large.
    pub(super) fn seal_unless_shared(
        &mut self,
        slot: SlotId,
        sharing: Sharing,
        budget: &Budget,
        cx: &mut Context<'_>,
    ) {
        if sharing == Sharing::Alone {
            self.seal(slot, cx);
        } else if self.requests.open_batches.byte_len() > budget.batch_len {
            self.seal_all(cx);
        }
    }

    /// Returns whether the host must send [`Event::SealDue`]. The host asks after it has given this
    /// state machine all operations that have arrived, so that those operations share their
    /// batches.
    #[must_use]
    #[inline]
    pub fn has_due_batch(&self) -> bool {
        self.due_slots().next().is_some() && !self.has_stopped()
    }

    /// Returns the slots whose open batches gain nothing by waiting for more writes.
    fn due_slots(&self) -> impl Iterator<Item = SlotId> {
        let open = self.requests.open_batches.iter().map(|(slot, _)| slot);
        open.filter(|slot| !self.local_slot(*slot).is_some_and(|local| local.has_batch_in_flight()))
    }

    pub(crate) fn seal_due(&mut self, cx: &mut Context<'_>) {
        for slot in self.due_slots().collect::<Vec<_>>() {
            self.seal(slot, cx);
        }
    }

    /// Seals all batches, and calls `handle`. Operations that begin meanwhile leave no batch open.
    pub(crate) fn without_open_batches(
        &mut self,
        cx: &mut Context<'_>,
        handle: impl FnOnce(&mut Self, &mut Context<'_>),
    ) {
        self.seal_all(cx);
        self.requests.open_batches.must_seal_at_once = true;
        handle(self, cx);
        self.requests.open_batches.must_seal_at_once = false;
    }

    pub(crate) fn seal_all(&mut self, cx: &mut Context<'_>) {
        while let Some(slot) = self.first_open_slot() {
            self.seal(slot, cx);
        }
    }

    fn first_open_slot(&self) -> Option<SlotId> {
        self.requests.open_batches.iter().next().map(|(slot, _)| slot)
    }

    /// Appends the slot's open batch, if it has one. Its replies then wait for the commit.
    pub(crate) fn seal(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(mut batch) = self.requests.open_batches.remove(slot) else { return };
        self.touched.insert(slot);

        // Check again that the slot accepts writes, because a read may have found damage since the
        // batch was opened.
        let appended = match self.may_write(slot) {
            Ok(()) | Err(Refusal::Busy) => self.propose_batch(slot, batch.take_proposals(), cx),
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = appended {
            return self.refuse_batch(batch, refusal, cx);
        }
        let OpenBatch { lsn, durability, replies, events, .. } = batch;
        assert_eq!(appended, Ok(lsn), "nothing is appended while a batch is open");

        if replies.len() > 1 {
            self.requests.batch_counts.shared_count += 1;
            self.requests.batch_counts.member_count += replies.len() as u64;
            if HAS_SLOW_CHECKS {
                cx.actions.push(Action::Sealed(lsn, replies.clone()));
            }
        }
        self.relax(slot, lsn, durability);
        if self.has_notifications() {
            self.events.hold(slot, lsn, events);
        }
        self.reply_after_batch(slot, lsn, replies);
    }

    /// Refuses the requests of a batch that could not be appended. If there are several requests,
    /// they are retried, so that each gets its own answer (R67).
    fn refuse_batch(&mut self, batch: OpenBatch, refusal: Refusal, cx: &mut Context<'_>) {
        for request in batch.requests() {
            self.divert_request(Some(request));
        }
        let refusal = if batch.replies.len() > 1 { Refusal::Stopped } else { refusal };
        for (op, _) in batch.replies {
            cx.refuse(op, refusal);
        }
    }
}
