//! Changes of several keys of a slot at one moment (R25).
//!
//! All records of a change have one lsn. So they are committed together, whoever counts, and whoever has one of them has all: they are
//! appended in one piece, sent in one message, and adopted as one.
//!
//! Servers of version 0.1.0 do not know such messages. While one of them holds the slot, such changes are refused.

use crate::event::Refusal;
use crate::message::SlotMessage;
use crate::rules::{pages, whole_groups};
use crate::server::peer::Peer;
use crate::server::replication::follower::info;
use crate::server::replication::primary::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Refused;
use crate::types::{Epoch, Lsn, Record, ServerId, SlotId};

impl Server {
    /// Gives several records the slot's next lsn, appends them, and sends them to every live follower, in one step.
    pub(in crate::server) fn propose_group(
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
        if !self.map.has_transactions() && !self.do_followers_know_groups(slot) {
            return Err(Refusal::Stopped);
        }
        let Some(replica) = self.replica_mut(slot) else { return Err(Refusal::NotResponsible) };
        let epoch = replica.epoch;
        let Some(primary) = replica.primary_mut() else { return Err(Refusal::NotResponsible) };
        let lsn = epoch.lsn(primary.next);
        let records: Vec<Record> = proposals
            .into_iter()
            .map(|Proposal { key, value, expires_at_ms, request }| Record {
                lsn,
                key,
                value,
                expires_at_ms,
                request,
            })
            .collect();
        let position = whole_groups::append(cx.storage, slot, &records).map_err(Refusal::from)?;
        primary.next += 1;
        // Readers see no record of transactions, so one change beside them is visible at one moment.
        if records.iter().filter(|record| pages::is_read_by_permit(&record.key)).nth(1).is_some() {
            primary.last_group = lsn;
        }
        replica.pending.insert_batch(records.iter().map(info), position);
        self.await_sync(slot, position);
        let mut last = None;
        while let Some(id) = self.next_live_follower(slot, last) {
            self.send_prepared(id, (slot, epoch), &records, lsn, cx);
            last = Some(id);
        }
        self.touched.insert(slot);
        Ok(lsn)
    }

    /// Returns whether groups can be sent to all for whom a commit waits, and no connected server lacks them: it could become a learner
    /// that waits for the end of groups, or a primary that copies half of one.
    fn do_followers_know_groups(&self, slot: SlotId) -> bool {
        let primary = self.primary(slot);
        let mut followers = primary.into_iter().flat_map(|primary| primary.followers.iter());
        let is_connected = |peer: &&Peer| peer.outward.as_ref().is_some_and(|it| it.is_connected);
        self.peers.values().filter(is_connected).all(Peer::knows_groups)
            && followers.all(|(id, follower)| {
                self.knows_groups(*id) || !follower.counts() && !follower.is_live()
            })
    }

    /// Returns whether the server at the other end of this server's connection knows groups.
    pub(in crate::server) fn knows_groups(&self, id: ServerId) -> bool {
        self.peers.get(&id).is_some_and(Peer::knows_groups)
    }

    /// Sends records of one lsn in one message. Returns whether the session is open.
    pub(in crate::server) fn send_records(
        &mut self,
        to: ServerId,
        at: (SlotId, Epoch),
        commit: Option<Lsn>,
        records: &[Record],
        cx: &mut Context<'_>,
    ) -> bool {
        let mut is_open = true;
        for records in whole_groups::groups(records, whole_groups::are_one) {
            is_open &= match records {
                [record] => {
                    let body = SlotMessage::Prepare { commit, record: record.clone() };
                    self.send_slot(to, at, body, cx)
                }
                _ => {
                    let records = records.to_vec();
                    self.send_slot(to, at, SlotMessage::Group { commit, records }, cx)
                }
            };
        }
        is_open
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
