//! Connects pub/sub and blocking commands of the crate `redis` to sockets and other servers.

use std::sync::Arc;

use net::Pusher;
use node::Node;

/// The other servers of a node.
#[derive(Debug)]
pub(super) struct Peers(pub(super) Arc<Node>);

impl redis::Peers for Peers {
    fn broadcast(&self, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>> {
        self.0.broadcast(words, have_messages)
    }

    fn hint(&self, name: &[u8]) {
        self.0.hint(name);
    }
}

/// The way to a subscriber.
#[derive(Debug)]
pub(super) struct Outlet(pub(super) Pusher);

impl redis::Outlet for Outlet {
    fn queue(&self, message: Arc<[u8]>) {
        self.0.queue(message);
    }

    fn flush(&self) {
        self.0.flush();
    }

    fn close(&self) {
        self.0.close();
    }
}
