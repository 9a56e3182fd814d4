//! Writes the records of a step as one atomic batch.
//!
//! In a cluster they are pending until all members have them. A standalone server commits them at
//! once, because its updates cannot use another slot that has pending records. Its slots share one
//! log, so no step needs the sync of the one before it.

use crate::event::Refusal;
use crate::rules::withdrawals;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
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
        proposals: Vec<Proposal>,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refusal> {
        if !self.config.is_standalone {
            return self.propose_batch(slot, proposals, cx);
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
        for (slot, proposal) in proposals {
            let write = Write {
                key: &proposal.key,
                value: proposal.value.as_deref(),
                expires_at_ms: proposal.expires_at_ms,
                condition: None,
                request: None,
            };
            writes.push((slot, write));
        }
        let written = self.commit_alone(cx.now, &writes, cx.storage).ok_or(Refusal::Stopped)?;
        written.map_err(Refusal::from)
    }
}
