//! Locks the keys that a run lists or counts, so that none appears or vanishes before the attempt
//! commits (R193). These are the *predicate locks* of two-phase locking. The primaries' side is
//! `server/txn/listing_locks.rs`.
//!
//! A spread database has keys in every slot, and a vote in each slot would take thousands of
//! records. So the attempt takes one lock at each primary, for all of that primary's slots. This
//! lock is attached to the attempt's locks in one of those slots, the *anchor*, and is renewed,
//! revoked and released with them.
//!
//! A failover releases such a lock, even after a vote. So the lock is checked as late as possible:
//!
//! | the attempt | its listings are checked |
//! |---|---|
//! | runs on a standalone server, or uses one slot | by the commit, like the locks of keys that it has read |
//! | any other | between the votes and the commit. The home slot votes too |
//!
//! If the home slot did not vote, a reader could see a key that was created after the check, and
//! then the home slot's old values.

use std::collections::BTreeSet;

use memchr::memmem;
use record_names::token_of;

use super::codec::wire;
use super::limits::Setting;
use super::machine::{Phase, Transaction, TxnContext};
use super::round::Weight;
use super::steps::{LOCK_LIFETIME, ListingLock, Lock, Read, Step};
use crate::event::Refusal;
use crate::map::Map;
use crate::map::feature::Feature;
use crate::map::slot_set::SlotSet;
use crate::types::{Bytes, SlotId, millis};

/// Most patterns that an attempt locks one by one. After that it locks whole databases, because
/// each write at a primary is compared with every pattern.
const PATTERN_COUNT_MAX: usize = 16;

/// Describes the keys of a database that contain a substring. These include all matches of a glob
/// pattern with that literal, and a substring test takes only linear time under the server's lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    /// The stored number of the database.
    pub database: u8,
    /// The substring. Every key contains the empty needle.
    pub needle: Bytes,
}

wire!(struct Pattern { database, needle });

/// The listings that an attempt has locked.
#[derive(Debug, Default)]
pub(super) struct LockedListings {
    patterns: Vec<Pattern>,
    anchors: BTreeSet<SlotId>,
    /// The slots that the locks cover.
    slots: SlotSet,
}

impl Pattern {
    /// Returns whether a write of the record `name` can change which keys match.
    pub(crate) fn covers(&self, name: &[u8]) -> bool {
        match record_names::key_in(name) {
            Some((database, key)) => self.matches(database, key),
            None => bitcask::reserved::cleared_database(name) == Some(self.database),
        }
    }

    fn matches(&self, database: u8, key: &[u8]) -> bool {
        database == self.database && memmem::find(key, &self.needle).is_some()
    }

    /// Returns the slots that can have keys of the database.
    fn slots(&self, map: &Map) -> SlotSet {
        let pinned = map.placements().pinned;
        if pinned.has(self.database) {
            let slot = map.ring().slot_of(token_of(&pinned.name(self.database, b"")));
            return SlotSet::from_iter([slot]);
        }
        SlotSet::of_range(0..map.slot_count().into())
    }
}

impl Transaction {
    /// Returns the number of the attempt if it has locked a listing.
    pub(super) fn listing_attempt(&self) -> Option<u64> {
        self.attempt.listings.as_ref().and(self.attempt.name).map(|name| name.number)
    }

    /// Queues the steps that lock a pattern at each primary, unless the attempt needs none.
    ///
    /// # Errors
    /// A slot has no primary.
    pub(super) fn lock_listing(
        &mut self,
        mut pattern: Pattern,
        cx: &TxnContext<'_>,
    ) -> Result<(), Refusal> {
        let map = cx.view.map;
        let needs_lock = self.plan.is_write && map.allows(Feature::ListingLocks);
        let Some(name) = self.attempt.name.filter(|_| needs_lock) else { return Ok(()) };

        // An earlier pattern may cover this one. After too many, lock the whole database.
        let listings = self.attempt.listings.get_or_insert_default();
        if listings.patterns.iter().any(|it| it.matches(pattern.database, &pattern.needle)) {
            return Ok(());
        }
        if listings.patterns.len() >= PATTERN_COUNT_MAX {
            pattern.needle = Bytes::default();
        }

        // Send one step to each primary, for all the slots that it leads.
        let mut unlocked = pattern.slots(map);
        listings.slots.add_all(&unlocked);
        for (primary, anchor) in map.primaries_of(&unlocked) {
            let mut slots = map.slots_led_by(primary);
            slots.intersect(&unlocked);
            unlocked.remove_all(&slots);
            let lock = Lock {
                name,
                age: self.attempt.age,
                lifetime_ms: millis(LOCK_LIFETIME),
                is_first: self.attempt.slots.insert(anchor),
                read: Read::default(),
            };
            let request = ListingLock { pattern: pattern.clone(), slots };
            self.round.push_step(
                anchor,
                Step::LockListing(lock, request.into()),
                Weight::default(),
            );
            listings.anchors.insert(anchor);
        }
        listings.patterns.push(pattern);
        if unlocked.is_empty() { Ok(()) } else { Err(Refusal::Stopped) }
    }

    /// Decides how the final run's listings are checked. If the commit checks them, their anchor
    /// slots count as slots that the run has read.
    pub(super) fn plan_listing_checks(&mut self) {
        let Some(listings) = &self.attempt.listings else { return };
        let mut slots = listings.slots.clone();
        slots.extend(self.attempt.shares.keys().copied());
        if self.setting == Setting::Standalone || slots.count() == 1 {
            for anchor in &listings.anchors {
                self.attempt.shares.entry(*anchor).or_default();
            }
        } else {
            self.attempt.must_check_listings = true;
        }
    }

    /// Asks each primary whether the attempt's listings are still locked, unless the commit checks
    /// that.
    pub(super) fn check_listings(&mut self, cx: &mut TxnContext<'_>) {
        if self.attempt.must_check_listings
            && let (Some(name), Some(listings)) = (self.attempt.name, &self.attempt.listings)
            && !mutant!("a commit without a check of its listings")
        {
            for anchor in &listings.anchors {
                self.round.push_step(*anchor, Step::CheckListings(name), Weight::default());
            }
        }
        self.begin_round(Phase::CheckingListings, cx);
    }
}

#[cfg(test)]
mod tests {
    use record_names::Pinned;

    use super::*;

    #[test]
    fn a_pattern_covers_its_keys_in_either_placement_and_the_clearing_of_its_database_r193() {
        let pattern = Pattern { database: 3, needle: Bytes::from(*b"lock:") };
        let pinned = Pinned::from_iter([3]);
        let key = record_names::of_key(3, b"a:lock:1");
        let clearing_over = |key| bitcask::reserved::clearing_over(key).unwrap();
        for name in [&*key, &*pinned.name(3, b"lock:"), clearing_over(&key)] {
            assert!(pattern.covers(name), "{}", name.escape_ascii());
        }
        let page = record_names::PagesId::new(&key, 7).page(1);
        let others = [record_names::of_key(3, b"lock"), record_names::of_key(4, b"lock:1")];
        for name in [&*others[0], &*others[1], b"lock:1", &page, clearing_over(b"lock:1")] {
            assert!(!pattern.covers(name), "{}", name.escape_ascii());
        }
    }
}
