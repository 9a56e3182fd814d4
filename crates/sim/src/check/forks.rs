//! Checks the rules for disks that are rolled back to an old *image* (a snapshot of the disk), and
//! for *forged* copies, which change unnoticed (R100 to R103).
//!
//! The map's *marks* say how each copy of a slot compares with the primary's. A slot is *disputed*
//! while a copy is marked as ahead or different. A copy is *good* if it has all committed records.
//! It is *unverified* if damage may have removed unknown records, until it is compared with another
//! copy.
//!
//! A slot *forks* when a primary that lacks committed records begins to serve it, or when a copy is
//! forged. An image counts as forged if it has an uncommitted record that all members have since
//! lost. After a fork clients may see old values, so only the checks in this file apply to the
//! slot's keys. Before a fork every other check applies too, even to restored servers.
//!
//! | checked | when |
//! |---|---|
//! | an old copy serves on its own only after the rejoin grace, or when the good copies have answered | a slot forks |
//! | no copy is marked as different or ahead without a fault that explains it | the ECS logs |
//! | a disputed slot gets no new copy, and only a comparison, an operator or a better copy ends the dispute | the ECS logs |
//! | a primary that has committed writes is replaced only on an operator's command | the ECS logs |
//! | a wrong copy is set aside before it is reported as dropped | the ECS logs |
//! | a dispute lasts only if both sides took writes, a copy was forged, or the better one has holes | the operator looks |
//! | the good history has won, unless an operator has discarded it | the end |
//!
//! The final check allows one kind of loss. It concerns records that the old copy lacks and a good
//! copy still has. If no good copy had stored a commit point for any of these records, the cluster
//! could not tell them from *leftovers*: records that were never committed.
//! [`losses`](super::losses) checks that such records are set aside.

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::Entry;
use cluster::{
    Change, CopyReport, CopyState, Epoch, Lsn, Mark, Record, ServerId, Slot, SlotId, Standing,
    ToEcs,
};

use crate::hosts::node::State;
use crate::queue::Nanos;
use crate::words;
use crate::world::World;

/// The checker's knowledge of old and forged copies.
#[derive(Debug, Default)]
pub struct Forks {
    by_slot: BTreeMap<SlotId, Fork>,
    /// Whether any disk has been restored from an image or truncated.
    pub has_lost_records: bool,
    /// For each restored server and slot: the slot's newest lsn at the time of the restore. The
    /// server may have acknowledged records up to this lsn and then lost them.
    lost_upto: BTreeMap<(usize, SlotId), Lsn>,
    /// For each server and slot: the commit point at which the server first reported its copy as
    /// behind since the last restore.
    reported_behind: BTreeMap<(usize, SlotId), Lsn>,
    /// For each slot, the last member whose removal a serving primary has requested, and the epoch
    /// of that request.
    removals: BTreeMap<SlotId, (Epoch, ServerId)>,
    /// The primaries that have begun their term with an unverified copy, and do not serve yet.
    pub(super) comparing: BTreeSet<(usize, SlotId)>,
    /// The slots for which an operator has discarded a good copy.
    given_up: BTreeSet<SlotId>,
    /// The copies that are marked wrong, and whose files have not been set aside yet.
    not_set_aside: BTreeSet<(usize, SlotId)>,
    /// The clients for which an image has brought back an abandoned request. A comparison covers
    /// only keys, so the slot's copies may keep remembering different requests of these clients.
    abandoned_clients: BTreeSet<(SlotId, u64)>,
}

/// A slot whose copies have two histories.
#[derive(Debug, Default)]
struct Fork {
    /// Each key's newest committed record before the fork. Empty after a forgery.
    good: Vec<Record>,
    /// The *keepers*: the former members that had all records in `good`.
    keepers: Vec<usize>,
    /// The first committed record that the old copy lacked.
    first_lost: Lsn,
    is_forged: bool,
    /// Whether the current primary's history lacks good records.
    is_old: bool,
    /// The epoch in which the current primary's history began to serve.
    began_in: Epoch,
    /// Whether the current history has appended a record since `began_in`, and whether it has
    /// committed one.
    has_appended: bool,
    has_committed: bool,
}

impl Forks {
    /// Returns whether the usual checks no longer apply to a slot.
    pub fn is_forked(&self, slot: SlotId) -> bool {
        self.by_slot.contains_key(&slot)
    }

    /// Returns whether a copy of a slot has changed unnoticed.
    pub fn is_forged(&self, slot: SlotId) -> bool {
        self.by_slot.get(&slot).is_some_and(|fork| fork.is_forged)
    }

    /// Returns whether any slot has forked.
    pub fn is_any_forked(&self) -> bool {
        !self.by_slot.is_empty()
    }

    /// Returns whether a serving primary has requested a member's removal in this epoch. The ECS
    /// may still grant the request.
    pub fn is_given_up(&self, slot: SlotId, epoch: Epoch, member: ServerId) -> bool {
        self.removals.get(&slot) == Some(&(epoch, member))
    }

    /// Returns whether an image has brought back an abandoned request of a client.
    pub fn has_abandoned_request(&self, slot: SlotId, client: u64) -> bool {
        self.abandoned_clients.contains(&(slot, client))
    }

    /// Returns whether a server may have acknowledged a record and then lost it in a restore.
    pub fn may_have_lost(&self, node: usize, slot: SlotId, lsn: Lsn) -> bool {
        self.lost_upto.get(&(node, slot)).is_some_and(|upto| lsn <= *upto)
    }
}

impl World {
    /// Notes that a server's disk has been rolled back.
    pub fn note_restore(&mut self, node: usize) {
        self.tally.restores += 1;
        self.forks.reported_behind.clear();
        self.forks.has_lost_records = true;
        for (slot, _) in self.ecs.map.slots() {
            let newest = self.truth[usize::from(slot.index())].newest_named();
            self.forks.lost_upto.insert((node, slot), newest);
        }
    }

    /// Notes that a copy of a slot has changed unnoticed.
    pub fn note_forgery(&mut self, slot: SlotId) {
        self.forks.by_slot.insert(slot, Fork { is_forged: true, ..Fork::default() });
    }

    /// Notes that an image brings back a record that all members have lost.
    pub fn note_abandoned_record(&mut self, slot: SlotId, record: &Record) {
        self.note_forgery(slot);
        if let Some(request) = record.request.filter(|_| record.is_request_only()) {
            self.forks.abandoned_clients.insert((slot, request.client));
        }
    }

    /// Notes that a server's files are set aside.
    pub fn note_set_aside(&mut self, node: usize) {
        self.forks.not_set_aside.retain(|(of, _)| *of != node);
        self.keep_folder_aside(node);
    }

    /// Notes what a server tells the ECS of its copies.
    pub fn note_reports(&mut self, node: usize, message: &ToEcs) {
        let ToEcs::Request { changes, .. } = message else { return };
        for change in changes {
            if let Change::Remove { slot, epoch, member } = *change {
                self.forks.removals.insert(slot, (epoch, member));
            }
            if let Change::Report { slot, epoch, report } = *change
                && matches!(report, CopyReport::Behind | CopyReport::Tail(_))
            {
                self.check_tail_is_aside(node, slot, epoch);
                self.note_leftovers(node, slot);
                let disk = &self.servers[node].disk;
                let mut commit = disk.commit_point(slot);
                // Use the newest held record instead: the lsn that starts a term belongs to no
                // record, and merges may have dropped the records before it.
                if commit.counter() == 0 {
                    let held = disk.records(slot, Lsn(0), commit);
                    commit = held.iter().map(|record| record.lsn).max().unwrap_or_default();
                }
                self.forks.reported_behind.entry((node, slot)).or_insert(commit);
            }
        }
    }

    /// Returns whether a server has a slot's last committed record, and the newest committed record
    /// of each key.
    pub fn has_all_committed(&self, node: usize, slot: SlotId) -> bool {
        let truth = &self.truth[usize::from(slot.index())];
        let mut newest = truth.newest_records().chain(truth.last_committed());
        newest.all(|record| self.really_has(node, slot, record))
    }

    /// Returns whether a server has a record or a newer one, and no damage hides that.
    fn really_has(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let is_missed = self.servers[node].disk.model().is_some_and(|it| it.has_lost(slot, record));
        self.has(node, slot, record) && !is_missed && !self.has_skipped(node, slot, record)
    }

    /// Returns whether damage hides a slot's last committed record from a server. If the record is
    /// a tombstone that deletes no value on that server, nothing is lost, but the server cannot
    /// know this.
    fn misses_last_record(&self, node: usize, slot: SlotId) -> bool {
        let last = self.truth[usize::from(slot.index())].last_committed();
        let disk = self.servers[node].disk.model();
        disk.zip(last).is_some_and(|(disk, last)| disk.is_hidden(slot, last))
    }

    /// Returns whether a server has overwritten a committed value that it never had. This can
    /// happen as early as the step in which an old copy begins to serve.
    fn has_skipped(&self, node: usize, slot: SlotId, record: &Record) -> bool {
        let host = &self.servers[node];
        let term_start = self.ecs.map.slot(slot).term.lsn(0);
        let had_it = || {
            let older = host.disk.records(slot, Lsn(record.lsn.0 - 1), term_start);
            older.iter().any(|held| held.key == record.key)
        };
        // A record below the commit point may still be missing at an unverified primary, whose
        // commit point rises before its comparison has ended.
        let may_lack =
            record.lsn > host.seen.commit(slot) || self.forks.comparing.contains(&(node, slot));
        !record.is_request_only()
            && may_lack
            && record.lsn < term_start
            && record.lsn >= host.disk.tombstone_floor(slot)
            && host.disk.newest_of(slot, &record.key) > Some(term_start)
            && !had_it()
    }

    /// Returns whether a server has all records that a slot had committed before its fork, or all
    /// committed records if the slot has not forked.
    fn is_good(&self, node: usize, slot: SlotId) -> bool {
        match self.forks.by_slot.get(&slot) {
            Some(fork) => fork.good.iter().all(|record| self.really_has(node, slot, record)),
            None => self.has_all_committed(node, slot),
        }
    }

    /// Detects and tracks forks after a step that changed a server's copy. Runs before the usual
    /// checks.
    pub(super) fn watch_history(&mut self, node: usize, slot: SlotId) {
        let has_compared_in_vain =
            self.forks.comparing.contains(&(node, slot)) && !self.has_all_committed(node, slot);
        self.forks.comparing.remove(&(node, slot));
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let listed = machine.map().slot(slot).clone();
        let commit = host.disk.commit_point(slot);
        if listed.primary != Some((host.id, machine.incarnation())) || commit < listed.term.lsn(0) {
            return;
        }
        let has_pending = !host.disk.pending(slot).is_empty();
        let Some(fork) = self.forks.by_slot.get(&slot) else {
            let has_just_begun = host.seen.commit(slot) < listed.term.lsn(0);
            let is_old = if machine.is_unverified(slot) {
                self.forks.comparing.insert((node, slot));
                has_just_begun && self.has_old_replica(slot, &listed)
            } else {
                // An unverified primary begins to serve when its comparison ends.
                has_compared_in_vain || has_just_begun && !self.has_all_committed(node, slot)
            };
            if is_old {
                self.begin_fork(node, slot, &listed);
            }
            return;
        };
        let is_new_history = listed.marks.replaced_in > fork.began_in;
        let is_old = is_new_history.then(|| !self.is_good(node, slot));
        let first_lost = is_new_history.then(|| self.first_lost(slot, &listed));
        let Some(fork) = self.forks.by_slot.get_mut(&slot) else { return };
        if let Some((is_old, first_lost)) = is_old.zip(first_lost) {
            fork.first_lost = first_lost;
            fork.is_old = is_old;
            fork.began_in = listed.term;
            fork.has_appended = false;
            fork.has_committed = false;
        }
        if listed.term >= fork.began_in {
            fork.has_committed |= commit.counter() > 0;
            fork.has_appended |= has_pending || fork.has_committed;
        }
    }

    /// Returns whether a replica lacks committed records but believes that its copy is complete.
    /// Such a replica adopts the commit point of a primary that is not verified yet.
    fn has_old_replica(&self, slot: SlotId, listed: &Slot) -> bool {
        self.servers.iter().enumerate().any(|(node, host)| {
            listed.backups.contains(&host.id)
                && !host.disk.has_unnamed_damage()
                && !self.has_all_committed(node, slot)
        })
    }

    /// Records a fork, in which a primary serves although it lacks committed records, if the rules
    /// allow the fork. If they do not, the usual checks fail next.
    fn begin_fork(&mut self, node: usize, slot: SlotId, listed: &Slot) {
        let nodes = 0..self.servers.len();
        let keepers: Vec<usize> = nodes.filter(|it| self.has_all_committed(*it, slot)).collect();
        let is_heard_out = |keeper: &usize| {
            let id = self.servers[*keeper].id;
            // Look at both maps, because a restart cancels an operator's `leave`, and the primary
            // may not know that yet.
            let is_leaving = [&self.ecs.map, &self.servers[node].map].iter().any(|map| {
                map.known_servers()
                    .get(&id)
                    .is_some_and(|server| server.standing == Standing::Leaving)
            });
            let mark = listed.marks.of(id);
            let has_answered = mark.is_none_or(|it| it.state != CopyState::Unchecked);
            has_answered && mark.is_none_or(|it| it.checked_in == listed.term) || is_leaving
        };
        // Allow for clock rates that differ by 1 %.
        let grace = self.plan.settings.rejoin_grace.as_nanos() as Nanos * 98 / 100;
        let has_waited = self.now >= self.servers[node].started_at + grace;
        let is_alone = listed.backups.is_empty();
        // After the comparison, a member with hidden damage is no good member. A tombstone that
        // damage hides from it counts as held, but no comparison has transferred that tombstone.
        let machine = self.servers[node].machine.as_ref();
        let has_compared = machine.is_some_and(|machine| !machine.is_unverified(slot));
        let has_good_member = keepers.iter().map(|it| &self.servers[*it]).any(|host| {
            listed.is_member(host.id) && !(has_compared && host.disk.has_unnamed_damage())
        });
        let is_early = is_alone && !has_waited && !keepers.iter().all(is_heard_out);
        if !self.forks.has_lost_records || has_good_member || is_early {
            return;
        }

        let truth = &self.truth[usize::from(slot.index())];
        // Keep only the keepers that the map marks. The cluster asks only former members, not
        // copies that it gave up earlier as surplus.
        let is_marked = |keeper: &usize| listed.marks.of(self.servers[*keeper].id).is_some();
        let fork = Fork {
            good: truth.newest_records().cloned().collect(),
            keepers: keepers.into_iter().filter(is_marked).collect(),
            first_lost: self.first_lost(slot, listed),
            is_old: true,
            began_in: listed.term,
            // The step that starts a term may already have appended records.
            has_appended: !self.servers[node].disk.pending(slot).is_empty(),
            ..Fork::default()
        };
        self.forks.by_slot.insert(slot, fork);
        self.tally.forks += 1;
        let fork = &self.forks.by_slot[&slot];
        let lost = format!("lacks {}, which {:?} keep", fork.first_lost, fork.keepers);
        crate::tell!(self, "FORK of slot {} at s{}, which {lost}", slot.index(), node + 1);
    }

    /// Returns the lsn of the first committed record that all of a slot's members lack. Searches
    /// beyond the ends of their logs first, and then within the logs.
    fn first_lost(&self, slot: SlotId, listed: &Slot) -> Lsn {
        let nodes = 0..self.servers.len();
        let members: Vec<usize> =
            nodes.filter(|it| listed.is_member(self.servers[*it].id)).collect();
        let records_of =
            |node: &usize| self.servers[*node].disk.records(slot, Lsn(0), Lsn(u64::MAX));
        // Ignore the records of the new term, which the step that begins it may already have
        // appended.
        let lsns = members.iter().flat_map(records_of).map(|it| it.lsn);
        let log_end = lsns.filter(|lsn| *lsn < listed.term.lsn(0)).max().unwrap_or_default();
        // A record beyond the end of the logs is not always lost, because merges may have dropped
        // the last records of a log.
        let is_lost =
            |record: &&Record| !members.iter().any(|it| self.really_has(*it, slot, record));
        let truth = &self.truth[usize::from(slot.index())];
        let beyond = truth.committed_above(log_end).find(is_lost);
        let within = || truth.newest_records().filter(is_lost).min_by_key(|record| record.lsn);
        // As a last resort, take the first record beyond the logs. A damaged replica's raised
        // commit point can make it seem to have a record that is in no log.
        let unlogged = || truth.committed_above(log_end).next();
        beyond.or_else(within).or_else(unlogged).map(|record| record.lsn).unwrap_or_default()
    }

    /// Checks the marks on copies in a decision of the ECS.
    pub fn check_marks(&mut self, entry: &Entry) {
        for (slot, new) in &entry.delta.slots {
            let old = self.ecs.map.slot(*slot).clone();
            if old.marks.copies.is_empty() && new.marks.copies.is_empty() {
                continue;
            }
            if let Some(wrong) = self.complaint_of_marks(*slot, &old, new, &entry.why) {
                self.fail(format!("slot {}: {wrong}", slot.index()));
            }
            self.losses.has_had_dispute |= new.marks.is_disputed();
            self.follow_wrong_copies(*slot, &old, new);
            // Forget the earlier reports. The copy that takes over may be old too, so it requests a
            // new check of the other copies.
            if new.marks.replaced_in > old.marks.replaced_in {
                let is_asked_again = |node: usize| new.marks.of(self.servers[node].id).is_some();
                self.forks
                    .reported_behind
                    .retain(|(node, of), _| of != slot || !is_asked_again(*node));
            }
        }
    }

    fn complaint_of_marks(
        &self,
        slot: SlotId,
        old: &Slot,
        new: &Slot,
        why: &str,
    ) -> Option<String> {
        let fork = self.forks.by_slot.get(&slot);
        // A copy may rightly be ahead of a damaged primary: damage can destroy the last record at
        // all members, while an absent copy still has it.
        let is_primary_damaged = || {
            let primary = self.servers.iter().position(|it| Some(it.id) == new.primary_id());
            primary.is_some_and(|node| {
                !self.has_all_committed(node, slot) || self.misses_last_record(node, slot)
            })
        };
        for mark in &new.marks.copies {
            let is_explained = match mark.state {
                CopyState::Ahead => {
                    self.forks.has_lost_records
                        || self.ecs.has_recovered
                        || old.marks.state_of(mark.server) == Some(CopyState::Ahead)
                        || is_primary_damaged()
                }
                CopyState::Differs => fork.is_some() || self.ecs.has_recovered,
                _ => true,
            };
            if !is_explained {
                return Some(format!(
                    "a false alarm: {} {:?}",
                    words::name(mark.server),
                    mark.state
                ));
            }
        }
        if new.marks.is_disputed() && new.learner_id().is_some_and(|id| new.marks.of(id).is_none())
        {
            return Some("R102: a disputed slot gets a new copy".to_owned());
        }
        let reasons = ["equal again", "marked wrong", "given to the other", "recover"];
        let has_ended = old.marks.is_disputed() && !new.marks.is_disputed();
        if has_ended && !reasons.iter().any(|reason| why.contains(reason)) {
            return Some(format!("R102: a dispute ends by {why:?}"));
        }
        let is_condemned = old.primary_id().and_then(|id| old.marks.state_of(id));
        let gives_way = new.marks.replaced_in > old.marks.replaced_in;
        let has_writes =
            fork.is_some_and(|it| it.has_committed && old.marks.replaced_in <= it.began_in);
        if gives_way && has_writes && is_condemned != Some(CopyState::Wrong) {
            return Some("R101: a copy with acknowledged writes is replaced unasked".to_owned());
        }
        None
    }

    /// Notes the copies that an operator has marked wrong, and checks those that are dropped.
    fn follow_wrong_copies(&mut self, slot: SlotId, old: &Slot, new: &Slot) {
        for node in 0..self.servers.len() {
            let id = self.servers[node].id;
            let is_wrong = |listed: &Slot| listed.marks.state_of(id) == Some(CopyState::Wrong);
            if is_wrong(new) && !is_wrong(old) {
                // Decide whether the operator has given up good data. A member of the old history
                // does not count as good, although its newer records may make it look so.
                let fork = self.forks.by_slot.get(&slot);
                let is_of_old_history = fork.is_some_and(|fork| fork.is_old) && new.is_member(id);
                // A keeper counts as good even if it has joined the old history.
                let is_keeper = fork.is_some_and(|fork| fork.keepers.contains(&node));
                // If each side lacks some records, the cluster can only raise the alarm, so any
                // choice gives up data.
                let has_no_good_copy = fork.is_some_and(|fork| !self.has_witness(slot, fork));
                if is_keeper || has_no_good_copy || !is_of_old_history && self.is_good(node, slot) {
                    self.forks.given_up.insert(slot);
                }
                if new.primary_id() == Some(id) && self.is_only_good_side(slot, new) {
                    // The operator has chosen to lose writes, although the slot had not forked.
                    // Treat the slot as forged, so that the usual checks end.
                    self.note_forgery(slot);
                }
                if !self.servers[node].disk.is_empty(slot) {
                    self.forks.not_set_aside.insert((node, slot));
                }
            } else if is_wrong(old) && !is_wrong(new) {
                let was_kept = !self.forks.not_set_aside.remove(&(node, slot));
                if !was_kept && self.servers[node].disk.is_empty(slot) {
                    self.fail(format!("R103: s{} drops slot {} unsaved", node + 1, slot.index()));
                }
            }
        }
    }

    /// Returns whether a slot has not forked, and some copy that may take it over lacks committed
    /// records.
    fn is_only_good_side(&self, slot: SlotId, listed: &Slot) -> bool {
        let is_rival =
            |node: &usize| listed.marks.of(self.servers[*node].id).is_some_and(Mark::is_dispute);
        let mut rivals = (0..self.servers.len()).filter(is_rival);
        !self.forks.is_forked(slot) && rivals.any(|node| !self.has_all_committed(node, slot))
    }

    /// Checks that each dispute which is still open long after the faults has a valid reason.
    pub fn check_lasting_disputes(&mut self) {
        let is_unexplained = |(slot, listed): &(SlotId, &Slot)| {
            let is_whole = |mark: &&Mark| mark.learned_in == Epoch(0);
            let mut ahead = listed.marks.copies.iter().filter(|it| it.state == CopyState::Ahead);
            let Some(mark) = ahead.find(is_whole) else { return false };
            let has_written = match self.forks.by_slot.get(slot) {
                Some(fork) => fork.has_appended,
                // Without a fork, the copy that is ahead may only have leftovers, which became
                // suspect because of an old disk.
                None => {
                    let truth = &self.truth[usize::from(slot.index())];
                    let primary =
                        self.servers.iter().position(|it| Some(it.id) == listed.primary_id());
                    truth.committed_above(mark.log_end).next().is_some()
                        && primary.is_some_and(|node| self.has_all_committed(node, *slot))
                }
            };
            // Skip a mark that is newer than the last inspection, because the cluster has had no
            // time yet to resolve it.
            let has_lasted = listed.changed <= self.ecs.version_at_last_look;
            // A slot's only member waits for an operator if it restarts with an unverified copy
            // (R81).
            let is_waiting = listed.primary.is_none() && self.is_beyond_repair(*slot);
            has_lasted && !has_written && !is_waiting
        };
        let unexplained = self.ecs.map.slots().find(is_unexplained).map(|(slot, _)| slot.index());
        self.ecs.version_at_last_look = self.ecs.map.version();
        if let Some(slot) = unexplained {
            self.fail(format!("R101: slot {slot} has taken no write, and its old copy stays"));
        }
    }

    /// Returns whether some good copy of a forked slot could prove that the old copy lacks records.
    fn has_witness(&self, slot: SlotId, fork: &Fork) -> bool {
        fork.keepers.iter().any(|keeper| {
            let reported = self.forks.reported_behind.get(&(*keeper, slot));
            self.servers[*keeper].state != State::Out
                && reported.is_none_or(|commit| *commit >= fork.first_lost)
        })
    }

    /// Returns whether a forked slot has lost its only member, and the map keeps a good copy for
    /// `cluster recover`. No server serves the old history then, and the cluster's health is red.
    fn awaits_recovery(&self, slot: SlotId, fork: &Fork) -> bool {
        let listed = self.ecs.map.slot(slot);
        let is_kept = |keeper: &usize| {
            listed.marks.state_of(self.servers[*keeper].id) == Some(CopyState::Ahead)
                && self.is_good(*keeper, slot)
        };
        listed.primary.is_none() && self.is_beyond_repair(slot) && fork.keepers.iter().any(is_kept)
    }

    /// Checks that no old history has won over a good one.
    pub fn check_forks(&mut self) {
        let mut lost = None;
        for (slot, fork) in self.forks.by_slot.iter().filter(|(_, it)| it.is_old && !it.is_forged) {
            if self.forks.given_up.contains(slot) || self.awaits_recovery(*slot, fork) {
                continue;
            }
            if fork.keepers.is_empty() || self.has_witness(*slot, fork) {
                lost = Some(format!("R101: an old copy of slot {} has won", slot.index()));
            }
            self.tally.undecidable += 1;
        }
        if let Some(lost) = lost {
            self.fail(lost);
        }
    }
}
