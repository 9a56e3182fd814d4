//! Decides whether a write needs two copies, so that no acknowledged write depends on one disk (R150).
//!
//! ```text
//!            every slot has three members, and the cluster has three servers
//! one copy ─────────────────────────────────────────────────────────────────▶ two copies
//!          ◀─────────────────────────────────────────────────────────────────
//!            an operator's `leave` or `recover` leaves fewer than three servers
//! ```
//!
//! The map has the state, so it survives elections, restarts and `ecs rebuild`. It changes in the
//! decision that causes the change. A server that is only absent still counts, however long: the
//! ECS cannot know whether its disk is lost. `ecs --min-copies` overrides the state, and does not
//! change it.

use crate::coordinator::draft::Draft;
use crate::map::Map;

/// The fewest servers with which two copies are required: one of them may fail, and writes go on.
const SERVER_COUNT_MIN: usize = 3;

/// Returns whether a decision about `map` begins the need for two copies.
pub(in crate::coordinator) fn begins(map: &Map, draft: &Draft<'_>) -> bool {
    map.replica_count() >= SERVER_COUNT_MIN
        && map.slots().all(|(id, _)| draft.slot(id).members().count() >= SERVER_COUNT_MIN)
        && has_enough_servers(draft)
        && !mutant!("two copies never required")
}

/// Begins the need for two copies while a promoted folder is still the only one (R211).
pub(in crate::coordinator) fn begin_early(map: &Map, draft: &mut Draft<'_>) {
    if map.replica_count() >= SERVER_COUNT_MIN && !mutant!("writes on a promoted folder alone") {
        draft.require_two_copies();
    }
}

/// Ends the need for two copies if an operator's decision leaves too few servers.
pub(in crate::coordinator) fn end_if_shrunk(draft: &mut Draft<'_>) {
    if !has_enough_servers(draft) && !mutant!("two copies required after a leave") {
        draft.allow_one_copy();
    }
}

fn has_enough_servers(draft: &Draft<'_>) -> bool {
    draft.servers().filter(|server| server.is_on_ring_or_away()).count() >= SERVER_COUNT_MIN
}
