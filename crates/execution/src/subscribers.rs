//! Connects the node's feed of events to the subscribers and the tracking clients of the crate `redis`.

use std::sync::{Arc, Weak};

use cluster::feed::{Classes, Events};
use node::Node;
use redis::KeyEvent;

/// This server's clients that subscribe to keyspace events or track keys.
#[derive(Debug)]
pub struct EventSubscribers {
    redis: Arc<redis::Shared>,
    /// A weak reference, because the node owns this `EventSubscribers`.
    node: Weak<Node>,
}

impl EventSubscribers {
    /// Returns the subscribers among the clients of `redis`.
    #[must_use]
    pub fn new(redis: &Arc<redis::Shared>, node: &Arc<Node>) -> Self {
        Self { redis: Arc::clone(redis), node: Arc::downgrade(node) }
    }
}

impl node::Subscribers for EventSubscribers {
    fn deliver(&self, events: &Events, letters: Classes) {
        for gap in events.gaps.iter() {
            self.redis.disconnect_subscribers_of(gap, &|letter| letters.has(letter));
            if gap.classes.has(Classes::CHANGED) {
                self.redis.disconnect_tracking_clients_of(gap.database);
            }
        }
        let is_for_caches = |event: &KeyEvent<'_>| event.class == Classes::CHANGED;
        if let Some(node) = self.node.upgrade() {
            let version_of = |name: &[u8]| node.version_by_permit(name);
            self.redis.invalidate(&mut events.iter().filter(is_for_caches), &version_of);
        }
        self.redis.notify(&mut events.iter().filter(|it| !is_for_caches(it)), &|letter| {
            letters.has(letter)
        });
    }

    fn disconnect(&self, letters: Classes) {
        self.redis.disconnect_event_subscribers(&|letter| letters.has(letter));
        self.end_tracking();
    }

    fn end_tracking(&self) {
        self.redis.disconnect_tracking_clients();
    }
}
