//! Repairs the records that this server cannot read, by fetching them from other servers (R80).
//!
//! The storage lists these records. A *pass* goes through one slot's damaged records in turn. It
//! requests each record from all servers that may have a copy, and stores the first that arrives. A
//! record that no server has counts as *lost*, and is requested again in the next pass.
//!
//! Only a record with the same key and lsn repairs a damaged one. If the key has a newer record, no
//! repair is needed: every member has that record (R10), and the damaged one leaves the list when
//! the newer one is committed here.

use std::collections::BTreeSet;
use std::time::Duration;

use super::state::ANSWER_MAX;
use crate::message::{RecordName, RepairMessage};
use crate::server::replication::SlotEpoch;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Epoch, Record, ServerId, SlotId, Time};

/// How often the lost records of a slot are requested again.
const PASS_EVERY: Duration = Duration::from_secs(1);

/// How long a primary refuses clients because of an unreadable record. After that it reports the
/// damage to `membership/`, so that another member takes over the slot.
const REFUSING_MAX: Duration = Duration::from_secs(1);

/// The most records that are requested at a time, each in a different slot.
const ASKED_COUNT_MAX: usize = 64;

/// The repair of one slot.
#[derive(Debug, Default)]
pub(super) struct SlotRepair {
    pass: Option<Pass>,
    /// How many records no server had in the last pass.
    lost_count: usize,
    /// When the lost records are requested again.
    due_at: Time,
    /// Since when this primary has been refusing clients because of a record that may still be
    /// repaired.
    refusing_since: Option<Time>,
}

#[derive(Debug)]
struct Pass {
    /// The record that is being requested.
    name: RecordName,
    /// The servers that have not answered.
    awaited: BTreeSet<ServerId>,
    asked_at: Time,
    tally: Tally,
}

/// The outcomes of the records that a pass has requested so far.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    lost_count: usize,
    has_repaired: bool,
}

impl Server {
    /// Returns whether a slot has an unreadable record that another server may still supply.
    #[must_use]
    pub fn awaits_repair(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let lost_count = self.repairs.damaged.get(&slot).map_or(0, |repair| repair.lost_count);
        storage.damaged_count(slot) > lost_count && !self.sources(slot).is_empty()
    }

    /// Notes that this primary refuses a client until a record is repaired.
    pub(crate) fn note_refusing(&mut self, slot: SlotId, now: Time) {
        self.repairs.damaged.entry(slot).or_default().refusing_since.get_or_insert(now);
    }

    /// Returns the servers to ask for a record: the other members, and any other connected servers
    /// that may have a copy.
    fn sources(&self, slot: SlotId) -> BTreeSet<ServerId> {
        let mut sources: BTreeSet<ServerId> = self.other_members(slot).collect();
        if !mutant!("a record fetched from members only") {
            sources.extend(self.possible_keepers(slot).filter(|id| self.is_connected_to(*id)));
        }
        sources
    }

    /// Returns the other servers that may have a copy of a slot. Until the slot has all its ideal
    /// members, any server may have one, because a former member keeps its copy until then (R6).
    fn possible_keepers(&self, slot: SlotId) -> impl Iterator<Item = ServerId> {
        let listed = self.map.slot(slot);
        let is_moving = !self.map.ideal(slot).iter().all(|id| listed.is_member(*id));
        let others = self.map.known_servers().keys().copied().filter(|id| *id != self.me());
        others.filter(move |id| is_moving || listed.is_holder(*id))
    }

    /// Connects to the servers that may have a copy of a slot. Those that share no slot with this
    /// server may not be connected yet.
    fn connect_to_keepers(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        for id in self.possible_keepers(slot).collect::<Vec<_>>() {
            self.connect_peer(id, cx);
        }
    }

    /// Begins the passes that are due, and continues those whose answers are late.
    pub(super) fn fetch_damaged(&mut self, cx: &mut Context<'_>) {
        for slot in cx.storage.damaged_slots() {
            self.repairs.damaged.entry(slot).or_default();
        }
        let mut asked_count = self.repairs.damaged.values().filter(|it| it.pass.is_some()).count();
        let slots: Vec<SlotId> = self.repairs.damaged.keys().copied().collect();
        for slot in slots {
            let Some(repair) = self.repairs.damaged.get_mut(&slot) else { continue };
            let is_slow = |since: &mut Time| cx.now.since(*since) >= REFUSING_MAX;
            let has_refused_long = repair.refusing_since.take_if(is_slow).is_some();
            let is_due =
                repair.due_at <= cx.now || cx.storage.damaged_count(slot) != repair.lost_count;
            match &repair.pass {
                Some(pass) if cx.now.since(pass.asked_at) >= ANSWER_MAX => {
                    self.end_question(slot, cx)
                }
                None if is_due && asked_count < ASKED_COUNT_MAX => {
                    asked_count += 1;
                    self.ask_for_next(slot, None, Tally::default(), cx);
                }
                Some(_) | None => {}
            }
            if has_refused_long && self.awaits_repair(slot, cx.storage) {
                self.note_damage(slot);
            }
        }
    }

    /// Requests the slot's next damaged record after `after`, or ends the pass if there is no such
    /// record or no server to ask.
    fn ask_for_next(
        &mut self,
        slot: SlotId,
        after: Option<&RecordName>,
        tally: Tally,
        cx: &mut Context<'_>,
    ) {
        let Some(name) = cx.storage.next_damaged(slot, after) else {
            return self.end_pass(slot, tally, cx);
        };
        let awaited = self.sources(slot);
        if awaited.is_empty() {
            return self.end_pass(
                slot,
                Tally { lost_count: cx.storage.damaged_count(slot), ..tally },
                cx,
            );
        }
        for id in &awaited {
            self.send_repair_message(*id, slot, RepairMessage::Fetch(name.clone()), cx);
        }
        let pass = Pass { name, awaited, asked_at: cx.now, tally };
        self.repairs.damaged.entry(slot).or_default().pass = Some(pass);
    }

    fn end_pass(&mut self, slot: SlotId, tally: Tally, cx: &mut Context<'_>) {
        let is_whole = cx.storage.damaged_count(slot) == 0;
        if is_whole {
            self.repairs.damaged.remove(&slot);
            if let Some(local) = self.local_slot_mut(slot) {
                local.damage.forget();
            }
        } else if let Some(repair) = self.repairs.damaged.get_mut(&slot) {
            repair.lost_count = tally.lost_count;
            repair.due_at = cx.now + PASS_EVERY;
            self.connect_to_keepers(slot, cx);
        }
        if is_whole || tally.has_repaired {
            self.restart_stopped_learners(slot);
        }
        self.touched.insert(slot);
    }

    /// Ends the current request without a record, and asks for the next one. The record counts as
    /// lost only if all other members have answered, because a silent member may still have it.
    fn end_question(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(mut pass) = self.take_pass(slot) else { return };
        if !self.other_members(slot).any(|id| pass.awaited.contains(&id)) {
            pass.tally.lost_count += usize::from(self.holds_record(slot, &pass.name, cx.storage));
        }
        self.ask_for_next(slot, Some(&pass.name), pass.tally, cx);
    }

    fn take_pass(&mut self, slot: SlotId) -> Option<Pass> {
        self.repairs.damaged.get_mut(&slot)?.pass.take()
    }

    /// Answers a `Fetch` with the record, if this server has a readable copy of it.
    pub(super) fn answer_fetch(
        &mut self,
        to: ServerId,
        slot: SlotId,
        epoch: Epoch,
        name: RecordName,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot(slot) else { return };
        let record = if local.pending.contains(name.lsn, &name.key) {
            cx.storage.read_pending(slot, name.lsn, &name.key)
        } else if self.holds_record(slot, &name, cx.storage) {
            cx.storage.read(slot, &name.key)
        } else {
            None
        };
        let answer = RepairMessage::Fetched { name, records: record.into_iter().collect() };
        self.answer_primary(to, SlotEpoch { slot, epoch }, answer.into(), cx);
    }

    /// Stores the record that a server has sent, if it is still the one that is being requested.
    pub(super) fn take_fetched(
        &mut self,
        from: ServerId,
        slot: SlotId,
        name: &RecordName,
        records: &[Record],
        cx: &mut Context<'_>,
    ) {
        let pass = self.repairs.damaged.get_mut(&slot).and_then(|repair| repair.pass.as_mut());
        let Some(pass) = pass.filter(|pass| pass.name == *name) else { return };
        pass.awaited.remove(&from);
        let Some(record) = records.iter().find(|it| it.lsn == name.lsn && it.key == name.key)
        else {
            if pass.awaited.is_empty() {
                self.end_question(slot, cx);
            }
            return;
        };
        let Some(mut pass) = self.take_pass(slot) else { return };
        // Store the record only if this copy still needs it: the key may have been written, or the
        // copy dropped, meanwhile. If the disk is full, the next pass tries again.
        if self.holds_record(slot, name, cx.storage) || mutant!("a late repair stored") {
            pass.tally.has_repaired |= cx.storage.repair(slot, record).is_ok();
        }
        self.ask_for_next(slot, Some(name), pass.tally, cx);
    }

    /// Returns whether this server's copy of a slot has the record with this key and lsn, readable
    /// or not.
    fn holds_record(&self, slot: SlotId, name: &RecordName, storage: &dyn Storage) -> bool {
        self.local_slot(slot).is_some_and(|local| local.pending.contains(name.lsn, &name.key))
            || storage.newest(slot, &name.key).is_some_and(|entry| entry.lsn == name.lsn)
    }
}
