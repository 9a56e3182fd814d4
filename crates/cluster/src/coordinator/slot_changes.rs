//! All changes of a slot's members. Each is a function from the old slot to the new one.
//!
//! ```text
//!   nobody ──begin──▶ primary                       renew: the primary has restarted
//!   nobody ──name──▶ learner ──promote──▶ backup ──depose, hand over──▶ primary
//!            learner ──drop──▶ nobody     backup ──remove, take out──▶ nobody
//!            primary ──hand over──▶ backup          primary ──depose, take out──▶ nobody
//!            primary, the only member, ──take out──▶ former ──force──▶ primary
//!   members that are all lost ──recover──▶ former; the servers that have copies ──▶ primary and backups
//! ```
//!
//! A function returns `None` if the server may not request the change, or if nothing would change. Otherwise it returns the slot
//! with the next epoch. A new or restarted primary begins a new term (R19). A new primary was a member before (R17), except after
//! `begin`, `force`, `recover` and `mark_changes::give_way`. A learner can become primary only after `promote`.
//!
//! `former` has two uses. If the slot has no primary, `former` lists the last holders. If the slot
//! has a primary, it lists the servers that an operator abandoned when the slot was recovered.
//! Those servers may still have a copy that was never compared with the others, so they are not
//! admitted again.
//!
//! An epoch has 24 bits, because it is part of each lsn. Changes of learners could use up all
//! epochs. So such changes stop [`EPOCH_RESERVE`] epochs before the end, which leaves epochs for
//! restarts and failovers.

use crate::map::listed::Slot;
use crate::types::{Epoch, Incarnation, ServerId};

pub(super) type Life = (ServerId, Incarnation);

/// The last epoch that fits into an lsn.
const EPOCH_MAX: u32 = (1 << 24) - 1;

/// Epochs that changes of learners may not use: enough for one restart a minute for 45 days.
const EPOCH_RESERVE: u32 = 1 << 16;

/// Gives a new slot its first member. `above` is the newest epoch of existing records.
pub(super) fn begin(slot: &Slot, first: Life, above: Epoch) -> Option<Slot> {
    let from = Slot { epoch: above, ..slot.clone() };
    (slot.epoch == Epoch(0)).then(|| with_primary(raised(&from), first))
}

/// Replaces the primary with the replica `asker`, which accuses it.
pub(super) fn depose(slot: &Slot, asker: Life) -> Option<Slot> {
    slot.backups.contains(&asker.0).then(|| with_primary(raised(slot), asker))
}

/// Removes the replica `member`, which the primary accuses.
pub(super) fn remove(slot: &Slot, asker: Life, member: ServerId) -> Option<Slot> {
    let is_right = slot.primary == Some(asker) && slot.backups.contains(&member);
    is_right.then(|| without_backup(raised(slot), member))
}

/// Makes a learner with a complete copy a replica, at the primary's request.
pub(super) fn promote(slot: &Slot, asker: Life, learner: Life) -> Option<Slot> {
    let is_right = slot.primary == Some(asker) && slot.learner == Some(learner);
    is_right.then(|| {
        let mut next = raised(slot);
        next.learner = None;
        next.backups.push(learner.0);
        next
    })
}

/// Swaps the roles of the primary and the replica `to`, at the primary's request.
pub(super) fn hand_over(slot: &Slot, asker: Life, to: Life) -> Option<Slot> {
    let is_right = slot.primary == Some(asker) && slot.backups.contains(&to.0);
    is_right.then(|| {
        let mut next = with_primary(raised(slot), to);
        next.backups.push(asker.0);
        next
    })
}

/// Updates a slot after one of its holders has restarted with a complete copy.
pub(super) fn renew(slot: &Slot, life: Life) -> Option<Slot> {
    if slot.learner_id() == Some(life.0) {
        return drop_learner(slot);
    }
    (slot.primary_id() == Some(life.0)).then(|| with_primary(raised(slot), life))
}

/// Removes a server that has lost its data, whatever its role was. If it was the primary, the
/// replica `heir` replaces it.
pub(super) fn take_out(slot: &Slot, server: ServerId, heir: Option<Life>) -> Option<Slot> {
    if slot.learner_id() == Some(server) {
        return drop_learner(slot);
    }
    if slot.backups.contains(&server) {
        return Some(without_backup(raised(slot), server));
    }
    if slot.primary_id() != Some(server) {
        return None;
    }
    let next = raised(slot);
    Some(match heir {
        Some(heir) => {
            assert!(slot.backups.contains(&heir.0), "only a member may become primary");
            with_primary(next, heir)
        }
        None => {
            assert!(slot.backups.is_empty(), "a slot with a member left is not given up");
            let former = [server].into_iter().chain(slot.former.iter().copied()).collect();
            Slot { primary: None, learner: None, former, ..next }
        }
    })
}

/// Makes a server the slot's learner.
pub(super) fn name(slot: &Slot, learner: Life) -> Option<Slot> {
    let is_free = slot.primary.is_some() && !slot.is_holder(learner.0) && slot.learner.is_none();
    let has_epochs = slot.epoch.0 < EPOCH_MAX - EPOCH_RESERVE;
    (is_free && has_epochs).then(|| Slot { learner: Some(learner), ..raised(slot) })
}

/// Ends the learner's role.
pub(super) fn drop_learner(slot: &Slot) -> Option<Slot> {
    slot.learner.is_some().then(|| Slot { learner: None, ..raised(slot) })
}

/// Sets or clears the member that should be primary instead of the ring's first choice (R196).
pub(super) fn prefer(slot: &Slot, preferred: Option<ServerId>) -> Option<Slot> {
    let has_epochs = slot.epoch.0 < EPOCH_MAX - EPOCH_RESERVE;
    (slot.primary.is_some() && has_epochs).then(|| Slot { preferred, ..raised(slot) })
}

/// Makes a former member the primary, because an operator accepts its copy as complete.
pub(super) fn force(slot: &Slot, life: Life) -> Option<Slot> {
    let is_right = slot.primary.is_none() && slot.former.contains(&life.0);
    is_right.then(|| {
        let mut next = raised(slot);
        next.former.retain(|former| *former != life.0);
        with_primary(next, life)
    })
}

/// Abandons the holders that are absent. The new primary and `backups` have the surviving copies,
/// or begin empty. The new epoch is higher than `last`, the newest epoch that any copy has seen.
pub(super) fn recover(
    slot: &Slot,
    primary: Life,
    backups: Vec<ServerId>,
    last: Epoch,
) -> Option<Slot> {
    let epoch = slot.epoch.max(last);
    if slot.epoch == Epoch(0) || epoch.0 >= EPOCH_MAX - EPOCH_RESERVE {
        return None;
    }
    let is_member = |id: &ServerId| *id == primary.0 || backups.contains(id);
    let mut former: Vec<ServerId> = slot.holders().chain(slot.former.iter().copied()).collect();
    former.retain(|id| !is_member(id));
    former.sort_unstable();
    former.dedup();
    let next = Slot { epoch: epoch.next(), learner: None, former, backups, ..slot.clone() };
    Some(with_primary(next, primary))
}

pub(super) fn raised(slot: &Slot) -> Slot {
    assert!(slot.epoch.0 < EPOCH_MAX, "epochs are used up");
    Slot { epoch: slot.epoch.next(), ..slot.clone() }
}

/// Begins a term with a new primary. The old primary is no longer a member.
pub(super) fn with_primary(mut slot: Slot, primary: Life) -> Slot {
    slot.backups.retain(|backup| *backup != primary.0);
    Slot { primary: Some(primary), term: slot.epoch, ..slot }
}

fn without_backup(mut slot: Slot, backup: ServerId) -> Slot {
    slot.backups.retain(|other| *other != backup);
    slot
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Life = (ServerId(0xa), Incarnation(1));
    const B: Life = (ServerId(0xb), Incarnation(2));
    const C: Life = (ServerId(0xc), Incarnation(3));
    const D: Life = (ServerId(0xd), Incarnation(4));

    fn slot() -> Slot {
        Slot {
            epoch: Epoch(7),
            term: Epoch(5),
            primary: Some(A),
            backups: vec![B.0, C.0],
            learner: Some(D),
            ..Slot::default()
        }
    }

    /// Returns the result as text: epoch, term, primary with its incarnation, backups, learner.
    fn describe(slot: Option<Slot>) -> String {
        let Some(slot) = slot else { return "-".to_owned() };
        let life = |life: Option<Life>| life.map_or("-".into(), |(id, n)| format!("{:x}{n}", id.0));
        let backups: String = slot.backups.iter().map(|id| format!("{:x}", id.0)).collect();
        let (primary, learner) = (life(slot.primary), life(slot.learner));
        format!("{}/{} {primary} {backups} {learner}", slot.epoch, slot.term)
    }

    #[test]
    fn each_change_of_members_is_made_only_for_the_server_that_may_request_it() {
        let s = slot();
        let old = (A.0, Incarnation(0));
        let none = Slot { primary: None, former: vec![C.0], ..Slot::default() };
        for (found, expected) in [
            (depose(&s, B), "8/8 b2 c d4"),
            (depose(&s, A), "-"),
            (depose(&s, D), "-"),
            (remove(&s, A, C.0), "8/5 a1 b d4"),
            (remove(&s, B, C.0), "-"),
            (remove(&s, old, C.0), "-"),
            (remove(&s, A, D.0), "-"),
            (remove(&s, A, A.0), "-"),
            (promote(&s, A, D), "8/5 a1 bcd -"),
            (promote(&s, B, D), "-"),
            (promote(&s, old, D), "-"),
            (promote(&s, A, (D.0, Incarnation(5))), "-"),
            (promote(&s, A, B), "-"),
            (hand_over(&s, A, C), "8/8 c3 ba d4"),
            (hand_over(&s, old, C), "-"),
            (hand_over(&s, A, D), "-"),
            (hand_over(&s, A, A), "-"),
            (renew(&s, (A.0, Incarnation(9))), "8/8 a9 bc d4"),
            (renew(&s, (B.0, Incarnation(9))), "-"),
            (renew(&s, (D.0, Incarnation(9))), "8/5 a1 bc -"),
            (take_out(&s, A.0, Some(C)), "8/8 c3 b d4"),
            (take_out(&s, B.0, None), "8/5 a1 c d4"),
            (take_out(&s, D.0, None), "8/5 a1 bc -"),
            (take_out(&s, ServerId(1), None), "-"),
            (name(&s, (ServerId(1), Incarnation(1))), "-"),
            (drop_learner(&s), "8/5 a1 bc -"),
            (begin(&s, A, Epoch(0)), "-"),
            (begin(&Slot::default(), A, Epoch(0)), "1/1 a1  -"),
            (begin(&Slot::default(), A, Epoch(8)), "9/9 a1  -"),
            (force(&s, A), "-"),
            (force(&none, A), "-"),
            (force(&none, C), "1/1 c3  -"),
            (recover(&s, D, vec![ServerId(0xe)], Epoch(3)), "8/8 d4 e -"),
            (recover(&s, D, vec![], Epoch(40)), "41/41 d4  -"),
            (recover(&Slot::default(), D, vec![], Epoch(0)), "-"),
        ] {
            assert_eq!(describe(found), expected);
        }
    }

    #[test]
    fn a_slot_that_loses_its_only_member_lists_it_as_a_former_holder() {
        let s = Slot { backups: Vec::new(), ..slot() };
        let left = take_out(&s, A.0, None).unwrap();
        assert_eq!((left.primary, left.learner, &left.former), (None, None, &vec![A.0]));
        assert_eq!(describe(Some(left)), "8/5 -  -");
    }

    #[test]
    fn an_abandoned_server_stays_listed_until_an_operator_accepts_its_copy() {
        let recovered = recover(&slot(), D, vec![C.0], Epoch(0)).unwrap();
        assert_eq!(recovered.former, [A.0, B.0], "C is a member, D the primary");
        let left = take_out(&Slot { backups: vec![], ..recovered }, D.0, None).unwrap();
        assert_eq!(left.former, [D.0, A.0, B.0]);
        assert_eq!(force(&left, D).unwrap().former, [A.0, B.0]);
    }

    #[test]
    fn no_learner_is_assigned_once_only_the_reserved_epochs_are_left() {
        let at = |epoch| Slot { epoch: Epoch(epoch), learner: None, ..slot() };
        assert!(name(&at(EPOCH_MAX - EPOCH_RESERVE - 1), D).is_some());
        assert!(name(&at(EPOCH_MAX - EPOCH_RESERVE), D).is_none());
        assert!(depose(&at(EPOCH_MAX - EPOCH_RESERVE), B).is_some());
    }
}
