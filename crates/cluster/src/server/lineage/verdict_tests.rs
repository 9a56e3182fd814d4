//! Tests `verdict`, which decides what a server does with its copy of a slot. The tests enumerate
//! every combination of facts, and check the invariants that every verdict must keep.

use super::verdict::{
    Compared, Contents, Facts, Marked, Member, Others, Outsider, Position, Primary, Tails, Verdict,
    verdict,
};
use crate::message::{CopyReport, Wait};
use crate::mutants::Planted;

const POSITIONS: [Position; 3] = [Position::Before, Position::Equal, Position::Beyond];
const MARKS: [Marked; 5] =
    [Marked::No, Marked::ToCheck, Marked::Ahead, Marked::Differs, Marked::Wrong];

/// Decodes a mixed-radix number digit by digit, with one digit for each fact.
struct Digits(usize);

impl Digits {
    fn one_of<T: Copy, const N: usize>(&mut self, values: [T; N]) -> T {
        let value = values[self.0 % N];
        self.0 /= N;
        value
    }

    fn flag(&mut self) -> bool {
        self.one_of([false, true])
    }
}

/// Returns every value that `make` can build from digits. `make` must always read the same facts.
fn combinations<T>(make: fn(&mut Digits) -> T) -> impl Iterator<Item = T> {
    (0..).map_while(move |number| {
        let mut digits = Digits(number);
        let made = make(&mut digits);
        (digits.0 == 0).then_some(made)
    })
}

fn member(digits: &mut Digits) -> Member {
    Member {
        mark: digits.one_of(MARKS),
        is_confirmed: digits.flag(),
        is_unfinished: digits.flag(),
        is_unverified: digits.flag(),
        position: digits.one_of(POSITIONS),
        others: digits.one_of([Others::None, Others::Heard, Others::Missed, Others::Leaving]),
        has_met_member: digits.flag(),
        is_in_rejoin_grace: digits.flag(),
    }
}

fn primary(digits: &mut Digits) -> (Member, Primary) {
    let [before, equal, beyond] = POSITIONS.map(Some);
    let primary = Primary {
        is_reconciled: digits.flag(),
        has_copies_to_check: digits.flag(),
        awaits_unchecked_copy: digits.flag(),
        awaits_copy_ahead: digits.flag(),
        against_rival: digits.one_of([None, before, equal, beyond]),
        tails: digits.one_of([Tails::None, Tails::Last, Tails::Overtaken]),
        was_refused: digits.flag(),
    };
    (member(digits), primary)
}

fn replica(digits: &mut Digits) -> (Member, Compared) {
    (member(digits), digits.one_of([Compared::NotLately, Compared::Equal, Compared::Differs]))
}

fn outsider(digits: &mut Digits) -> Outsider {
    Outsider {
        mark: digits.one_of(MARKS),
        contents: digits.one_of([Contents::Nothing, Contents::Uncommitted, Contents::Committed]),
        has_holes: digits.flag(),
        is_unverified: digits.flag(),
        position: digits.one_of(POSITIONS),
        has_pending_beyond: digits.flag(),
        may_offer_tail: digits.flag(),
        is_log_old: digits.flag(),
        is_log_unproven: digits.flag(),
        is_replaced: digits.flag(),
        is_set_aside: digits.flag(),
    }
}

fn all_facts() -> impl Iterator<Item = Facts> {
    let primaries = combinations(primary).map(|(member, it)| Facts::Primary(member, it));
    let replicas = combinations(replica).map(|(member, it)| Facts::Replica(member, it));
    primaries.chain(replicas).chain(combinations(outsider).map(Facts::Outsider))
}

/// Asserts that a rule holds for all facts, and that each of the planted `defects` breaks it.
fn assert_always(holds: fn(Facts, Verdict) -> bool, defects: &[&'static str]) {
    let breach = || all_facts().find(|facts| !holds(*facts, verdict(*facts)));
    let found = breach();
    assert!(found.is_none(), "{found:?} gives {:?}", found.map(verdict));
    for defect in defects {
        let _planted = Planted::new(defect);
        assert!(breach().is_some(), "{defect:?} is not found");
    }
}

#[test]
fn every_combination_of_facts_is_tried() {
    let member_count = 5 * 3 * 4 * 32;
    assert_eq!(all_facts().count(), member_count * (4 * 3 * 32 + 3) + 5 * 3 * 3 * 256);
}

#[test]
fn a_copy_that_is_ahead_or_was_replaced_is_dropped_only_after_it_was_set_aside_r103() {
    assert_always(
        |facts, verdict| {
            let may_go = matches!(
                verdict,
                Verdict::Drop | Verdict::Release | Verdict::Report(CopyReport::Dropped)
            );
            let Facts::Outsider(copy) = facts else { return !may_go };
            let is_precious =
                copy.position == Position::Beyond || copy.is_replaced || copy.mark != Marked::No;
            // A copy that is ahead must never report `Behind`. The primary could then continue the
            // copy from a point that the primary never had.
            let is_denied =
                copy.position == Position::Beyond && verdict == Verdict::Report(CopyReport::Behind);
            let is_safe = copy.is_set_aside || copy.contents == Contents::Nothing;
            !is_denied && (!may_go || !is_precious || is_safe)
        },
        &[
            "a wrong copy dropped before it is set aside",
            "a replaced copy dropped before it is set aside",
        ],
    );
}

#[test]
fn a_tail_is_given_up_or_offered_only_after_it_was_set_aside_r180() {
    assert_always(
        |facts, verdict| match (facts, verdict) {
            (Facts::Outsider(copy), Verdict::OfferTail | Verdict::Report(CopyReport::Behind)) => {
                !copy.has_pending_beyond || copy.is_set_aside
            }
            _ => true,
        },
        &["a tail overwritten before it is set aside"],
    );
}

#[test]
fn only_a_wrong_replaced_or_ahead_copy_or_a_tail_is_set_aside_r103() {
    assert_always(
        |facts, verdict| match facts {
            Facts::Outsider(copy) if verdict == Verdict::SetAside => {
                let has_tail = copy.mark == Marked::ToCheck && copy.has_pending_beyond;
                copy.mark == Marked::Wrong
                    || copy.is_replaced
                    || copy.position == Position::Beyond
                    || has_tail
            }
            _ => verdict != Verdict::SetAside,
        },
        &[],
    );
}

#[test]
fn a_copy_with_known_holes_never_takes_over_without_an_operator_r101() {
    assert_always(
        |facts, verdict| match facts {
            // The ECS gives a slot only to a copy that has made one of these reports.
            Facts::Outsider(copy)
                if matches!(verdict, Verdict::Report(CopyReport::Ahead) | Verdict::OfferTail) =>
            {
                !copy.has_holes && !copy.is_unverified
            }
            // An unfinished primary serves only if each other copy has fewer records, or belongs to
            // a server that an operator has told to leave.
            Facts::Primary(member, primary)
                if verdict == Verdict::Serve && member.is_unfinished && !member.is_confirmed =>
            {
                let has_member = member.others != Others::None;
                // A comparison with another member fills the holes before a client sees the copy.
                let is_mended = member.is_unverified && has_member;
                let has_better_copy =
                    primary.awaits_copy_ahead || member.has_met_member && has_member;
                !primary.has_copies_to_check
                    && !primary.awaits_unchecked_copy
                    && (is_mended || !has_better_copy)
            }
            _ => true,
        },
        &[
            "an unfinished image serves",
            "an unfinished image is reconciled",
            "absent copies not checked",
        ],
    );
}

#[test]
fn a_primary_with_new_writes_gives_way_only_on_an_operator_s_command_r101() {
    assert_always(
        |facts, verdict| match facts {
            Facts::Primary(member, primary) if verdict == Verdict::GiveWay => {
                let has_no_new_write =
                    matches!(primary.against_rival, Some(Position::Before | Position::Equal))
                        || primary.tails == Tails::Last && member.others == Others::None;
                let knows_that = member.is_confirmed || primary.is_reconciled;
                member.mark == Marked::Wrong || has_no_new_write && knows_that
            }
            _ => verdict != Verdict::GiveWay,
        },
        &[
            "a copy with new writes gives way",
            "a restarted primary gives way before it has met its members",
        ],
    );
}

#[test]
fn every_waiting_copy_is_reported_in_the_status_r100() {
    assert_always(
        |facts, verdict| {
            let is_held_up = match (facts, verdict) {
                (_, Verdict::Wait(_) | Verdict::SetAside) => true,
                (Facts::Outsider(_), _) => false,
                // Giving way counts as a wait, because the ECS refuses it while the better copy's
                // server is away.
                (Facts::Primary(member, _), Verdict::GiveWay) => !member.is_confirmed,
                // A member may delay the removal of the other, silent members.
                (Facts::Primary(member, _) | Facts::Replica(member, _), _) => {
                    member.wait_for_members().is_some()
                }
            };
            // A reconciled primary must never be idle: if it neither serves nor waits, it must be
            // busy with its members or with the ECS.
            let is_idle = matches!((facts, verdict), (Facts::Primary(_, it), Verdict::Keep) if it.is_reconciled);
            facts.wait().is_some() == is_held_up && !is_idle
        },
        &[],
    );
}

#[test]
fn nobody_waits_for_servers_that_were_told_to_leave_r100() {
    assert_always(
        |facts, _| {
            let awaits_somebody = match facts {
                Facts::Primary(member, primary) => {
                    member.others == Others::Missed
                        || primary.awaits_unchecked_copy
                        || primary.awaits_copy_ahead
                }
                Facts::Replica(member, _) => member.others == Others::Missed,
                Facts::Outsider(_) => false,
            };
            awaits_somebody || !matches!(facts.wait(), Some(Wait::RejoinGrace | Wait::WholeCopy))
        },
        &[],
    );
}
