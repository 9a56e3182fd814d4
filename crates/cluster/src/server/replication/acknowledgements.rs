//! What a primary learns from acknowledgements, and which ones it still waits for.
//!
//! A peer acknowledges a position in its session, not a record. So the primary *marks* a message
//! with what its acknowledgement will prove.

use super::replica::Primary;
use super::session_state::{Mark, Meaning};
use crate::event::Link;
use crate::rules::old_messages;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId};

impl Server {
    /// Records what the acknowledgement of the last message to a follower will prove.
    pub(super) fn mark(
        &mut self,
        to: ServerId,
        slot: SlotId,
        meaning: Meaning,
        cx: &mut Context<'_>,
    ) {
        let Some(follower) = self.follower_mut(slot, to) else { return };
        follower.owes += 1;
        follower.owes_since.get_or_insert(cx.now);
        let life = follower.life;
        self.replication.owed.insert(slot);
        let mark = Mark { slot, life, meaning };
        let outward = self.peers.get_mut(&to).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward else { return };
        let is_reached = outward.mark(mark);
        if is_reached {
            self.mark_reached(to, mark, cx);
        }
    }

    /// Handles an acknowledgement: every message before the position is durable at the peer.
    pub(super) fn handle_acknowledgement(
        &mut self,
        from: ServerId,
        upto: u64,
        cx: &mut Context<'_>,
    ) {
        let outward = self.peers.get_mut(&from).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward else { return };
        if upto > outward.sent {
            // This is invalid, because the message was never sent.
            let link = Link::Out(from, outward.session);
            return self.close(link, cx);
        }
        outward.acknowledge(upto);
        outward.window.acknowledge(cx.now, upto);
        self.requests.wake_waiting();
        while let Some(mark) = self.pop_reached_mark(from) {
            self.mark_reached(from, mark, cx);
        }
    }

    fn pop_reached_mark(&mut self, id: ServerId) -> Option<Mark> {
        self.peers.get_mut(&id)?.sessions.outward.as_mut()?.pop_mark()
    }

    /// Records what an acknowledgement has proved, unless the follower was reset since the message
    /// was sent.
    fn mark_reached(&mut self, from: ServerId, mark: Mark, cx: &mut Context<'_>) {
        let Some(follower) = self.follower_mut(mark.slot, from) else { return };
        if !old_messages::counts_acknowledgement(follower.life, mark.life) {
            return;
        }
        follower.owes = follower.owes.saturating_sub(1);
        follower.owes_since = (follower.owes > 0).then_some(cx.now);
        match mark.meaning {
            Meaning::Upto(lsn) => follower.acked = follower.acked.max(lsn),
            Meaning::Complete => follower.knows_complete = true,
            Meaning::Chunk | Meaning::LastChunk(_) => {
                self.continue_transfer(from, mark.slot, mark.meaning, cx);
            }
        }
        self.touched.insert(mark.slot);
    }

    /// Returns whether an acknowledgement or an answer of a follower is missing.
    fn is_owed(&self, slot: SlotId) -> bool {
        let is_owed = |primary: &Primary| {
            primary.followers.values().any(|follower| follower.owes_since.is_some())
        };
        self.primary(slot).is_some_and(is_owed)
    }

    /// Returns the slots in which a follower owes an answer, and takes all others off their list.
    pub(crate) fn slots_with_missing_answers(&mut self) -> Vec<SlotId> {
        let (owed, answered): (Vec<SlotId>, Vec<SlotId>) =
            self.replication.owed.iter().partition(|slot| self.is_owed(*slot));
        for slot in answered {
            self.replication.owed.remove(slot);
        }
        owed
    }

    /// Returns whether a slot that waits for an answer is missing from the list of them.
    pub(crate) fn overlooks_answer(&self, slot: SlotId) -> bool {
        !self.replication.owed.contains(slot) && self.is_owed(slot)
    }
}
