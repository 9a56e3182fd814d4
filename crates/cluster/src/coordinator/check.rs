//! Checks the invariants of the map. The ECS checks each decision when it makes it, and again when
//! it reads it from the log.
//!
//! A new decision that breaks an invariant is a bug, and stops the process before any server learns
//! of it. A logged decision that breaks one cannot have been written by the ECS, and is reported as
//! an error.

use std::collections::BTreeSet;

use crate::map::listed::Slot;
use crate::map::marks::Mark;
use crate::map::{Delta, Map};
use crate::types::{Epoch, SlotId};

/// Returns the first invariant that applying `delta` to `map` would break.
pub(super) fn broken_rule(map: &Map, delta: &Delta) -> Option<&'static str> {
    let after_servers = |id| {
        let changed = delta.servers.iter().find(|(changed, _)| *changed == id);
        changed.map(|(_, server)| server).or_else(|| map.known_servers().get(&id))
    };
    for (id, server) in &delta.servers {
        let before = map.known_servers().get(id).map_or_else(Default::default, |s| s.incarnation);
        if server.changed != delta.to || server.incarnation < before {
            return Some(
                "a server's incarnation never falls, and its entry names the version that changed it",
            );
        }
    }
    for (id, slot) in &delta.slots {
        if slot.changed != delta.to {
            return Some("a slot names the version that changed it");
        }
        let lives = slot.primary.iter().chain(&slot.learner);
        let is_current = |(id, life)| after_servers(id).is_some_and(|s| s.incarnation == life);
        if !slot.holders().all(|holder| after_servers(holder).is_some())
            || !lives.copied().all(is_current)
        {
            return Some(
                "members are registered, primary and learner with their newest incarnation",
            );
        }
        if let Some(rule) = broken_by_slot(map, *id, slot) {
            return Some(rule);
        }
    }
    None
}

fn broken_by_slot(map: &Map, id: SlotId, slot: &Slot) -> Option<&'static str> {
    let before = map.slot(id);
    let holders = slot.holders().collect::<BTreeSet<_>>();
    if holders.len() != slot.holders().count() {
        return Some("a server has only one role in a slot");
    }
    let is_recovered = is_recovered(before, slot);
    // An epoch may jump in a recovery, and when a slot begins with data that its first server
    // already has. The slot's epoch must be higher than that data's, because the highest lsn wins
    // (R1).
    let may_leap = is_recovered || before.epoch == Epoch(0);
    if slot.epoch != before.epoch.next() && !(may_leap && slot.epoch > before.epoch) {
        return Some("a slot's epoch rises by one with each change");
    }
    if slot.primary.is_none() && !holders.is_empty() {
        return Some("a slot without a primary has no other members");
    }
    let is_new = slot.primary.is_some() && slot.primary != before.primary;
    if slot.term != if is_new { slot.epoch } else { before.term } {
        return Some("only a new or restarted primary begins a term (R19)");
    }
    let was_member =
        |id| before.is_member(id) || before.former.contains(&id) || before.epoch == Epoch(0);
    let was_other_side = |id| before.marks.of(id).is_some_and(Mark::may_take_over);
    if !slot.primary_id().is_none_or(|id| was_member(id) || was_other_side(id)) && !is_recovered {
        return Some("a primary was a member before (R17)");
    }
    None
}

/// Returns whether an operator recovered the slot: each earlier holder is still a member, or is listed in `former`.
fn is_recovered(before: &Slot, slot: &Slot) -> bool {
    let is_given_up = |id| slot.former.contains(&id);
    let is_kept = |id| slot.is_member(id) || is_given_up(id);
    before.epoch > Epoch(0)
        && before.primary_id().is_none_or(is_given_up)
        && before.holders().chain(before.former.iter().copied()).all(is_kept)
}
