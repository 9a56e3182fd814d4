//! Disaster recovery: on an operator's command, gives new members to slots whose members are all
//! lost.
//!
//! The ECS never does this by itself (R17: a new primary must have been a member), because an absent server may come back with
//! every acknowledged write. An operator names the lost servers, and every other server reports what is on its disk ([`SlotCopy`]).
//!
//! | a slot whose members are all lost | what happens |
//! |---|---|
//! | some servers have a copy | they become its members. The one with the most complete copy is primary, and takes what it lacks from the others (R18) |
//! | no server has a copy | it begins empty, with the members that the ring asks for |
//!
//! The new epoch is higher than any epoch that a copy has seen. The whole recovery is one decision.
//! It is refused if
//!
//! * a server is absent and was not named as lost, because its copy may be complete;
//! * a connected server has not reported its copies;
//! * a server that was named as lost is connected.
//!
//! **A slot that waits** for a lost server (R114) keeps its members. The lost server is told to leave, which ends the wait. If
//! it comes back, its copy is checked like any other (R101).
//!
//! **If a lost server comes back** to a slot that was given new members, it is rejected, because it
//! would lose its data if it became a learner. Its folder is not changed. Each recovered slot lists
//! the abandoned servers in `former`.
//!
//! **While copies are merged**, no member is removed for being silent, because it may have records
//! that the others lack. This lasts for [`Settings::rejoin_grace`](super::Settings).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::departures::two_copies;
use super::draft::Draft;
use super::event::{Action, Answer, ConnectionId, SurvivingCopies};
use super::slot_changes;
use crate::map::json_ids;
use crate::map::listed::{Slot, Standing};
use crate::message::FromEcs;
use crate::slot_copies::SlotCopy;
use crate::types::{Epoch, Lsn, ServerId, SlotId, Time};

/// The system key that stores the settings (R116).
const SETTINGS_KEY: &[u8] = b"e";

/// A preview of what a recovery would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Identifies this outcome, so that the operator can confirm exactly this recovery.
    pub number: String,
    /// Why the recovery cannot be executed now, if it cannot.
    pub refusal: Option<String>,
    /// How many slots have lost all their members, or wait for absent servers.
    pub slots: usize,
    /// Absent servers that were not named as lost, each with how many of the affected slots it
    /// held.
    pub away: Vec<Holder>,
    /// Servers that were named as lost, each with how many of the affected slots it held.
    pub lost: Vec<Holder>,
    /// Servers that have copies of the affected slots.
    pub found: Vec<Holder>,
    /// Slots that begin empty, as ranges (first, last).
    pub empty: Vec<(u16, u16)>,
    /// The last reported bytes of the slots that begin empty.
    pub empty_bytes: u64,
    /// Slots that are recovered from a copy which may lack writes, as ranges.
    pub partial: Vec<(u16, u16)>,
    /// The slot that stores the settings of all applications. `None` from an ECS of version 0.1.15.
    #[serde(default)]
    pub settings_slot: Option<u16>,
}

/// A server, and its part in the slots that have lost all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// The server's address.
    pub address: String,
    /// How many of the affected slots the server held or has a copy of.
    pub slots: usize,
    /// The stored bytes of those slots, where known.
    pub bytes: u64,
}

struct RecoveryPlan<'a> {
    draft: Draft<'a>,
    empty: Vec<SlotId>,
    partial: Vec<SlotId>,
    number: String,
}

/// The remaining copies of a slot.
#[derive(Default)]
struct Found {
    /// The newest epoch that any copy has seen.
    epoch: Epoch,
    /// The copies that can be merged. The server with the first copy becomes primary.
    copies: Vec<(ServerId, SlotCopy)>,
}

impl Coordinator {
    /// Returns the connected servers with their addresses. The host asks them for their copies.
    #[must_use]
    pub fn witnesses(&self, now: Time) -> Vec<(ServerId, String)> {
        let seen = self.map.known_servers().iter().filter(|(id, _)| self.is_seen(now, **id));
        seen.map(|(id, server)| (*id, server.address.clone())).collect()
    }

    /// Returns how many slots once had members, and now have no connected member or only one that
    /// waits.
    #[must_use]
    pub fn unserved_count(&self, now: Time) -> usize {
        self.dead_slots(now).len() + self.waiting_slots(now).len()
    }

    /// Returns what a recovery from these copies would do.
    #[must_use]
    pub fn recovery(&self, now: Time, surviving: &SurvivingCopies) -> Recovery {
        let dead = self.dead_slots(now);
        let unserved = [dead.clone(), self.waiting_slots(now)].concat();
        let held = |id: ServerId| {
            let has_copy = |slot: &Slot| held_by(slot, id) || slot.marks.is_in_doubt(id);
            unserved.iter().filter(|(_, slot)| has_copy(slot)).count()
        };
        let holder = |id: ServerId, (slots, bytes): (usize, u64)| {
            let address = self.map.known_servers().get(&id).map(|server| server.address.clone());
            Holder { server: id, address: address.unwrap_or_default(), slots, bytes }
        };
        let settings_token = record_names::token_of(&record_names::of_key(
            record_names::SYSTEM_DATABASE,
            SETTINGS_KEY,
        ));
        let mut recovery = Recovery {
            settings_slot: Some(self.map.ring().slot_of(settings_token).index()),
            slots: unserved.len(),
            away: self.missing(now, surviving).map(|id| holder(id, (held(id), 0))).collect(),
            lost: surviving.lost.iter().map(|id| holder(*id, (held(*id), 0))).collect(),
            found: found_by(&unserved, surviving).map(|(id, sum)| holder(id, sum)).collect(),
            ..Recovery::default()
        };
        match self.plan_recovery(now, surviving, &dead) {
            Ok(plan) => {
                let loads = self.ring_planner.loads();
                let load = |slot: &SlotId| loads.get(usize::from(slot.index())).copied();
                recovery.empty_bytes = plan.empty.iter().filter_map(load).sum();
                recovery.empty = runs(&plan.empty);
                recovery.partial = runs(&plan.partial);
                recovery.number = plan.number;
            }
            Err(why) => recovery.refusal = Some(why),
        }
        recovery
    }

    /// Executes a recovery, if its outcome still matches `number`.
    pub(super) fn recover(
        &mut self,
        now: Time,
        surviving: &SurvivingCopies,
        number: &str,
        actions: &mut Vec<Action>,
    ) -> Answer {
        let dead = self.dead_slots(now);
        if self.unserved_count(now) == 0 {
            return Answer::Already;
        }
        let plan = self.plan_recovery(now, surviving, &dead).ok();
        let Some(plan) = plan.filter(|plan| plan.number == number) else {
            return Answer::NotNow;
        };
        let lost: String = surviving.lost.iter().map(|id| format!(" {id}")).collect();
        let entry = plan.draft.finish(&format!("operator: recover without{lost}"));
        self.recovered_at = dead.iter().map(|(slot, _)| (*slot, now)).collect();
        if !mutant!("a chain that goes on after a forced recovery") {
            self.recovered_at.keys().for_each(|slot| self.unvouched.insert(*slot));
        }
        self.commit(now, entry, actions);
        Answer::Done
    }

    /// Returns the slots that had members and have no connected member left.
    fn dead_slots(&self, now: Time) -> Vec<(SlotId, &Slot)> {
        let is_dead = |slot: &Slot| {
            slot.epoch > Epoch(0) && !slot.members().any(|member| self.is_seen(now, member))
        };
        self.map.slots().filter(|(_, slot)| is_dead(slot)).collect()
    }

    /// Returns the slots that are not served because a connected member waits.
    fn waiting_slots(&self, now: Time) -> Vec<(SlotId, &Slot)> {
        self.map.slots().filter(|(id, _)| self.is_waiting(now, *id)).collect()
    }

    /// Returns the servers that are absent, were not named as lost, and may come back with a copy.
    fn missing<'a>(
        &'a self,
        now: Time,
        surviving: &'a SurvivingCopies,
    ) -> impl Iterator<Item = ServerId> + 'a {
        self.map.known_servers().keys().copied().filter(move |id| {
            !self.is_seen(now, *id) && !self.has_left(now, *id) && !surviving.lost.contains(id)
        })
    }

    fn plan_recovery(
        &self,
        now: Time,
        surviving: &SurvivingCopies,
        dead: &[(SlotId, &Slot)],
    ) -> Result<RecoveryPlan<'_>, String> {
        self.check_survivors(now, surviving)?;
        let mut draft = Draft::new(&self.map);
        for id in &surviving.lost {
            if !self.leave(*id, Standing::Leaving, &mut draft) {
                return Err("no other server is on the ring: start one, or have one join".into());
            }
        }
        two_copies::end_if_shrunk(&mut draft);
        let (mut empty, mut partial) = (Vec::new(), Vec::new());
        let mut hasher = DefaultHasher::new();
        surviving.lost.hash(&mut hasher);
        let (found, nothing) = (by_slot(surviving), Found::default());
        // A lost server that held none of these slots may still have an old copy of one, and must
        // be rejected if it comes back. So list such servers in the first slot's `former`.
        let is_holder = |id: &ServerId| dead.iter().any(|(_, slot)| held_by(slot, *id));
        let mut others: Vec<ServerId> =
            surviving.lost.iter().copied().filter(|id| !is_holder(id)).collect();
        for (id, slot) in dead {
            let found = found.get(id).unwrap_or(&nothing);
            let Some(mut next) = self.recovered(now, (*id, slot), found, &draft) else {
                return Err(format!("no connected server can take slot {}", id.index()));
            };
            next.former.append(&mut others);
            let is_empty = found.copies.is_empty();
            let list = if is_empty { &mut empty } else { &mut partial };
            list.push(*id);
            (id, next.epoch, next.primary, &next.backups).hash(&mut hasher);
            let kind = if is_empty { "begun empty" } else { "served from what is left" };
            draft.set_slot(*id, kind, Some(next));
        }
        let released = self.slots_that_await(now, &surviving.lost);
        if dead.is_empty() && released.is_empty() {
            return Err("these slots wait for no lost server: try again in a moment".into());
        }
        released.hash(&mut hasher);
        partial.extend(released);
        partial.sort_unstable();
        Ok(RecoveryPlan { draft, empty, partial, number: format!("{:016x}", hasher.finish()) })
    }

    /// Returns the slots that wait for any of these servers.
    fn slots_that_await(&self, now: Time, servers: &BTreeSet<ServerId>) -> Vec<SlotId> {
        let awaits = |slot: &Slot| self.awaited(now, slot).iter().any(|id| servers.contains(id));
        let waiting = self.waiting_slots(now).into_iter();
        waiting.filter(|(_, slot)| awaits(slot)).map(|(id, _)| id).collect()
    }

    /// Returns an error if nothing can be recovered now.
    fn check_survivors(&self, now: Time, surviving: &SurvivingCopies) -> Result<(), String> {
        if self.unserved_count(now) == 0 {
            return Err("every slot is served: there is nothing to recover".into());
        }
        if let Some(id) = surviving.lost.iter().find(|id| self.is_seen(now, **id)) {
            return Err(format!("{id} is connected, so it is not lost"));
        }
        let away: Vec<_> = self.missing(now, surviving).map(|id| id.to_string()).collect();
        if !away.is_empty() {
            return Err(format!(
                "absent servers may have complete copies: start them, or name those that will never come back: {}",
                away.join(" ")
            ));
        }
        let seen = self.map.known_servers().keys().filter(|id| self.is_seen(now, **id));
        let silent: Vec<_> = seen.filter(|id| !surviving.copies.contains_key(id)).collect();
        match silent.first() {
            Some(id) => Err(format!("{id} did not report its copies; try again")),
            None => Ok(()),
        }
    }

    /// Returns a slot with its new members.
    fn recovered(
        &self,
        now: Time,
        (id, slot): (SlotId, &Slot),
        found: &Found,
        draft: &Draft<'_>,
    ) -> Option<Slot> {
        let mut members: Vec<ServerId> = found.copies.iter().map(|(server, _)| *server).collect();
        // A connected holder stays a member even without a copy. Otherwise it would count as
        // abandoned.
        let holders = slot.holders().chain(slot.former.iter().copied());
        for server in holders.filter(|server| self.is_seen(now, *server)) {
            if !members.contains(&server) {
                members.push(server);
            }
        }
        if found.copies.is_empty() {
            let ideal = draft.ring().ideal(id, self.map.replica_count()).into_iter();
            members.extend(ideal.filter(|server| self.is_seen(now, *server)));
        }
        let on_ring =
            || draft.ring().servers().into_iter().find(|server| self.is_seen(now, *server));
        let primary = members.first().copied().or_else(on_ring)?;
        let mut backups = Vec::new();
        for server in members {
            if server != primary && !backups.contains(&server) {
                backups.push(server);
            }
        }
        slot_changes::recover(slot, self.life(primary)?, backups, found.epoch)
    }

    /// Returns whether the slot was recovered recently, so that one of its members may still have records that the others lack.
    pub(super) fn is_merging(&self, now: Time, slot: SlotId) -> bool {
        let at = self.recovered_at.get(&slot);
        at.is_some_and(|at| now.since(*at) < self.settings.rejoin_grace)
    }

    /// Rejects a server that was abandoned in a recovery and is back with its disk. If the server
    /// were admitted, it would lose its data. Returns whether it was rejected.
    pub(super) fn reject_abandoned(
        &mut self,
        (connection, server): (ConnectionId, ServerId),
        actions: &mut Vec<Action>,
    ) -> bool {
        let standing = self.map.known_servers().get(&server).map(|known| known.standing);
        if standing != Some(Standing::Leaving) || !self.is_given_up(server) {
            return false;
        }
        actions.push(Action::Note(format!(
            "{server} is back, but was given up when slots were recovered: it is turned away, and its folder is not changed"
        )));
        actions.push(Action::Send(connection, FromEcs::Superseded));
        self.close(connection, actions);
        true
    }

    /// Returns whether slots were recovered without this server.
    fn is_given_up(&self, server: ServerId) -> bool {
        let mut led = self.map.slots().filter(|(_, slot)| slot.primary.is_some());
        led.any(|(_, slot)| slot.former.contains(&server))
    }
}

fn held_by(slot: &Slot, server: ServerId) -> bool {
    slot.is_holder(server) || slot.former.contains(&server)
}

/// Returns the mergeable copies of each slot, the best first: by commit point, then undamaged
/// before damaged, then by size.
///
/// Only the first copy may become primary, because the others may have forgotten deletes before its
/// commit point (R5: a tombstone stays while a copy may need it).
fn by_slot(surviving: &SurvivingCopies) -> BTreeMap<SlotId, Found> {
    let mut all: BTreeMap<SlotId, Found> = BTreeMap::new();
    for (server, copies) in &surviving.copies {
        for copy in copies {
            if let Some(slot) = SlotId::new(copy.slot) {
                let found = all.entry(slot).or_default();
                found.epoch = found.epoch.max(Epoch(Lsn(copy.last).epoch()));
                found.copies.push((*server, *copy));
            }
        }
    }
    for Found { copies, .. } in all.values_mut() {
        copies.sort_by_key(|(server, copy)| {
            (Reverse(copy.commit), copy.is_damaged, Reverse(copy.bytes), *server)
        });
        // A damaged copy cannot be merged with others. It is used alone, or left out.
        let is_first_damaged = copies.first().is_some_and(|(_, copy)| copy.is_damaged);
        match is_first_damaged {
            true => copies.truncate(1),
            false => copies.retain(|(_, copy)| !copy.is_damaged),
        }
    }
    all
}

/// Returns, for each server, how many of the `dead` slots it has a copy of, and the bytes of those
/// copies.
fn found_by(
    dead: &[(SlotId, &Slot)],
    surviving: &SurvivingCopies,
) -> impl Iterator<Item = (ServerId, (usize, u64))> {
    let dead: BTreeSet<u16> = dead.iter().map(|(id, _)| id.index()).collect();
    surviving.copies.iter().filter_map(move |(server, copies)| {
        let of_dead = copies.iter().filter(|copy| dead.contains(&copy.slot));
        let sum = of_dead
            .fold((0, 0_u64), |(count, bytes), copy| (count + 1, bytes.saturating_add(copy.bytes)));
        (sum.0 > 0).then_some((*server, sum))
    })
}

/// Compresses a sorted list of slots into ranges (first, last).
pub(super) fn runs(slots: &[SlotId]) -> Vec<(u16, u16)> {
    let mut runs: Vec<(u16, u16)> = Vec::new();
    for index in slots.iter().map(|slot| slot.index()) {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == index => *last = index,
            _ => runs.push((index, index)),
        }
    }
    runs
}
