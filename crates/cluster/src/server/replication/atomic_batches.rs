//! Changes of several keys of a slot at one moment (R25).
//!
//! All records of a change have one lsn. So they are committed together, whoever counts, and
//! whoever has one of them has all: they are appended in one piece, sent in one message, and
//! adopted as one.
//!
//! Servers of version 0.1.0 do not know such messages. While one of them holds the slot, such
//! changes are refused.

use super::log::pending_info;
use super::primary::Proposal;
use super::replica::SlotEpoch;
use crate::event::Refusal;
use crate::message::SlotMessage;
use crate::rules::{pages, whole_groups};
use crate::server::peer::Peer;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Refused;
use crate::types::{Lsn, Record, ServerId, SlotId};

impl Server {
    /// Gives several records the slot's next lsn, appends them, and sends them to every live
    /// follower, in one step.
    pub(crate) fn propose_batch(
        &mut self,
        slot: SlotId,
        mut proposals: Vec<Proposal>,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refusal> {
        if proposals.len() == 1
            && let Some(proposal) = proposals.pop()
        {
            return self.propose(slot, proposal, cx).map_err(Refusal::from);
        }
        if !self.map.has_transactions() && !self.do_followers_know_batches(slot) {
            return Err(Refusal::Stopped);
        }
        let Some(replica) = self.replica_mut(slot) else { return Err(Refusal::NotResponsible) };
        let epoch = replica.epoch;
        replica.keep_first_commit_point(cx.storage);
        let Some(primary) = replica.primary_mut() else { return Err(Refusal::NotResponsible) };
        let lsn = epoch.lsn(primary.next);
        let records: Vec<Record> =
            proposals.into_iter().map(|proposal| proposal.into_record(lsn)).collect();
        let position = whole_groups::append(cx.storage, slot, &records).map_err(Refusal::from)?;
        primary.next += 1;
        // Readers see no record of transactions, so one change beside them is visible at one
        // moment.
        let mut visible = records.iter().filter(|record| pages::is_read_by_permit(&record.key));
        let has_several_visible = visible.nth(1).is_some();
        if has_several_visible {
            primary.last_batch = lsn;
        }
        replica.pending.insert_batch(records.iter().map(pending_info), position);
        self.disk.await_sync(slot, position);
        self.replicate(SlotEpoch { slot, epoch }, &records, lsn, cx);
        Ok(lsn)
    }

    /// Returns whether atomic batches can be sent to all for whom a commit waits, and no connected
    /// server lacks them: it could become a learner that waits for the end of atomic batches, or a
    /// primary that copies half of one.
    fn do_followers_know_batches(&self, slot: SlotId) -> bool {
        let primary = self.primary(slot);
        let mut followers = primary.into_iter().flat_map(|primary| primary.followers.iter());
        let is_connected = |peer: &&Peer| peer.sessions.is_connected();
        self.peers.values().filter(is_connected).all(Peer::knows_batches)
            && followers.all(|(id, follower)| {
                self.knows_batches(*id) || !follower.counts() && !follower.is_live()
            })
    }

    /// Returns whether the server at the other end of this server's connection knows atomic
    /// batches.
    pub(super) fn knows_batches(&self, id: ServerId) -> bool {
        self.peers.get(&id).is_some_and(Peer::knows_batches)
    }

    /// Sends records of one lsn in one message. Returns whether the session is open.
    pub(super) fn send_records(
        &mut self,
        to: ServerId,
        at: SlotEpoch,
        commit: Option<Lsn>,
        records: &[Record],
        cx: &mut Context<'_>,
    ) -> bool {
        let mut is_open = true;
        for records in whole_groups::groups(records, whole_groups::are_one) {
            let body = match records {
                [record] => SlotMessage::Prepare { commit, record: record.clone() },
                _ => SlotMessage::Group { commit, records: records.to_vec() },
            };
            is_open &= self.send_slot(to, at, body, cx);
        }
        is_open
    }
}

impl Peer {
    /// Returns whether atomic batches can be sent to it now.
    fn knows_batches(&self) -> bool {
        let Some(outward) = &self.sessions.outward else { return false };
        outward.has_legacy_groups || self.health.capabilities().has_groups
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Full => Self::Full,
            Refused::Failed => Self::Failed,
        }
    }
}
