//! Counts the slots that this server holds and serves. Visiting every slot would hold the lock for
//! too long. So only the busy slots are visited one by one. The other slots are *quiet*, and one of
//! them represents all quiet slots that have the same members (R98).

use cluster::{Role, Server, ServerId, SlotId};

use crate::clock;
use crate::node::Node;

/// Counts of slots, by this server's role in them and by whether it can read and write them.
#[derive(Debug, Default)]
pub(super) struct SlotCounts {
    pub(super) primary: u32,
    pub(super) replica: u32,
    pub(super) learner: u32,
    pub(super) readable: u32,
    pub(super) writable: u32,
    /// The slots of the whole ring that cannot complete a write.
    pub(super) unavailable: usize,
}

impl SlotCounts {
    /// Counts all slots. The server knows whether its own slots are available. For other slots it
    /// relies on gossip: `is_dead` returns whether gossip considers a server dead.
    pub(super) fn of(machine: &Server, me: ServerId, is_dead: impl Fn(ServerId) -> bool) -> Self {
        let now = clock::now();
        let mut counts = Self::default();
        let mut add = |id: SlotId, count: u32| {
            let slot = machine.map().slot(id);
            let role = machine.role_in(id);
            let can_read = machine.can_read(now, id);
            let can_write = machine.can_write(id);
            let is_available = match role {
                // A primary must also be able to read. If it cannot, it lacks the lease of some
                // replica, whose acknowledgements will not come either.
                Role::Primary => can_write && can_read,
                // A replica judges by its own reads, unless its copy is marked as differing. Such a
                // replica serves no reads, but accepts writes (R102).
                Role::Backup if slot.marks.of(me).is_none() => can_read,
                Role::Backup | Role::None | Role::Learner => {
                    slot.primary.is_some() && !slot.members().any(&is_dead)
                }
            };
            counts.primary += count * u32::from(role == Role::Primary);
            counts.replica += count * u32::from(role == Role::Backup);
            counts.learner += count * u32::from(role == Role::Learner);
            counts.readable += count * u32::from(can_read);
            counts.writable += count * u32::from(can_write);
            counts.unavailable += count as usize * usize::from(!is_available);
        };
        // Count the busy slots of each replica set one by one. The first of the remaining slots
        // represents them all.
        let quiet = machine.quiet_slots(now);
        for set in machine.map().replica_sets() {
            let mut alike = set.slots.clone();
            if machine.map().slot(set.newest).is_holder(me) {
                alike.intersect(&quiet);
                let mut busy = set.slots.clone();
                busy.remove_all(&quiet);
                busy.iter().for_each(|id| add(id, 1));
            }
            if let Some(first) = alike.iter().next() {
                add(first, alike.count());
            }
        }
        counts
    }
}

impl Node {
    /// Returns whether this server holds slots, and can read all of them.
    pub fn serves_all_slots(&self) -> bool {
        let slots = self.inspect(|core| SlotCounts::of(core.machine(), self.id, |_| false));
        slots.readable > 0 && slots.readable == slots.primary + slots.replica
    }

    /// Returns how many slots of the ring cannot complete a write.
    pub fn unavailable_count(&self) -> usize {
        let dead = self.dead_servers();
        self.inspect(|core| {
            SlotCounts::of(core.machine(), self.id, |id| dead.contains(&id)).unavailable
        })
    }
}
