//! Makes sure that a list or a count of a slot's keys misses no acknowledged write (R77). The host
//! sees only *published* records: those that are committed and visible to readers. So this file
//! decides when the host may begin.
//!
//! ```text
//! mark ─▶ state: Waits … Ready ─▶ the host lists the published keys ─▶ state: still Ready?
//! ```
//!
//! The host first takes a *mark*, which records the time and the writes that the list must wait
//! for. The published records lack acknowledged changes in three cases: while a new primary
//! reconciles (R18), while a vote is open (R42), and while a relaxed write is answered but not
//! committed (R141). They also lack a key whose value has expired while a write that renews it is
//! pending (R76). The list judges expiry by the time of the mark, because no later write renews
//! what had expired by then.
//!
//! A listing that a transaction has locked also waits for the pending writes of its keys. Those
//! writes have been executed, so they are ordered before the listing's transaction, although they
//! are not acknowledged yet (R193).
//!
//! If a vote stays open for too long (R42), the listing is refused. A slot is never listed without
//! that vote's outcome.

use super::misses::has_just_expired;
use crate::rules::expiry;
use crate::server::replication::{LocalSlot, RoleNumber};
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// Marks the point at which a listing of a slot's keys began.
#[derive(Clone, Copy, Debug)]
pub struct ListMark {
    /// The slot.
    pub slot: SlotId,
    /// The time of day by which the listed values expire.
    pub now_ms: u64,
    at: Time,
    role_number: RoleNumber,
    /// The last open or pending write that may renew an expired value.
    renewal: Option<Lsn>,
    /// The last pending record of a key whose listing is locked.
    listed: Option<Lsn>,
    /// The last record that may have been answered before its commit.
    reply_point: Lsn,
}

/// Whether a slot's published keys may be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListState {
    /// The published keys are complete.
    Ready,
    /// The published keys will soon be complete.
    Waits,
    /// The published keys will not be complete soon. The caller may try again with a new mark, or
    /// at the next primary.
    Refused,
}

impl Server {
    /// Begins a list of a slot's keys, if this server is its primary and may read it.
    #[must_use]
    pub fn mark_list(&self, now: Time, slot: SlotId, storage: &dyn Storage) -> Option<ListMark> {
        let local = self.listable(slot, now)?;
        let now_ms = storage.now_ms();
        let mut pending = local.pending.iter().rev().map(|item| &item.info);
        let listed = pending.clone().find(|info| self.is_listed(slot, &info.key)).map(|it| it.lsn);
        let has_expired_record =
            pending.clone().any(|info| expiry::has_expired(info.expires_at_ms, now_ms));
        let open_renewal = self.open_batch(slot).filter(|batch| {
            (has_expired_record || batch.keys().any(|key| has_just_expired(slot, key, storage)))
                && !mutant!("keys listed before an open renewal")
        });
        let renewal = if has_expired_record {
            // Wait for all pending records, because the expired record may be published during the
            // list, before the record that renews it.
            pending.next()
        } else {
            pending.find(|info| info.is_live && has_just_expired(slot, &info.key, storage))
        };
        let renewal = open_renewal.map(|batch| batch.lsn).or(renewal.map(|info| info.lsn));
        let role_number = local.role_number();
        let reply_point = local.reply_point();
        Some(ListMark { slot, now_ms, at: now, role_number, renewal, listed, reply_point })
    }

    /// Returns whether the keys may be listed. Ask again after listing them, like after any read.
    #[must_use]
    pub fn list_state(&self, now: Time, mark: &ListMark) -> ListState {
        let Some(local) = self.listable(mark.slot, now) else { return ListState::Refused };
        if local.role_number() != mark.role_number
            && !mutant!("keys listed across a change of the role")
        {
            return ListState::Refused;
        }
        let vote = self.votes_from_before(mark.slot, mark.at).min();
        let is_renewing = mark.renewal.is_some_and(|lsn| self.awaits_commit_of(mark.slot, lsn));
        let lacks_listed = mark.listed > Some(local.commit_point());
        let lacks_answered = mark.reply_point > local.commit_point();
        let waits_since = match vote {
            Some(heard_at) if !mutant!("keys listed over a vote") => heard_at,
            _ if is_renewing && !mutant!("keys listed before a pending renewal") => mark.at,
            _ if lacks_listed && !mutant!("a locked listing passes pending records") => mark.at,
            _ if lacks_answered && !mutant!("a count that ignores the reply point") => mark.at,
            _ => return ListState::Ready,
        };
        if now.since(waits_since) < self.stuck_after() {
            ListState::Waits
        } else {
            ListState::Refused
        }
    }

    /// Returns a slot's state if this server is its primary, and may read the slot. A standalone
    /// server has the only copy, so it always may.
    fn listable(&self, slot: SlotId, now: Time) -> Option<&LocalSlot> {
        let local = self.local_slot(slot)?;
        let may_read = self.may_read(slot, now).is_ok() && !self.has_stopped()
            || mutant!("keys listed before the slot is served");
        if self.config.is_standalone || local.primary().is_some() && may_read {
            Some(local)
        } else {
            None
        }
    }
}
