//! Tells Redis's commands what the cluster's format level allows (R48).

use cluster::{Feature, Level, Map};
use names::cursors::ScanOrder;
use node::{Node, wall_clock};
use redis::CallContext;

/// Returns whether a server may execute commands by this map. A new server's map is empty, and an
/// outdated one may still have servers with older programs (R48, R155).
pub(crate) fn can_serve_by(map: &Map) -> bool {
    map.level() >= Level::OLDEST
}

/// Sets the features of `cx` by the map.
pub(crate) fn set_level(cx: &mut CallContext, map: &Map) {
    cx.has_short_cursors = map.allows(Feature::ShortCursors);
    cx.has_documents = map.allows(Feature::Documents);
    cx.has_single_pages = map.allows(Feature::SinglePages);
    cx.scan_order = ScanOrder { slot_bits: map.slot_count().ilog2().try_into().unwrap_or(u8::MAX) };
}

/// Returns the context for a request that arrives now and belongs to no client of this server.
pub(crate) fn present_context(mut cx: CallContext, node: &Node) -> CallContext {
    cx.now_ms = wall_clock::now_ms();
    cx.pinned = node.forms().pinned;
    set_level(&mut cx, &node.map());
    cx
}
