//! Tells Redis's commands what the cluster's format level allows (R48).

use cluster::{Feature, Map};
use names::cursors::ScanOrder;
use node::{Node, wall_clock};
use redis::CallContext;

/// Sets the features of `cx` by the map.
pub(crate) fn set_level(cx: &mut CallContext, map: &Map) {
    cx.has_collections = map.has_collections();
    cx.has_large_requests = map.allows(Feature::LargeRequests);
    cx.has_redis_74_commands = map.allows(Feature::Redis74Commands);
    cx.has_peer_questions = map.allows(Feature::PeerQuestions);
    cx.has_paged_strings = map.allows(Feature::PagedStrings);
    cx.has_list_buffers = map.allows(Feature::ListBuffers);
    cx.has_newer_commands = map.allows(Feature::NewerCommands);
    cx.has_redis_74_replies = map.allows(Feature::Redis74Replies);
    cx.has_forwarded_rights = map.allows(Feature::ForwardedRights);
    cx.has_conditions = map.allows(Feature::Conditions);
    cx.has_applications = map.allows(Feature::Applications);
    cx.has_short_cursors = map.allows(Feature::ShortCursors);
    cx.scan_order = ScanOrder {
        is_by_hash: map.allows(Feature::LargeSlots),
        slot_bits: map.slot_count().ilog2().try_into().unwrap_or(u8::MAX),
    };
    if map.allows(Feature::LargeSlots) {
        cx.slot_len_max = usize::MAX;
    }
    if cx.has_redis_74_replies {
        cx.allow_longer_keys();
    }
}

/// Returns the context for a request that arrives now and belongs to no client of this server.
pub(crate) fn present_context(mut cx: CallContext, node: &Node) -> CallContext {
    cx.now_ms = wall_clock::now_ms();
    cx.pinned = node.forms().pinned;
    set_level(&mut cx, &node.map());
    cx
}
