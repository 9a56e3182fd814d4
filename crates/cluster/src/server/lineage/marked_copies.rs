//! Does what a slot's marks ask of this server (R101 to R103).
//!
//! | the map says | this server |
//! |---|---|
//! | its copy is unchecked | reports whether it has committed records beyond the primary's log |
//! | another copy is ahead | as the primary, gives way if the slot has taken no write since |
//! | its copy differs | compares it again from time to time, and reports when it is equal |
//! | its copy is wrong | gives up its role, and then has the copy discarded |

use std::time::Duration;

use super::notice::Notice;
use super::state::Verdict;
use crate::event::Action;
use crate::map::marks::{CopyState, Mark};
use crate::message::{Change, CopyReport};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};

/// How often differing replicas are compared again. Clients may have overwritten what differed.
const COMPARE_EVERY: Duration = Duration::from_secs(5);

/// What the pending records of a copy are taken for, if they lie beyond the primary's log.
///
/// Commit points are stored late, so the last acknowledged writes are pending after a crash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingRecords {
    /// They were never committed, or the primary would have them (R20).
    Leftovers,
    /// Another slot shows that a primary has lost acknowledged writes, so these may be more of them.
    MayBeCommitted,
}

/// How many slots were reported for the first time in one step, for the log.
#[derive(Default)]
struct Findings {
    outdated_count: usize,
    ahead_count: usize,
    giving_way_count: usize,
    differing_count: usize,
    leftover_count: usize,
}

impl Server {
    /// Takes the next step in all slots whose marks concern this server.
    pub(crate) fn attend_marks(&mut self, cx: &mut Context<'_>) {
        if !self.has_copy_marks() || self.disk.has_failed() {
            return;
        }
        self.report_wait(cx);
        self.compare_differing_copies(cx);
        let due: Vec<SlotId> = self.lineage.due.iter().collect();
        let has_met_old_disk = due.iter().any(|slot| self.is_ahead(*slot, cx.storage));
        let pending = if has_met_old_disk {
            PendingRecords::MayBeCommitted
        } else {
            PendingRecords::Leftovers
        };
        let mut findings = Findings::default();
        let mut wrong = Vec::new();
        for slot in due {
            if let Some(change) = self.wanted_change(slot, pending, cx.storage) {
                // The successor waits for no leases, so no replica may still serve reads (R21).
                let is_early = matches!(change, Change::GiveWay { .. })
                    && !mutant!("a primary gives way while its replicas read")
                    && !self.stop_all_reads(slot, cx);
                if !is_early && self.ask_once(slot, change, cx.now) {
                    findings.count(change, self.is_wrong(slot));
                    if matches!(change, Change::Report { report: CopyReport::Behind, .. }) {
                        findings.leftover_count += usize::from(self.has_pending_beyond_log(slot));
                    }
                }
            } else if self.is_wrong(slot) {
                wrong.push(slot);
            } else {
                self.put_to_rest(slot);
            }
        }
        self.begin_discard(wrong, cx);
        findings.report(cx);
    }

    /// Forgets a slot that needs no request. A differing replica is compared again later.
    fn put_to_rest(&mut self, slot: SlotId) {
        self.lineage.due.remove(slot);
        let verdict = self.lineage.verdicts.remove(&slot);
        let listed = self.map.slot(slot);
        // A difference may have been found just before the primary changed.
        let is_in_doubt = verdict.is_some_and(|verdict| !verdict.is_equal);
        if is_in_doubt || listed.marks.state_of(self.me()) == Some(CopyState::Differs) {
            self.lineage.differing.insert(slot);
        }
    }

    fn is_wrong(&self, slot: SlotId) -> bool {
        self.map.slot(slot).marks.state_of(self.me()) == Some(CopyState::Wrong)
    }

    /// Returns the change that this server needs in a slot.
    fn wanted_change(
        &self,
        slot: SlotId,
        pending: PendingRecords,
        storage: &dyn Storage,
    ) -> Option<Change> {
        let listed = self.map.slot(slot);
        let epoch = listed.epoch;
        let is_replica = listed.backups.contains(&self.me());
        if self.must_give_way(slot, storage) {
            return Some(Change::GiveWay { slot, epoch });
        }
        if self.is_outdated(slot, storage) || is_replica && self.is_wrong(slot) {
            return Some(Change::Resign { slot, epoch });
        }
        let verdict = self.lineage.verdicts.get(&slot);
        let verdict = verdict.filter(|verdict| is_replica && verdict.term == listed.term);
        let is_equal = verdict.map(|verdict| verdict.is_equal);
        let awaits_report = listed.marks.of(self.me()).is_some_and(Mark::awaits_report);
        let report = match (listed.marks.state_of(self.me()), is_equal) {
            _ if awaits_report => self.check_copy(slot, pending, storage)?,
            (None, Some(false)) if !mutant!("a difference not reported") => CopyReport::Differs,
            (Some(CopyState::Differs), Some(true)) => CopyReport::Equal,
            (Some(CopyState::Wrong), _) if self.is_discarded(slot, storage) => CopyReport::Dropped,
            _ => return None,
        };
        Some(Change::Report { slot, epoch, report })
    }

    /// Returns whether this server's copy is unchecked, and has a committed record beyond the
    /// primary's log.
    fn is_ahead(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let Some(mark) = self.map.slot(slot).marks.of(self.me()) else { return false };
        let Some(replica) = self.replica(slot) else { return false };
        mark.awaits_report()
            && !mark.has_learned_since_check()
            && replica.last_committed(storage).max(replica.last_copied(storage)) > mark.log_end
    }

    /// Returns whether this learner has copied records that a restarted primary's log had lost. Its
    /// report does not name copied records, so the primary would never overwrite them (R20).
    pub(crate) fn has_copied_lost_records(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let marks = &self.map.slot(slot).marks;
        let Some(replica) = self.replica(slot) else { return false };
        !marks.copies.is_empty()
            && !replica.has_learned_from(self.map.slot(slot).primary)
            && marks.is_beyond_checked_log(replica.last_copied(storage))
            && !mutant!("copied records of a lost history kept")
    }

    /// Returns whether this server's marked copy has a pending record beyond the primary's log.
    fn has_pending_beyond_log(&self, slot: SlotId) -> bool {
        let Some(mark) = self.map.slot(slot).marks.of(self.me()) else { return false };
        let Some(replica) = self.replica(slot) else { return false };
        // Records of the checking primary's own term are no part of what it has lost.
        replica.pending.last_between(mark.log_end, mark.checked_in.lsn(0)).is_some()
    }

    /// Returns the report on this server's unchecked copy.
    fn check_copy(
        &self,
        slot: SlotId,
        pending: PendingRecords,
        storage: &dyn Storage,
    ) -> Option<CopyReport> {
        let marks = &self.map.slot(slot).marks;
        let mark = marks.of(self.me())?;
        let has_holes = self.lineage.with_holes.contains(slot)
            && !mutant!("a resigned unfinished image counts as whole");
        let is_whole = mark.is_whole() && !has_holes && !self.is_unverified(slot);
        // A copy that has taken the slot over was removed once, so it may lack later writes too.
        let is_log_old = marks.has_two_histories()
            || mark.log_end < marks.replaced_in.lsn(0)
                && !mutant!("a successor's log makes pending records leftovers");
        let is_log_suspect = is_log_old || is_whole && pending == PendingRecords::MayBeCommitted;
        let replica = self.replica(slot)?;
        let has_lost_writes = is_log_suspect && self.has_pending_beyond_log(slot);
        // This copy lacks the end of that log, and may have what the log lacks before it.
        let may_fill_gap = mark.is_log_unproven
            && !self.is_unverified(slot)
            && replica.last_committed(storage) > Lsn(0);
        Some(match self.is_ahead(slot, storage) || has_lost_writes {
            true if is_whole => CopyReport::Ahead,
            true => CopyReport::AheadWithHoles,
            false if may_fill_gap => CopyReport::AheadWithHoles,
            false => CopyReport::Behind,
        })
    }

    /// Returns whether this server is a slot's primary, and must leave it to another history: an
    /// operator has said so, or a whole copy has all that this one has, and more.
    pub(super) fn must_give_way(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        if self.primary(slot).is_none() {
            return false;
        }
        // The ECS chooses among the copies that are ahead, so each of them must cover this one.
        let marks = self.map.slot(slot).marks.copies.iter();
        let ahead = marks.filter(|mark| mark.state == CopyState::Ahead && mark.is_whole());
        let log_ends = ahead.map(|mark| mark.log_end);
        let earliest =
            if mutant!("the latest point counts") { log_ends.max() } else { log_ends.min() };
        let is_covered = earliest.is_some_and(|log_end| {
            !self.has_written_beyond(slot, log_end, storage)
                || mutant!("a copy with new writes gives way")
        });
        self.is_wrong(slot) || is_covered && self.knows_its_history(slot)
    }

    /// Returns whether this primary knows all writes of its members. Until it has met them, it may be
    /// an image from before these.
    fn knows_its_history(&self, slot: SlotId) -> bool {
        let has_met_members = self.lineage.reconciled.contains(slot)
            || self.replica(slot).is_some_and(|replica| replica.confirmation.is_given());
        let awaits_comparison =
            self.is_unverified(slot) && self.other_members(slot).next().is_some();
        has_met_members && !awaits_comparison
            || mutant!("a restarted primary gives way before it has met its members")
    }

    /// Returns whether this primary's history has gone on since its log ended at `log_end`.
    fn has_written_beyond(&self, slot: SlotId, log_end: Lsn, storage: &dyn Storage) -> bool {
        let Some(replica) = self.replica(slot) else { return false };
        // An unfinished copy has not served. Its records came from another primary.
        if self.lineage.unfinished.contains(slot) {
            return false;
        }
        // An unproven last record was left out of `log_end`. A new write is of a later epoch.
        let last_known = Lsn(log_end.0 + 1);
        replica.last_committed(storage).max(replica.last_stored(storage)) > last_known
            || replica.pending.last() > Some(last_known)
    }

    /// Notes the result of comparing a verified replica with its primary.
    pub(crate) fn note_verdict(&mut self, slot: SlotId, is_equal: bool) {
        let listed = self.map.slot(slot);
        if self.has_copy_marks() && (!is_equal || listed.marks.of(self.me()).is_some()) {
            self.lineage.verdicts.insert(slot, Verdict { term: listed.term, is_equal });
            self.lineage.due.insert(slot);
        }
    }

    fn compare_differing_copies(&mut self, cx: &mut Context<'_>) {
        if cx.now < self.lineage.compare_at {
            return;
        }
        self.lineage.compare_at = cx.now + COMPARE_EVERY;
        while let Some(slot) = self.lineage.differing.pop_first() {
            self.compare_with_primary(slot);
        }
    }
}

impl Findings {
    fn count(&mut self, change: Change, is_wrong: bool) {
        match change {
            Change::Resign { .. } if !is_wrong => self.outdated_count += 1,
            Change::GiveWay { .. } => self.giving_way_count += 1,
            Change::Report { report: CopyReport::Ahead | CopyReport::AheadWithHoles, .. } => {
                self.ahead_count += 1;
            }
            Change::Report { report: CopyReport::Differs, .. } => self.differing_count += 1,
            _ => {}
        }
    }

    fn report(self, cx: &mut Context<'_>) {
        let mut report = |count: usize, notice: fn(usize) -> Notice| {
            if count > 0 {
                cx.actions.push(Action::Notice(notice(count)));
            }
        };
        report(self.outdated_count, Notice::Outdated);
        report(self.ahead_count, Notice::Ahead);
        report(self.giving_way_count, Notice::GivingWay);
        report(self.differing_count, Notice::Differs);
        report(self.leftover_count, Notice::Leftovers);
    }
}
