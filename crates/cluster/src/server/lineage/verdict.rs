//! Decides what a server does with its copy of a slot, from facts about the copy and the slot (R100
//! to R103, R180, R181). `mod.rs` explains the terms.
//!
//! All facts are booleans and small enums, so `verdict_tests` can go through every combination.
//! `docs/internals/lineage.md` has the rules as a table, in the order of this file.
//!
//! A copy counts as having *holes* if it is unfinished or unverified, if it has been a learner's
//! since its server's removal, or if it comes from a history that was replaced. A primary's *new
//! writes* include expiries, repairs and the ends of transactions. No server waits for a server
//! that was told to leave.
//!
//! Limits:
//!
//! * A disk image may have an unacknowledged write that all members have lost since. Only a
//!   comparison reveals that (R102).
//! * A disk image of an unfinished copy can be mistaken for a copy without holes. That happens if
//!   its server had finished the copy in the same epoch and was catching up again. It also happens
//!   if a full disk kept the first start from recording that the copy is unfinished.
//! * A learner looks unfinished if it is killed before it hears of its promotion, and before it has
//!   synced the first write of that epoch. Its records are kept, but if it is the only member it
//!   waits for an operator.
//! * A sole member with an unverified or incomplete copy waits for `cluster recover`, even if
//!   another copy is ahead.
//! * An unfinished and unverified primary may raise a false alarm.

use crate::message::{CopyReport, Wait};

/// Whether a log ends before, at or beyond a given lsn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Before,
    Equal,
    Beyond,
}

/// The copy's mark in the map, simplified for the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marked {
    /// The copy has no mark, or is only absent.
    No,
    /// The ECS waits for a report on the copy: the copy is unchecked, or was ahead before its
    /// server restarted.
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
    /// This member hears from at least one other member.
    Heard,
    /// All other members are silent, and at least one may return.
    Missed,
    /// All other members are silent, and an operator has told all of them to leave.
    Leaving,
}

/// The result of a replica's last comparison with its present primary (R102).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    NotLately,
    Equal,
    Differs,
}

/// Whether the tails that other copies offer to a primary are still the slot's last writes (R181).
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
    /// Whether the copy is known to come from a disk image that was taken in the middle of a
    /// transfer.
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
    /// Whether the map does not record the end of this primary's log yet. The lost copies are
    /// checked against that end.
    pub(super) has_copies_to_check: bool,
    /// Whether a copy is unchecked, and its server was not told to leave.
    pub(super) awaits_unchecked_copy: bool,
    /// Whether a copy is ahead, with or without holes, and its server was not told to leave.
    pub(super) awaits_copy_ahead: bool,
    /// How the primary's newest write compares with the point at which another copy diverged.
    /// `None` unless a copy without holes is ahead.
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
    /// Whether the tail may be offered: it has no vote or decision of a transaction, and the slot
    /// is not disputed.
    pub(super) may_offer_tail: bool,
    /// Whether the primary's log is known to be outdated. If this is a former member's verified
    /// copy, it is enough that another slot has shown that some primary's disk is an old image.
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
    /// The primary asks the ECS to record where its log ends, so that the lost copies can be
    /// checked against that end. This comes before serving, which would move the end.
    AskForChecks,
    /// The member lacks committed records. It resigns, and meanwhile neither accepts nor adopts
    /// records.
    Outdated,
    /// The replica resigns, because an operator has marked it wrong.
    Resign,
    /// The primary gives the slot to a server whose copy has another history.
    GiveWay,
    /// The server sends this report to the ECS, and keeps the copy as it is.
    Report(CopyReport),
    /// The server offers the copy's tail, and keeps the copy as it is.
    OfferTail,
    /// The server sets its files aside, and keeps the copy as it is until then.
    SetAside,
    /// The server drops the copy now.
    Drop,
    /// The copy needs no protection. A primary may continue or replace it, and the server may drop
    /// it as surplus.
    Release,
}

/// Returns what becomes of a copy.
pub(super) fn verdict(facts: Facts) -> Verdict {
    match facts {
        Facts::Primary(member, _) | Facts::Replica(member, _) if member.is_outdated() => {
            Verdict::Outdated
        }
        Facts::Primary(member, primary) => verdict_for_primary(member, primary),
        Facts::Replica(member, compared) => verdict_for_replica(member, compared),
        Facts::Outsider(outsider) => verdict_for_outsider(outsider),
    }
}

impl Facts {
    /// Returns what this copy waits for, if anything, for the cluster's status.
    pub(super) fn wait(self) -> Option<Wait> {
        match (verdict(self), self) {
            (Verdict::Wait(wait), _) => Some(wait),
            (Verdict::SetAside, _) => Some(Wait::SetAside),
            // Only an unconfirmed primary waits. A confirmed primary serves until a successor is
            // ready.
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

fn verdict_for_replica(member: Member, compared: Compared) -> Verdict {
    match (member.mark, compared) {
        (Marked::Wrong, _) => Verdict::Resign,
        (Marked::No, Compared::Differs) if !mutant!("a difference not reported") => {
            Verdict::Report(CopyReport::Differs)
        }
        (Marked::Differs, Compared::Equal) => Verdict::Report(CopyReport::Equal),
        _ => member.wait_for_members().map_or(Verdict::Keep, Verdict::Wait),
    }
}

fn verdict_for_primary(member: Member, primary: Primary) -> Verdict {
    let is_unfinished = member.is_unfinished && !mutant!("an unfinished image serves");
    let is_in_grace =
        member.is_in_rejoin_grace && !mutant!("a restarted only member serves at once");

    // The ECS refuses to let a primary give way while no successor is running. After such a
    // refusal, a restarted primary keeps asking only as long as it would wait for any lost copy.
    // Then it serves.
    let waits_for_successor = primary.awaits_copy_ahead && (is_unfinished || is_in_grace);
    if must_give_way(member, primary)
        && (member.is_confirmed || !primary.was_refused || waits_for_successor)
    {
        return Verdict::GiveWay;
    }
    if member.is_confirmed {
        return answer_to_tails(member, primary.tails).unwrap_or(Verdict::Serve);
    }
    if !primary.is_reconciled {
        return member.wait_for_members().map_or(Verdict::Keep, Verdict::Wait);
    }
    if primary.has_copies_to_check && !mutant!("absent copies not checked") {
        return Verdict::AskForChecks;
    }
    if let Some(verdict) = answer_to_tails(member, primary.tails) {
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
/// The primary gives way only if it is the slot's only member. A successor begins without replicas,
/// and most tails come from ordinary crashes, so a tail is not worth losing the other members.
fn answer_to_tails(member: Member, tails: Tails) -> Option<Verdict> {
    let knows_its_log = !member.is_unfinished && !member.is_unverified;
    match tails {
        Tails::None => None,
        Tails::Last if member.others == Others::None && knows_its_log => Some(Verdict::GiveWay),
        Tails::Last | Tails::Overtaken => Some(Verdict::Report(CopyReport::DeclinesTails)),
    }
}

/// Returns whether a primary must give way: either an operator has marked it wrong, or a copy
/// without holes has all the primary's writes and more.
fn must_give_way(member: Member, primary: Primary) -> bool {
    let is_covered = primary.against_rival.is_some_and(|position| {
        position != Position::Beyond || mutant!("a copy with new writes gives way")
    });
    // Until the primary has reconciled and compared with its members, it does not know all the
    // slot's writes: its own disk may be an old image.
    let knows_its_writes = (member.is_confirmed || primary.is_reconciled)
        && !member.awaits_comparison()
        || mutant!("a restarted primary gives way before it has met its members");
    member.mark == Marked::Wrong || is_covered && knows_its_writes
}

fn verdict_for_outsider(copy: Outsider) -> Verdict {
    let has_lost = copy.position == Position::Beyond
        || copy.is_replaced && !mutant!("a replaced copy dropped before it is set aside");
    match copy.mark {
        Marked::ToCheck => match report_on(copy) {
            CopyReport::Behind if copy.has_pending_beyond => verdict_for_tail(copy),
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

/// Returns the verdict on a copy whose records beyond the primary's log are all pending. Those
/// records were acknowledged if the primary's disk is an old image, and nothing on any disk shows
/// whether it is one. So the copy is always set aside first.
fn verdict_for_tail(copy: Outsider) -> Verdict {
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
    // writes that were never acknowledged are pending too, and the primary overwrites those (R20).
    // So pending records put a copy ahead only if the primary's log is known to be old.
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
