//! Copies the committed records of a slot to a learner, in pages and at a limited rate.
//!
//! All transfers of a server share the rate `move_rate`, and at most `transfer_count_max` run at a
//! time. Together they have little more under way than what is sent in 1/[`ON_WAY_PART`] of a second,
//! because clients' writes go to the learner on the same connections.
//!
//! A small slot has one page under way, and the next is read when the learner has stored that. The
//! other slots fill the time. A large slot may be the only one, so it sends pages ahead (R109).

use std::time::Duration;

use super::follower_progress::{Follower, Stage, Transfer};
use super::session_state::Meaning;
use super::window::Credit;
use crate::event::{Action, PageTicket};
use crate::map::feature::Feature;
use crate::message::{SlotMessage, ToEcs};
use crate::rules::complete_copies;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Page;
use crate::types::{Record, ServerId, SlotId};

/// All transfers together may have under way what `move_rate` sends in this part of a second, and
/// at least two chunks.
const ON_WAY_PART: u64 = 50;

/// How often the ECS is told that a large copy advances: many times within its limit for a learner.
const TELL_PROGRESS_EVERY: Duration = Duration::from_secs(1);

impl Server {
    fn is_large(&self, slot: SlotId, cx: &Context<'_>) -> bool {
        cx.storage.slot_len(slot) > self.config.large_slot_len
    }

    /// Returns how many pages of a transfer are being read, or are sent and not stored.
    fn on_way_count(&self, slot: SlotId, id: ServerId) -> u64 {
        let Some(follower) = self.primary(slot).and_then(|it| it.followers.get(&id)) else {
            return 0;
        };
        let is_reading = matches!(
            follower.stage,
            Stage::Live { transfer: Transfer::At { is_reading: true, .. } }
        );
        follower.unstored_chunk_count + u64::from(is_reading)
    }

    fn transfer_of(&self, slot: SlotId, id: ServerId) -> Option<Transfer> {
        let follower = self.replica(slot)?.primary()?.followers.get(&id)?;
        match follower.stage {
            Stage::Live { transfer } => Some(transfer),
            Stage::Away | Stage::Reporting { .. } | Stage::Reported { .. } => None,
        }
    }

    pub(super) fn follower_mut(&mut self, slot: SlotId, id: ServerId) -> Option<&mut Follower> {
        self.primary_mut(slot)?.followers.get_mut(&id)
    }

    /// Requests the next pages, as far as the rate allows.
    pub(crate) fn request_pages(&mut self, cx: &mut Context<'_>) {
        self.replication.throttle.fill(cx.now, self.config.move_rate);
        let mut queue = std::mem::take(&mut self.replication.throttle.queue);
        queue
            .retain(|(slot, id)| matches!(self.transfer_of(*slot, *id), Some(Transfer::At { .. })));
        let chunk_len = u64::try_from(self.config.chunk_len).unwrap_or(u64::MAX);
        let on_way_max = (self.config.move_rate / ON_WAY_PART).max(2 * chunk_len);
        let expected_len = chunk_len.max(self.replication.throttle.page_len);
        let page_len = |slot: SlotId| cx.storage.slot_len(slot).min(expected_len);
        let on_way = queue.iter().map(|(slot, id)| (*slot, self.on_way_count(*slot, *id)));
        let on_way = on_way.filter(|(_, count)| *count > 0);
        let mut on_way_len: u64 = on_way.map(|(slot, count)| count * page_len(slot)).sum();
        for (slot, id) in queue.iter().take(self.config.transfer_count_max) {
            let Some(Transfer::At { number, above, is_reading: false }) =
                self.transfer_of(*slot, *id)
            else {
                continue;
            };
            if self.on_way_count(*slot, *id) > 0 && !self.is_large(*slot, cx) {
                continue;
            }
            if self.replication.throttle.budget <= 0 || on_way_len >= on_way_max {
                break;
            }
            if !self.has_credit_for_pages(*id) {
                continue;
            }
            on_way_len += page_len(*slot);
            let transfer = Transfer::At { number, above, is_reading: true };
            self.set_stage(*slot, *id, Stage::Live { transfer });
            let len_max = self.config.chunk_len;
            let ticket = PageTicket { slot: *slot, peer: *id, transfer: number, above, len_max };
            cx.actions.push(Action::ReadPage(ticket));
        }
        self.replication.throttle.queue = queue;
    }

    fn has_credit_for_pages(&self, id: ServerId) -> bool {
        self.peers.get(&id).is_none_or(|peer| peer.sessions.credit(&self.config) == Credit::Any)
    }

    /// Sends a learner the page that the host has read, unless its transfer has ended or begun
    /// anew.
    pub(crate) fn handle_page(&mut self, ticket: PageTicket, page: Page, cx: &mut Context<'_>) {
        let slot = ticket.slot;
        let id = ticket.peer;
        let Some(Transfer::At { number, above, .. }) = self.transfer_of(slot, id) else { return };
        if number != ticket.transfer || above != ticket.above {
            return;
        }
        // The learner has all later records. A busy slot would always have more of them (R55).
        let has_rest =
            self.follower_mut(slot, id).is_some_and(|learner| above >= learner.sent_above);
        let page = if has_rest { Page::default() } else { page };
        if complete_copies::must_stop_at(page.has_unreadable) {
            // The transfer stops, because a learner would not notice that it lacks this record
            // (R4). Another transfer takes its turn.
            self.replication.throttle.queue.retain(|transfer| *transfer != (slot, id));
            // With repairs, the transfer goes on when any server has supplied the record (R80).
            if !self.has_repairs() {
                self.note_damage(slot);
            }
            return;
        }
        let Some(replica) = self.replica(slot) else { return };
        let at = replica.slot_epoch();
        let commit = replica.commit;
        let len: usize = page.records.iter().map(Record::byte_len).sum();
        self.replication.throttle.page_len = len as u64;
        if len > self.config.window_len_min && !self.has_credit_for_pages(id) {
            // Many pages were requested before their length was known. This one is read again later
            // (R26).
            let transfer = Transfer::At { number, above, is_reading: false };
            return self.set_stage(slot, id, Stage::Live { transfer });
        }
        self.replication.throttle.budget -= i64::try_from(len).unwrap_or(i64::MAX);
        // Records that were committed since the transfer began have been sent as new records.
        let upto = page.next.unwrap_or(commit).min(commit);
        let meaning = match page.next {
            Some(next) => {
                let transfer = Transfer::At { number, above: next, is_reading: false };
                self.set_stage(slot, id, Stage::Live { transfer });
                if let Some(follower) = self.follower_mut(slot, id) {
                    follower.unstored_chunk_count += 1;
                }
                Meaning::Chunk
            }
            None => {
                self.set_stage(slot, id, Stage::Live { transfer: Transfer::Sent });
                Meaning::LastChunk(upto)
            }
        };
        self.send_slot(id, at, SlotMessage::Chunk { records: page.records, upto }, cx);
        self.mark(id, slot, meaning, cx);
        self.request_pages(cx);
    }

    /// Continues a transfer when the learner has stored a chunk.
    pub(super) fn continue_transfer(
        &mut self,
        id: ServerId,
        slot: SlotId,
        meaning: Meaning,
        cx: &mut Context<'_>,
    ) {
        let Some(transfer) = self.transfer_of(slot, id) else { return };
        let Some(follower) = self.follower_mut(slot, id) else { return };
        match (meaning, transfer) {
            (Meaning::Chunk, _) if mutant!("a copy complete while a chunk is under way") => {
                follower.acked = follower.acked.max(follower.sent_above);
                follower.stage = Stage::Live { transfer: Transfer::Done };
            }
            (Meaning::Chunk, _) => {
                follower.unstored_chunk_count = follower.unstored_chunk_count.saturating_sub(1);
                self.tell_progress(slot, id, cx);
            }
            (Meaning::LastChunk(upto), Transfer::Sent) => {
                follower.acked = follower.acked.max(upto);
                follower.stage = Stage::Live { transfer: Transfer::Done };
            }
            _ => {}
        }
        self.request_pages(cx);
    }

    /// Tells the ECS that a large copy advances, so that its learner is not given up (R109).
    fn tell_progress(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let may_tell =
            self.map.allows(Feature::LargeSlots) && self.membership.can_request_changes();
        if !may_tell || !self.is_large(slot, cx) {
            return;
        }
        let server = self.me();
        let epoch = self.map.slot(slot).epoch;
        let Some(follower) = self.follower_mut(slot, id) else { return };
        if follower.progress_told_at.is_none_or(|at| cx.now.since(at) >= TELL_PROGRESS_EVERY) {
            follower.progress_told_at = Some(cx.now);
            cx.actions.push(Action::ToEcs(ToEcs::Copying { server, slot, epoch }));
        }
    }

    /// Tells a learner that its copy is complete: all records are there, and its leftovers are
    /// overwritten (R20).
    pub(crate) fn complete_learner(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        if !self.membership.is_moving() {
            return;
        }
        let Some(replica) = self.replica(slot) else { return };
        let commit = replica.commit;
        let Some(primary) = replica.primary() else { return };
        // A complete copy proves itself by a commit point in this epoch: see `keep_proof_of_log`.
        let has_older_write = replica.pending.last_between(commit, replica.epoch.lsn(0)).is_some();
        if has_older_write && self.map.allows(Feature::Verdicts) {
            return;
        }
        let is_ready = |follower: &Follower| {
            let has_replacements =
                follower.replacements.iter().all(|lsn| *lsn <= commit && *lsn <= follower.acked);
            follower.is_learner
                && !follower.is_complete
                && follower.is_live()
                && complete_copies::is_complete(
                    follower.is_copied(),
                    follower.acked,
                    commit,
                    has_replacements,
                )
        };
        let ready = primary.followers.iter().find(|(_, follower)| is_ready(follower));
        let Some(id) = ready.map(|(id, _)| *id) else { return };
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.is_complete = true;
        }
        self.send_commit_point(slot, cx);
        self.mark(id, slot, Meaning::Complete, cx);
    }
}
