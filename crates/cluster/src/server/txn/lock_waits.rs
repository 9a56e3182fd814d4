//! Keeps ordinary reads and writes from seeing or disturbing half of a transaction. This file
//! decides which of them wait for a lock or a vote, and for how long (R42).
//!
//! | who meets a key | that is locked | that an open vote reads | that an open vote writes |
//! |---|---|---|---|
//! | a read | goes on | goes on | waits |
//! | a write | waits | waits | waits |
//! | the clearing of its slot | waits | waits | waits |
//! | a younger attempt | waits | waits | waits |
//! | an older attempt | takes the lock | waits | waits |
//!
//! A key that matches a locked listing counts as locked, except for *upkeep*: expiry, eviction and
//! the sweep (R193).
//!
//! Reads and writes wait in the credit queue (`requests/credit.rs`), which keeps their order. At
//! the end of a step that queue is served before new locks are granted. So waiting reads and writes
//! run between two holders of a lock, and do not starve (R44).
//!
//! The writes of a standalone server have no request ids. So once a write waits for a lock, all
//! later writes of its connection wait behind it.
//!
//! A standalone server's writes also wait here for a key that a long attempt occupies, for up to
//! 25 s (R61).

use std::time::Duration;

use super::listing_locks::HolderId;
use super::lock_table::Holder;
use crate::event::Refusal;
use crate::rules::clearings;
use crate::server::replication::{LocalSlot, Phase, RoleNumber};
use crate::server::requests::has_just_expired;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::txn::steps::Name;
use crate::types::{Bytes, Lsn, SlotId, Time};

/// A vote without progress for this long is *stuck*: its home slot is taken to be unavailable.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// What an operation wants to do with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Read,
    Write,
    /// A write by expiry, eviction or the sweep. Such writes do not wait for locks, so they ignore
    /// listings. Otherwise consecutive listings would starve them.
    Upkeep,
}

/// A key that an operation waits for.
#[derive(Clone, Debug)]
pub(crate) struct Awaited {
    slot: SlotId,
    key: Bytes,
    intent: Intent,
    /// For a get whose key has no open vote any more: the pending change that must be committed
    /// before the get reads.
    change: Option<PendingChange>,
}

#[derive(Clone, Copy, Debug)]
struct PendingChange {
    lsn: Lsn,
    /// This server's role at that time. After a change of role, the lsn is meaningless.
    role_number: RoleNumber,
}

/// The state of a key that an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyState {
    Free,
    Locked,
    /// The key may stay locked for seconds, so the operation is refused instead of waiting.
    StaysLocked(Refusal),
}

impl Awaited {
    pub(crate) fn new(slot: SlotId, key: Bytes, intent: Intent) -> Self {
        Self { slot, key, intent, change: None }
    }

    pub(crate) fn place(&self) -> (SlotId, &Bytes) {
        (self.slot, &self.key)
    }
}

impl Server {
    /// Returns the attempt for which a read or a write of a key must wait.
    fn holder_of(&self, slot: SlotId, key: &[u8], intent: Intent) -> Option<(HolderId, &Holder)> {
        if let Some((name, holder)) = self.holder_of_key(slot, key, intent) {
            return Some((HolderId { slot, name }, holder));
        }
        if intent != Intent::Write || mutant!("a write passes a listing") {
            return None;
        }
        self.listers_of(slot, key).next()
    }

    fn holder_of_key(&self, slot: SlotId, key: &[u8], intent: Intent) -> Option<(Name, &Holder)> {
        let table = self.transactions.tables.get(&slot)?;
        if clearings::needs_all_locks(key) {
            return table.holders().next();
        }
        let (name, holder) = table.owner(key)?;
        let is_write = intent != Intent::Read;
        let must_wait = match &holder.open_vote {
            Some(open) if open.writes(key) && !is_write => !mutant!("a read passes a vote"),
            Some(open) if open.writes(key) => !mutant!("a write passes a vote"),
            Some(_) => is_write && !mutant!("a write passes what a vote has read"),
            None => is_write && !mutant!("a write passes a lock"),
        };
        must_wait.then_some((name, holder))
    }

    /// Returns whether a read or a write of a key must wait.
    #[inline]
    pub(crate) fn is_locked(&self, slot: SlotId, key: &[u8], intent: Intent) -> bool {
        !self.transactions.tables.is_empty() && self.holder_of(slot, key, intent).is_some()
    }

    /// Returns what a get at the primary must wait for: the end of a vote that writes its key, and
    /// then the commit of that change. `before` is what the get has last waited for.
    pub(crate) fn vote_before_get(
        &self,
        slot: SlotId,
        key: &Bytes,
        before: Option<&Awaited>,
        storage: &dyn Storage,
    ) -> Option<Awaited> {
        let local = self.local_slot(slot)?;
        let primary = local.primary()?;
        let role_number = local.role_number();
        // Find out whether the get has already waited for one vote's change. If so, it does not
        // wait for later votes.
        let seen = before.and_then(|awaited| awaited.change);
        // A vote that is still pending has committed nothing, but may renew an expired value (R76).
        let may_be_renewed =
            || self.is_locked(slot, key, Intent::Read) && has_just_expired(slot, key, storage);
        let has_votes = local.has_votes()
            || may_be_renewed() && !mutant!("an expiry told before a pending vote");
        if !has_votes || seen.is_some_and(|change| change.role_number == role_number) {
            return None;
        }
        // A new primary has not read the votes yet, and refuses the get.
        if primary.phase() == Phase::Reconciling
            && !mutant!("a get waits by votes that are not read")
        {
            return None;
        }
        if self.is_locked(slot, key, Intent::Read) {
            return Some(Awaited::new(slot, key.clone(), Intent::Read));
        }
        if mutant!("a get passes a vote's pending changes") {
            return None;
        }
        let lsn = local.pending.newest(key)?.info.lsn;
        let change = Some(PendingChange { lsn, role_number });
        Some(Awaited { slot, key: key.clone(), intent: Intent::Read, change })
    }

    /// Returns the state of a key that an operation waits for. Revokes the holder's locks if they
    /// have expired.
    pub(crate) fn check_awaited(&mut self, awaited: &Awaited, now: Time) -> KeyState {
        if let Some(change) = awaited.change
            && let Some(local) = self.local_slot(awaited.slot)
        {
            let is_pending =
                local.role_number() == change.role_number && local.commit_point() < change.lsn;
            return if is_pending { KeyState::Locked } else { KeyState::Free };
        }
        match self.holder_of(awaited.slot, &awaited.key, awaited.intent) {
            None => KeyState::Free,
            Some((id, holder)) if holder.has_expired(now) => {
                self.revoke_locks(id.slot, id.name);
                KeyState::Free
            }
            Some(_) => {
                self.refusal_for(awaited, now).map_or(KeyState::Locked, KeyState::StaysLocked)
            }
        }
    }

    /// Returns the refusal for a key that may stay locked for seconds, or `None` if the operation
    /// should wait. A command that waited that long would hold up all other commands on the link on
    /// which it arrived, so its router retries instead.
    pub(crate) fn refusal_for(&self, awaited: &Awaited, now: Time) -> Option<Refusal> {
        let (_, holder) = self.holder_of(awaited.slot, &awaited.key, awaited.intent)?;
        if self.is_stuck(holder, now) {
            return Some(Refusal::Locked);
        }
        if !holder.is_long() || holder.has_expired(now) || self.config.is_standalone {
            return None;
        }
        Some(if self.is_occupying(holder, now) { Refusal::Occupied } else { Refusal::Locked })
    }

    /// Returns whether an attempt is long and makes progress, so that routers should wait for it.
    pub(super) fn is_occupying(&self, holder: &Holder, now: Time) -> bool {
        holder.is_long() && !holder.has_expired(now) && !self.is_stuck(holder, now)
    }

    /// Returns whether an attempt has a vote whose home slot seems to be unavailable.
    pub(super) fn is_stuck(&self, holder: &Holder, now: Time) -> bool {
        holder
            .open_vote
            .as_ref()
            .is_some_and(|open| now.since(open.heard_at()) >= self.stuck_after())
    }

    /// Returns how long a vote may go without progress before it is stuck. Slow syncs extend this,
    /// because a vote needs a sync here and one in its home slot, and may queue behind others.
    pub(crate) fn stuck_after(&self) -> Duration {
        STUCK_AFTER + 4 * self.liveness.own_syncs().slowest
    }

    /// Returns the time of the last progress of each vote that a list of keys must wait for. These
    /// are the slot's votes that were cast by `at`, and are open or have an uncommitted resolution.
    /// The client of such a vote may have been answered although readers do not see its changes
    /// yet.
    pub(crate) fn votes_from_before(&self, slot: SlotId, at: Time) -> impl Iterator<Item = Time> {
        let commit = self.local_slot(slot).map(LocalSlot::commit_point);
        let votes = self.transactions.tables.get(&slot).into_iter().flat_map(move |table| {
            let unpublished = table.resolving.iter().filter(move |vote| Some(vote.lsn) > commit);
            let open = table.open_votes().map(|open| (open.since, open.heard_at()));
            unpublished.map(|vote| (vote.open_since, vote.heard_at)).chain(open)
        });
        votes.filter(move |(since, _)| *since <= at).map(|(_, heard_at)| heard_at)
    }

    /// Returns whether any slot has a vote that was cast by `at`, may have changes that readers do
    /// not see yet, and is not stuck.
    #[must_use]
    pub fn has_vote_from_before(&self, at: Time, now: Time) -> bool {
        let slots = self.transactions.slots().iter();
        let mut votes = slots.flat_map(|slot| self.votes_from_before(slot, at));
        votes.any(|heard_at| now.since(heard_at) < self.stuck_after())
    }
}
