//! Copies a slot's committed records to a learner while clients keep writing. The copy is
//! throttled, so that clients' writes are not held up. Here a *page* is a batch of records that is
//! read from storage, and is sent as one *chunk* message.
//!
//! All transfers of a server share one token bucket (`move_rate`), and at most `transfer_count_max`
//! run at a time. Clients' writes use the same connections, so the estimated bytes in flight are
//! limited to 20 ms of `move_rate`, or to two chunks if that is more. Each peer's flow-control
//! window applies too (R26).
//!
//! A small slot waits for each chunk's acknowledgement, while other transfers keep the link busy.
//! A large slot may be the only transfer, so it pipelines its chunks (R109).

use std::time::Duration;

use super::secondary_progress::{CatchUp, Secondary, Transfer};
use super::session_state::Milestone;
use super::window::Credit;
use crate::event::{Action, PageTicket};
use crate::message::{SlotMessage, ToEcs};
use crate::rules::complete_copies;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Page;
use crate::types::{Record, ServerId, SlotId};

/// Divides `move_rate` to give the limit on bytes in flight: 50 allows 20 ms of data.
const IN_FLIGHT_DIVISOR: u64 = 50;

/// How often a large transfer reports progress to the ECS. This is well below the time without
/// progress after which the ECS drops a learner (R109).
const REPORT_PROGRESS_EVERY: Duration = Duration::from_secs(1);

impl Server {
    fn is_large(&self, slot: SlotId, cx: &Context<'_>) -> bool {
        cx.storage.slot_len(slot) > self.config.large_slot_len
    }

    /// Returns how many pages of a transfer are being read, or have been sent but not stored yet.
    fn in_flight_count(&self, slot: SlotId, id: ServerId) -> u64 {
        let Some(secondary) = self.primary(slot).and_then(|it| it.secondaries.get(&id)) else {
            return 0;
        };
        let is_reading = matches!(
            secondary.catch_up,
            CatchUp::Live { transfer: Transfer::At { is_reading: true, .. } }
        );
        secondary.unstored_chunk_count + u64::from(is_reading)
    }

    fn transfer_of(&self, slot: SlotId, id: ServerId) -> Option<Transfer> {
        let secondary = self.local_slot(slot)?.primary()?.secondaries.get(&id)?;
        match secondary.catch_up {
            CatchUp::Live { transfer } => Some(transfer),
            CatchUp::Away | CatchUp::Reporting { .. } | CatchUp::Reported { .. } => None,
        }
    }

    pub(super) fn secondary_mut(&mut self, slot: SlotId, id: ServerId) -> Option<&mut Secondary> {
        self.primary_mut(slot)?.secondaries.get_mut(&id)
    }

    /// Requests the next pages, as far as the rate allows.
    pub(crate) fn request_pages(&mut self, cx: &mut Context<'_>) {
        // Refill the budget, and drop the transfers that have ended.
        self.replication.throttle.fill(cx.now, self.config.move_rate);
        let mut queue = std::mem::take(&mut self.replication.throttle.queue);
        queue
            .retain(|(slot, id)| matches!(self.transfer_of(*slot, *id), Some(Transfer::At { .. })));

        // Estimate the bytes in flight. A page's length is known only once it is read.
        let chunk_len = u64::try_from(self.config.chunk_len).unwrap_or(u64::MAX);
        let in_flight_max = (self.config.move_rate / IN_FLIGHT_DIVISOR).max(2 * chunk_len);
        let expected_len = chunk_len.max(self.replication.throttle.page_len);
        let page_len = |slot: SlotId| cx.storage.slot_len(slot).min(expected_len);
        let in_flight = queue.iter().map(|(slot, id)| (*slot, self.in_flight_count(*slot, *id)));
        let in_flight = in_flight.filter(|(_, count)| *count > 0);
        let mut in_flight_len: u64 = in_flight.map(|(slot, count)| count * page_len(slot)).sum();

        // Request the next page of each eligible transfer, until a limit is reached.
        for (slot, id) in queue.iter().take(self.config.transfer_count_max) {
            let Some(Transfer::At { number, above, is_reading: false }) =
                self.transfer_of(*slot, *id)
            else {
                continue;
            };
            if self.in_flight_count(*slot, *id) > 0 && !self.is_large(*slot, cx) {
                continue;
            }
            if self.replication.throttle.budget <= 0 || in_flight_len >= in_flight_max {
                break;
            }
            if !self.has_credit_for_pages(*id) {
                continue;
            }
            in_flight_len += page_len(*slot);
            let transfer = Transfer::At { number, above, is_reading: true };
            self.set_catch_up(*slot, *id, CatchUp::Live { transfer });
            let len_max = self.config.chunk_len;
            let ticket = PageTicket { slot: *slot, peer: *id, transfer: number, above, len_max };
            cx.actions.push(Action::ReadPage(ticket));
        }
        self.replication.throttle.queue = queue;
    }

    fn has_credit_for_pages(&self, id: ServerId) -> bool {
        self.peers.get(&id).is_none_or(|peer| peer.sessions.credit(&self.config) == Credit::Any)
    }

    /// Sends a learner the page that the host has read, unless its transfer has ended or
    /// restarted.
    pub(crate) fn handle_page(&mut self, ticket: PageTicket, page: Page, cx: &mut Context<'_>) {
        let slot = ticket.slot;
        let id = ticket.peer;
        let Some(Transfer::At { number, above, .. }) = self.transfer_of(slot, id) else { return };
        if number != ticket.transfer || above != ticket.above {
            return;
        }
        // Stop at the commit point at which the transfer began. Later records were sent as new
        // writes. Without this bound, the transfer of a busy slot would never end (R55).
        let is_past_end =
            self.secondary_mut(slot, id).is_some_and(|learner| above >= learner.transfer_end);
        let page = if is_past_end { Page::default() } else { page };
        if complete_copies::must_stop_at(page.has_unreadable) {
            // A record of the page is unreadable and missing. Stop, or the learner's copy would
            // wrongly count as complete (R4). Leaving the queue lets another transfer run.
            self.replication.throttle.queue.retain(|transfer| *transfer != (slot, id));
            // A repair fetches the record and restarts the transfer (R80).
            return;
        }
        let Some(local) = self.local_slot(slot) else { return };
        let slot_epoch = local.slot_epoch();
        let commit = local.commit;
        let len: usize = page.records.iter().map(Record::byte_len).sum();
        self.replication.throttle.page_len = len as u64;
        if len > self.config.window_len_min && !self.has_credit_for_pages(id) {
            // The page is large, and the peer's window has filled since it was requested. Drop the
            // page, and read it again when there is credit (R26).
            let transfer = Transfer::At { number, above, is_reading: false };
            return self.set_catch_up(slot, id, CatchUp::Live { transfer });
        }
        self.replication.throttle.budget -= i64::try_from(len).unwrap_or(i64::MAX);
        // Send the page as a chunk. The last chunk covers everything up to the current commit
        // point, because records committed since the transfer began were sent as new writes.
        let upto = page.next.unwrap_or(commit).min(commit);
        let milestone = match page.next {
            Some(next) => {
                let transfer = Transfer::At { number, above: next, is_reading: false };
                self.set_catch_up(slot, id, CatchUp::Live { transfer });
                if let Some(secondary) = self.secondary_mut(slot, id) {
                    secondary.unstored_chunk_count += 1;
                }
                Milestone::Chunk
            }
            None => {
                self.set_catch_up(slot, id, CatchUp::Live { transfer: Transfer::Sent });
                Milestone::LastChunk(upto)
            }
        };
        self.send_slot(id, slot_epoch, SlotMessage::Chunk { records: page.records, upto }, cx);
        self.await_ack(id, slot, milestone, cx);
        self.request_pages(cx);
    }

    /// Continues a transfer when the learner has stored a chunk.
    pub(super) fn continue_transfer(
        &mut self,
        id: ServerId,
        slot: SlotId,
        milestone: Milestone,
        cx: &mut Context<'_>,
    ) {
        let Some(transfer) = self.transfer_of(slot, id) else { return };
        let Some(secondary) = self.secondary_mut(slot, id) else { return };
        match (milestone, transfer) {
            (Milestone::Chunk, _) if mutant!("a copy complete while a chunk is under way") => {
                secondary.acked = secondary.acked.max(secondary.transfer_end);
                secondary.catch_up = CatchUp::Live { transfer: Transfer::Done };
            }
            (Milestone::Chunk, _) => {
                secondary.unstored_chunk_count = secondary.unstored_chunk_count.saturating_sub(1);
                self.report_progress(slot, id, cx);
            }
            (Milestone::LastChunk(upto), Transfer::Sent) => {
                secondary.acked = secondary.acked.max(upto);
                secondary.catch_up = CatchUp::Live { transfer: Transfer::Done };
            }
            _ => {}
        }
        self.request_pages(cx);
    }

    /// Reports a large transfer's progress to the ECS, so that the ECS does not drop the learner
    /// (R109).
    fn report_progress(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        if !self.membership.can_request_changes() || !self.is_large(slot, cx) {
            return;
        }
        let server = self.me();
        let epoch = self.map.slot(slot).epoch;
        let Some(secondary) = self.secondary_mut(slot, id) else { return };
        if secondary.progress_reported_at.is_none_or(|at| cx.now.since(at) >= REPORT_PROGRESS_EVERY)
        {
            secondary.progress_reported_at = Some(cx.now);
            cx.actions.push(Action::ToEcs(ToEcs::Copying { server, slot, epoch }));
        }
    }

    /// Tells a learner that its copy is complete, once it has all committed records and its
    /// leftovers (uncommitted records from an earlier primary) are overwritten (R20).
    pub(crate) fn complete_learner(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        if !self.membership.is_moving() {
            return;
        }
        let Some(local) = self.local_slot(slot) else { return };
        let commit = local.commit;
        let Some(primary) = local.primary() else { return };
        // Wait until the writes of older epochs are committed. Only then can the learner store a
        // commit point in this epoch, which shows after a crash that its copy was complete (R101).
        // See `keep_proof_of_log`.
        let has_older_write = local.pending.last_between(commit, local.epoch.lsn(0)).is_some();
        if has_older_write {
            return;
        }

        // The learner must have the whole transfer, all committed records, and the replacements of
        // its leftovers.
        let is_ready = |secondary: &Secondary| {
            let has_replacements =
                secondary.replacements.iter().all(|lsn| *lsn <= commit && *lsn <= secondary.acked);
            secondary.is_learner
                && !secondary.is_complete
                && secondary.is_live()
                && complete_copies::is_complete(
                    secondary.is_copied(),
                    secondary.acked,
                    commit,
                    has_replacements,
                )
        };
        let ready = primary.secondaries.iter().find(|(_, secondary)| is_ready(secondary));
        let Some(id) = ready.map(|(id, _)| *id) else { return };

        // The learner takes the first commit point that it receives as the sign of completion.
        if let Some(secondary) = self.secondary_mut(slot, id) {
            secondary.is_complete = true;
        }
        self.send_commit_point(slot, cx);
        self.await_ack(id, slot, Milestone::CopyComplete, cx);
    }
}
