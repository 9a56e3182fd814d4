//! Replicates changes to several keys of a slot atomically, so that no reader and no failover sees
//! only some of the changes (R25).
//!
//! All records of such an *atomic batch* have the same lsn, so a commit point never falls between
//! them. A server that has one of the records has all of them: they are appended in one piece, sent
//! in one message, and adopted together.

use super::local_slot::SlotEpoch;
use super::log::pending_info;
use super::primary::Proposal;
use crate::event::Refusal;
use crate::message::SlotMessage;
use crate::rules::whole_groups;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Refused;
use crate::types::{Lsn, Record, ServerId, SlotId};

impl Server {
    /// Gives several records the slot's next lsn, appends them, and sends them to every live
    /// secondary, in one step.
    ///
    /// # Errors
    /// `Full` or `Failed` if the storage refuses the records. `NotResponsible` if this server is
    /// not the slot's primary, or `Failed` for a single record.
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

        // Append all records in one piece, with the next lsn.
        assert!(self.open_batch(slot).is_none(), "an open batch is sealed before any other write");
        let Some(local) = self.local_slot_mut(slot) else { return Err(Refusal::NotResponsible) };
        let epoch = local.epoch;
        local.keep_first_commit_point(cx.storage);
        let Some(primary) = local.primary_mut() else { return Err(Refusal::NotResponsible) };
        let lsn = epoch.lsn(primary.next_counter);
        let records: Vec<Record> =
            proposals.into_iter().map(|proposal| proposal.into_record(lsn)).collect();
        let position = whole_groups::append(cx.storage, slot, &records).map_err(Refusal::from)?;
        primary.next_counter += 1;

        // The records are pending until they are durable here and at the other members.
        local.pending.insert_batch(records.iter().map(pending_info), position);
        self.disk.await_sync(slot, position);
        self.replicate(SlotEpoch { slot, epoch }, &records, lsn, cx);
        Ok(lsn)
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

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Full => Self::Full,
            Refused::Failed => Self::Failed,
        }
    }
}
