//! Tells secondaries what is committed, and whether they may serve reads (R14, R21). A replica
//! cannot read a key that has a pending record, and only the primary knows when that record is
//! committed.

use std::collections::BTreeMap;
use std::time::Duration;

use super::local_slot::{LocalSlot, Phase};
use crate::message::{CommitPoint, Message, SlotMessage};
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId};

/// A data connection that has had no answer for this long is probed. This is a sixth of the default
/// stall limit.
const IDLE_MIN: Duration = Duration::from_millis(500);

impl Server {
    /// Sends secondaries the commit points that have advanced since the last tick, and tells them
    /// whether they may serve reads.
    ///
    /// With evenly distributed keys nearly every write is in a different slot, and each would need
    /// its own message. So the commit points for one replica share a message. A slot gets its own
    /// message only if the replica also needs the slot's *floors* (the lsns below which it may
    /// forget tombstones and requests), or a change of its permission to read.
    pub(crate) fn send_commit_points(&mut self, cx: &mut Context<'_>) {
        let mut brief: BTreeMap<ServerId, Vec<CommitPoint>> = BTreeMap::new();
        while let Some(slot) = self.replication.unsent_commits.pop_first() {
            self.collect_commit_point(slot, &mut brief);
            self.send_commit_point(slot, cx);
        }
        for (id, points) in brief {
            self.send(id, Message::Commits(points), cx);
        }
    }

    /// Collects a slot's commit point for the replicas that need nothing else: they already have
    /// the floors, and may serve reads.
    fn collect_commit_point(
        &mut self,
        slot: SlotId,
        brief: &mut BTreeMap<ServerId, Vec<CommitPoint>>,
    ) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let commit = local.commit;
        let epoch = local.epoch;
        let primary = local.primary_mut().filter(|primary| primary.phase != Phase::Reconciling);
        let Some(primary) = primary else { return };
        for (id, secondary) in primary.secondaries.iter_mut() {
            let has_reads = !secondary.is_learner && !primary.moves.is_leaving(*id);
            let knows_rest =
                has_reads && secondary.was_allowed_to_read && secondary.sent_commit.is_some();
            if knows_rest && secondary.sent_commit != Some(commit) {
                secondary.sent_commit = Some(commit);
                brief.entry(*id).or_default().push(CommitPoint { slot, epoch, commit });
            }
        }
    }

    /// Sends secondaries the commit point with the floors, and whether they may serve reads, unless
    /// they know all of this.
    pub(super) fn send_commit_point(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let commit = local.commit;
        let at = local.slot_epoch();
        let request_floor = local.request_floor;
        let Some(primary) = local.primary_mut() else { return };
        if primary.phase == Phase::Reconciling {
            return;
        }

        // Find the secondaries that were not sent this state yet. A learner gets nothing until its
        // copy is complete.
        let mut receivers = Vec::new();
        for (id, secondary) in primary.secondaries.iter_mut() {
            let has_reads = !secondary.is_learner && !primary.moves.is_leaving(*id);
            let is_news =
                secondary.sent_commit != Some(commit) || secondary.was_allowed_to_read != has_reads;
            if secondary.is_complete && is_news {
                secondary.sent_commit = Some(commit);
                secondary.was_allowed_to_read = has_reads;
                receivers.push((*id, has_reads));
            }
        }
        if receivers.is_empty() {
            return;
        }
        let floor = cx.storage.tombstone_floor(slot);
        for (id, has_reads) in receivers {
            let body = SlotMessage::Commit { commit, floor, request_floor, has_reads };
            self.send_slot(id, at, body, cx);
        }
    }

    /// Sends a slot's commit point again if a replica's data connection is idle, so that the
    /// replica must answer. Only a missing answer reveals a dead connection (R16).
    ///
    /// Writes that wait for a lock send nothing. Without the probe they would wait twice: first
    /// until the lock's holder has detected its own dead connection, and then until this server has
    /// detected that its connection is dead too.
    pub(crate) fn probe_secondaries(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(primary) = self.primary(slot) else { return };
        let is_idle = |id| {
            self.peers.get(id).is_some_and(|peer: &Peer| {
                peer.sessions.unacked_since().is_none()
                    && cx.now.since(peer.health.answered_at()) >= IDLE_MIN
            })
        };
        if primary.secondaries.members().any(|(id, secondary)| secondary.is_live() && is_idle(id))
            && !mutant!("no probe while a lock is held")
            && let Some(primary) = self.primary_mut(slot)
        {
            primary.resend_commit_points();
            self.send_commit_point(slot, cx);
        }
    }

    /// Makes sure that a replica is sent this primary's commit point before the next message.
    /// Returns `false` if that is not possible now.
    pub(crate) fn tell_commit_point(
        &mut self,
        slot: SlotId,
        id: ServerId,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        let Some(primary) = local.primary() else { return false };
        if !primary.secondaries.get(&id).is_some_and(|it| it.is_complete && !it.is_learner) {
            return false;
        }
        if primary.phase != Phase::Reconciling {
            self.send_commit_point(slot, cx);
            return true;
        }
        // While reconciling, send the commit point only once it has reached the epoch's start,
        // which means that all members hold the same records (R18).
        let LocalSlot { commit, request_floor, .. } = *local;
        let floor = cx.storage.tombstone_floor(slot);
        let body = SlotMessage::Commit { commit, floor, request_floor, has_reads: false };
        commit >= local.epoch.lsn(0) && self.send_slot(id, local.slot_epoch(), body, cx)
    }

    /// Tells all replicas of a slot to serve no more reads. Returns whether all have stopped.
    pub(crate) fn stop_all_reads(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        // A primary that has not served has allowed no reads.
        let primary = self.primary(slot).filter(|primary| primary.phase != Phase::Reconciling);
        let members = primary.into_iter().flat_map(|primary| primary.secondaries.members());
        let readers = members.filter(|(_, secondary)| !secondary.may_be_removed());
        let readers: Vec<ServerId> = readers.map(|(id, _)| *id).collect();
        for id in &readers {
            self.tell_to_stop_reads(slot, *id, cx);
        }
        readers.is_empty()
    }

    /// Tells a replica to serve no more reads, unless it was told before. The replica must confirm
    /// that it has stopped, or its lease must run out, before it is removed (R21).
    pub(crate) fn tell_to_stop_reads(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(at) = self.local_slot(slot).map(LocalSlot::slot_epoch) else { return };
        let Some(secondary) = self.secondary_mut(slot, id) else { return };
        if secondary.is_live() && !secondary.was_told_to_stop_reads {
            secondary.was_told_to_stop_reads = true;
            secondary.was_allowed_to_read = false;
            self.send_slot(id, at, SlotMessage::StopReads, cx);
        }
    }
}
