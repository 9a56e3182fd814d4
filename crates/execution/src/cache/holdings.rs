//! Measures the size of this server's databases, and how full its disk and memory are.

use std::collections::BTreeMap;

use applications::Settings;
use cluster::{Map, ServerId, SlotId, SlotSet};
use eviction::{Amounts, Holdings, Report, Space, digest_of};
use node::{Node, wall_clock};

use crate::context::server_context::ServerContext;

/// Returns the slots whose primary is the server `id`.
pub(super) fn primary_slots(map: &Map, id: ServerId) -> SlotSet {
    map.slots_like(|slot| map.slot(slot).primary_id() == Some(id))
}

/// Returns, for each primary, a digest of the set of slots that it leads.
pub(super) fn digests(map: &Map) -> BTreeMap<u128, u64> {
    let mut slots_of = BTreeMap::<u128, Vec<u16>>::new();
    for slot in map.slots_like(|_| true).iter() {
        if let Some(ServerId(primary)) = map.slot(slot).primary_id() {
            slots_of.entry(primary).or_default().push(slot.index());
        }
    }
    slots_of.into_iter().map(|(id, slots)| (id, digest_of(slots.into_iter()))).collect()
}

/// Returns this server's eviction report, without reading any file.
pub(super) fn report(
    context: &ServerContext,
    node: &Node,
    map: &Map,
    settings: &Settings,
) -> Report {
    // Read the list of the coldest (least used) keys before the totals. Otherwise the totals could
    // still count an evicted key that the list already lacks.
    let coldest = Some(context.rounds.coldest());
    let (id, _) = node.identity();
    let slots = primary_slots(map, id);
    let is_primary =
        |slot: bitcask::SlotId| SlotId::new(slot.index()).is_some_and(|slot| slots.contains(slot));
    let usage = context.store.usage(map.version().0, is_primary);
    let primary = Amounts::of_usage(&usage.selected);
    // Incomplete copies of slots count too, because they take space like any other.
    let held = Amounts::of_usage(&usage.all);
    let files_len = context.store.stats().disk_len;
    let disk = context
        .store
        .room()
        .map(|free_len| Space { len_max: files_len + free_len, used_len: files_len });
    let memory = Space {
        len_max: context.memory.read().lasting_keys_len_max,
        used_len: context.store.keys_len(),
    };
    let evicted_count = node.evicted_count();
    let holdings = Holdings { primary, held, disk, memory: Some(memory), evicted_count };
    let slots_digest = Some(digest_of(slots.iter().map(SlotId::index)));
    let overruns = context.redis.divide_space(settings, &holdings);
    let report = context.indexes.report(id.0, &settings.rules(wall_clock::now_ms()), holdings);
    Report { slots_digest, coldest, overruns, ..report }
}

/// Returns the amount of data in the slots that this server leads. Valid only while eviction rounds
/// run.
pub(crate) fn primary_amounts(context: &ServerContext, node: &Node) -> Amounts {
    let map = node.map();
    let slots = primary_slots(&map, node.identity().0);
    let is_primary =
        |slot: bitcask::SlotId| SlotId::new(slot.index()).is_some_and(|slot| slots.contains(slot));
    Amounts::of_usage(&context.store.usage(map.version().0, is_primary).selected)
}
