//! Derives what Redis commands need to know from the cluster map.

use cluster::{Level, Map};
use node::{Node, wall_clock};
use record_names::cursors::ScanOrder;
use redis::CallContext;

/// Returns whether a server may execute commands with this map. A new server's map is empty, and an
/// outdated map may still list servers that run older programs (R48, R155).
pub(crate) fn can_serve_by(map: &Map) -> bool {
    map.level() >= Level::OLDEST
}

/// Returns the order in which a cluster with this map scans the keys of a slot.
pub(crate) fn scan_order_of(map: &Map) -> ScanOrder {
    ScanOrder { slot_bits: map.slot_count().ilog2().try_into().unwrap_or(u8::MAX) }
}

/// Returns the context for a request that arrives now and belongs to no client of this server.
pub(crate) fn present_context(mut cx: CallContext, node: &Node) -> CallContext {
    cx.now_ms = wall_clock::now_ms();
    cx.pinned = node.placements().pinned;
    cx.scan_order = scan_order_of(&node.map());
    cx
}
