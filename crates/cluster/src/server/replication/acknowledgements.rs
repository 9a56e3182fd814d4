//! Tells a primary which of its records are durable at each secondary, so that it can commit them
//! (R10).
//!
//! A peer acknowledges a position in its session, not a record, and one session carries the
//! messages of many slots. So when the primary sends a message, it notes the [`Milestone`] that the
//! acknowledgement will prove. It also times the wait, for failure detection (R16).

use super::local_slot::Primary;
use super::session_state::{AwaitedAck, Milestone};
use crate::event::Link;
use crate::rules::old_messages;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId};

impl Server {
    /// Notes that the acknowledgement of the message just sent to a secondary will prove
    /// `milestone`, and times the wait.
    pub(super) fn await_ack(
        &mut self,
        to: ServerId,
        slot: SlotId,
        milestone: Milestone,
        cx: &mut Context<'_>,
    ) {
        let Some(secondary) = self.secondary_mut(slot, to) else { return };
        secondary.unacked_count += 1;
        secondary.awaited_since.get_or_insert(cx.now);
        let serial = secondary.serial;
        self.replication.slots_awaiting_answers.insert(slot);
        let awaited = AwaitedAck { slot, serial, milestone };
        let outward = self.peers.get_mut(&to).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward else { return };
        let is_acknowledged = outward.await_ack(awaited);
        if is_acknowledged {
            self.note_milestone(to, awaited, cx);
        }
    }

    /// Handles an acknowledgement: every message up to the position `upto` is durable at the peer.
    pub(super) fn handle_acknowledgement(
        &mut self,
        from: ServerId,
        upto: u64,
        cx: &mut Context<'_>,
    ) {
        let outward = self.peers.get_mut(&from).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward else { return };
        if upto > outward.sent {
            // The peer acknowledges a message that was never sent.
            let link = Link::Out(from, outward.session);
            return self.close(link, cx);
        }
        outward.acknowledge(upto);
        outward.window.acknowledge(cx.now, upto);
        self.requests.wake_waiting();
        while let Some(awaited) = self.pop_acknowledged(from) {
            self.note_milestone(from, awaited, cx);
        }
    }

    fn pop_acknowledged(&mut self, id: ServerId) -> Option<AwaitedAck> {
        self.peers.get_mut(&id)?.sessions.outward.as_mut()?.pop_acknowledged()
    }

    /// Records what an acknowledgement has proved, unless the secondary was reset since the message
    /// was sent.
    fn note_milestone(&mut self, from: ServerId, awaited: AwaitedAck, cx: &mut Context<'_>) {
        let Some(secondary) = self.secondary_mut(awaited.slot, from) else { return };
        if !old_messages::counts_acknowledgement(secondary.serial, awaited.serial) {
            return;
        }
        secondary.unacked_count = secondary.unacked_count.saturating_sub(1);
        secondary.awaited_since = (secondary.unacked_count > 0).then_some(cx.now);
        match awaited.milestone {
            Milestone::LogUpto(lsn) => secondary.acked = secondary.acked.max(lsn),
            Milestone::CopyComplete => secondary.has_acked_completion = true,
            Milestone::Chunk | Milestone::LastChunk(_) => {
                self.continue_transfer(from, awaited.slot, awaited.milestone, cx);
            }
        }
        self.touched.insert(awaited.slot);
    }

    /// Returns whether this primary waits for an acknowledgement or an answer from any secondary of
    /// a slot.
    fn awaits_answer(&self, slot: SlotId) -> bool {
        let awaits_answer = |primary: &Primary| {
            primary.secondaries.values().any(|secondary| secondary.awaited_since.is_some())
        };
        self.primary(slot).is_some_and(awaits_answer)
    }

    /// Returns the slots that wait for a secondary's answer, and removes all others from
    /// `slots_awaiting_answers`.
    pub(crate) fn slots_with_missing_answers(&mut self) -> Vec<SlotId> {
        let (unanswered, answered): (Vec<SlotId>, Vec<SlotId>) = self
            .replication
            .slots_awaiting_answers
            .iter()
            .partition(|slot| self.awaits_answer(*slot));
        for slot in answered {
            self.replication.slots_awaiting_answers.remove(slot);
        }
        unanswered
    }

    /// Returns whether a slot waits for an answer but is missing from `slots_awaiting_answers`.
    /// This must never happen.
    pub(crate) fn overlooks_answer(&self, slot: SlotId) -> bool {
        !self.replication.slots_awaiting_answers.contains(slot) && self.awaits_answer(slot)
    }
}
