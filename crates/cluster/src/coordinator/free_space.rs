//! Gives a server only the copies that fit into its free space (R115).
//!
//! While a server lacks copies, the host asks the server for its free space and for how much of
//! each slot it already has. Slots that do not fit *wait for free space*: the server does not
//! become their learner, and stops being one if it already is.
//!
//! ```text
//! lacks copies ──▶ awaited ──the host reports──▶ reported ──has all its copies──▶ forgotten
//!                     └── no report in time: unknown, which blocks nothing
//! ```
//!
//! Space goes first to the copies in progress, and then to the smallest slots. So one large slot
//! does not keep other slots from being copied. If a waiting slot has an unfinished copy on the
//! server, the server is told to drop that copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::event::Action;
use super::recover::runs;
use super::slot_changes::Life;
use crate::map::json_ids;
use crate::map::listed::Slot;
use crate::message::FromEcs;
use crate::slot_copies::SlotCopy;
use crate::types::{ServerId, SlotId, Time};

/// The headroom that a new copy must leave: a server's free space must still be at least its data
/// size divided by this. Headroom is needed because reported sizes may be 1/32 too small, and a
/// server without free space refuses puts to all its slots.
const HEADROOM_PART: u64 = 16;

/// Even a full server may regain a former copy that lacks at most this many bytes (R79). Copies may
/// use this much of the default reserve.
const REGAINED_LEN_MAX: u64 = 16 << 20;

/// How long to wait before retrying a copy that has filled a server's memory, unless the server
/// restarts or has less to store. Each attempt makes the server refuse puts for a few seconds.
const RETRY_AFTER: Duration = Duration::from_secs(3600);

/// The most ranges of slots that a hint lists.
const LISTED_RANGE_COUNT_MAX: usize = 8;

/// A server's report of its free space and its copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The bytes of disk space that puts may still use.
    pub free_len: u64,
    /// Whether the server refuses puts for lack of memory.
    pub is_memory_full: bool,
    /// The server's copies, including those of slots of which it is not a member.
    pub copies: Vec<SlotCopy>,
}

/// The slots for which one server lacks free space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// The server's address.
    pub address: String,
    /// The slots, as ranges (first, last).
    pub slots: Vec<(u16, u16)>,
    /// The number of slots.
    pub slot_count: usize,
    /// The stored bytes of the slots.
    pub bytes: u64,
    /// The free bytes that the server has reported.
    pub free_bytes: u64,
}

/// What the coordinator knows about the free space of a server that lacks copies.
#[derive(Clone, Debug, Default)]
pub(super) struct Receiver {
    /// When the coordinator began to wait for the server's first report.
    awaited_since: Option<Time>,
    /// The server's latest report. `None` if its free space is unknown.
    report: Option<Report>,
    /// The copies that have filled the server's memory.
    overfilled: BTreeMap<SlotId, Overfill>,
    /// The slots that wait for free space on the server.
    waiting: BTreeSet<SlotId>,
}

#[derive(Clone, Debug)]
struct Report {
    free_len: u64,
    copies: BTreeMap<SlotId, SlotCopy>,
}

#[derive(Clone, Copy, Debug)]
struct Overfill {
    /// The bytes of all the server's copies when its memory was full.
    stored_len: u64,
    at: Time,
}

/// What one server holds, and which further copies the ring assigns to it.
#[derive(Default)]
struct Needs {
    /// The bytes of the slots of which the server is a member.
    stored_len: u64,
    /// The slots that the server should have a copy of, but is not a member of.
    lacking: Vec<SlotId>,
}

impl Report {
    fn new(space: &Space) -> Self {
        let copies = space.copies.iter().filter_map(|copy| Some((SlotId::new(copy.slot)?, *copy)));
        Self { free_len: space.free_len, copies: copies.collect() }
    }

    /// Returns how many of a slot's `len` bytes the server does not have yet.
    fn lacking_len(&self, slot: SlotId, len: u64) -> u64 {
        len.saturating_sub(self.copies.get(&slot).map_or(0, |copy| copy.bytes))
    }

    /// Returns whether the server has part of a slot, and has never had a complete copy.
    fn is_unfinished(&self, slot: SlotId) -> bool {
        self.copies.get(&slot).is_some_and(|copy| copy.commit == 0 && copy.bytes > 0)
    }
}

impl Coordinator {
    /// Returns the servers whose free space the host should report with
    /// [`Event::Space`](super::Event::Space). The flag says whether the server's first report is
    /// still missing.
    pub fn receivers(&self) -> impl Iterator<Item = (ServerId, bool)> + '_ {
        self.receivers.iter().map(|(id, receiver)| (*id, receiver.awaited_since.is_some()))
    }

    /// Returns whether a server is denied a copy of a slot for lack of free space.
    pub(super) fn lacks_room(&self, slot: SlotId, server: ServerId) -> bool {
        self.receivers.get(&server).is_some_and(|receiver| receiver.waiting.contains(&slot))
    }

    /// Returns whether a copy must not start yet, because the server's report of its free space is
    /// expected soon.
    pub(super) fn awaits_space(&self, now: Time, slot: SlotId, server: ServerId) -> bool {
        let since = self.receivers.get(&server).and_then(|receiver| receiver.awaited_since);
        let is_awaited = since.zip(self.settings.space_wait).is_some_and(|(at, it)| now < at + it);
        is_awaited && self.ring_planner.load(slot).is_some_and(|len| len > 0)
    }

    /// Finds the servers that lack copies, and the slots that wait for free space on each.
    pub(super) fn review_space(&mut self, now: Time) {
        if self.settings.space_wait.is_none() {
            return;
        }
        let mut before = std::mem::take(&mut self.receivers);
        for (server, needs) in self.needs(|slot| self.map.ideal(slot).to_vec()) {
            let awaited = Receiver { awaited_since: Some(now), ..Receiver::default() };
            let mut receiver = before.remove(&server).unwrap_or(awaited);
            if !self.is_seen(now, server) {
                // The server cannot be asked while it is absent, so restart the wait for its
                // report.
                receiver.awaited_since = Some(now);
            }
            receiver.overfilled.retain(|_, overfill| now.since(overfill.at) < RETRY_AFTER);
            receiver.waiting = self.slots_that_do_not_fit(server, &receiver, needs);
            self.receivers.insert(server, receiver);
        }
    }

    /// Returns the needs of the servers that lack copies. Uses a single pass, because there may be
    /// a thousand servers.
    fn needs(&self, ideal: impl Fn(SlotId) -> Vec<ServerId>) -> BTreeMap<ServerId, Needs> {
        let mut all: BTreeMap<ServerId, Needs> = BTreeMap::new();
        for (id, slot) in self.map.slots().filter(|(_, slot)| slot.primary.is_some()) {
            for server in ideal(id).into_iter().filter(|server| !slot.is_member(*server)) {
                all.entry(server).or_default().lacking.push(id);
            }
            let len = self.ring_planner.load(id).unwrap_or(0);
            for member in slot.members() {
                let needs = all.entry(member).or_default();
                needs.stored_len = needs.stored_len.saturating_add(len);
            }
        }
        all.retain(|_, needs| !needs.lacking.is_empty());
        all
    }

    /// Returns the slots that a server lacks, and that do not fit.
    fn slots_that_do_not_fit(
        &self,
        server: ServerId,
        receiver: &Receiver,
        Needs { mut lacking, mut stored_len }: Needs,
    ) -> BTreeSet<SlotId> {
        let mut waiting = BTreeSet::new();
        let Some(report) = &receiver.report else { return waiting };
        let len_of = |slot: SlotId| self.ring_planner.load(slot).unwrap_or(0);
        let mut free_len = report.free_len;

        lacking.sort_by_key(|id| {
            (self.map.slot(*id).learner_id() != Some(server), report.lacking_len(*id, len_of(*id)))
        });
        for id in lacking.into_iter().filter(|id| len_of(*id) > 0) {
            let lacking_len = report.lacking_len(id, len_of(id));
            let stored_then = stored_len.saturating_add(len_of(id));
            let fits = lacking_len.saturating_add(stored_then / HEADROOM_PART) <= free_len
                && receiver.overfilled.get(&id).is_none_or(|it| stored_then < it.stored_len);
            let is_regained = lacking_len <= REGAINED_LEN_MAX && self.has_held(server, id, report);
            if fits || is_regained {
                stored_len = stored_then;
                free_len = free_len.saturating_sub(lacking_len);
            } else {
                waiting.insert(id);
            }
        }
        waiting
    }

    /// Returns whether a server was once a member of a slot.
    fn has_held(&self, server: ServerId, slot: SlotId, report: &Report) -> bool {
        self.map.slot(slot).marks.of(server).is_some()
            || report.copies.get(&slot).is_some_and(|copy| copy.commit > 0)
    }

    /// Subtracts a finished copy from its server's reported free space, because the report predates
    /// the end of the copy.
    pub(super) fn note_finished_copy(&mut self, slot: SlotId, server: ServerId) {
        let len = self.ring_planner.load(slot).unwrap_or(0);
        if let Some(report) = self.receivers.get_mut(&server).and_then(|it| it.report.as_mut()) {
            report.free_len = report.free_len.saturating_sub(report.lacking_len(slot, len));
        }
    }

    /// Records the host's report on a server's free space. `space` is `None` if the server does not
    /// report it.
    pub(super) fn note_space(
        &mut self,
        now: Time,
        from: Life,
        space: Option<&Space>,
        actions: &mut Vec<Action>,
    ) {
        let server = from.0;
        if self.life(server) != Some(from) {
            return;
        }
        let Some(receiver) = self.receivers.get_mut(&server) else { return };
        receiver.awaited_since = None;
        if let Some(space) = space {
            let report = Report::new(space);
            if space.is_memory_full {
                let stored_len =
                    space.copies.iter().map(|it| it.bytes).fold(0, u64::saturating_add);
                for slot in report.copies.keys().filter(|slot| report.is_unfinished(**slot)) {
                    receiver.overfilled.insert(*slot, Overfill { stored_len, at: now });
                }
            }
            receiver.report = Some(report);
        }
        self.follow_up(now, actions);
        if space.is_some() {
            self.order_unfinished_drops(now, server, actions);
        }
    }

    /// Tells a server to drop its unfinished copies of the slots that wait for free space. A copy
    /// is dropped only while its slot is served, because it may be all that is left if the slot's
    /// members are lost.
    fn order_unfinished_drops(&mut self, now: Time, server: ServerId, actions: &mut Vec<Action>) {
        let Some(receiver) = self.receivers.get(&server) else { return };
        let Some(report) = &receiver.report else { return };
        let is_served = |id: SlotId, slot: &Slot| {
            slot.primary_id().is_some_and(|primary| self.is_seen(now, primary))
                && !self.has_waiting_primary(now, id)
        };
        let mut slots = Vec::new();
        for id in receiver.waiting.iter().filter(|id| report.is_unfinished(**id)) {
            let slot = self.map.slot(*id);
            if is_served(*id, slot) && slot.can_spare_unfinished_copy(server) {
                slots.push((*id, slot.epoch));
            }
        }
        let connection = self.peers.get(server).and_then(|peer| peer.connection);
        if let Some(connection) = connection
            && !slots.is_empty()
        {
            actions.push(Action::Note(format!(
                "{server} has no space for its unfinished copies of {} slots, and is told to drop them",
                slots.len()
            )));
            // The server first needs the map in which it is no longer a learner.
            self.push_map_to(|id| id == server, actions);
            actions.push(Action::Send(connection, FromEcs::DropUnfinished(slots)));
        }
    }

    /// Returns, for each server, the slots that wait for free space and a hint for the operator.
    pub(super) fn shortages(&self, now: Time) -> (Vec<Shortage>, Vec<String>) {
        let seen = self.receivers.iter().filter(|(id, _)| self.is_seen(now, **id));
        seen.filter_map(|(id, receiver)| self.describe_shortage(*id, receiver)).unzip()
    }

    /// Returns the shortages and hints that `ring` would cause, given the servers' reported
    /// `spaces`.
    pub(super) fn shortages_with(
        &self,
        ring: &Ring,
        spaces: &BTreeMap<ServerId, Space>,
    ) -> (Vec<Shortage>, Vec<String>) {
        let describe = |(server, needs)| {
            let mut receiver = self.receivers.get(&server).cloned().unwrap_or_default();
            receiver.report = receiver.report.or_else(|| spaces.get(&server).map(Report::new));
            receiver.waiting = self.slots_that_do_not_fit(server, &receiver, needs);
            self.describe_shortage(server, &receiver)
        };
        let needs = self.needs(|slot| ring.ideal(slot, self.map.replica_count()));
        needs.into_iter().filter_map(describe).unzip()
    }

    fn describe_shortage(&self, id: ServerId, receiver: &Receiver) -> Option<(Shortage, String)> {
        let report = receiver.report.as_ref().filter(|_| !receiver.waiting.is_empty())?;
        let slots: Vec<SlotId> = receiver.waiting.iter().copied().collect();
        let lens = slots.iter().filter_map(|slot| self.ring_planner.load(*slot));
        let shortage = Shortage {
            server: id,
            address: self.address_of(id),
            slots: runs(&slots),
            slot_count: slots.len(),
            bytes: lens.fold(0, u64::saturating_add),
            free_bytes: report.free_len,
        };

        let Shortage { address, bytes, free_bytes, .. } = &shortage;
        let what = self.name_slots(&shortage, &receiver.waiting);
        let hint = if slots.iter().any(|slot| receiver.overfilled.contains_key(slot)) {
            format!(
                "{address} has no space for {what}: copying {bytes} bytes has filled its memory. The copy waits until you restart it with more memory or a higher --max-memory, or delete keys"
            )
        } else {
            format!(
                "{address} has no space for {what}: {bytes} bytes are to be stored, {free_bytes} are free, and 1/{HEADROOM_PART} of its data must stay free. The copy waits until you free space, give it a larger disk, or delete keys"
            )
        };
        Some((shortage, hint))
    }

    /// Describes the slots of a shortage in words, and names the pinned databases among them.
    fn name_slots(&self, shortage: &Shortage, slots: &BTreeSet<SlotId>) -> String {
        let run = |(first, last): &(u16, u16)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let mut runs: Vec<_> =
            shortage.slots.iter().take(LISTED_RANGE_COUNT_MAX).map(run).collect();
        if shortage.slots.len() > LISTED_RANGE_COUNT_MAX {
            runs.push(format!("and others, {} in all", shortage.slot_count));
        }
        let noun = if shortage.slot_count == 1 { "slot" } else { "slots" };
        let mut text = format!("{noun} {}", runs.join(", "));
        for database in self.map.placements().pinned.iter() {
            if slots.contains(&self.map.pinned_slot(database)) {
                text += &format!(" (pinned database {database})");
            }
        }
        text
    }
}
