//! Decides whether a write needs two copies, so that no acknowledged write depends on one disk (R150).
//!
//! ```text
//!            every slot has three members, and the cluster has three servers
//! one copy ─────────────────────────────────────────────────────────────────▶ two copies
//!          ◀─────────────────────────────────────────────────────────────────
//!            an operator's `leave` or `recover` leaves fewer than three servers
//! ```
//!
//! The state is stored in the map, so it survives elections, restarts and `ecs rebuild`. It changes
//! atomically with the decision that causes the change. A server that is merely absent still
//! counts, however long it stays away: the ECS cannot know whether its disk is lost.
//! `ecs --min-copies` overrides the state without changing it.

use crate::coordinator::draft::Draft;
use crate::map::Map;

/// Two copies are required only with at least this many servers, so that writes continue if one
/// server fails.
const SERVER_COUNT_MIN: usize = 3;

/// Returns whether writes start to need two copies once `draft` is applied to `map`.
pub(in crate::coordinator) fn begins(map: &Map, draft: &Draft<'_>) -> bool {
    map.replica_count() >= SERVER_COUNT_MIN
        && map.slots().all(|(id, _)| draft.slot(id).members().count() >= SERVER_COUNT_MIN)
        && has_enough_servers(draft)
        && !mutant!("two copies never required")
}

/// Requires two copies from the start in a cluster that begins with a promoted standby folder,
/// which holds the only copy at first (R211).
pub(in crate::coordinator) fn begin_early(map: &Map, draft: &mut Draft<'_>) {
    if map.replica_count() >= SERVER_COUNT_MIN && !mutant!("writes on a promoted folder alone") {
        draft.require_two_copies();
    }
}

/// Stops requiring two copies if an operator's decision leaves too few servers.
pub(in crate::coordinator) fn end_if_shrunk(draft: &mut Draft<'_>) {
    if !has_enough_servers(draft) && !mutant!("two copies required after a leave") {
        draft.allow_one_copy();
    }
}

fn has_enough_servers(draft: &Draft<'_>) -> bool {
    draft.servers().filter(|server| server.is_on_ring_or_away()).count() >= SERVER_COUNT_MIN
}
