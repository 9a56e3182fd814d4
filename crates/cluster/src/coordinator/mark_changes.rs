//! Changes a slot's [marks](crate::Marks), which record the state of copies that are absent or may
//! have diverged. `map/marks.rs` explains checks, tails and disputes.
//!
//! As with changes of members, each change is a function from the old slot to the new one. It
//! returns `None` if the server may not request the change.
//!
//! | function | requested by | what happens |
//! |---|---|---|
//! | `follow` | every change of a slot | a removed member is marked absent, and other marks follow the members |
//! | `note_loss` | every new term | the epoch is noted if committed records may be lost (R133) |
//! | `forget_absent` | a serving primary, also by a change of members | a slot with all its copies no longer needs the absent ones |
//! | `ask_for_checks` | a restarted primary | absent copies are to be checked against the end of its log (R101) |
//! | `doubt_report` | a server, by a restart | its report that it is ahead, or has a tail, counts only when it is repeated |
//! | `report` | a server, about its own copy | the result of a check, of a comparison, or of dropping a wrong copy |
//! | `decline_tails` | a primary that keeps the slot | the copies that offer their tails are marked absent again (R181) |
//! | `give_way` | a primary whose history is old or wrong | a server with the other history becomes primary |
//! | `condemn` | an operator | a copy is marked wrong (R103) |
//!
//! A slot keeps the marks of its disputed copies, and the six newest of its other marks.

use std::cmp::Reverse;

use super::slot_changes::{Life, raised, with_primary};
use crate::map::Map;
use crate::map::listed::Slot;
use crate::map::marks::{CopyState, LogEnd, Mark};
use crate::message::CopyReport;
use crate::types::{Epoch, ServerId, SlotId};

/// The most undisputed marks that a slot keeps. Without a limit, the marks of servers that never
/// come back would pile up forever. With this many, the largest map still fits into a message.
const UNDISPUTED_COUNT_MAX: usize = 6;

/// Makes the marks of `next` agree with its members, which have changed since `before`.
pub(super) fn follow(before: &Slot, next: &mut Slot) {
    // Mark the former members' copies, unless this change replaces the slot's history. Their copies
    // are not worth marking then.
    if next.marks.replaced_in == before.marks.replaced_in {
        change_sides(before, next);
        for server in before.members() {
            if next.marks.of(server).is_none() {
                next.marks.set(server, CopyState::Absent);
            }
        }
        mark_foreign(before, next);
    }

    let members: Vec<ServerId> = next.members().collect();
    let is_disputed = next.marks.is_disputed();
    let primary = next.primary_id();
    let former = &next.former;
    next.marks.copies.retain(|mark| {
        let is_member = members.contains(&mark.server);
        match mark.state {
            _ if former.contains(&mark.server) => false,
            CopyState::Absent | CopyState::Unchecked | CopyState::Ahead => !is_member,
            CopyState::Differs => true,
            // A primary loses the mark `Wrong` once all other copies agree with it, because no copy
            // is left that could take over.
            CopyState::Wrong => is_disputed || primary != Some(mark.server),
        }
    });
    forget_oldest(next);

    // Only an unchecked copy may offer a tail. In a dispute the offer is cleared, so that the copy
    // is checked again and may turn out to be ahead.
    for mark in &mut next.marks.copies {
        if is_disputed || mark.state != CopyState::Unchecked {
            mark.tail_in = Epoch(0);
        }
    }

    if next.learner_id().is_some_and(|learner| !next.marks.allows_learner(learner)) {
        next.learner = None;
    }
    let learner = next.learner_id();
    let mark = next.marks.copies.iter_mut().find(|mark| Some(mark.server) == learner);
    if let Some(mark) = mark.filter(|mark| mark.is_whole()) {
        mark.learned_in = next.term;
    }
}

/// Records the epoch of a new term that may lack committed records (R133). `is_unvouched` means
/// that no member's copy is known to be the copy that served last.
pub(super) fn note_loss(before: &Slot, next: &mut Slot, is_unvouched: bool) {
    let has_given_way = next.marks.replaced_in > before.marks.replaced_in;
    let is_other_side =
        next.primary_id().filter(|id| before.primary_id() != Some(*id)).is_some_and(|id| {
            matches!(before.marks.state_of(id), Some(CopyState::Differs | CopyState::Wrong))
        });
    if is_unvouched || has_given_way || is_other_side {
        next.marks.lost_in = next.epoch;
    }
}

/// Marks the copies of removed members as having holes, if another copy is ahead. Whatever else
/// such a copy has, it lacks the writes of the copy that is ahead.
fn mark_foreign(before: &Slot, next: &mut Slot) {
    if !before.marks.has_two_histories() || mutant!("a member of a disputed slot stays whole") {
        return;
    }
    for mark in next.marks.copies.iter_mut().filter(|mark| before.is_member(mark.server)) {
        if mark.state == CopyState::Absent {
            mark.learned_in = next.epoch;
        }
    }
}

/// Removes the marks of the absent copies that a slot no longer needs. The slot's primary must be
/// serving: until then, all members may have been restored from old disk images.
pub(super) fn forget_absent(map: &Map, id: SlotId, slot: &mut Slot) {
    let is_needed = |mark: &&Mark| !map.is_needless(id, slot, mark);
    slot.marks.copies = slot.marks.copies.iter().filter(is_needed).copied().collect();
}

/// Inverts the `Differs` marks if a differing member becomes the primary. A mark is relative to the
/// primary, so the copies that agreed with the old primary are now the ones that differ.
fn change_sides(before: &Slot, next: &mut Slot) {
    let Some(primary) = next.primary_id() else { return };
    if next.marks.state_of(primary) != Some(CopyState::Differs) {
        return;
    }
    let marked = before.marks.copies.iter().map(|mark| mark.server);
    for server in before.members().chain(marked) {
        let is_old_side = matches!(next.marks.state_of(server), None | Some(CopyState::Absent));
        if is_old_side && !mutant!("a failover ends a dispute") {
            next.marks.set(server, CopyState::Differs);
        }
    }
    next.marks.remove(primary);
}

fn forget_oldest(slot: &mut Slot) {
    let copies = &mut slot.marks.copies;
    let undisputed_count = copies.iter().filter(|mark| !mark.is_dispute()).count();
    for _ in UNDISPUTED_COUNT_MAX..undisputed_count {
        if let Some(index) = copies.iter().position(|mark| !mark.is_dispute()) {
            copies.remove(index);
        }
    }
}

/// Records where a restarted primary's log ends, and marks the absent copies for a check against
/// that end. The primary requests this before it serves.
pub(super) fn ask_for_checks(slot: &Slot, asker: Life, log_end: LogEnd) -> Option<Slot> {
    if slot.primary != Some(asker) || !slot.has_copies_to_check(log_end) {
        return None;
    }
    let mut next = raised(slot);
    for mark in next.marks.copies.iter_mut().filter(|mark| mark.needs_check(slot.term, log_end)) {
        // Keep the lowest end: an earlier primary's log may have ended sooner.
        if mark.state == CopyState::Absent || log_end.lsn < mark.log_end {
            mark.log_end = log_end.lsn;
            mark.log_term = slot.term;
        }
        if mark.state == CopyState::Absent {
            mark.state = CopyState::Unchecked;
            mark.is_log_unproven = false;
        }
        mark.is_log_unproven |= log_end.is_unproven;
        mark.checked_in = slot.term;
        mark.tail_in = Epoch(0);
        // Forget a learner's role in this term. This primary has not sent anything to a learner
        // yet, so the role has left no holes in the copy.
        if mark.learned_in == slot.term {
            mark.learned_in = Epoch(0);
        }
    }
    // Record a possible loss of committed records. The slot continues without one of its copies,
    // and all its members may have been restored from old disk images (R133).
    if !mutant!("a chain that goes on with an unconfirmed only member") {
        next.marks.lost_in = next.epoch;
    }
    Some(next)
}

/// Invalidates a restarted server's report that its copy is ahead or has a tail. The report counts
/// again only when the server repeats it.
pub(super) fn doubt_report(slot: &Slot, server: ServerId) -> Option<Slot> {
    let mark = slot.marks.of(server)?;
    let is_rival = mark.state == CopyState::Ahead && mark.is_whole() && !mark.is_report_old;
    if !is_rival && !mark.offers_tail() {
        return None;
    }
    let mut next = raised(slot);
    let mark = next.marks.copies.iter_mut().find(|mark| mark.server == server)?;
    mark.is_report_old = is_rival && !mutant!("a copy is still ahead after a restart");
    mark.tail_in = Epoch(0);
    Some(next)
}

/// Declines all offered tails. The primary keeps the slot, so the copies that offered them may
/// catch up with the primary.
pub(super) fn decline_tails(slot: &Slot, asker: ServerId) -> Option<Slot> {
    if slot.primary_id() != Some(asker) || !slot.marks.copies.iter().any(Mark::offers_tail) {
        return None;
    }
    let mut next = raised(slot);
    for mark in next.marks.copies.iter_mut().filter(|mark| mark.offers_tail()) {
        mark.state = CopyState::Absent;
    }
    Some(next)
}

/// Applies a server's report on its own copy.
pub(super) fn report(slot: &Slot, server: ServerId, report: CopyReport) -> Option<Slot> {
    let is_replica = slot.backups.contains(&server);
    let mut next = raised(slot);
    let marks = &mut next.marks;
    match (slot.marks.state_of(server), report) {
        (Some(CopyState::Unchecked), CopyReport::Behind) => marks.set(server, CopyState::Absent),
        (Some(CopyState::Unchecked), CopyReport::Tail(epoch)) if epoch <= slot.epoch => {
            let mark = marks.copies.iter_mut().find(|it| it.server == server && it.is_whole())?;
            mark.tail_in = epoch;
        }
        (_, CopyReport::DeclinesTails) => return decline_tails(slot, server),
        // `Behind` gets here only if the copy was ahead before a restart. The copy has then lost
        // writes that no other copy has. It stays marked as ahead, so that an operator learns of
        // that.
        (_, CopyReport::Ahead | CopyReport::AheadWithHoles | CopyReport::Behind) => {
            let mark =
                marks.copies.iter_mut().find(|it| it.server == server && it.awaits_report())?;
            mark.state = CopyState::Ahead;
            mark.is_report_old = false;
            if report != CopyReport::Ahead {
                // Mark the copy as having holes, with the new epoch. The old epoch may equal the
                // primary's term, and `ask_for_checks` resets a `learned_in` that equals the term.
                let is_kept = !mutant!("a new check forgets a copy's holes");
                mark.learned_in = if is_kept { next.epoch } else { slot.epoch };
            }
        }
        (None, CopyReport::Differs) if is_replica => marks.set(server, CopyState::Differs),
        (Some(CopyState::Differs), CopyReport::Equal) if is_replica => marks.remove(server),
        (Some(CopyState::Wrong), CopyReport::Dropped) if !slot.is_member(server) => {
            marks.remove(server);
        }
        _ => return None,
    }
    // The first copy that is ahead shows that the primary is outdated. The other copies' pending
    // records may then be acknowledged writes, so those copies must be checked again (R101).
    if marks.has_two_histories() && !slot.marks.has_two_histories() {
        let was_checked = |mark: &&mut Mark| {
            mark.state == CopyState::Absent
                && mark.checked_in > Epoch(0)
                && (mark.is_whole() || !mutant!("a former learner is not checked again"))
        };
        for mark in marks.copies.iter_mut().filter(was_checked) {
            mark.state = CopyState::Unchecked;
        }
    }
    Some(next)
}

/// Returns the servers that may take over a slot from its primary, the best first. If an operator
/// has marked the primary wrong, any copy that is ahead or differs qualifies. Otherwise a copy must
/// offer its tail, or have no holes and be ahead of the earliest checked log end.
pub(super) fn successors(slot: &Slot) -> Vec<ServerId> {
    let is_wrong =
        slot.primary_id().and_then(|id| slot.marks.state_of(id)) == Some(CopyState::Wrong);
    // Only the copies that diverged first qualify. A copy that diverged at a later point shares
    // part of the history that is being replaced.
    let rivals =
        slot.marks.copies.iter().filter(|it| it.state == CopyState::Ahead && it.is_whole());
    let earliest = rivals.map(|mark| mark.log_end).min();
    let is_first = |mark: &Mark| {
        Some(mark.log_end) == earliest || mutant!("a copy that has parted later takes over")
    };
    let is_fit = |mark: &&Mark| match mark.state {
        CopyState::Ahead => is_wrong || mark.is_whole() && !mark.is_report_old && is_first(mark),
        CopyState::Differs => is_wrong,
        CopyState::Unchecked => mark.offers_tail(),
        CopyState::Absent | CopyState::Wrong => false,
    };
    let mut fit: Vec<&Mark> = slot.marks.copies.iter().filter(is_fit).collect();
    fit.sort_by_key(|mark| (Reverse((slot.is_member(mark.server), mark.is_whole())), mark.log_end));
    fit.into_iter().map(|mark| mark.server).collect()
}

/// Transfers the slot from its primary to one of its [`successors`]. All copies that agreed with
/// the old primary are replaced.
pub(super) fn give_way(slot: &Slot, asker: Life, successor: Life) -> Option<Slot> {
    if slot.primary != Some(asker) {
        return None;
    }
    let mut next = with_primary(Slot { learner: None, ..raised(slot) }, successor);
    next.marks.replaced_in = next.epoch;
    next.marks.was_replaced_by_tail = slot.marks.of(successor.0).is_some_and(Mark::offers_tail);
    next.marks.remove(successor.0);
    next.marks.copies.retain(|mark| mark.state != CopyState::Absent);
    let has_more = |mark: &&Mark| mark.state == CopyState::Ahead || mark.offers_tail();
    if let Some(ahead) = slot.marks.of(successor.0).filter(has_more) {
        // Drop the marks of copies that belong to the replaced history, so that they cannot bring
        // it back. These are the replicas that differ, and the members that were removed after that
        // history's first write.
        next.marks.copies.retain(|mark| match mark.state {
            CopyState::Differs => false,
            CopyState::Unchecked => mark.log_end <= ahead.log_end,
            _ => true,
        });
        // Mark the copies with the successor's history as absent, so that the successor checks them
        // again: they may have more of that history. Two kinds of copies keep their marks, because
        // the successor's log says nothing about them: a copy that diverged at an earlier point,
        // and, if the successor's log has holes, another copy that is ahead.
        let is_checked_anew = |mark: &&mut Mark| {
            let is_covered = mark.log_end >= ahead.log_end
                && (ahead.is_whole() || mark.state != CopyState::Ahead);
            mark.state != CopyState::Wrong && (is_covered || mutant!("an earlier point forgotten"))
        };
        for mark in next.marks.copies.iter_mut().filter(is_checked_anew) {
            // A copy that diverged at a later point has writes of the replaced history, and lacks
            // the successor's writes. Mark it as having holes, so that it is kept, but takes over
            // only on an operator's command.
            let is_foreign = mark.state == CopyState::Ahead && mark.log_end > ahead.log_end;
            if is_foreign && !mutant!("a copy that was ahead of the replaced history takes over") {
                mark.learned_in = slot.epoch;
            }
            mark.state = CopyState::Absent;
        }
    }
    let is_discarded = slot.marks.state_of(asker.0) == Some(CopyState::Wrong);
    if !is_discarded {
        mark_replaced(slot, &mut next);
    }
    next.backups.retain(|id| next.marks.state_of(*id) == Some(CopyState::Differs));
    Some(next)
}

/// Marks all copies of the replaced history for a check by the successor. This applies unless an
/// operator has discarded that history.
///
/// The check is needed because the old primary may have been restored from a disk image, and so may
/// not have known of these copies' writes. The copies lack the successor's writes, so they count as
/// having holes.
fn mark_replaced(before: &Slot, next: &mut Slot) {
    let marked = before.marks.copies.iter().map(|mark| mark.server);
    for server in before.members().chain(marked) {
        let is_forgotten = next.marks.of(server).is_none() && next.primary_id() != Some(server);
        if is_forgotten && !mutant!("a primary that gave way not checked") {
            let absent = Mark::new(server, CopyState::Absent);
            next.marks.copies.push(Mark { learned_in: before.epoch, ..absent });
        }
    }
}

/// Marks a server's copy as wrong on an operator's command, if the copy is one side of a dispute.
pub(super) fn condemn(slot: &Slot, server: ServerId) -> Option<Slot> {
    let is_side = match slot.marks.of(server) {
        Some(mark) => mark.is_dispute(),
        None => slot.primary_id() == Some(server) && slot.marks.is_disputed(),
    };
    if !is_side {
        return None;
    }
    let mut next = raised(slot);
    next.marks.set(server, CopyState::Wrong);
    Some(next)
}
