//! Executes the verdicts on this server's copies: sends requests to the ECS, sets copies aside, and
//! drops them. A *verdict* says what must happen to a copy; `verdict.rs` decides it. Other modules
//! also ask here whether a verdict makes them wait. `mod.rs` explains the terms.
//!
//! A slot is *due* when something has happened that may change its verdict. It stays due, and its
//! request is repeated, until the map shows the result.

use super::facts::OtherSlots;
use super::notice::Notice;
use super::standing::CopyStanding;
use super::verdict::{Position, Verdict, verdict};
use crate::event::Action;
use crate::map::marks::{CopyState, LogEnd};
use crate::message::{Change, CopyReport};
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Time};

/// For each kind of finding, the number of slots that this step has reported to the ECS for the
/// first time. The counts are logged.
#[derive(Default)]
struct Findings {
    outdated_count: usize,
    ahead_count: usize,
    giving_way_count: usize,
    differing_count: usize,
    leftover_count: usize,
}

impl Server {
    /// Executes the verdict of each slot that is due.
    pub(crate) fn execute_verdicts(&mut self, cx: &mut Context<'_>) {
        if !self.has_copy_marks() || self.disk.has_failed() {
            return;
        }
        self.compare_differing_copies(cx.now);

        // One slot may show that a primary's disk is an old image. Pending records in the other
        // slots may then be acknowledged writes that this primary has lost (R101). That affects
        // every verdict, so look for such a slot first.
        let due: Vec<SlotId> = self.lineage.due.iter().collect();
        let other_slots = if due.iter().any(|slot| self.shows_old_disk(*slot, cx)) {
            OtherSlots::ShowOldDisk
        } else {
            OtherSlots::ShowNothing
        };

        // Request the change that each verdict asks for, and collect the copies to set aside or
        // drop.
        let mut findings = Findings::default();
        let mut to_set_aside = Vec::new();
        let mut to_drop = Vec::new();
        for slot in due {
            let Some(local) = self.local_slot(slot) else { continue };
            let epoch = local.epoch();
            let verdict = verdict(self.facts(local, other_slots, cx));
            let change = match verdict {
                Verdict::Outdated | Verdict::Resign => Change::Resign { slot, epoch },
                Verdict::GiveWay => Change::GiveWay { slot, epoch },
                Verdict::Report(report) => Change::Report { slot, epoch, report },
                Verdict::OfferTail => {
                    let Some(tail_in) = self.tail_to_offer(slot) else { continue };
                    Change::Report { slot, epoch, report: CopyReport::Tail(tail_in) }
                }
                Verdict::SetAside => {
                    to_set_aside.push(slot);
                    continue;
                }
                Verdict::Drop => {
                    to_drop.push(slot);
                    continue;
                }
                // Nothing to request here. `may_begin_term` sends the request for checks.
                Verdict::AskForChecks
                | Verdict::Serve
                | Verdict::Keep
                | Verdict::Wait(_)
                | Verdict::Release => {
                    self.lineage.due.remove(slot);
                    self.forget_comparison(slot);
                    continue;
                }
            };
            // The successor does not wait for leases to expire. So a primary gives way only after
            // all its replicas have stopped serving reads (R21).
            let is_early = verdict == Verdict::GiveWay
                && !mutant!("a primary gives way while its replicas read")
                && !self.stop_all_reads(slot, cx);
            if !is_early && self.ask_once(slot, change, cx.now) {
                findings.count(verdict, self.has_pending_beyond_log(slot));
            }
        }

        // Do the disk work and the logging once for all slots.
        self.drop_wrong_copies(&to_drop, cx);
        self.set_aside(to_set_aside, cx);
        findings.report(cx);
        self.list_waits(cx);
    }

    /// Returns whether this server's copy shows that the primary's disk is an old image: the copy
    /// is marked unchecked, and has a committed record that the primary lacks. A copy that was
    /// already ahead before a restart does not count, because it says nothing about the disks of
    /// the current primaries.
    fn shows_old_disk(&self, slot: SlotId, cx: &Context<'_>) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        self.map.slot(slot).marks.state_of(self.me()) == Some(CopyState::Unchecked)
            && self.position_outside(local, cx.storage) == Position::Beyond
    }

    /// Returns the verdict on one copy, ignoring what the other slots show.
    fn verdict_of_copy(&self, slot: SlotId, cx: &Context<'_>) -> Verdict {
        let Some(local) = self.local_slot(slot) else { return Verdict::Keep };
        verdict(self.facts(local, OtherSlots::ShowNothing, cx))
    }

    /// Returns whether this member lacks a committed record, and must leave the slot to the others.
    #[inline]
    pub(crate) fn is_outdated(&self, slot: SlotId, cx: &Context<'_>) -> bool {
        // Test the copy's standing before computing the verdict, which costs more. This runs for
        // every record of a replica, and a confirmed replica is never outdated.
        self.local_slot(slot).is_some_and(|it| matches!(it.standing, CopyStanding::Unconfirmed(_)))
            && self.verdict_of_copy(slot, cx) == Verdict::Outdated
    }

    /// Returns whether a non-member's copy must stay unchanged until the files are set aside. If
    /// so, the slot becomes due, so that `execute_verdicts` sets them aside.
    pub(crate) fn awaits_set_aside(&mut self, slot: SlotId, cx: &Context<'_>) -> bool {
        if !self.map.slot(slot).marks.concern_copies()
            || self.verdict_of_copy(slot, cx) != Verdict::SetAside
        {
            return false;
        }
        self.lineage.due.insert(slot);
        true
    }

    /// Returns whether this server must not ask for a member's removal yet, because this server
    /// would be left alone with an unconfirmed copy. The wait ends when the rejoin grace period
    /// does.
    pub(crate) fn awaits_return_of(
        &self,
        slot: SlotId,
        member: ServerId,
        cx: &Context<'_>,
    ) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        if local.standing.is_confirmed() {
            return false;
        }
        let others = self.others(slot, Some(member), cx.now);
        self.member_facts(local, others, cx).wait_for_members().is_some()
    }

    /// Returns the request by which this primary asks to remove a failed replica. Normally that is
    /// `Remove`, after which the ECS forgets the replica's copy if the slot can do without it. An
    /// unconfirmed or unverified primary sends `Exclude`: the remaining copies may all be old, so
    /// the ECS remembers the removed copy.
    pub(crate) fn removal_of(&self, slot: SlotId, member: ServerId) -> Change {
        let epoch = self.map.slot(slot).epoch;
        let is_confirmed = self.local_slot(slot).is_some_and(|it| it.standing.is_confirmed());
        if self.has_copy_marks() && (!is_confirmed || self.is_unverified(slot)) {
            Change::Exclude { slot, epoch, member }
        } else {
            Change::Remove { slot, epoch, member }
        }
    }

    /// Returns whether a primary that has reconciled with all members may begin its term.
    pub(crate) fn may_begin_term(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        if !self.has_copy_marks() {
            return true;
        }
        let Some(local) = self.local_slot_mut(slot) else { return false };
        let CopyStanding::Unconfirmed(member) = &mut local.standing else { return true };
        member.is_reconciled = true;
        match self.verdict_of_copy(slot, cx) {
            Verdict::Serve => {
                self.note_gap(slot, cx.storage);
                return true;
            }
            Verdict::AskForChecks => {
                let Some(local) = self.local_slot(slot) else { return false };
                let lsn = self.log_end_for_checks(local, cx.storage);
                self.ask_for_checks(slot, LogEnd { lsn, is_unproven: false }, cx.now);
            }
            Verdict::Wait(_) => {}
            _ => self.lineage.due.insert(slot),
        }
        false
    }

    /// Asks the ECS to mark the copies of removed members for a check against this primary's log.
    pub(super) fn ask_for_checks(&mut self, slot: SlotId, log_end: LogEnd, now: Time) {
        let epoch = self.map.slot(slot).epoch;
        self.ask_once(slot, Change::AskForChecks { slot, epoch, log_end }, now);
    }
}

impl Findings {
    fn count(&mut self, verdict: Verdict, has_pending_beyond_log: bool) {
        match verdict {
            Verdict::Outdated => self.outdated_count += 1,
            Verdict::GiveWay => self.giving_way_count += 1,
            Verdict::Report(CopyReport::Ahead | CopyReport::AheadWithHoles) => {
                self.ahead_count += 1
            }
            Verdict::Report(CopyReport::Differs) => self.differing_count += 1,
            Verdict::OfferTail | Verdict::Report(CopyReport::Behind) if has_pending_beyond_log => {
                self.leftover_count += 1
            }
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
