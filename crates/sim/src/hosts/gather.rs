//! Batches events for a server's state machine, as a real host does when one read of a socket
//! brings many messages or operations.

use cluster::{Event, Message};

use crate::queue::{Nanos, What};
use crate::world::World;

/// The longest time for which a host's thread gathers events.
const GATHERING_MAX: Nanos = 300_000;

impl World {
    /// Gives a server's state machine an event. Now and then peers' messages and clients'
    /// operations are batched, as when a real thread reads several at once.
    pub fn step(&mut self, node: usize, event: Event) {
        let (now, host) = (self.now, &mut self.servers[node]);
        if !can_be_gathered(&event) {
            return self.step_together(node, vec![event]);
        }
        host.gathered.push(event);
        let boot = host.boot;
        if host.rng.u8(0..4) == 0 {
            let at = now + host.rng.u64(0..=GATHERING_MAX);
            self.queue.push(at, What::Gathered { node, boot });
        } else {
            self.give_gathered(node, boot);
        }
    }

    /// Gives a server's state machine these events in one step, after any events that were gathered
    /// earlier.
    pub fn step_together(&mut self, node: usize, events: Vec<Event>) {
        let boot = self.servers[node].boot;
        self.give_gathered(node, boot);
        if self.is_alive(node, boot) && !events.is_empty() {
            self.give(node, events);
            self.check_permits(node);
        }
    }

    /// Gives a server's state machine the events that were gathered for it.
    pub fn give_gathered(&mut self, node: usize, boot: u32) {
        if self.is_alive(node, boot) && !self.servers[node].gathered.is_empty() {
            let events = std::mem::take(&mut self.servers[node].gathered);
            self.give(node, events);
            self.check_permits(node);
        }
    }
}

/// Returns whether a host may batch this event with others.
fn can_be_gathered(event: &Event) -> bool {
    let of_slots = |message: &Message| {
        matches!(
            message,
            Message::Slot { .. }
                | Message::Commits(_)
                | Message::Ack { .. }
                | Message::AskWritten { .. }
                | Message::Written { .. }
        )
    };
    match event {
        Event::Received(_, message) => of_slots(message),
        Event::Client { .. } | Event::RelaxedClient { .. } => true,
        _ => false,
    }
}
