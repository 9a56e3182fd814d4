//! One-way partitions that strike just after a slot's hand-over. At first the new primary receives
//! the other servers' messages, but they receive nothing from it or from the coordinator. Then the
//! partition *closes*: the new primary receives nothing from them either.
//!
//! ```text
//! logged: t is primary                          +30 … 100 ms                     +1.2 … 1.3 s
//!   │ t ⇏ others, coordinator ⇏ others ───────────────────────────────────────────┤
//!   │                              │ others ⇏ t ─────────────────────────────────┤
//! ```
//!
//! The other servers do not learn of the hand-over. A replica keeps serving reads on a lease from
//! the previous primary, and the new primary does not know of that lease. The new primary has good
//! reason to request that replica's removal. It may then take writes without the replica, but only
//! after every such lease has expired (R21). Random partitions hardly ever line up like this.
//!
//! A one-way partition starts only when no other fault is active, because another fault would
//! usually spoil it.

use cluster::SlotId;
use cluster::coordinator::Entry;

use crate::faults::schedule::Active;
use crate::queue::{MS, Nanos, What};
use crate::world::World;

/// The shortest and longest time for which the new primary's outgoing messages are held back.
const DEAF_FOR: (Nanos, Nanos) = (1_200 * MS, 1_300 * MS);
/// The range of delays after which the new primary's incoming messages are blocked too.
const OPEN_FOR: (Nanos, Nanos) = (30 * MS, 100 * MS);
/// The range of times for which the new primary's incoming messages are blocked.
const CLOSED_FOR: (Nanos, Nanos) = (1_100 * MS, 1_150 * MS);
/// How long the slot is checked continuously.
const WATCHED_FOR: Nanos = 1_500 * MS;

/// A one-way partition in progress.
#[derive(Clone, Debug)]
pub struct OneWayPartition {
    /// The slot that was handed over.
    pub slot: SlotId,
    /// The time until which the slot is checked continuously.
    pub until: Nanos,
    /// The links to the new primary, which are blocked when the one-way partition closes.
    then: Vec<(usize, usize)>,
}

impl World {
    /// Starts a one-way partition of the new primary, with some probability, if `entry` hands a
    /// slot over.
    pub fn one_way_partition(&mut self, entry: &Entry) {
        let mut handed = entry.delta.slots.iter().filter(|(slot, next)| {
            let before = self.ecs.map.slot(*slot);
            let heir = next.primary_id();
            heir != before.primary_id()
                && before.primary_id().is_some_and(|old| next.is_member(old))
                && heir.is_some_and(|heir| before.is_member(heir))
        });
        let Some((slot, next)) = handed.next() else { return };
        let (slot, heir) = (*slot, next.primary_id());
        let percent = self.plan.one_way_partition_percent;
        if percent == 0 || !self.is_time_for_faults() || !self.is_calm() {
            return;
        }
        let Some(heir) = self.servers.iter().position(|host| Some(host.id) == heir) else { return };
        if self.faults.rng.u8(0..100) >= percent {
            return;
        }
        let others: Vec<usize> = (0..self.servers.len()).filter(|other| *other != heir).collect();
        let senders = || [heir].into_iter().chain(self.ecs_nodes());
        let first = others.iter().flat_map(|other| senders().map(|from| (from, *other))).collect();
        let then = others.iter().map(|other| (*other, heir)).collect();
        self.block_for(format!("one-way partition of s{}", heir + 1), first, DEAF_FOR);
        let until = self.now + WATCHED_FOR;
        self.faults.one_way_partition = Some(OneWayPartition { slot, until, then });
        let open_for = self.faults.span(OPEN_FOR.0, OPEN_FOR.1);
        self.queue.push(self.now + open_for, What::OneWayPartitionCloses);
    }

    /// Blocks the other servers' messages to the new primary.
    pub fn close_one_way_partition(&mut self) {
        let Some(one_way_partition) =
            self.faults.one_way_partition.as_mut().filter(|_| !self.faults.is_over)
        else {
            return;
        };
        let ways = std::mem::take(&mut one_way_partition.then);
        self.block_for("the one-way partition closes".to_owned(), ways, CLOSED_FOR);
    }

    fn block_for(&mut self, what: String, ways: Vec<(usize, usize)>, span: (Nanos, Nanos)) {
        for (from, to) in &ways {
            self.net.block(*from, *to);
        }
        self.phase(what, Active::Blocked(ways), span.0, span.1);
    }

    /// Returns the slot to check continuously, if a one-way partition is in progress.
    pub fn partitioned_slot(&self) -> Option<SlotId> {
        self.faults
            .one_way_partition
            .as_ref()
            .filter(|one_way_partition| self.now < one_way_partition.until)
            .map(|one_way_partition| one_way_partition.slot)
    }
}
