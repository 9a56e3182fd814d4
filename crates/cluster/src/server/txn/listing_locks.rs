//! Predicate locks: locks the keys that match a pattern, including keys that do not exist yet, so
//! that a transaction's listing stays true until it commits (R193). `txn/listings.rs` has the
//! coordinator's side.
//!
//! A listing's lock counts as a lock on each matching key, under wound-wait (R44). It covers many
//! slots, and belongs to the attempt's locks in one of them, its *anchor*.
//!
//! ```text
//! asked ─▶ no other listing in its database ─▶ in force ─▶ no other lock on a match ─▶ granted
//! ```
//!
//! The lock is in force before it is granted, so that busy writers cannot starve it. Open votes and
//! pending records are left to the listing itself, which waits for them (`requests/listing.rs`).
//!
//! Listings in one database exclude each other, whatever their patterns. Otherwise overlapping
//! listings could keep a key locked without a gap, and starve its plain writes.

use super::lock_grants::must_yield;
use super::lock_table::{Candidate, Holder};
use super::steps::{Outcome, reply_without_record};
use crate::event::Refusal;
use crate::server::server_machine::Server;
use crate::txn::Pattern;
use crate::txn::steps::{Answer, ListingLock, Lock, Name};
use crate::types::{SlotId, Time};

/// An attempt's locks in one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HolderId {
    pub(super) slot: SlotId,
    pub(super) name: Name,
}

/// A listing's lock. It is in force as long as its holder exists in the anchor slot.
#[derive(Debug)]
pub(super) struct LockedListing {
    holder: HolderId,
    lock: Box<ListingLock>,
}

/// The progress of a request for a listing's lock.
#[derive(Debug)]
pub(super) enum ListingRequest {
    Asked {
        lock: Box<ListingLock>,
        /// Since when the request has let waiting scripts go first.
        yielding_since: Option<Time>,
    },
    /// The lock is in force, and waits until these holders of matching keys have voted or ended.
    InForce(Vec<HolderId>),
}

impl Server {
    pub(super) fn holder(&self, id: HolderId) -> Option<&Holder> {
        self.transactions.tables.get(&id.slot)?.holder(id.name)
    }

    /// Returns the attempts that have locked a listing which a write of `name` could change.
    pub(super) fn listers_of(
        &self,
        slot: SlotId,
        name: &[u8],
    ) -> impl Iterator<Item = (HolderId, &Holder)> {
        let listings = self.transactions.listings.iter();
        let covering =
            listings.filter(move |it| it.lock.slots.contains(slot) && it.lock.pattern.covers(name));
        covering.filter_map(|it| Some((it.holder, self.holder(it.holder)?)))
    }

    /// Returns whether a write of `name` could change a listing that is locked.
    pub(crate) fn is_listed(&self, slot: SlotId, name: &[u8]) -> bool {
        self.listers_of(slot, name).next().is_some()
    }

    /// Returns the attempts that a request for a listing's lock must wound or wait for.
    pub(super) fn rivals_of_listing(&self, request: &ListingRequest) -> Vec<HolderId> {
        match request {
            ListingRequest::Asked { lock, .. } => {
                let database = lock.pattern.database;
                let listings = self.transactions.listings.iter();
                let rivals = listings.filter(|it| it.lock.pattern.database == database);
                rivals.map(|it| it.holder).collect()
            }
            ListingRequest::InForce(holders) => {
                let is_unvoted =
                    |id: &&HolderId| self.holder(**id).is_some_and(|it| it.open_vote.is_none());
                holders.iter().filter(is_unvoted).copied().collect()
            }
        }
    }

    /// Advances a request for a listing's lock as far as possible. Returns the answer, or `None` if
    /// the request must wait.
    pub(super) fn try_listing(
        &mut self,
        anchor: SlotId,
        candidate: &mut Candidate,
        now: Time,
    ) -> Result<Option<Answer>, Refusal> {
        let Candidate { lock, listing: Some(request), .. } = candidate else {
            unreachable!("it asks for a listing")
        };
        let may_continue = self.wound(&self.rivals_of_listing(request), lock, now)?;
        match request {
            ListingRequest::InForce(_) if may_continue => {
                Ok(Some(Answer::Found(Vec::new(), self.transactions.age_max)))
            }
            ListingRequest::InForce(_) => Ok(None),
            ListingRequest::Asked { yielding_since, .. } if !may_continue => {
                *yielding_since = None;
                Ok(None)
            }
            ListingRequest::Asked { lock: listing, yielding_since } => {
                // Like other writes, scripts run between two holders of a lock (R44).
                let since = *yielding_since.get_or_insert(now);
                let mut waiting = self.requests.places_awaiting_turn(since);
                if waiting.any(|(slot, key)| self.is_free_match(&listing.pattern, slot, key)) {
                    return Ok(None);
                }
                drop(waiting);
                let holders = self.put_in_force(anchor, lock, listing.clone(), now)?;
                *request = ListingRequest::InForce(holders);
                // From here on, the request fails if the attempt loses its locks.
                lock.is_first = false;
                self.try_listing(anchor, candidate, now)
            }
        }
    }

    fn is_free_match(&self, pattern: &Pattern, slot: SlotId, key: &[u8]) -> bool {
        pattern.covers(key) && !self.is_locked(slot, key, super::Intent::Write)
    }

    /// Puts a listing's lock in force, so that writes of matching keys wait. Returns the other
    /// attempts that hold locks on such keys, except those that had to yield.
    fn put_in_force(
        &mut self,
        anchor: SlotId,
        lock: &Lock,
        listing: Box<ListingLock>,
        now: Time,
    ) -> Result<Vec<HolderId>, Refusal> {
        if listing.slots.iter().any(|slot| self.primary(slot).is_none()) {
            return Err(Refusal::Stopped);
        }

        // Find the attempts that have locked matching keys, and decide who yields (R44).
        let mut yielding = Vec::new();
        let mut remaining = Vec::new();
        let tables = self.transactions.tables.iter();
        for (slot, table) in tables.filter(|(slot, _)| listing.slots.contains(*slot)) {
            for (name, holder) in table.holders().filter(|(name, _)| *name != lock.name) {
                if !holder.keys.keys().any(|key| listing.pattern.covers(key))
                    || mutant!("a listing that passes the locks of keys")
                {
                    continue;
                }
                let must_yield = must_yield(name, holder, lock, now);
                if must_yield { &mut yielding } else { &mut remaining }
                    .push(HolderId { slot, name });
            }
        }
        for HolderId { slot, name } in yielding {
            self.revoke_locks(slot, name);
        }

        // The lock lives as long as the attempt's entry in the anchor's table.
        self.transactions.tables.get_or_add(anchor).grant(lock, std::iter::empty(), now);
        let holder = HolderId { slot: anchor, name: lock.name };
        self.transactions.listings.push(LockedListing { holder, lock: listing });
        Ok(remaining)
    }

    /// Answers whether an attempt's listings with this anchor are still locked. Like a read, a yes
    /// needs the leases of all the listings' slots. Otherwise a successor may have accepted writes
    /// there (R13).
    pub(super) fn check_listings(&self, holder: HolderId, now: Time) -> Result<Outcome, Refusal> {
        let mut is_locked = false;
        for listing in self.transactions.listings.iter().filter(|it| it.holder == holder) {
            listing.lock.slots.iter().try_for_each(|slot| self.may_read(slot, now))?;
            is_locked = self.holder(holder).is_some();
        }
        let answer = if is_locked { Answer::Yes } else { Answer::No };
        Ok(Outcome::Immediate(reply_without_record(answer)))
    }

    /// Forgets the listings whose holders have ended, and wakes the requests that waited for them.
    pub(super) fn forget_ended_listings(&mut self) {
        let super::Transactions { listings, tables, grants_due, .. } = &mut self.transactions;
        let old_count = listings.len();
        listings.retain(|LockedListing { holder, .. }| {
            tables.get(&holder.slot).is_some_and(|table| table.holder(holder.name).is_some())
        });
        if listings.len() < old_count {
            grants_due.add_all(tables.slots());
            self.requests.wake_waiting();
        }
    }

    /// Ends the listings that cover a slot, because this server is no longer its primary. Their
    /// attempts lose their locks in the anchor slots too, so that no later listing hides the loss.
    pub(super) fn drop_listings_of(&mut self, slot: SlotId) {
        if self.transactions.listings.is_empty() || mutant!("a listing locked across a new term") {
            return;
        }
        let listings = self.transactions.listings.iter();
        let lost: Vec<_> =
            listings.filter(|it| it.lock.slots.contains(slot)).map(|it| it.holder).collect();
        for id in lost {
            self.transactions.listings.retain(|it| it.holder != id);
            if self.holder(id).is_some_and(|holder| holder.open_vote.is_none()) {
                self.revoke_locks(id.slot, id.name);
            }
            self.requests.wake_waiting();
        }
    }
}
