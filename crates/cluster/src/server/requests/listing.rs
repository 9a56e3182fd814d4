//! Decides when the host may list or count the keys of a slot (R77).
//!
//! ```text
//! mark ─▶ state: Waits … Ready ─▶ the host lists the published keys ─▶ state: still Ready?
//! ```
//!
//! The published records lack acknowledged changes while a new primary reconciles (R18), and while
//! a vote is open (R42). They also lack a key whose value has expired while its renewal is pending
//! (R76). The list goes by the time of the mark, because no later write renews what had expired by
//! then.

use super::misses::has_just_expired;
use crate::rules::expiry;
use crate::server::replication::{Replica, RoleNumber};
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// The beginning of a list of a slot's keys.
#[derive(Clone, Copy, Debug)]
pub struct ListMark {
    /// The slot.
    pub slot: SlotId,
    /// The time of day by which the listed values expire.
    pub now_ms: u64,
    at: Time,
    role_number: RoleNumber,
    /// The last pending record that may renew an expired value.
    renewal: Option<Lsn>,
}

/// Whether a slot's published keys may be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListState {
    /// They are complete.
    Ready,
    /// They will soon be.
    Waits,
    /// They will not be. The caller may try again with a new mark, or at the next primary.
    Refused,
}

impl Server {
    /// Begins a list of a slot's keys, if this server is its primary and may read it.
    #[must_use]
    pub fn mark_list(&self, now: Time, slot: SlotId, storage: &dyn Storage) -> Option<ListMark> {
        let replica = self.listable(slot, now)?;
        let now_ms = storage.now_ms();
        let mut pending = replica.pending.iter().rev().map(|item| &item.info);
        let has_expired_record =
            pending.clone().any(|info| expiry::has_expired(info.expires_at_ms, now_ms));
        let renewal = if has_expired_record {
            // It may be published during the list, before the record that renews it.
            pending.next()
        } else {
            pending.find(|info| info.is_live && has_just_expired(slot, &info.key, storage))
        };
        let renewal = renewal.map(|info| info.lsn);
        Some(ListMark { slot, now_ms, at: now, role_number: replica.role_number(), renewal })
    }

    /// Returns whether the keys may be listed. Ask again after listing them, like after any read.
    #[must_use]
    pub fn list_state(&self, now: Time, mark: &ListMark) -> ListState {
        let Some(replica) = self.listable(mark.slot, now) else { return ListState::Refused };
        if replica.role_number() != mark.role_number
            && !mutant!("keys listed across a change of the role")
        {
            return ListState::Refused;
        }
        let vote = self.votes_from_before(mark.slot, mark.at).min();
        let is_renewing = mark.renewal > Some(replica.commit_point());
        let waits_since = match vote {
            Some(heard_at) if !mutant!("keys listed over a vote") => heard_at,
            _ if is_renewing && !mutant!("keys listed before a pending renewal") => mark.at,
            _ => return ListState::Ready,
        };
        if now.since(waits_since) < self.stuck_after() {
            ListState::Waits
        } else {
            ListState::Refused
        }
    }

    /// Returns a slot's replica if this server is its primary, and may read it. A standalone server
    /// has the only copy, so it always may.
    fn listable(&self, slot: SlotId, now: Time) -> Option<&Replica> {
        let replica = self.replica(slot)?;
        let may_read = self.may_read(slot, now).is_ok() && !self.has_stopped()
            || mutant!("keys listed before the slot is served");
        if self.config.is_standalone || replica.primary().is_some() && may_read {
            Some(replica)
        } else {
            None
        }
    }
}
