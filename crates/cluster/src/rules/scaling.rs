//! Scaling: when the cluster grows, shrinks and moves data between its servers.

use std::time::Duration;

use crate::types::Time;

/// Returns whether a decision waits because fewer than half of the servers are seen. The missing
/// servers will probably come back.
pub(crate) fn must_await_half(is_half_seen: bool) -> bool {
    !is_half_seen && !mutant!("decides while servers are unseen")
}

/// Returns the silent server, if any, that a scaling decision waits for. The wait ends when that
/// server comes back or leaves the ring.
pub(crate) fn awaited<T>(silent: Option<T>) -> Option<T> {
    silent.filter(|_| !mutant!("decides while servers are unseen"))
}

/// Returns whether a decision waits for slots that are being copied or moved, because the stored bytes are about to change.
pub(crate) fn must_await_moves(move_count: usize) -> bool {
    move_count > 0 && !mutant!("decides while copies are made")
}

/// Returns whether a decision waits for loads that have not been reported. An unknown load is not zero.
pub(crate) fn must_await_loads(unknown_count: usize) -> bool {
    unknown_count > 0 && !mutant!("decides by loads that are not known")
}

/// Returns whether a server counts as the fullest, whatever it stores. It does if its disk is full.
pub(crate) fn counts_as_fullest(is_full: bool) -> bool {
    is_full && !mutant!("a full disk weighs nothing")
}

/// Returns how many times each slot's bytes count: once for each copy.
pub(crate) fn copy_count(replica_count: usize) -> usize {
    if mutant!("copies not counted") { 1 } else { replica_count }
}

/// Returns whether the cluster needs all its servers, so that none may be drained. It does if it
/// has no more servers than each slot needs copies.
pub(crate) fn needs_every_server(server_count: usize, replica_count: usize) -> bool {
    server_count <= replica_count.max(1) && !mutant!("drains below the copies")
}

/// Returns whether moving slots is worth the copying. It is not if the busiest server stays just as
/// busy, as with a single hot slot.
pub(crate) fn is_worth_moving(is_better: bool) -> bool {
    is_better || mutant!("chases a slot that alone is too much")
}

/// Returns whether rebalancing must also check stored bytes. It must when it balances operations,
/// because that could make a server too full.
pub(crate) fn must_check_bytes(levels_operations: bool) -> bool {
    levels_operations && !mutant!("levels operations whatever is stored")
}

/// Returns how long the cluster must have had a server to spare before one is drained. That is a
/// whole cool-down, because one quiet night is not a trend.
pub(crate) fn drains_after(cool_down: Duration) -> Duration {
    if mutant!("drains at the first dip") { Duration::ZERO } else { cool_down }
}

/// Returns when the cool-down after a change of the ring begins: at the time of the change.
pub(crate) fn cools_down_from(before: Time, changed_at: Time) -> Time {
    if mutant!("no cool-down") { before } else { changed_at }
}

/// Returns when the first cool-down begins: at the start of the ECS, which does not know of earlier
/// decisions.
pub(crate) fn first_cools_down_from(started_at: Time) -> Time {
    if mutant!("no cool-down after a start") { Time::default() } else { started_at }
}

/// Returns whether a process that is still starting keeps another from being started. It does,
/// because only one process is started at a time.
pub(crate) fn is_one_enough(is_under_way: bool) -> bool {
    is_under_way && !mutant!("starts several for one that is wanted")
}

/// Returns when a process may be started again after a failure. The start is delayed, because it
/// would probably fail again.
pub(crate) fn next_start(before: Option<Time>, after_pause: Time) -> Option<Time> {
    if mutant!("starts again without a pause") { before } else { Some(after_pause) }
}

/// Returns whether a process must keep running, because its server holds a slot.
pub(crate) fn must_go_on(is_empty: bool) -> bool {
    !is_empty && !mutant!("ends a process that holds slots")
}
