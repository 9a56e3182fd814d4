//! Writes the records of a step as one atomic batch.
//!
//! In a cluster they are pending until all members have them. A standalone server commits them at
//! once, because its updates cannot use another slot that has pending records. Its slots share one
//! log, so no step needs the sync of the one before it.

use std::collections::BTreeMap;

use crate::event::Refusal;
use crate::feed::{Announcement, Events, is_announcement};
use crate::rules::withdrawals;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::codec::Wire as _;
use crate::types::{Lsn, SlotId};
use crate::write::Write;

impl Server {
    /// Appends records of one slot, and returns the lsn with which they are committed.
    ///
    /// # Errors
    /// On a standalone server, as [`write_standalone`](Self::write_standalone).
    pub(super) fn write_step(
        &mut self,
        slot: SlotId,
        mut proposals: Vec<Proposal>,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refusal> {
        if !self.config.is_standalone {
            let events = self.events_of_step(slot, proposals.iter(), cx.storage);
            proposals.retain(|proposal| !is_announcement(&proposal.key));
            let lsn = self.propose_batch(slot, proposals, cx)?;
            self.events.hold(slot, lsn, events);
            return Ok(lsn);
        }
        self.write_standalone(proposals.iter().map(|proposal| (slot, proposal)), cx)?;
        let Some(replica) = self.replica_mut(slot) else { unreachable!("it was just written") };
        replica.note_votes(cx.storage);
        let lsn = replica.commit_point();
        if replica.has_votes() && !mutant!("a permit kept over a standalone server's vote") {
            withdrawals::before_voting(&self.permits, slot);
        }
        Ok(lsn)
    }

    /// Writes records of any slots of a standalone server, which also commits them.
    ///
    /// # Errors
    /// After `Failed` they may be in the log, and count after a restart.
    pub(super) fn write_standalone<'p>(
        &mut self,
        proposals: impl ExactSizeIterator<Item = (SlotId, &'p Proposal)>,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let mut writes = Vec::with_capacity(proposals.len());
        let mut announced = BTreeMap::<SlotId, Vec<&Proposal>>::new();
        for (slot, proposal) in proposals {
            if self.has_notifications() {
                announced.entry(slot).or_default().push(proposal);
            }
            if is_announcement(&proposal.key) {
                continue;
            }
            let write = Write {
                key: &proposal.key,
                value: proposal.value.as_deref(),
                expires_at_ms: proposal.expires_at_ms,
                condition: None,
                request: None,
            };
            writes.push((slot, write));
        }
        let events: Vec<_> = announced
            .into_iter()
            .map(|(slot, own)| (slot, self.events_of_step(slot, own.iter().copied(), cx.storage)))
            .collect();
        let written = self.commit_alone(cx.now, &writes, cx.storage).ok_or(Refusal::Stopped)?;
        written?;
        for (slot, events) in &events {
            self.events.add(*slot, events);
        }
        Ok(())
    }

    /// Returns the events of a slot's changes, among which is their announcement.
    fn events_of_step<'p>(
        &self,
        slot: SlotId,
        proposals: impl Iterator<Item = &'p Proposal> + Clone,
        storage: &dyn Storage,
    ) -> Events {
        if !self.has_notifications() {
            return Events::default();
        }
        let carrier = proposals.clone().find(|proposal| is_announcement(&proposal.key));
        let announcement = carrier.and_then(|it| Announcement::from_bytes(it.value.as_ref()?));
        let names = proposals.map(|proposal| &*proposal.key);
        self.events_of_changes(slot, names, announcement.as_ref(), storage)
    }
}
