//! Turns off the invalidation feed for client-side caches when no server has had a tracking client
//! for a while.
//!
//! Turning the feed off by mistake does no harm: a server that learns of the change disconnects its
//! tracking clients, and their next `CLIENT TRACKING` turns the feed on again (R95).

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::feed::Classes;
use node::Node;

use super::questions;
use crate::context::server_context::ServerContext;

/// The interval between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// Turns off the feed if no server needs it. Does nothing if `checked_at` is recent.
pub(super) fn end_if_unused(context: &ServerContext, node: &Arc<Node>, checked_at: &mut Instant) {
    if checked_at.elapsed() < CHECK_EVERY {
        return;
    }
    *checked_at = Instant::now();
    if !node.event_classes().has(Classes::CHANGED)
        || context.rounds.is_tracking_used(&context.redis)
        || questions::is_tracking_used_elsewhere(node)
    {
        return;
    }
    let is_on = false;
    match node.switch_tracking(is_on) {
        Ok(()) => log::info!("no client tracks keys, so their changes are no longer announced"),
        Err(error) => log::debug!("changes may still be announced for clients' caches: {error}"),
    }
}
