//! A primary tells its followers what is committed, and whether they may serve reads (R14, R21).

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica::{Phase, Replica};
use crate::message::{CommitPoint, Message, SlotMessage};
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId};

/// A data connection without an answer for so long is probed: a sixth of the default stall limit.
const IDLE_MIN: Duration = Duration::from_millis(500);

impl Server {
    /// Sends followers the new commit points since the last tick, and whether they may serve reads.
    ///
    /// With evenly distributed keys nearly every write is in another slot, and each would need its
    /// own message. So commit points that need no other information are sent together.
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

    /// Collects a slot's commit point for the followers that already know the rest.
    fn collect_commit_point(
        &mut self,
        slot: SlotId,
        brief: &mut BTreeMap<ServerId, Vec<CommitPoint>>,
    ) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let commit = replica.commit;
        let epoch = replica.epoch;
        let primary = replica.primary_mut().filter(|primary| primary.phase != Phase::Reconciling);
        let Some(primary) = primary else { return };
        for (id, follower) in primary.followers.iter_mut() {
            let has_reads = !follower.is_learner && !primary.moves.is_leaving(*id);
            let knows_rest = has_reads && follower.sent_has_reads && follower.sent_commit.is_some();
            if knows_rest && follower.sent_commit != Some(commit) {
                follower.sent_commit = Some(commit);
                brief.entry(*id).or_default().push(CommitPoint { slot, epoch, commit });
            }
        }
    }

    /// Sends followers the commit point with the floors, and whether they may serve reads, unless
    /// they know all of this.
    pub(super) fn send_commit_point(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let commit = replica.commit;
        let at = replica.slot_epoch();
        let request_floor = replica.request_floor;
        let Some(primary) = replica.primary_mut() else { return };
        if primary.phase == Phase::Reconciling {
            return;
        }
        let mut receivers = Vec::new();
        for (id, follower) in primary.followers.iter_mut() {
            let has_reads = !follower.is_learner && !primary.moves.is_leaving(*id);
            let is_news =
                follower.sent_commit != Some(commit) || follower.sent_has_reads != has_reads;
            if follower.is_complete && is_news {
                follower.sent_commit = Some(commit);
                follower.sent_has_reads = has_reads;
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

    /// Sends a slot's commit point again if a follower's data connection is idle, so that the follower
    /// owes an answer. Only then is a dead connection noticed (R16). Writes that wait for a lock send
    /// nothing, and would otherwise wait for the detection at the lock's holder, and then for their own.
    pub(crate) fn probe_followers(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(primary) = self.primary(slot) else { return };
        let is_idle = |id| {
            self.peers.get(id).is_some_and(|peer: &Peer| {
                peer.sessions.owes_since().is_none()
                    && cx.now.since(peer.health.answered_at()) >= IDLE_MIN
            })
        };
        if primary.followers.members().any(|(id, follower)| follower.is_live() && is_idle(id))
            && !mutant!("no probe while a lock is held")
            && let Some(primary) = self.primary_mut(slot)
        {
            primary.resend_commit_points();
            self.send_commit_point(slot, cx);
        }
    }

    /// Brings a replica to this primary's commit point, by the time it handles the next message.
    /// Returns whether that is possible now.
    pub(crate) fn tell_commit_point(
        &mut self,
        slot: SlotId,
        id: ServerId,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(replica) = self.replica(slot) else { return false };
        let Some(primary) = replica.primary() else { return false };
        if !primary.followers.get(&id).is_some_and(|it| it.is_complete && !it.is_learner) {
            return false;
        }
        if primary.phase != Phase::Reconciling {
            self.send_commit_point(slot, cx);
            return true;
        }
        // The commit point reaches the epoch's start when all members hold the same records (R18).
        let Replica { commit, request_floor, .. } = *replica;
        let floor = cx.storage.tombstone_floor(slot);
        let body = SlotMessage::Commit { commit, floor, request_floor, has_reads: false };
        commit >= replica.epoch.lsn(0) && self.send_slot(id, replica.slot_epoch(), body, cx)
    }

    /// Tells all replicas of a slot to serve no more reads. Returns whether none does any longer.
    pub(crate) fn stop_all_reads(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        // A primary that has not served has allowed no reads.
        let primary = self.primary(slot).filter(|primary| primary.phase != Phase::Reconciling);
        let members = primary.into_iter().flat_map(|primary| primary.followers.members());
        let readers = members.filter(|(_, follower)| !follower.may_be_removed());
        let readers: Vec<ServerId> = readers.map(|(id, _)| *id).collect();
        for id in &readers {
            self.tell_to_stop_reads(slot, *id, cx);
        }
        readers.is_empty()
    }

    /// Tells a replica to serve no more reads, unless it was told before. It must confirm that
    /// before it is removed (R21).
    pub(crate) fn tell_to_stop_reads(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(at) = self.replica(slot).map(Replica::slot_epoch) else { return };
        let Some(follower) = self.follower_mut(slot, id) else { return };
        if follower.is_live() && !follower.was_stopped {
            follower.was_stopped = true;
            follower.sent_has_reads = false;
            self.send_slot(id, at, SlotMessage::StopReads, cx);
        }
    }
}
