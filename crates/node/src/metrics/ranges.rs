//! The key ranges by which clients of the line protocol route their requests. They are formatted
//! once for each map.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use cluster::ServerId;
use protocol::{Range, write_ranges};

use crate::node::Node;

/// A cache of the key ranges that were last requested.
#[derive(Debug, Default)]
pub(crate) struct RangeCache(Mutex<Ranges>);

/// The key ranges of a map, in the form of the replies to clients.
#[derive(Debug, Default)]
struct Ranges {
    version: cluster::Version,
    primaries: Arc<str>,
    members: Arc<str>,
}

impl Node {
    /// Returns the key ranges with their primaries, as in `keyrange`, or with all members, as in
    /// `keyrange_read`.
    pub fn ranges(&self, has_members: bool) -> Arc<str> {
        let mut ranges = self.ranges.0.lock().unwrap_or_else(PoisonError::into_inner);
        let map = self.map();
        if ranges.version != map.version() {
            let address = |id: &ServerId| map.known_servers().get(id)?.address.parse().ok();
            let text = |arcs: Vec<(hashring::Arc, Vec<ServerId>)>| {
                let all = arcs.iter().flat_map(|(arc, members)| {
                    let servers = members.iter().filter_map(address);
                    servers.map(|server: SocketAddr| Range { arc: *arc, server })
                });
                Arc::<str>::from(write_ranges(&all.collect::<Vec<_>>()))
            };
            *ranges = Ranges {
                version: map.version(),
                primaries: text(map.arcs_for_writes()),
                members: text(map.arcs_for_reads()),
            };
        }
        Arc::clone(if has_members { &ranges.members } else { &ranges.primaries })
    }
}
