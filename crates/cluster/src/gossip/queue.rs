//! A priority queue of the members about whom there is news to spread. Members whose news was sent
//! least often come first.
//!
//! The queue holds only ids. The news itself is read from the member's state when a message is
//! built. So the news is never out of date, and there is at most one rumour about a member.

use std::collections::{BTreeMap, BTreeSet};

use crate::rules::swim;
use crate::types::ServerId;

/// A queue of members.
#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    /// The members, ordered by how often their news was sent, and then by a sequence number. So in
    /// a tie the member that has waited longer comes first.
    order: BTreeSet<(u32, u64, ServerId)>,
    places: BTreeMap<ServerId, (u32, u64)>,
    next: u64,
}

impl Queue {
    /// Adds a member, or moves it to the front.
    pub(super) fn add(&mut self, server: ServerId) {
        self.put(server, 0);
    }

    /// Adds a member if it is not in the queue.
    pub(super) fn add_if_absent(&mut self, server: ServerId) {
        if !self.places.contains_key(&server) {
            self.add(server);
        }
    }

    fn put(&mut self, server: ServerId, count: u32) {
        self.remove(server);
        self.next += 1;
        self.places.insert(server, (count, self.next));
        self.order.insert((count, self.next, server));
    }

    pub(super) fn remove(&mut self, server: ServerId) {
        if let Some((count, number)) = self.places.remove(&server) {
            self.order.remove(&(count, number, server));
        }
    }

    /// Records that a member's news was sent once more. After `count_max` sends the member is
    /// removed.
    pub(super) fn count_sent(&mut self, server: ServerId, count_max: u32) {
        let Some((count, _)) = self.places.get(&server) else { return };
        let count = count + 1;
        if swim::is_sent_again(count, count_max) {
            self.put(server, count);
        } else {
            self.remove(server);
        }
    }

    /// Returns the members, beginning with those whose news was sent least often.
    pub(super) fn iter(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.order.iter().map(|(_, _, server)| *server)
    }

    pub(super) fn len(&self) -> usize {
        self.places.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_sent_news_comes_first_and_is_removed_after_enough_sends() {
        let mut queue = Queue::default();
        let names = |queue: &Queue| queue.iter().map(|id| id.0).collect::<Vec<_>>();
        for name in [3, 1, 2] {
            queue.add(ServerId(name));
        }
        assert_eq!(names(&queue), [3, 1, 2]);
        queue.count_sent(ServerId(3), 2);
        assert_eq!(names(&queue), [1, 2, 3]);
        queue.count_sent(ServerId(1), 2);
        queue.count_sent(ServerId(3), 2);
        assert_eq!(names(&queue), [2, 1], "told twice");
        queue.add(ServerId(1));
        assert_eq!(names(&queue), [2, 1], "as new");
        queue.count_sent(ServerId(9), 2);
        queue.remove(ServerId(2));
        assert_eq!((names(&queue), queue.len()), (vec![1], 1));
    }
}
