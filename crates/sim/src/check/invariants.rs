//! The invariants that the simulator checks during a run, and the ground truth about each slot that
//! it keeps for these checks.
//!
//! | checked | when |
//! |---|---|
//! | a (slot, lsn) names one record over the whole run, or a pair that changes together (R19, R25) | a record is appended |
//! | a write is durable at all members of the primary's epoch when it is committed (R10) | a primary publishes |
//! | nothing is published that no primary committed (R2) | a server publishes, or starts |
//! | a server has the committed records up to its commit point, and no key's newest record there is uncommitted | the commit point moves, or a server starts |
//! | versions and epochs never fall; no map is ahead of the log (R9) | a map takes effect |
//! | a new primary was a member before (R17); versions have no gap | the coordinator logs |
//! | a read sees at least what was committed when its request arrived (R13, R14) | a read is answered |
//! | a permit allows only reads that the state machine would serve itself (R13, R14) | a state machine was stepped |
//! | at most one primary can serve reads, and a server that can read has the last commit | every few steps |
//! | a server overlooks no slot for which it has work | every few steps |
//! | no server can read in an older epoch while a newer epoch's primary takes writes without it (R21) | every few steps, and constantly in a one-way partition |
//!
//! A record counts as *committed* as soon as it is published by a server that is primary according
//! to its own map. `early_replies` tracks the records of relaxed databases, which are answered
//! before then.

use std::collections::{BTreeMap, BTreeSet};

use bitcask::reserved::{CLEARING, is_clearing};
use cluster::coordinator::Entry;
use cluster::txn::FIRST_VOTE;
use cluster::{
    Ask, Bytes, CopyState, Epoch, Lsn, Mark, Record, Reply, Role, SlotId, SlotStatus, Version,
};

use crate::hosts::asks::Owner;
use crate::hosts::disk::{Ends, Step};
use crate::hosts::node::{Host, State};
use crate::plan::Policy;
use crate::queue::MS;
use crate::words;
use crate::workloads::applications::is_of_applications;
use crate::workloads::clearings::is_cleared;
use crate::workloads::client::{Client, slot_of};
use crate::workloads::pairs::is_of_pair;
use crate::workloads::transactions::is_of_transactions;
use crate::world::World;

/// Identifies a record within its slot. A record that only carries the request id of another record
/// has that record's name.
type Name = (Lsn, Bytes);

/// The ground truth about one slot.
#[derive(Debug, Default)]
pub struct SlotTruth {
    named: BTreeMap<Name, Record>,
    committed: BTreeSet<Name>,
    by_key: BTreeMap<Bytes, BTreeSet<Lsn>>,
    last: Option<Name>,
    /// The values that a comparison has deleted with a tombstone that has the value's own lsn
    /// (R81).
    ended_by_comparison: BTreeSet<Name>,
    /// The lsn at which an operator recovered the slot. Up to it, the copies may remember different
    /// requests.
    recovered_at: Lsn,
    /// Whether the slot's last complete copy was lost in a way that the plan allows. Such a slot is
    /// *excused* from the checks that its data survives.
    pub is_excused: bool,
}

impl SlotTruth {
    /// Returns the newest committed lsn of a key.
    pub fn newest(&self, key: &[u8]) -> Option<Lsn> {
        self.newest_upto(key, Lsn(u64::MAX))
    }

    /// Returns the keys that have committed records.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.by_key.keys()
    }

    /// Returns the committed lsns of a key, and those of the *clearings* that delete it together
    /// with all other keys of its database in the slot.
    fn lsns(&self, key: &[u8]) -> impl Iterator<Item = &BTreeSet<Lsn>> {
        let clearings = self.by_key.get(CLEARING).filter(|_| is_cleared(key));
        self.by_key.get(key).into_iter().chain(clearings)
    }

    /// Returns the newest committed value of a key.
    pub fn value(&self, key: &Bytes) -> Option<&[u8]> {
        self.record(self.newest(key)?, key).value.as_deref()
    }

    /// Returns the committed records of a key.
    pub fn records_of(&self, key: &Bytes) -> impl Iterator<Item = &Record> {
        self.by_key.get(key).into_iter().flatten().map(|lsn| self.record(*lsn, key))
    }

    /// Returns the newest committed record of each key.
    pub fn newest_records(&self) -> impl Iterator<Item = &Record> {
        self.by_key.iter().filter_map(|(key, lsns)| Some(self.record(*lsns.last()?, key)))
    }

    /// Returns the last committed record, which may belong to no key.
    pub fn last_committed(&self) -> Option<&Record> {
        self.last.as_ref().map(|name| &self.named[name])
    }

    /// Returns the highest lsn that any server has appended.
    pub fn newest_named(&self) -> Lsn {
        self.named.keys().next_back().map(|(lsn, _)| *lsn).unwrap_or_default()
    }

    /// Returns the committed records above an lsn, in order.
    pub fn committed_above(&self, lsn: Lsn) -> impl Iterator<Item = &Record> {
        self.committed.iter().filter(move |name| name.0 > lsn).map(|name| &self.named[name])
    }

    /// Adds a record that is known to be committed.
    pub(crate) fn insert_committed(&mut self, record: Record) {
        let name = (record.lsn, record.key.clone());
        self.by_key.entry(record.key.clone()).or_default().insert(record.lsn);
        self.committed.insert(name.clone());
        self.named.insert(name, record);
    }

    /// Returns whether an operator has recovered the slot.
    pub fn was_recovered(&self) -> bool {
        self.recovered_at > Lsn(0)
    }

    /// Returns the names of an lsn's records: one, or those of an atomic batch.
    fn names_of(&self, lsn: Lsn) -> impl Iterator<Item = &Name> {
        self.named
            .range((lsn, Bytes::from([]))..)
            .map(|(name, _)| name)
            .take_while(move |n| n.0 == lsn)
    }

    /// Returns the name of a record. Two records have one lsn only in an atomic batch, or if one carries the request of the other.
    fn name_of(&self, record: &Record) -> Name {
        let is_it = |name: &&Name| match record.is_request_only() {
            true => self.named[*name].request == record.request,
            false => !(may_be_batched(&name.1) && may_be_batched(&record.key)),
        };
        // Two names are enough to look at, because only the first name of an atomic batch can be of
        // another kind.
        let count = if record.is_request_only() { usize::MAX } else { 2 };
        let name = self.names_of(record.lsn).take(count).find(is_it).cloned();
        name.unwrap_or_else(|| (record.lsn, record.key.clone()))
    }

    pub(super) fn is_committed(&self, record: &Record) -> bool {
        self.committed.contains(&self.name_of(record))
    }

    fn record(&self, lsn: Lsn, key: &Bytes) -> &Record {
        let own = self.named.get(&(lsn, key.clone()));
        own.unwrap_or_else(|| &self.named[&(lsn, CLEARING.into())])
    }

    /// Returns whether `record` is a tombstone with the same effect as a newer, committed record
    /// that a merge may have dropped. Below `floor`, the slot's tombstone floor, a tombstone is
    /// kept only while older values exist (R5). So a restart may bring back an older tombstone,
    /// even one that was never committed (R20).
    fn is_uncovered_tombstone(&self, record: &Record, floor: Lsn, now_ms: u64) -> bool {
        if record.value.is_some() || is_clearing(&record.key) {
            return false;
        }
        let newest = self.records_of(&record.key).take_while(|other| other.lsn < floor).last();
        newest.is_some_and(|newest| newest.lsn > record.lsn && newest.is_over(now_ms))
    }

    fn newest_upto(&self, key: &[u8], upto: Lsn) -> Option<Lsn> {
        self.lsns(key).filter_map(|lsns| lsns.range(..=upto).next_back()).max().copied()
    }
}

/// A server's map version, epochs and commit points when it was last checked.
#[derive(Debug)]
pub struct Seen {
    version: Version,
    epochs: Vec<Epoch>,
    commits: Vec<Lsn>,
}

impl Seen {
    /// Returns the state for a server that has not started yet.
    pub fn new(slot_count: u16) -> Self {
        let count = usize::from(slot_count);
        Self { version: Version(0), epochs: vec![Epoch(0); count], commits: vec![Lsn(0); count] }
    }

    /// Returns a slot's commit point after the server's last step.
    pub fn commit(&self, slot: SlotId) -> Lsn {
        self.commits[at(slot)]
    }
}

fn may_be_batched(key: &[u8]) -> bool {
    is_of_pair(key)
        || is_of_transactions(key)
        || is_of_applications(key)
        || bitcask::reserved::is_reserved(key)
}

fn at(slot: SlotId) -> usize {
    usize::from(slot.index())
}

/// Returns the slots whose bits are set.
fn slots_of(mut bits: u64) -> impl Iterator<Item = SlotId> {
    std::iter::from_fn(move || {
        let index = (bits != 0).then(|| bits.trailing_zeros())?;
        bits &= bits - 1;
        SlotId::new(index as u16)
    })
}

impl World {
    /// Records a violation; the first one ends the run.
    pub fn fail(&mut self, what: String) {
        // Ignore violations after a logged deleted value has come back. That is a known limit
        // (R81), and the run then only finishes its step.
        if self.violation.is_none() && self.tally.revived == 0 {
            crate::tell!(self, "VIOLATION {what}");
            self.violation = Some(crate::report::Violation { at: self.now, what });
        }
    }

    /// Checks the changes that a server's step made to its disk.
    pub fn check_step(&mut self, node: usize) {
        let comparing = self.forks.comparing.iter().filter(|(of, _)| *of == node);
        for (_, slot) in comparing.copied().collect::<Vec<_>>() {
            self.watch_history(node, slot);
        }
        let step = self.servers[node].disk.step();
        if step.touched == 0 {
            return;
        }
        let Step { mut appends, mut publishes, ended, touched } = std::mem::take(step);
        for (slot, record) in ended {
            self.truth[at(slot)].ended_by_comparison.insert((record.lsn, record.key));
        }
        if self.plan.has_images {
            self.follow_values(node, &appends, &publishes);
            self.take_image_of_copy(node, slots_of(touched));
            slots_of(touched).for_each(|slot| self.watch_history(node, slot));
            appends.retain(|(slot, _)| !self.forks.is_forked(*slot));
            publishes.retain(|(slot, _)| !self.forks.is_forked(*slot));
        }
        for (slot, record) in &appends {
            self.check_append(node, *slot, record);
        }
        for (slot, record) in &publishes {
            self.check_publish(node, *slot, record);
        }
        for slot in slots_of(touched) {
            self.check_commit(node, slot);
        }
        for (slot, record) in &appends {
            if record.lsn <= self.servers[node].disk.commit_point(*slot) {
                self.check_own(node, *slot, record);
            }
        }
        appends.clear();
        publishes.clear();
        *self.servers[node].disk.step() = Step { appends, publishes, ..Step::default() };
    }

    /// Returns whether a record is a tombstone with which a comparison deleted a value because a
    /// newer record was hidden. Such a tombstone has the lsn of that value, committed or not (R81).
    fn is_made_by_comparison(&self, slot: SlotId, record: &Record) -> bool {
        let truth = &self.truth[at(slot)];
        record.value.is_none()
            && truth.ended_by_comparison.contains(&(record.lsn, record.key.clone()))
            && truth.newest(&record.key) > Some(record.lsn)
    }

    fn check_append(&mut self, node: usize, slot: SlotId, record: &Record) {
        if self.is_made_by_comparison(slot, record) {
            return;
        }
        let lsn = record.lsn;
        let truth = &mut self.truth[at(slot)];
        let name = truth.name_of(record);
        let known = truth.named.entry(name).or_insert_with(|| record.clone());
        // The same name may come with other contents in two cases: a record's request may be sent
        // without the record, and an expired value may have become a tombstone.
        let is_ended = record.value.is_none() && known.is_over(self.now / MS);
        // A tombstone may also lack its request, because a comparison of copies transfers the two
        // separately (R81).
        let has_unnamed_damage = self.plan.has_rot || self.plan.has_images;
        let is_compared = has_unnamed_damage && record.value.is_none() && record.request.is_none();
        let is_same = known == record
            || is_compared && known.key == record.key && (is_ended || known.value.is_none())
            || is_ended && (&known.key, known.request) == (&record.key, record.request)
            || (record.is_request_only() && known.request == record.request);
        if !is_same {
            let text = format!(
                "R19: s{} slot {} lsn {lsn} is {} and was {}",
                node + 1,
                slot.index(),
                words::record(record),
                words::record(known)
            );
            self.fail(text);
        }
    }

    fn check_publish(&mut self, node: usize, slot: SlotId, record: &Record) {
        let lsn = record.lsn;
        if self.truth[at(slot)].is_committed(record) {
            return;
        }
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let members = machine.map().slot(slot).clone();
        if members.primary != Some((host.id, machine.incarnation())) {
            // An overridden record (R20) may be published if nobody can see it.
            let client = record.request.map_or(0, |request| request.client);
            let is_seen = host.disk.newest(slot, &record.key).is_some_and(|entry| entry.lsn == lsn)
                || host.disk.request(slot, client).is_some_and(|entry| entry.lsn == lsn);
            // A learner may publish such a tombstone, because it gets its primary's old tombstones
            // before it gets the tombstone floor.
            let primary = self.servers.iter().find(|it| Some(it.id) == members.primary_id());
            let floor = primary.map(|it| it.disk.tombstone_floor(slot)).unwrap_or_default();
            let is_copied_tombstone = members.learner_id() == Some(host.id)
                && self.truth[at(slot)].is_uncovered_tombstone(record, floor, self.now / MS);
            // An old disk image can bring back a record that was never committed. That is harmless
            // while a pending record covers it, because no read sees it (R14).
            let is_covered = self.forks.has_lost_records
                && host.disk.newest_of(slot, &record.key) > Some(lsn)
                || self.is_overridden_by_comparison(node, slot, record);
            if !is_seen || is_copied_tombstone || is_covered {
                return;
            }
            let text = format!(
                "R2: s{} slot {} publishes {}, which no primary committed",
                node + 1,
                slot.index(),
                words::record(record)
            );
            return self.fail(text);
        }
        if self.truth[at(slot)].newest(&record.key) > Some(lsn) {
            // The record was overridden (R20) before anybody saw it.
            return;
        }
        if self.plan.policy == Policy::Always {
            // Check only servers that the ECS still lists as members. A removed member may have
            // dropped its copy before the primary learns of the removal.
            let now = self.ecs.map.slot(slot);
            let lacks = self.servers.iter().enumerate().position(|(index, other)| {
                members.is_member(other.id)
                    && now.is_member(other.id)
                    && !other.disk.holds(slot, record, true)
                    && !self.forks.may_have_lost(index, slot, lsn)
            });
            if let Some(other) = lacks {
                let text = format!(
                    "R10: s{} slot {} epoch {} commits {}, which s{} does not hold durably",
                    node + 1,
                    slot.index(),
                    members.epoch,
                    words::record(record),
                    other + 1
                );
                self.fail(text);
            }
        }
        self.check_placement_of_commit(record);
        self.check_owner_of_commit(record);
        if *record.key == *CLEARING {
            self.clearing_committed(slot, record);
        }
        let truth = &mut self.truth[at(slot)];
        let name = truth.name_of(record);
        truth.last = truth.last.take().max(Some(name.clone()));
        truth.committed.insert(name);
        if !record.is_request_only() {
            truth.by_key.entry(record.key.clone()).or_default().insert(lsn);
        }
    }

    /// Checks the commit point's guarantees for the range of lsns that it has just passed.
    fn check_commit(&mut self, node: usize, slot: SlotId) {
        let upto = self.servers[node].disk.commit_point(slot);
        let before = std::mem::replace(&mut self.servers[node].seen.commits[at(slot)], upto);
        // Skip a copy whose history was replaced, because the new history may have committed
        // records that this one never did (R101).
        let listed = self.ecs.map.slot(slot);
        let is_replaced =
            upto < listed.marks.replaced_in.lsn(0) && !listed.is_member(self.servers[node].id);
        if upto > before && !self.forks.is_forked(slot) && !is_replaced {
            self.check_promises(node, slot, before, upto);
        }
    }

    fn check_promises(&mut self, node: usize, slot: SlotId, above: Lsn, upto: Lsn) {
        let (truth, disk) = (&self.truth[at(slot)], &self.servers[node].disk);
        let is_newest = |record: &Record| truth.newest_upto(&record.key, upto) == Some(record.lsn);
        let range = truth.committed.range((Lsn(above.0 + 1), Bytes::from([]))..);
        let names = range.take_while(|(lsn, _)| *lsn <= upto);
        let mut records = names.map(|name| &truth.named[name]);
        // An old disk image that is also unverified may lack records, because it serves nothing
        // until a comparison has repaired it (R81).
        let is_mended_later =
            |r: &Record| disk.has_unnamed_damage() && self.forks.may_have_lost(node, slot, r.lsn);
        let lacks = |r: &&Record| is_newest(r) && !self.has(node, slot, r) && !is_mended_later(r);
        let lacks = records.find(lacks);
        if let Some(record) = lacks {
            let text = format!(
                "commit point: s{} slot {} says {upto} and lacks {}",
                node + 1,
                slot.index(),
                words::record(record)
            );
            return self.fail(text);
        }
        let unsure = |r: &&Record| !truth.is_committed(r);
        let own = disk.records(slot, above, upto);
        let own: Vec<Record> = own.into_iter().filter(unsure).cloned().collect();
        for record in own {
            self.check_own(node, slot, &record);
        }
    }

    /// Returns whether a server has a committed record, has a newer record of the same key, or does
    /// not need the record.
    ///
    /// Below the tombstone floor a tombstone may be gone, along with the values that it hid, and it
    /// is not sent to servers that lack it. An older tombstone may still be in another file and
    /// become the key's newest record after a restart. The key is absent either way.
    pub(super) fn has(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let (truth, disk) = (&self.truth[at(slot)], &self.servers[node].disk);
        if disk.holds(slot, record, false) {
            return true;
        }
        // Use the server's own floor. With a lower floor the server would later accept a delta, and
        // the values that the tombstone hid would come back.
        let floor = disk.tombstone_floor(slot).max(record.lsn);
        let lsns = truth.by_key.get(&record.key);
        let mut newer = lsns.into_iter().flat_map(|lsns| lsns.range(record.lsn..floor));
        newer.any(|lsn| truth.record(*lsn, &record.key).is_over(self.now / MS))
            && disk.newest(slot, &record.key).is_none_or(|entry| !entry.is_live)
    }

    /// Returns whether a record at or below a server's commit point is allowed to be its key's
    /// newest record on that server.
    fn may_be_newest(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let truth = &self.truth[at(slot)];
        if truth.is_committed(record) || self.is_made_by_comparison(slot, record) {
            return true;
        }
        let floor = self.servers[node].disk.tombstone_floor(slot);
        self.is_overridden_by_comparison(node, slot, record)
            || truth.is_uncovered_tombstone(record, floor, self.now / MS)
    }

    /// Returns whether a record is an uncommitted leftover in an old disk image whose copy is also
    /// unverified. Before such a copy serves, its comparison fetches the record that overrode the
    /// leftover (R81).
    fn is_overridden_by_comparison(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let machine = self.servers[node].machine.as_ref();
        self.forks.has_lost_records
            && machine.is_some_and(|machine| machine.is_unverified(slot))
            && self.truth[at(slot)].newest(&record.key) > Some(record.lsn)
    }

    /// Checks a record at or below a server's commit point. If it is its key's newest record up to
    /// that point, it must be committed, or be hidden by a newer record above the commit point. The
    /// second case arises when the record that overrode it (R20) was itself replaced and then
    /// dropped by a merge.
    fn check_own(&mut self, node: usize, slot: SlotId, record: &Record) {
        let disk = &self.servers[node].disk;
        let (lsn, upto) = (record.lsn, disk.commit_point(slot));
        let is_newest = || disk.newest_of(slot, &record.key) == Some(lsn);
        if !record.is_request_only() && !self.may_be_newest(node, slot, record) && is_newest() {
            let text = format!(
                "commit point: s{} slot {} says {upto}, and {} below it was never committed",
                node + 1,
                slot.index(),
                words::record(record)
            );
            self.fail(text);
        }
    }

    /// Checks the map and the records that a server recovered at its start.
    pub fn check_start(&mut self, node: usize) {
        let version = self.servers[node].map.version();
        self.servers[node].seen.commits.fill(Lsn(0));
        if version < self.servers[node].seen.version {
            let seen = self.servers[node].seen.version;
            return self.fail(format!("R9: s{} starts with map {version}, had {seen}", node + 1));
        }
        for slot in self.servers[node].disk.slots() {
            self.check_commit(node, slot);
            let disk = &self.servers[node].disk;
            let is_newest = |r: &Record| disk.newest_of(slot, &r.key) == Some(r.lsn);
            let is_wrong = |r: &Record| !self.may_be_newest(node, slot, r) && is_newest(r);
            let wrong = disk.published(slot).into_iter().find(is_wrong);
            if let Some(record) = wrong.filter(|_| !self.forks.is_forked(slot)) {
                let text = format!(
                    "R2: s{} slot {} starts with {}, which no primary committed",
                    node + 1,
                    slot.index(),
                    words::record(&record)
                );
                return self.fail(text);
            }
        }
    }

    /// Checks a map that has taken effect at a server.
    pub fn check_map(&mut self, node: usize, version: Version) {
        let newest = self.ecs.map.version();
        let host = &mut self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let map = machine.map();
        let seen = &mut host.seen;
        let mut wrong = None;
        if map.version() != version || version > newest || version < seen.version {
            let had = seen.version;
            wrong = Some(format!(
                "goes to map {version} (in force {}), had {had}, logged {newest}",
                map.version()
            ));
        } else if host.map.version() < version {
            wrong = Some(format!("acts on map {version}, durable is {}", host.map.version()));
        }
        seen.version = version;
        for (id, slot) in map.slots() {
            let epoch = &mut seen.epochs[at(id)];
            if slot.epoch < *epoch {
                wrong =
                    Some(format!("slot {} goes from epoch {epoch} to {}", id.index(), slot.epoch));
            }
            *epoch = slot.epoch;
        }
        if let Some(wrong) = wrong {
            self.fail(format!("R9: s{} {wrong}", node + 1));
        }
    }

    /// Checks a decision of the coordinator.
    pub fn check_decision(&mut self, entry: &Entry) {
        let map = &self.ecs.map;
        let mut wrong = None;
        if entry.delta.from != map.version() && entry.delta.from != Version(0)
            || entry.delta.to != map.version().next()
        {
            wrong = Some(format!(
                "an entry from {} to {} at {}",
                entry.delta.from,
                entry.delta.to,
                map.version()
            ));
        }
        for (id, new) in &entry.delta.slots {
            let old = map.slot(*id);
            if new.epoch < old.epoch || new.epoch == old.epoch && new != old {
                wrong = Some(format!(
                    "slot {} changes in epoch {} from {old:?} to {new:?}",
                    id.index(),
                    new.epoch
                ));
            }
            self.changes += u64::from(new.epoch > old.epoch);
            let Some(primary) = new.primary_id() else { continue };
            let was_member = old.is_member(primary) || old.former.contains(&primary);
            let is_recovered = entry.why.starts_with("operator: recover");
            // The other side of a dispute, or a copy with a tail (records beyond the primary's
            // log), may take over without being a member. `check_marks` checks when that is
            // allowed.
            let is_other_side = old.marks.of(primary).is_some_and(Mark::may_take_over);
            if old.epoch > Epoch(0) && !was_member && !is_recovered && !is_other_side {
                wrong = Some(format!(
                    "R17: slot {} gets primary {}, which was no member",
                    id.index(),
                    words::name(primary)
                ));
            }
        }
        if let Some(wrong) = wrong {
            self.fail(format!("ecs: {wrong}"));
        }
    }

    /// Checks a reply at the time when the server sends it.
    pub fn check_reply(&mut self, node: usize, attempt: usize, reply: &Reply) {
        self.check_copies(node, self.attempts[attempt].slot, reply);
        let attempt = &self.attempts[attempt];
        let (slot, key) = (attempt.slot, &attempt.key);
        let truth = &self.truth[at(slot)];
        let promises = self.promises(slot);
        let is_known =
            |lsn: &Lsn| truth.committed.contains(&(*lsn, key.clone())) || promises.has(*lsn, key);
        let floor = match attempt.floor {
            Some(floor) if promises.is_lost(floor) => truth.newest_upto(key, floor),
            floor => floor,
        };
        let wrong = match (reply, &attempt.ask) {
            (Reply::Value(Some((_, lsn))), Ask::Get) => Some(*lsn) < floor || !is_known(lsn),
            (Reply::Value(None), Ask::Get) => floor.is_some_and(|floor| {
                let since = truth.lsns(key).flat_map(|lsns| lsns.range(floor..));
                !since.into_iter().any(|lsn| truth.record(*lsn, key).is_over(self.now / MS))
                    && !promises.has_end(key, floor, self.now / MS)
            }),
            (
                Reply::Stored(lsn) | Reply::Replaced(lsn),
                Ask::Put { .. } | Ask::TimedPut { .. } | Ask::BlindPut { .. },
            ) => !is_known(lsn),
            (Reply::Deleted | Reply::Missing, Ask::Delete { .. }) => false,
            (Reply::Deleted, Ask::Update { .. }) => {
                let is_of_applications = matches!(attempt.owner, Owner::Applications(_));
                !is_of_transactions(key) && **key != *CLEARING && !is_of_applications
            }
            (Reply::ConditionFailed(_), Ask::Put { condition: Some(_), .. }) => false,
            (Reply::Refused(_) | Reply::Unknown, _) => false,
            (Reply::Answered { .. }, Ask::Step(_)) => false,
            (Reply::Updated { .. } | Reply::Stored(_) | Reply::Replaced(_), Ask::Update { .. }) => {
                false
            }
            _ => true,
        };
        if wrong && !self.forks.is_forked(slot) {
            let text = format!(
                "R13/R14: s{} slot {} key {} answers {} where {} was committed before",
                node + 1,
                slot.index(),
                String::from_utf8_lossy(key),
                words::reply(reply),
                floor.map_or("nothing".to_owned(), |lsn| lsn.to_string())
            );
            self.fail(text);
        }
    }

    /// Checks that a server's permits allow no read that its state machine would refuse (R13, R14).
    pub fn check_permits(&mut self, node: usize) {
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let (now, permits) = (host.local(self.now), machine.permits());
        let is_wrong = |slot: &SlotId| {
            permits.snapshot(*slot, now).is_some() && {
                let status = machine.slot_status(now, *slot);
                let is_hidden = |(_, key): &(Lsn, Bytes)| {
                    permits.covers(*slot, key) || is_clearing(key) || **key == FIRST_VOTE
                };
                !status.can_read
                    || status.role != Role::Primary && status.pending.iter().any(is_hidden)
            }
        };
        let wrong = self.ecs.map.slots().map(|(slot, _)| slot).find(is_wrong);
        if let Some(slot) = wrong {
            self.fail(format!(
                "slot {}: s{} permits reads that its machine would refuse",
                slot.index(),
                node + 1
            ));
        }
    }

    /// Checks one slot's invariants on all servers.
    pub fn look_at(&mut self, slot: SlotId) {
        if self.plan.has_pairs {
            self.check_pair(slot);
        }
        if self.forks.is_forked(slot) {
            self.check_values_exist(slot);
        }
        let truth = &self.truth[at(slot)];
        let mut primary = None;
        let mut wrong = None;
        for (node, host) in self.servers.iter().enumerate() {
            let Some(machine) = host.machine.as_ref() else { continue };
            let status = machine.slot_status(host.local(self.now), slot);
            if status.epoch > self.ecs.map.slot(slot).epoch {
                wrong =
                    Some(format!("s{} is in epoch {} before it is logged", node + 1, status.epoch));
            }
            if machine.is_wrongly_quiet(host.local(self.now), slot) {
                wrong = Some(format!("s{} counts it as quiet, and it is not (R98)", node + 1));
            }
            if machine.overlooks(slot) {
                wrong =
                    Some(format!("s{} has something to do for it, and does not look", node + 1));
            }
            if !status.can_read || self.forks.is_forked(slot) {
                continue;
            }
            if let Some(other) = self.newer_without(host, slot, &status) {
                wrong = Some(format!(
                    "R21: s{} can read in epoch {}, and s{other} takes writes without it",
                    node + 1,
                    status.epoch
                ));
            }
            if status.role == Role::Primary
                && let Some(other) = primary.replace(node + 1)
            {
                wrong = Some(format!("R13: s{other} and s{} can both read as primary", node + 1));
            }
            if let Some(record) =
                truth.last_committed().filter(|record| !self.has(node, slot, record))
            {
                let text = words::record(record);
                wrong = Some(format!(
                    "R14: s{} can read as {:?} and lacks {text}",
                    node + 1,
                    status.role
                ));
            }
        }
        if let Some(wrong) = wrong {
            self.fail(format!("slot {}: {wrong}", slot.index()));
        }
    }

    /// Returns a server that takes the slot's writes in a newer epoch in which `reader` holds no
    /// copy (R21). From the first such write on, `reader` would serve stale data.
    fn newer_without(&self, reader: &Host, slot: SlotId, status: &SlotStatus) -> Option<usize> {
        let is_newer = |host: &Host| {
            let Some(machine) = host.machine.as_ref() else { return false };
            let other = machine.slot_status(host.local(self.now), slot);
            other.epoch > status.epoch
                && other.can_write
                && !machine.map().slot(slot).is_holder(reader.id)
        };
        self.servers.iter().position(is_newer).map(|other| other + 1)
    }

    /// Returns why the cluster has not fully recovered yet, once all faults have ended.
    pub fn unfinished(&self) -> Option<String> {
        // Do not wait for a client whose slot no server can serve. Its request keeps its unknown
        // outcome.
        let is_excused = |client: &Client| {
            let slot = client.key().map(|key| slot_of(key, self.plan.slots));
            slot.is_some_and(|slot| self.truth[at(slot)].is_excused)
        };
        let waits = |client: &Client| !client.is_done() && !is_excused(client);
        if let Some(client) = self.clients.iter().position(waits) {
            return Some(format!("client {client} is not done"));
        }
        if self.is_restarting() {
            return Some("a restart is under way".to_owned());
        }
        if !self.pipelines.are_idle() || !self.threads.are_idle() {
            return Some("a pipeline is not answered".to_owned());
        }
        let map = &self.ecs.map;
        let slots = map.slots().filter(|(id, _)| !self.truth[at(*id)].is_excused);
        for (id, slot) in slots {
            if slot.epoch == Epoch(0) || !map.is_ideal(id) {
                let ideal: Vec<_> = map.ideal(id).iter().map(|s| words::name(*s)).collect();
                let actual: Vec<_> = slot.holders().map(words::name).collect();
                return Some(format!(
                    "slot {} epoch {} is at {actual:?}, ideal {ideal:?}",
                    id.index(),
                    slot.epoch
                ));
            }
            let members: Vec<_> = slot.members().collect();
            let is_open = |mark: &&Mark| mark.state != CopyState::Absent && self.is_up(mark.server);
            if let Some(mark) = slot.marks.copies.iter().find(is_open) {
                return Some(format!("slot {}: {mark:?}", id.index()));
            }
            if let Some(text) = self.differs(id, &members) {
                return Some(format!("slot {}: {text}", id.index()));
            }
        }
        self.unheard().or_else(|| self.unfinished_group())
    }

    /// Returns how the members of a slot differ.
    fn differs(&self, slot: SlotId, members: &[cluster::ServerId]) -> Option<String> {
        let now_ms = self.now / MS;
        let mut first = None;
        let is_member = |host: &&Host| members.contains(&host.id);
        let of_members = self.servers.iter().filter(is_member);
        let floor =
            of_members.map(|host| host.disk.tombstone_floor(slot)).max().unwrap_or_default();
        // Compare tombstones only above the floor, and only without a fork. Below the floor, one
        // member may have dropped a tombstone that another still has. A comparison with a forged
        // copy leaves a tombstone where the other members have nothing.
        let has_all_tombstones = !self.forks.is_forked(slot);
        let must_be = |r: &&Record| !r.is_over(now_ms) || r.lsn >= floor && has_all_tombstones;
        for (node, host) in self.servers.iter().enumerate() {
            if !members.contains(&host.id) {
                continue;
            }
            if host.state != State::Up {
                return Some(format!("s{} is {:?}", node + 1, host.state));
            }
            if host.disk.is_damaged(slot) {
                return Some(format!("s{} has a damaged record", node + 1));
            }
            if !host.disk.pending(slot).is_empty() {
                return Some(format!("s{} has pending records", node + 1));
            }
            let Some(first) = first.replace(host) else { continue };
            let (a, b) = (first.disk.published(slot), host.disk.published(slot));
            let what = |r| {
                let record: &Record = r;
                let value = record.value.clone().filter(|_| !record.is_over(now_ms));
                (record.lsn, record.key.clone(), value)
            };
            if !a.iter().filter(must_be).map(what).eq(b.iter().filter(must_be).map(what)) {
                return Some(format!("{} and s{} differ", words::name(first.id), node + 1));
            }
            // Compare only the requests since an operator's recovery, because the recovery does not
            // merge the earlier ones.
            let above = self.truth[at(slot)].recovered_at;
            let [a, b] = [first, host].map(|host| {
                let mut entries = host.disk.requests(slot, above);
                entries.retain(|it| !self.forks.has_abandoned_request(slot, it.request.client));
                entries
            });
            if a != b {
                let first = words::name(first.id);
                return Some(format!("{first} and s{} remember other requests", node + 1));
            }
        }
        None
    }

    /// Resets a slot's ground truth to the data that survives, after an operator has given up the
    /// rest. The survivors are everything committed up to `upto`, the records in `left`, and the
    /// remembered `requests`.
    pub fn begin_truth_anew(
        &mut self,
        slot: SlotId,
        upto: Lsn,
        left: Vec<Record>,
        requests: BTreeSet<Lsn>,
    ) {
        let truth = &mut self.truth[at(slot)];
        truth.committed.retain(|(lsn, _)| *lsn <= upto);
        truth.by_key.values_mut().for_each(|lsns| lsns.retain(|lsn| *lsn <= upto));
        truth.by_key.retain(|_, lsns| !lsns.is_empty());
        for record in left.into_iter().filter(|record| record.lsn > upto) {
            truth.committed.insert(truth.name_of(&record));
            if !record.is_request_only() {
                truth.by_key.entry(record.key).or_default().insert(record.lsn);
            }
        }
        truth.last = truth.committed.last().cloned();
        let names = requests.into_iter().flat_map(|lsn| truth.names_of(lsn)).cloned();
        let names: Vec<Name> = names.collect();
        truth.committed.extend(names);
        truth.recovered_at = truth.committed.last().map(|(lsn, _)| *lsn).unwrap_or_default();
    }

    /// Checks at the end of a run that no committed write is lost.
    pub fn check_end(&mut self) {
        if self.ecs.map.level() < cluster::Level::OLDEST {
            self.fail("R48: a cluster of new servers lacks the format level".into());
        }
        let pair_count = if self.plan.has_pairs { self.plan.slots } else { 0 };
        for index in 0..pair_count {
            self.check_pair(SlotId::new(index).unwrap());
        }
        let mut lost = None;
        for (id, slot) in self.ecs.map.slots() {
            let truth = &self.truth[at(id)];
            let Some(primary) = slot.primary_id().filter(|_| !truth.is_excused) else { continue };
            let node = self.servers.iter().position(|host| host.id == primary).unwrap();
            for record in truth.newest_records() {
                if !self.has(node, id, record) && !self.forks.is_forked(id) {
                    lost = Some(format!("P2: slot {} lost {}", id.index(), words::record(record)));
                }
            }
        }
        if let Some(lost) = lost {
            self.fail(lost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: &[u8], lsn: u64, value: Option<&str>) -> Record {
        let value = value.map(|value| value.as_bytes().into());
        Record { lsn: Lsn(lsn), key: key.into(), value, expires_at_ms: None, request: None }
    }

    #[test]
    fn a_leftover_may_come_back_only_as_a_tombstone_of_a_key_deleted_below_the_floor_r5() {
        let mut truth = SlotTruth::default();
        truth.insert_committed(record(b"key", 10, None));
        truth.insert_committed(record(b"key", 20, Some("new")));
        truth.insert_committed(record(CLEARING, 9, None));
        for (case, leftover, floor, is_allowed) in [
            ("an older tombstone", record(b"key", 5, None), 11, true),
            ("a value", record(b"key", 5, Some("old")), 11, false),
            ("the newer tombstone must still be there", record(b"key", 5, None), 10, false),
            ("nothing has overwritten it", record(b"key", 12, None), 15, false),
            ("the key has a value again", record(b"key", 5, None), 21, false),
            ("another key", record(b"other", 5, None), 11, false),
            ("a clearing", record(CLEARING, 5, None), 11, false),
        ] {
            assert_eq!(
                truth.is_uncovered_tombstone(&leftover, Lsn(floor), 0),
                is_allowed,
                "{case}"
            );
        }
    }
}
