//! Forwards tries (single attempts to execute a request) whose primary is another server. Also
//! chooses their *lane*: the class of links that they share with similar requests.
//!
//! The router has chosen the server. The front end encodes the requests, `peer/forwarding.rs`
//! carries them, and the other server executes them in `local.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cluster::{Durability, Map, ServerId};

use crate::node::Node;
use crate::peer::forwarding::{Lane, Route};
use crate::request::front_end::{AnyPath, Attempt, Tries};
use crate::request::outcomes::ReplyTo;

/// Writes to one server count as large from this many bytes on, as they do in flow control.
const LARGE_WRITES_LEN: usize = 64 << 10;

impl Node {
    /// Sends one connection's tries to their primary in one write, without waiting.
    pub(super) fn forward_tries<R: AnyPath>(
        self: &Arc<Self>,
        to: ServerId,
        map: &Map,
        tries: &Tries<'_, R>,
    ) {
        let Some((first_index, _, first)) = tries.iter().next() else { return };
        let mut bytes = Vec::new();
        R::write_round(tries.iter().map(|(_, request, attempt)| (request, attempt)), &mut bytes);
        let count = tries.tries.len();
        self.requests.forwarded_count.fetch_add(count as u64, Ordering::Relaxed);
        let is_relaxed = tries.iter().all(|(_, it, _)| it.durability() != Durability::Synced);
        let lane = match lane_for(first, bytes.len()) {
            Lane::Writes if is_relaxed => Lane::RelaxedWrites,
            Lane::Reads if tries.iter().any(|(_, it, _)| it.is_search()) => Lane::Searches,
            lane => lane,
        };
        let connection_number = tries.outcomes.connection_number();
        let reply_to = ReplyTo::new(tries.outcomes, first_index..first_index + count);
        self.forward(Route { to, map, lane, connection_number }, &bytes, reply_to);
    }
}

/// Returns the lane for tries of `len` bytes in total. They all take one lane, so the first try
/// stands for the others.
fn lane_for(first: Attempt, len: usize) -> Lane {
    if !first.is_update {
        Lane::Reads
    } else if len >= LARGE_WRITES_LEN || first.may_be_large {
        Lane::LargeWrites
    } else {
        Lane::Writes
    }
}
