//! Connects the node's feed of events to the subscribers of the crate `redis`.

use std::sync::Arc;

use cluster::feed::{Classes, Event, Events};
use redis::KeyEvent;

/// The subscribers of this server.
#[derive(Debug)]
pub(crate) struct EventSubscribers(pub(crate) Arc<redis::Shared>);

impl node::Subscribers for EventSubscribers {
    fn deliver(&self, events: &Events, letters: Classes) {
        let mut events =
            events.iter().map(|Event { class, what, name }| KeyEvent { class, what, name });
        self.0.notify(&mut events, &|letter| letters.has(letter));
    }

    fn disconnect(&self) {
        self.0.disconnect_event_subscribers();
    }
}
