//! Counts the copies that have all of a connection's writes, for `WAIT` and `WAITAOF` (R145).
//!
//! All members of a slot have its acknowledged writes. A primary may have dropped a member, and have
//! acknowledged a write without it, before this server has heard of that. So the primaries are asked.

use std::time::Duration;

use super::handle::ServerHandle;
use super::questions::{about, ask_within, read_binary};

/// Returns the fewest replicas that any slot has, in this server's map or in a primary's. It
/// waits for `limit` at most.
pub(super) fn replica_count(server: &ServerHandle, limit: Option<Duration>) -> usize {
    let node = &server.node;
    let mut others = node.live_primaries();
    others.remove(&node.identity().0);
    let mut fewest = usize::MAX;
    if !others.is_empty() {
        for answer in
            ask_within(server, others.into_values(), &about(0, b"replicacount", &[]), limit)
        {
            // Nothing is known of the copies of a primary that does not answer.
            let count = answer.and_then(|answer| read_binary::<u64>(&answer)).unwrap_or(0);
            fewest = fewest.min(usize::try_from(count).unwrap_or(usize::MAX));
        }
    }
    fewest.min(node.other_copy_count())
}
