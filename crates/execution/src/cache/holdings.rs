//! Measures what this server's databases take, and how full its disk and its memory are.

use bitcask::Usage;
use cluster::{Map, ServerId, SlotId, SlotSet};
use eviction::{Amounts, Holdings, Report, Settings, Space};
use node::Node;

use crate::context::server_context::ServerContext;

/// Returns the slots whose primary a server is.
pub(super) fn primary_slots(map: &Map, id: ServerId) -> SlotSet {
    map.slots_like(|slot| map.slot(slot).primary_id() == Some(id))
}

/// Returns the engine's usage of each database in the planner's form.
pub(super) fn amounts(databases: &[Usage]) -> Amounts {
    Amounts(std::array::from_fn(|index| databases.get(index).copied().unwrap_or_default().into()))
}

/// Returns this server's report. It reads no file.
pub(super) fn report(context: &ServerContext, node: &Node, settings: &Settings) -> Report {
    let map = node.map();
    let (id, _) = node.identity();
    let slots = primary_slots(&map, id);
    let is_primary =
        |slot: bitcask::SlotId| SlotId::new(slot.index()).is_some_and(|slot| slots.contains(slot));
    let usage = context.store.usage(map.version().0, is_primary);
    let primary = amounts(&usage.selected);
    // Copies that are still being made count too, because they take the same space.
    let held = amounts(&usage.all);
    let files_len = context.store.stats().disk_len;
    let disk = context
        .store
        .room()
        .map(|free_len| Space { len_max: files_len + free_len, used_len: files_len });
    let memory =
        Space { len_max: context.memory.read().keys_len_max, used_len: context.store.keys_len() };
    let evicted_count = node.evicted_count();
    Report::new(
        id.0,
        settings,
        &Holdings { primary, held, disk, memory: Some(memory), evicted_count },
    )
}
