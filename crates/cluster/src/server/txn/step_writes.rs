//! Writes the records of a transaction's step as one atomic batch, so that a crash leaves all of
//! them or none. A *step* is what a transaction asks of one slot, such as a vote or the commit.
//!
//! In a cluster the records are pending until the primary and all replicas have them. A standalone
//! server commits them at once, because it refuses a batch for several slots if any of them has
//! pending records. It need not sync between steps: all slots share one log, so a sync of one step
//! also covers the steps before it.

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
    /// Appends an atomic batch to one slot, and returns its lsn. In a cluster the batch is still
    /// pending on return.
    ///
    /// # Errors
    /// As [`propose_batch`](Self::propose_batch) in a cluster, and as
    /// [`write_standalone`](Self::write_standalone) on a standalone server.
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
        let Some(local) = self.local_slot_mut(slot) else { unreachable!("it was just written") };
        local.note_votes(cx.storage);
        let lsn = local.commit_point();
        // A standalone server votes on a large transaction (R69). Another slot may now commit it,
        // so withdraw the read permit. Otherwise a read could return an old value (R42).
        if local.has_votes() && !mutant!("a permit kept over a standalone server's vote") {
            withdrawals::before_voting(&self.permits, slot);
        }
        Ok(lsn)
    }

    /// Writes records of any slots of a standalone server, which also commits them.
    ///
    /// # Errors
    /// `Stopped` or `Full` if nothing was written. After `Failed` the outcome is unknown: the
    /// records may be in the log, and take effect after a restart.
    pub(super) fn write_standalone<'p>(
        &mut self,
        proposals: impl ExactSizeIterator<Item = (SlotId, &'p Proposal)>,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        // An announcement is a pseudo-record that carries keyspace events. It is not stored.
        let mut writes = Vec::with_capacity(proposals.len());
        let mut proposals_by_slot = BTreeMap::<SlotId, Vec<&Proposal>>::new();
        for (slot, proposal) in proposals {
            if self.has_notifications() {
                proposals_by_slot.entry(slot).or_default().push(proposal);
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

        // Find the events before the write, because they depend on the records that it replaces.
        let events: Vec<_> = proposals_by_slot
            .into_iter()
            .map(|(slot, of_slot)| {
                (slot, self.events_of_step(slot, of_slot.iter().copied(), cx.storage))
            })
            .collect();
        let written = self.commit_alone(cx.now, &writes, cx.storage).ok_or(Refusal::Stopped)?;
        written?;
        for (slot, events) in &events {
            self.events.add(*slot, events);
        }
        Ok(())
    }

    /// Returns the keyspace events of a slot's changes, using their announcement if there is one.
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
        let keys = proposals.map(|proposal| &*proposal.key);
        self.events_of_changes(slot, keys, announcement.as_ref(), storage)
    }
}
