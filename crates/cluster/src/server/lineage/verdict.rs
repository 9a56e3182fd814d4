//! Decides what becomes of a copy, from facts about it and about its slot (R100 to R103, R180,
//! R181).
//!
//! All facts are booleans and small enums, so `verdict_tests` can go through every combination.
//! `docs/internals/lineage.md` has the rules as a table, in the order of this file.
//!
//! A copy has *holes* if it is unfinished or unverified, has belonged to a learner since its
//! server's removal, or has left a history that was replaced. An expiry, a repair and the end of a
//! transaction all count as new writes of a primary. Nobody waits for a server that was told to
//! leave.
//!
//! Limits:
//!
//! * A disk image may have an unacknowledged write that all members have lost since. Only a
//!   comparison reveals that (R102).
//! * An unfinished image can be mistaken for a copy without holes. That happens if its server had
//!   finished the copy in the same epoch and was catching up again, or if a full disk kept its
//!   first start from recording that it is unfinished.
//! * A learner looks unfinished if it is killed before it hears of its promotion, and before it has
//!   synced the first write of that epoch. Its records are kept, but if it is the only member it
//!   waits for an operator.
//! * A sole member with an unverified or incomplete copy waits for `cluster recover`, even if
//!   another copy is ahead.
//! * An unfinished and unverified primary may raise a false alarm.

use crate::message::{CopyReport, Wait};

/// Where one log ends, compared with a point in another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Before,
    Equal,
    Beyond,
}

/// What the map says of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marked {
    /// The copy has no mark, or is only absent.
    No,
    /// The ECS waits for a report: the copy is unchecked, or was ahead before a restart.
    ToCheck,
    /// The copy is ahead, or offers its tail.
    Ahead,
    Differs,
    Wrong,
}

/// The other members of a slot, as one member sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    /// The slot has no other member.
    None,
    /// At least one other member is heard.
    Heard,
    /// No other member is heard, and at least one may return.
    Missed,
    /// No other member is heard, and an operator has told all of them to leave.
    Leaving,
}

/// The result of a replica's last comparison with its present primary (R102).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    NotLately,
    Equal,
    Differs,
}

/// The tails that other copies offer to a primary (R181).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tails {
    None,
    /// The slot has refused all writes since each of the tails.
    Last,
    /// The slot has a later write, or may have told a client that a write in one of the tails has
    /// failed.
    Overtaken,
}

/// The facts about a copy, by its server's role.
#[derive(Clone, Copy, Debug)]
pub(super) enum Facts {
    Primary(Member, Primary),
    Replica(Member, Compared),
    /// The copy of a learner, or of a server without a role in the slot.
    Outsider(Outsider),
}

/// The facts about any member's copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub(super) mark: Marked,
    pub(super) is_confirmed: bool,
    /// Whether the copy is known to be an image from the middle of a transfer.
    pub(super) is_unfinished: bool,
    /// Whether damage may have destroyed records, so that the copy awaits a comparison (R81).
    pub(super) is_unverified: bool,
    /// Where the hole-free part of the log ends, compared with the newest record that any member is
    /// known to have committed.
    pub(super) position: Position,
    pub(super) others: Others,
    pub(super) has_met_member: bool,
    pub(super) is_in_rejoin_grace: bool,
}

/// The facts about a primary, and about its slot's *lost* copies, which are the copies of removed
/// members.
#[derive(Clone, Copy, Debug)]
pub(super) struct Primary {
    /// Whether the primary has the records of all members.
    pub(super) is_reconciled: bool,
    /// Whether the map lacks the end of the primary's log, against which the lost copies are
    /// checked.
    pub(super) has_copies_to_check: bool,
    /// Whether a copy is unchecked, and its server was not told to leave.
    pub(super) awaits_unchecked_copy: bool,
    /// Whether a copy is ahead, with or without holes, and its server was not told to leave.
    pub(super) awaits_copy_ahead: bool,
    /// If a copy without holes is ahead: the primary's newest write, compared with the point at
    /// which the two histories diverged.
    pub(super) against_rival: Option<Position>,
    pub(super) tails: Tails,
    /// Whether the ECS has answered a request in this epoch, and has changed nothing.
    pub(super) was_refused: bool,
}

/// The facts about a non-member's copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outsider {
    pub(super) mark: Marked,
    pub(super) contents: Contents,
    /// Whether the copy is unfinished, or was a learner's since its removal.
    pub(super) has_holes: bool,
    pub(super) is_unverified: bool,
    /// The end of the copy's committed records, compared with the end of a restarted primary's log.
    pub(super) position: Position,
    /// Whether the copy has a *tail*: pending records beyond the end of the restarted primary's
    /// log.
    pub(super) has_pending_beyond: bool,
    /// Whether the tail has no vote or decision, and the slot is not disputed.
    pub(super) may_offer_tail: bool,
    /// Whether the primary's log is known to be old. For a former member's verified copy, it is
    /// enough that another slot has shown an old disk.
    pub(super) is_log_old: bool,
    /// Whether the primary's log may lack records before its end, because all members' files have
    /// lost their ends (R99).
    pub(super) is_log_unproven: bool,
    /// Whether the copy's commit point dates from before the slot's history was replaced by
    /// another.
    pub(super) is_replaced: bool,
    pub(super) is_set_aside: bool,
}

/// What a copy holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contents {
    Nothing,
    /// No record in the copy is known to be committed.
    Uncommitted,
    Committed,
}

/// What a server does with a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The primary begins its term, or continues to serve. An unverified copy is compared first
    /// (R81).
    Serve,
    /// The copy stays as it is, and a member continues to work with the other members.
    Keep,
    /// The member does not serve, and does not ask for the removal of the last other member.
    Wait(Wait),
    /// The primary asks the ECS to record where its log ends, because serving would move that end.
    AskForChecks,
    /// The member lacks committed records. It accepts and adopts no records, and resigns.
    Outdated,
    /// The replica resigns, because an operator has marked it wrong.
    Resign,
    /// The primary gives the slot to another history.
    GiveWay,
    /// The server sends this report to the ECS, and keeps the copy as it is.
    Report(CopyReport),
    /// The server offers the copy's tail, and keeps the copy as it is.
    OfferTail,
    /// The server sets its files aside, and keeps the copy as it is until then.
    SetAside,
    /// The server drops the copy now.
    Drop,
    /// A primary may continue or replace the copy, and the server may drop it as surplus.
    Release,
}

/// Returns what becomes of a copy.
pub(super) fn verdict(facts: Facts) -> Verdict {
    match facts {
        Facts::Primary(member, _) | Facts::Replica(member, _) if member.is_outdated() => {
            Verdict::Outdated
        }
        Facts::Primary(member, primary) => of_primary(member, primary),
        Facts::Replica(member, compared) => of_replica(member, compared),
        Facts::Outsider(outsider) => of_outsider(outsider),
    }
}

impl Facts {
    /// Returns what this copy waits for, if anything, for the cluster's status.
    pub(super) fn wait(self) -> Option<Wait> {
        match (verdict(self), self) {
            (Verdict::Wait(wait), _) => Some(wait),
            (Verdict::SetAside, _) => Some(Wait::SetAside),
            // A confirmed primary serves until a successor is ready.
            (Verdict::GiveWay, Self::Primary(member, _)) if !member.is_confirmed => {
                Some(Wait::BetterCopy)
            }
            // Whatever else a member does, it may be waiting for the others.
            (_, Self::Primary(member, _) | Self::Replica(member, _)) => member.wait_for_members(),
            (_, Self::Outsider(_)) => None,
        }
    }
}

impl Member {
    /// Returns whether this member must resign, and leave the slot to the other members.
    ///
    /// Every committed record is on all members (R10), so a log that ends before a committed record
    /// has lost acknowledged writes. An unfinished copy has the newest records without the older
    /// ones, so after a reconciliation both logs would seem complete. An unverified copy is exempt,
    /// because its comparison fetches what it lacks.
    fn is_outdated(self) -> bool {
        let would_spread_holes = self.is_unfinished
            && self.has_met_member
            && !mutant!("an unfinished image is reconciled");
        !self.is_confirmed
            && (self.position == Position::Before || would_spread_holes)
            && self.others != Others::None
            && !self.is_unverified
            && !mutant!("an outdated member stays")
    }

    /// Returns whether this copy will fetch its missing records from another member before it
    /// serves (R81).
    fn awaits_comparison(self) -> bool {
        self.is_unverified && self.others != Others::None
    }

    /// Returns the reason, if any, why this member must not yet ask for the removal of silent
    /// members. The first server to start after a power loss must not decide alone what the data
    /// is.
    pub(super) fn wait_for_members(self) -> Option<Wait> {
        let is_waiting = !self.is_confirmed
            && self.is_in_rejoin_grace
            && self.others == Others::Missed
            && !mutant!("a restarted server removes the last other member");
        if !is_waiting {
            return None;
        }
        Some(if self.is_unfinished { Wait::WholeCopy } else { Wait::RejoinGrace })
    }
}

fn of_replica(member: Member, compared: Compared) -> Verdict {
    match (member.mark, compared) {
        (Marked::Wrong, _) => Verdict::Resign,
        (Marked::No, Compared::Differs) if !mutant!("a difference not reported") => {
            Verdict::Report(CopyReport::Differs)
        }
        (Marked::Differs, Compared::Equal) => Verdict::Report(CopyReport::Equal),
        _ => member.wait_for_members().map_or(Verdict::Keep, Verdict::Wait),
    }
}

fn of_primary(member: Member, primary: Primary) -> Verdict {
    let is_unfinished = member.is_unfinished && !mutant!("an unfinished image serves");
    let is_in_grace =
        member.is_in_rejoin_grace && !mutant!("a restarted only member serves at once");

    // The ECS refuses to let a primary give way while no successor is running. A restarted primary
    // then waits for the successor only as long as for any lost copy.
    let waits_for_successor = primary.awaits_copy_ahead && (is_unfinished || is_in_grace);
    if must_give_way(member, primary)
        && (member.is_confirmed || !primary.was_refused || waits_for_successor)
    {
        return Verdict::GiveWay;
    }
    if member.is_confirmed {
        return on_tails(member, primary.tails).unwrap_or(Verdict::Serve);
    }
    if !primary.is_reconciled {
        return member.wait_for_members().map_or(Verdict::Keep, Verdict::Wait);
    }
    if primary.has_copies_to_check && !mutant!("absent copies not checked") {
        return Verdict::AskForChecks;
    }
    if let Some(verdict) = on_tails(member, primary.tails) {
        return verdict;
    }
    // An unverified primary can give way only after its comparison, which begins with its term. So
    // it must not wait for a copy that is ahead.
    let awaits_copy_ahead = primary.awaits_copy_ahead && !member.awaits_comparison();
    if is_unfinished && (primary.awaits_unchecked_copy || awaits_copy_ahead) {
        return Verdict::Wait(Wait::WholeCopy);
    }
    if is_in_grace && member.others == Others::None && primary.awaits_unchecked_copy {
        return Verdict::Wait(Wait::RejoinGrace);
    }
    Verdict::Serve
}

/// Returns a primary's answer to the copies that offer their tails, if any do.
///
/// A successor begins as the slot's only member. Most tails come from ordinary crashes, so a slot
/// that has other members does not give them up for a tail.
fn on_tails(member: Member, tails: Tails) -> Option<Verdict> {
    let knows_its_log = !member.is_unfinished && !member.is_unverified;
    match tails {
        Tails::None => None,
        Tails::Last if member.others == Others::None && knows_its_log => Some(Verdict::GiveWay),
        Tails::Last | Tails::Overtaken => Some(Verdict::Report(CopyReport::DeclinesTails)),
    }
}

/// Returns whether an operator has marked a primary wrong, or a copy without holes has all the
/// primary's writes and more.
fn must_give_way(member: Member, primary: Primary) -> bool {
    let is_covered = primary.against_rival.is_some_and(|position| {
        position != Position::Beyond || mutant!("a copy with new writes gives way")
    });
    // Until the primary has reconciled and compared with its members, it may be an old image that
    // lacks their newest writes.
    let knows_its_writes = (member.is_confirmed || primary.is_reconciled)
        && !member.awaits_comparison()
        || mutant!("a restarted primary gives way before it has met its members");
    member.mark == Marked::Wrong || is_covered && knows_its_writes
}

fn of_outsider(copy: Outsider) -> Verdict {
    let has_lost = copy.position == Position::Beyond
        || copy.is_replaced && !mutant!("a replaced copy dropped before it is set aside");
    match copy.mark {
        Marked::ToCheck => match report_on(copy) {
            CopyReport::Behind if copy.has_pending_beyond => of_copy_with_tail(copy),
            report => Verdict::Report(report),
        },
        Marked::Ahead | Marked::Differs => Verdict::Keep,
        Marked::Wrong if copy.contents == Contents::Nothing => Verdict::Report(CopyReport::Dropped),
        Marked::Wrong if copy.is_set_aside => Verdict::Drop,
        Marked::Wrong if mutant!("a wrong copy dropped before it is set aside") => Verdict::Drop,
        Marked::Wrong => Verdict::SetAside,
        Marked::No if has_lost && copy.contents != Contents::Nothing && !copy.is_set_aside => {
            Verdict::SetAside
        }
        Marked::No => Verdict::Release,
    }
}

/// Returns the verdict on a copy that has only pending records beyond the primary's log. Those
/// records were acknowledged if the primary's disk is an old image, and nothing on any disk shows
/// whether it is one.
fn of_copy_with_tail(copy: Outsider) -> Verdict {
    if !copy.is_set_aside && !mutant!("a tail overwritten before it is set aside") {
        return Verdict::SetAside;
    }
    let is_whole = !copy.has_holes && !copy.is_unverified;
    if is_whole && copy.may_offer_tail && !mutant!("a tail that never takes over") {
        Verdict::OfferTail
    } else {
        Verdict::Report(CopyReport::Behind)
    }
}

/// Returns how a marked copy compares with the log of the restarted primary.
fn report_on(copy: Outsider) -> CopyReport {
    // Commit points are stored late, so the last acknowledged writes are pending after a crash. But
    // so are writes that were never acknowledged, which the primary overwrites (R20). So pending
    // records put a copy ahead only if the primary's log is known to be old.
    let is_ahead = copy.position == Position::Beyond || copy.has_pending_beyond && copy.is_log_old;
    let may_fill_gap =
        copy.is_log_unproven && !copy.is_unverified && copy.contents == Contents::Committed;
    if is_ahead && !copy.has_holes && !copy.is_unverified {
        CopyReport::Ahead
    } else if is_ahead || may_fill_gap {
        CopyReport::AheadWithHoles
    } else {
        CopyReport::Behind
    }
}
