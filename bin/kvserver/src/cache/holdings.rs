//! Measures what this server's databases take, and how full its disk and its memory are.

use bitcask::Usage;
use cluster::{Map, ServerId, SlotId};
use eviction::{Amounts, Holdings, Report, Settings, Space};
use names::DATABASE_COUNT;
use node::{Node, engine_slot};

use crate::context::ServerContext;

/// Returns the slots whose primary a server is.
pub(super) fn primary_slots(map: &Map, id: ServerId) -> impl Iterator<Item = SlotId> {
    map.slots().filter(move |(_, slot)| slot.primary_id() == Some(id)).map(|(slot, _)| slot)
}

/// Returns what each database takes in some slots.
pub(super) fn amounts(common: &ServerContext, slots: impl Iterator<Item = SlotId>) -> Amounts {
    let mut sums = [Usage::default(); DATABASE_COUNT as usize];
    for slot in slots {
        common.store.add_usage(engine_slot(slot), &mut sums);
    }
    Amounts(sums.map(Into::into))
}

/// Brings the measurements of all slots up to date. It may read the disk.
pub(super) fn measure(common: &ServerContext, node: &Node, settings: &Settings) {
    let counted = settings.counted_databases();
    for (slot, _) in node.map().slots() {
        common.store.measure(engine_slot(slot), counted.0);
    }
}

/// Returns this server's report. It reads no file.
pub(super) fn report(common: &ServerContext, node: &Node, settings: &Settings) -> Report {
    let map = node.map();
    let (id, _) = node.identity();
    let primary = amounts(common, primary_slots(&map, id));
    // Copies that are still being made count too, because they take the same space.
    let all_slots = map.slots().map(|(slot, _)| slot);
    let held = if node.is_standalone() { primary } else { amounts(common, all_slots) };
    let files_len = common.store.stats().disk_len;
    let disk = common
        .store
        .room()
        .map(|free_len| Space { len_max: files_len + free_len, used_len: files_len });
    let memory =
        Space { len_max: common.memory.read().keys_len_max, used_len: common.store.keys_len() };
    let evicted_count = node.evicted_count();
    Report::new(
        id.0,
        settings,
        &Holdings { primary, held, disk, memory: Some(memory), evicted_count },
    )
}
