//! Tells a primary when the other members have written *relaxed* records to their kernels. A
//! relaxed write is acknowledged then, before the sync (R139).
//!
//! ```text
//! primary:  Prepare, Prepare … AskWritten ──▶ member: appends, writes ──▶ Written ──▶ syncs ──▶ Ack
//! ```
//!
//! A primary asks each peer once per step, after all records of that step. The answer names a
//! position in the session, like an acknowledgement, and passes the same checks (R9, R12). The
//! answer frees no space in the flow-control window, and does not count as progress for the
//! detection of stalls (R16).

use super::session_state::Milestone;
use crate::event::{Action, Link};
use crate::message::Message;
use crate::rules::old_messages;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId};

impl Server {
    /// Asks the secondaries of a slot what they have written, when this step ends.
    pub(super) fn ask_secondaries_for_written(&mut self, slot: SlotId) {
        let local = self.local_slots.get(usize::from(slot.index()));
        let Some(primary) = local.and_then(|local| local.primary()) else { return };
        for (id, _) in primary.secondaries.iter().filter(|(_, it)| it.counts() && it.is_live()) {
            if let Some(outward) =
                self.peers.get_mut(id).and_then(|it| it.sessions.outward.as_mut())
            {
                outward.must_ask_written = true;
                self.replication.has_written_to_exchange = true;
            }
        }
    }

    /// Handles a primary's `AskWritten`, after all earlier messages of its session. The answer
    /// waits until everything appended so far is written.
    pub(super) fn handle_ask_written(
        &mut self,
        from: ServerId,
        position: u64,
        may_delay_sync: bool,
        cx: &Context<'_>,
    ) {
        let inward = self.peers.get_mut(&from).and_then(|peer| peer.sessions.inward.as_mut());
        let Some(inward) = inward else { return };
        let appended = cx.storage.appended();
        inward.asked_written = Some((position, appended));
        inward.delayed_upto = if may_delay_sync { position } else { 0 };
        if may_delay_sync {
            self.delay_sync_upto(appended);
        }
        self.disk.await_write(appended);
        self.replication.has_written_to_exchange = true;
    }

    /// Sends this step's `AskWritten` messages, and the `Written` answers whose records have been
    /// written.
    #[inline]
    pub(crate) fn exchange_written(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.replication.has_written_to_exchange) {
            self.send_written_questions(cx);
            self.send_written_answers(cx);
        }
    }

    fn send_written_questions(&mut self, cx: &mut Context<'_>) {
        for (id, peer) in &mut self.peers {
            if let Some(outward) = &mut peer.sessions.outward
                && std::mem::take(&mut outward.must_ask_written)
                && outward.is_connected
            {
                let may_delay_sync = !outward.is_urgent();
                outward.delayed_upto = if may_delay_sync { outward.slot_sent } else { 0 };
                outward.sent += 1;
                let question = Message::AskWritten { may_delay_sync };
                cx.actions.push(Action::Send(Link::Out(*id, outward.session), question));
            }
        }
    }

    fn send_written_answers(&mut self, cx: &mut Context<'_>) {
        if self.disk.has_failed() {
            return;
        }
        let is_staged_enough = mutant!("a staged record reported as written");
        let written = if is_staged_enough { cx.storage.appended() } else { self.disk.written() };
        for (id, peer) in &mut self.peers {
            let Some(inward) = &mut peer.sessions.inward else { continue };
            if let Some((upto, _)) = inward.asked_written.take_if(|(_, at)| *at <= written) {
                cx.actions
                    .push(Action::Send(Link::In(*id, inward.session), Message::Written { upto }));
            }
            self.replication.has_written_to_exchange |= inward.asked_written.is_some();
        }
    }

    /// Handles a peer's answer: its kernel has the records of all messages up to a position.
    pub(super) fn handle_written(&mut self, from: ServerId, upto: u64, cx: &mut Context<'_>) {
        let outward = self.peers.get_mut(&from).and_then(|peer| peer.sessions.outward.as_mut());
        let Some(outward) = outward else { return };
        if upto > outward.sent {
            // The peer names a message that was never sent.
            let link = Link::Out(from, outward.session);
            return self.close(link, cx);
        }
        for index in outward.note_written(upto) {
            let Some((_, awaited)) = outward.awaited_acks.get(index) else { break };
            let local = self.local_slots.get_mut(usize::from(awaited.slot.index()));
            let Some(primary) = local.and_then(|local| local.primary_mut()) else { continue };
            if let Milestone::LogUpto(lsn) = awaited.milestone
                && let Some(secondary) = primary.secondaries.get_mut(&from)
                && old_messages::counts_acknowledgement(secondary.serial, awaited.serial)
            {
                secondary.written = secondary.written.max(lsn);
                if primary.early_replies.is_active() {
                    self.touched.insert(awaited.slot);
                }
            }
        }
    }
}
