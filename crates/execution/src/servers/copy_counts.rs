//! Counts the copies that hold all of a connection's writes, for `WAIT` and `WAITAOF` (R145).
//!
//! Every member of a slot holds the slot's acknowledged writes. But a primary may drop a member,
//! and acknowledge a write without it, before this server learns of the change. So this server asks
//! the primaries.

use std::time::Duration;

use records::questions::PrimaryQuestion;

use super::handle::ServerHandle;
use super::questions::{about, ask_within, read_binary};

/// Returns the lowest replica count of any slot, in this server's map or in any primary's. Waits no
/// longer than `limit`.
pub(super) fn replica_count(server: &ServerHandle, limit: Option<Duration>) -> usize {
    let node = &server.node;
    let mut others = node.live_primaries();
    others.remove(&node.identity().0);
    let mut fewest = usize::MAX;
    if !others.is_empty() {
        for answer in ask_within(
            server,
            others.into_values(),
            &about(0, PrimaryQuestion::ReplicaCount, &[]),
            limit,
        ) {
            // A primary that does not answer counts as having no replicas.
            let count = answer.and_then(|answer| read_binary::<u64>(&answer)).unwrap_or(0);
            fewest = fewest.min(usize::try_from(count).unwrap_or(usize::MAX));
        }
    }
    fewest.min(node.other_copy_count())
}
