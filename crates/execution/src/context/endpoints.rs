//! The handles by which other threads end a client's connection, in either protocol.

use std::sync::Arc;

use net::{Peer, Replies};
use node::Node;
use redis::Endpoints;

/// Returns the endpoints of the connection with this `number`.
pub(crate) fn endpoints_of(
    node: &Arc<Node>,
    number: u64,
    peer: &Peer,
    replies: &Replies,
) -> Endpoints {
    let end = replies.ender();
    let node = Arc::clone(node);
    Endpoints {
        remote: peer.remote,
        local: peer.local,
        close: Arc::new(replies.closer()),
        end: Arc::new(move || {
            node.note_outdated_connection(number);
            end();
        }),
    }
}
