//! Finds records that a copy has lost without knowing it, by comparing it with another member's
//! copy, part by part (R81).
//!
//! ```text
//! list ──▶ the digests are equal ─────────────────────────────────────▶ the next part
//!   └────▶ they differ ──▶ list the names ──▶ a verified copy: report the slot
//!                                        └──▶ an unverified one: add and delete to match
//! ```
//!
//! A record's *name* is its key and lsn. Damage is *unnamed* if it is unknown which records it has
//! destroyed. Any key may then have an outdated value, or none, so all of the server's copies are
//! *unverified*. Such a copy serves nothing until it has been compared. A replica compares with its
//! primary. A primary compares with a replica whose copy is verified, or else with all replicas.
//!
//! Each part is compared at its own commit point, so clients can keep writing.
//!
//! An unverified copy deletes a value that the other copy lacks only if the other copy is verified,
//! because an unverified copy may simply have lost the value. Between two unverified copies, only a
//! tombstone proves a delete. So an unverified copy lists all its tombstones, even those below the
//! *tombstone floor*, which it would normally be free to forget.
//!
//! At the end, an unverified copy adopts the highest tombstone floor of the members that it has
//! compared with, because they list no tombstone below that floor. The floor is made durable before
//! the damaged file is deleted. Otherwise a returning server would be sent only the changes,
//! without a lost tombstone, and a deleted key would come back (R5).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::listing::Part;
use super::state::ANSWER_MAX;
use crate::event::Action;
use crate::message::{ListRequest, Listing, RepairMessage};
use crate::server::lineage::Notice;
use crate::server::replication::is_published;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Refused;
use crate::types::{Lsn, Record, ServerId, SlotId, Time};

/// The most slots that are compared at a time while clients wait for unverified copies.
const URGENT_COUNT_MAX: usize = 32;

/// The most slots that are compared at a time while no copy is unverified.
const ASKED_COUNT_MAX: usize = 2;

/// How long a slot waits if it cannot be compared now.
const RETRY_EVERY: Duration = Duration::from_millis(50);

/// How many times larger this server's part may be than the other member's. A larger part is
/// compared in several steps.
const OWN_PART_FACTOR: usize = 2;

/// The progress and the result of comparing all replicas on a server with their primaries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Verification {
    /// The slots of which the server was a replica at the start.
    pub slot_count: usize,
    /// The slots that are still to be compared.
    pub left: BTreeSet<u16>,
    /// The slots of which the server stopped being a replica before they were compared.
    pub skipped: BTreeSet<u16>,
    /// The slots that differ, each with the primary's address.
    pub differing: BTreeMap<u16, String>,
    /// How many parts were compared, and were equal or have been repaired. This shows progress
    /// within a large slot.
    #[serde(default)]
    pub equal_part_count: u64,
}

/// One server's state for comparisons.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The slots whose copies here are unverified.
    unverified: BTreeSet<SlotId>,
    /// Whether the storage must be notified when `unverified` becomes empty.
    is_storage_unverified: bool,
    verification: Verification,
    /// The unfinished comparisons. Each of their slots is in `queue`, `asked` or `postponed`.
    running: BTreeMap<SlotId, Comparison>,
    queue: VecDeque<SlotId>,
    /// The slots with a request in flight, each with the time at which it was sent.
    asked: BTreeMap<SlotId, Time>,
    postponed: Vec<SlotId>,
    retry_at: Time,
}

/// How far one slot has been compared.
#[derive(Debug, Default)]
struct Comparison {
    /// The member with whose copy this one is compared.
    source: Option<ServerId>,
    /// The records up to this lsn are compared.
    above: Lsn,
    /// The commit point at which the first part was compared. Later records have arrived by
    /// replication.
    end: Option<Lsn>,
    wants_names: bool,
    /// The members that this round has finished comparing with, or has skipped because their copies
    /// are unverified.
    tried_sources: BTreeSet<ServerId>,
    /// Whether this is the second round, which accepts unverified sources because the first round
    /// found no verified copy.
    takes_unverified: bool,
    /// The highest tombstone floor of all listings. The listings omit the tombstones below their
    /// floors.
    floor: Lsn,
}

/// What a comparison does after a listing.
enum Next {
    Ask,
    Postpone,
    End { is_equal: bool },
}

impl Comparison {
    /// Restarts the comparison with another member as its source.
    fn restart(&mut self, source: Option<ServerId>) {
        self.source = source;
        self.above = Lsn(0);
        self.end = None;
        self.wants_names = false;
    }
}

impl Comparisons {
    fn begin(&mut self, slot: SlotId) {
        if self.running.insert(slot, Comparison::default()).is_none() {
            self.queue.push_back(slot);
        }
    }
}

impl Server {
    /// Marks all stored copies as unverified, if the storage has damage that cannot be traced to
    /// particular records.
    pub(crate) fn note_unnamed_damage(&mut self, storage: &dyn Storage) {
        if storage.has_unnamed_damage() && !mutant!("unnamed damage ignored") {
            let comparisons = &mut self.repairs.comparisons;
            comparisons.is_storage_unverified = true;
            for slot in storage.slots() {
                comparisons.unverified.insert(slot);
                comparisons.begin(slot);
            }
        }
    }

    /// Returns whether this server's copy of a slot must be compared before it serves.
    #[inline]
    #[must_use]
    pub fn is_unverified(&self, slot: SlotId) -> bool {
        self.repairs.comparisons.unverified.contains(&slot)
    }

    /// Returns whether any slot [is unverified](Self::is_unverified).
    pub(crate) fn has_unverified_copies(&self) -> bool {
        !self.repairs.comparisons.unverified.is_empty()
    }

    /// Returns whether this server must not ask for a member's removal, because this server's copy
    /// is unverified and no other member could show what it lacks.
    pub(crate) fn needs_to_compare_with(&self, slot: SlotId, member: ServerId, now: Time) -> bool {
        self.is_unverified(slot)
            && self.other_members(slot).all(|id| id == member || self.is_missed(id, now))
            && !mutant!("an unverified copy removes the last other member")
    }

    /// Returns how many slots this server does not serve as their primary, because it has not
    /// compared its copy yet.
    #[must_use]
    pub fn unverified_primary_count(&self) -> usize {
        let slots = self.repairs.comparisons.unverified.iter();
        slots.filter(|slot| self.is_unverified(**slot) && self.primary(**slot).is_some()).count()
    }

    /// Begins to compare all replicas on this server with their primaries.
    pub(crate) fn begin_verification(&mut self) {
        let slots: Vec<SlotId> = self.all_slots().filter(|slot| self.is_replica(*slot)).collect();
        let left = slots.iter().map(|slot| slot.index()).collect();
        let comparisons = &mut self.repairs.comparisons;
        comparisons.verification =
            Verification { slot_count: slots.len(), left, ..Verification::default() };
        for slot in slots {
            comparisons.begin(slot);
        }
    }

    /// Begins to compare a replica with its primary, unless a comparison of the slot is running.
    pub(crate) fn compare_with_primary(&mut self, slot: SlotId) {
        if !self.repairs.comparisons.running.contains_key(&slot) {
            self.repairs.comparisons.begin(slot);
        }
    }

    /// Returns the progress and the result of the last [`Event::Verify`](crate::Event::Verify).
    #[must_use]
    pub fn verification(&self) -> &Verification {
        &self.repairs.comparisons.verification
    }

    fn is_replica(&self, slot: SlotId) -> bool {
        self.local_slot(slot).and_then(|it| it.as_secondary()).is_some_and(|role| !role.is_learner)
    }

    /// Requeues the slots that were postponed or whose requests have timed out, and asks for their
    /// next parts. Notifies the storage once no copy is unverified.
    pub(super) fn continue_comparisons(&mut self, cx: &mut Context<'_>) {
        let comparisons = &mut self.repairs.comparisons;
        if comparisons.is_storage_unverified && comparisons.unverified.is_empty() {
            comparisons.is_storage_unverified = false;
            cx.storage.note_compared();
        }
        if comparisons.running.is_empty() || cx.now < comparisons.retry_at {
            return;
        }
        comparisons.retry_at = cx.now + RETRY_EVERY;
        comparisons.asked.retain(|slot, asked_at| {
            let is_late = cx.now.since(*asked_at) >= ANSWER_MAX;
            if is_late {
                comparisons.postponed.push(*slot);
            }
            !is_late
        });
        comparisons.queue.extend(comparisons.postponed.drain(..));
        self.ask_for_listings(cx);
    }

    fn ask_for_listings(&mut self, cx: &mut Context<'_>) {
        loop {
            let comparisons = &mut self.repairs.comparisons;
            let is_urgent = !comparisons.unverified.is_empty();
            if comparisons.asked.len() >= if is_urgent { URGENT_COUNT_MAX } else { ASKED_COUNT_MAX }
            {
                return;
            }
            let Some(slot) = comparisons.queue.pop_front() else { return };
            if self.needs_no_comparison(slot, cx.storage) {
                self.end_comparison(slot, None);
            } else if self.ask_for_listing(slot, cx) {
                self.repairs.comparisons.asked.insert(slot, cx.now);
            } else {
                self.postpone_comparison(slot);
            }
        }
    }

    /// Postpones a slot's next request. An unverified primary may never find another member, so a
    /// verification skips such a slot. Otherwise that verification would never end, and the other
    /// slots would never be verified again.
    fn postpone_comparison(&mut self, slot: SlotId) {
        let is_replica = self.is_replica(slot);
        let comparisons = &mut self.repairs.comparisons;
        comparisons.postponed.push(slot);
        if !is_replica && comparisons.verification.left.remove(&slot.index()) {
            comparisons.verification.skipped.insert(slot.index());
        }
    }

    /// Returns whether a slot's comparison is no longer needed.
    fn needs_no_comparison(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        if !self.is_unverified(slot) {
            return !self.is_replica(slot);
        }
        let is_member = self.map.slot(slot).is_member(self.me());
        let is_stored = self.local_slot(slot).is_some_and(|local| local.is_stored());
        // A new, empty copy needs no comparison, because it will be sent all records.
        let is_new = !is_stored
            || !is_member && storage.commit_point(slot) == Lsn(0) && storage.is_empty(slot);
        // Nor does a copy that an operator has accepted as it is. That has happened if this server
        // registered as incomplete, and is the only member nevertheless.
        let was_learner = self.local_slot(slot).is_some_and(|local| local.was_learner());
        let is_accepted = !self.identity.is_complete && !was_learner && self.is_only_member(slot);
        is_new || is_accepted
    }

    /// Asks another member for the next part of a slot. Returns whether the request was sent.
    fn ask_for_listing(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        let Some(source) = self.choose_source(slot) else { return false };
        if self.primary(slot).is_some() && !self.tell_commit_point(slot, source, cx) {
            return false;
        }
        let is_unverified = self.is_unverified(slot);
        let Some(comparison) = self.repairs.comparisons.running.get_mut(&slot) else {
            return false;
        };
        if comparison.source != Some(source) {
            comparison.restart(Some(source));
        }
        let Comparison { above, wants_names, .. } = *comparison;
        if !cx.storage.prepare_list(slot, above) {
            return false;
        }
        let floor = cx.storage.tombstone_floor(slot);
        let request = ListRequest { above, floor, wants_names, is_unverified };
        self.send_repair_message(source, slot, RepairMessage::List(request), cx)
    }

    /// Returns the member to compare a slot with.
    fn choose_source(&mut self, slot: SlotId) -> Option<ServerId> {
        if self.is_replica(slot) {
            return self.map.slot(slot).primary_id();
        }
        self.primary(slot)?;
        let others: Vec<ServerId> = self.other_members(slot).collect();
        let comparison = self.repairs.comparisons.running.get_mut(&slot)?;
        if others.iter().all(|id| comparison.tried_sources.contains(id)) {
            comparison.takes_unverified = true;
            comparison.tried_sources.clear();
        }
        others.into_iter().find(|id| !comparison.tried_sources.contains(id))
    }

    /// Handles the answer to a request for a listing.
    pub(super) fn take_listing(
        &mut self,
        from: ServerId,
        slot: SlotId,
        listing: Option<Listing>,
        cx: &mut Context<'_>,
    ) {
        let comparisons = &mut self.repairs.comparisons;
        let is_asked = comparisons.running.get(&slot).is_some_and(|it| it.source == Some(from));
        if !is_asked || comparisons.asked.remove(&slot).is_none() {
            return;
        }
        let Some(mut comparison) = comparisons.running.remove(&slot) else { return };
        let listing =
            listing.filter(|listing| self.is_comparable(from, slot, listing, &comparison));
        let next = match listing {
            Some(listing) => self.compare_part(slot, &listing, &mut comparison, cx),
            None => Next::Postpone,
        };
        let comparisons = &mut self.repairs.comparisons;
        comparisons.running.insert(slot, comparison);
        match next {
            Next::Ask => comparisons.queue.push_front(slot),
            Next::Postpone => comparisons.postponed.push(slot),
            Next::End { is_equal } => self.end_comparison(slot, Some(is_equal)),
        }
        self.ask_for_listings(cx);
    }

    /// Returns whether a listing is the next part of another member's copy, at this copy's commit
    /// point.
    fn is_comparable(
        &self,
        from: ServerId,
        slot: SlotId,
        listing: &Listing,
        comparison: &Comparison,
    ) -> bool {
        let listed = self.map.slot(slot);
        let is_at_commit =
            self.local_slot(slot).is_some_and(|it| it.commit_point() == listing.commit);
        listed.is_member(from)
            && listed.is_member(self.me())
            && listing.above == comparison.above
            && (is_at_commit || mutant!("copies compared at two commit points"))
    }

    fn compare_part(
        &mut self,
        slot: SlotId,
        listing: &Listing,
        comparison: &mut Comparison,
        cx: &mut Context<'_>,
    ) -> Next {
        // The first round looks for a member with a verified copy.
        if listing.is_unverified && !comparison.takes_unverified {
            comparison.tried_sources.extend(comparison.source);
            return Next::Ask;
        }

        // An unverified copy adopts the listed records that it lacks.
        let is_unverified = self.is_unverified(slot);
        if is_unverified && listing.is_unverified {
            let is_lacking = |record: &&Record| !is_published(cx.storage, slot, record);
            let lacking: Vec<&Record> = listing.records.iter().filter(is_lacking).collect();
            let values = lacking.into_iter().filter(|record| record.value.is_some());
            name_doubtful_keys(slot, values, listing, cx);
        }
        if is_unverified && take_lacking(cx.storage, slot, &listing.records).is_err() {
            return Next::Postpone;
        }

        // Compare the digests. If they differ, ask for the names, and then compare those.
        let count_max = OWN_PART_FACTOR * self.config.compared_count_max;
        let own = Part::read(cx.storage, slot, listing.above, listing.upto, count_max);
        let own = own.without_old_tombstones(listing.floor, listing.now_ms);
        if own.upto < listing.upto || own.digest() != listing.digest {
            if !listing.has_names {
                comparison.wants_names = true;
                return Next::Ask;
            }
            let excess = excess(&own, listing);
            if !is_unverified {
                if !excess.is_empty() || lacks_any(&own, listing) {
                    return Next::End { is_equal: false };
                }
            } else if !listing.is_unverified || mutant!("a record ended on an unverified word") {
                // The other copy is verified, so these values were deleted or overwritten by
                // records that this copy has lost.
                if excess.iter().any(|tombstone| cx.storage.repair(slot, tombstone).is_err()) {
                    return Next::Postpone;
                }
            } else {
                name_doubtful_keys(slot, excess.iter(), listing, cx);
            }
        }

        // Continue with the next part, up to the commit point of the first part.
        if own.upto > comparison.above {
            self.repairs.comparisons.verification.equal_part_count += 1;
        }
        comparison.wants_names = false;
        comparison.above = own.upto;
        comparison.floor = comparison.floor.max(listing.floor.min(listing.commit));
        if own.upto < *comparison.end.get_or_insert(listing.commit) {
            return Next::Ask;
        }
        comparison.tried_sources.extend(comparison.source);

        // An unverified source may lack records too, so the other members are compared as well.
        let has_rest = self.other_members(slot).any(|id| !comparison.tried_sources.contains(&id));
        if listing.is_unverified && has_rest {
            return Next::Ask;
        }
        let is_primary = self.primary(slot).is_some();
        if (listing.is_unverified || is_unverified && is_primary)
            && !self.may_trust_unverified(slot, listing, cx)
        {
            return Next::Postpone;
        }
        // The copy may still lack tombstones below the sources' floor, so it must not bring an
        // older copy up to date with changes alone (R5). Raising its own floor prevents that. The
        // floor is raised only now, or the remaining members would have omitted their tombstones
        // below it.
        if is_unverified
            && comparison.floor > cx.storage.tombstone_floor(slot)
            && !mutant!("a compared copy keeps its lower floor")
        {
            cx.storage.raise_tombstone_floors(&[(slot, comparison.floor)]);
        }
        // Make the commit point durable, because the records that the comparison has fetched are
        // not a gapless log. If a crash lost the commit point, a primary that was restored from an
        // old disk image would assume that this copy's pending records are all that it lacks
        // (R100).
        if is_unverified && self.has_copy_marks() {
            cx.storage.keep_commit_point(slot);
        }
        Next::End { is_equal: true }
    }

    /// Ends a comparison, with its result if it has one.
    fn end_comparison(&mut self, slot: SlotId, is_equal: Option<bool>) {
        if let Some(is_equal) = is_equal {
            self.note_comparison(slot, is_equal);
        }
        let comparisons = &mut self.repairs.comparisons;
        let source = comparisons.running.remove(&slot).and_then(|comparison| comparison.source);
        if comparisons.unverified.remove(&slot) {
            self.touched.insert(slot);
        }
        let verification = &mut comparisons.verification;
        if !verification.left.remove(&slot.index()) {
            return;
        }
        match is_equal {
            Some(true) => {}
            Some(false) => {
                let server = source.and_then(|id| self.map.known_servers().get(&id));
                let address = server.map(|server| server.address.clone()).unwrap_or_default();
                verification.differing.insert(slot.index(), address);
            }
            None => drop(verification.skipped.insert(slot.index())),
        }
    }
}

/// Stores the committed `records` of another member that this copy lacks. A listing has no values,
/// so a missing value is stored as a damaged record, and is then fetched like any other damaged
/// record.
fn take_lacking(
    storage: &mut dyn Storage,
    slot: SlotId,
    records: &[Record],
) -> Result<(), Refused> {
    for record in records {
        match record.value {
            _ if is_published(storage, slot, record) => {}
            Some(_) => storage.note_lost(slot, record)?,
            None => storage.repair(slot, record)?,
        }
    }
    Ok(())
}

/// Asks the host to log the keys that may have been deleted: those below the tombstone floor whose
/// value only one of two unverified copies has. The copy with the value may have lost a tombstone
/// that the other copy has already dropped. A deleted value then comes back.
fn name_doubtful_keys<'r>(
    slot: SlotId,
    records: impl Iterator<Item = &'r Record>,
    listing: &Listing,
    cx: &mut Context<'_>,
) {
    for record in records.filter(|record| record.lsn < listing.floor) {
        if !mutant!("a value that may be deleted not named") {
            cx.actions.push(Action::Notice(Notice::MayBeDeleted(slot, record.key.clone())));
        }
    }
}

/// Returns a record's name, and whether it has a live value.
fn describe(record: &Record) -> (Lsn, &[u8], bool) {
    (record.lsn, &record.key, record.value.is_some())
}

/// Returns whether `listing` names a record within the range of `own` that `own` lacks.
fn lacks_any(own: &Part, listing: &Listing) -> bool {
    let named: BTreeSet<_> = own.records.iter().map(describe).collect();
    listing.records.iter().any(|it| it.lsn <= own.upto && !named.contains(&describe(it)))
}

/// Returns a tombstone for each value in `own` that `listing` does not name. Each tombstone has the
/// lsn of its value.
fn excess(own: &Part, listing: &Listing) -> Vec<Record> {
    let named: BTreeSet<_> = listing.records.iter().map(describe).collect();
    let values = own.records.iter().filter(|record| record.value.is_some());
    let excess = values.filter(|record| !named.contains(&describe(record)));
    excess.map(|record| Record::tombstone(record.lsn, record.key.clone())).collect()
}
