//! How many slots this server holds and serves. Counting all takes a millisecond under the state
//! machine's lock, so it is done once for an `info`, and a sample answers whether a server is ready.

use cluster::{Role, Server, ServerId, SlotId};

use crate::clock;
use crate::node::Node;

/// A sample has so many slots. If half of a server's slots cannot be read, it has one of those.
const SAMPLED_COUNT: usize = 64;

/// The distance between the slots of a sample. It is odd, so that all slots get their turn, and it
/// divides the ring by the golden ratio, so that the first ones are spread evenly.
const SAMPLE_STEP: usize = 2531;

/// The slots by this server's role, and by what it can do with them.
#[derive(Debug, Default)]
pub(super) struct SlotCounts {
    pub(super) primary: u32,
    pub(super) replica: u32,
    pub(super) learner: u32,
    pub(super) readable: u32,
    pub(super) writable: u32,
    /// Those of the whole ring that cannot complete a write.
    pub(super) unavailable: usize,
}

impl SlotCounts {
    /// Counts all slots. For its own slots the server knows whether they are available. For others
    /// it trusts gossip, which has found the servers for which `is_dead` holds.
    pub(super) fn of(machine: &Server, is_dead: impl Fn(ServerId) -> bool) -> Self {
        let now = clock::now();
        let mut counts = Self::default();
        for (id, slot) in machine.map().slots() {
            let role = machine.role_in(id);
            let can_read = machine.can_read(now, id);
            let can_write = machine.can_write(id);
            let is_available = match role {
                // Without the leases of all its replicas it cannot read, and their acknowledgements
                // will not come.
                Role::Primary => can_write && can_read,
                Role::Backup => can_read,
                Role::None | Role::Learner => {
                    slot.primary.is_some() && !slot.members().any(&is_dead)
                }
            };
            counts.primary += u32::from(role == Role::Primary);
            counts.replica += u32::from(role == Role::Backup);
            counts.learner += u32::from(role == Role::Learner);
            counts.readable += u32::from(can_read);
            counts.writable += u32::from(can_write);
            counts.unavailable += usize::from(!is_available);
        }
        counts
    }
}

/// Returns up to [`SAMPLED_COUNT`] of the first `slot_count` slots for which `is_held` holds.
fn sample(slot_count: u16, is_held: impl Fn(&SlotId) -> bool) -> impl Iterator<Item = SlotId> {
    let all_count = SlotId::all().count();
    let indexes =
        (0..all_count).filter_map(move |n| u16::try_from(n * SAMPLE_STEP % all_count).ok());
    let slots = indexes.filter(move |index| *index < slot_count).filter_map(SlotId::new);
    slots.filter(is_held).take(SAMPLED_COUNT)
}

impl Node {
    /// Returns whether this server holds slots, and can read all of a sample of them.
    #[doc(hidden)]
    pub fn serves_sample(&self) -> bool {
        self.inspect(|core| {
            let machine = core.machine();
            let now = clock::now();
            let is_held =
                |slot: &SlotId| matches!(machine.role_in(*slot), Role::Primary | Role::Backup);
            let mut slots = sample(self.welcome.slot_count, is_held).peekable();
            slots.peek().is_some() && slots.all(|slot| machine.can_read(now, slot))
        })
    }

    /// Returns how many slots of the ring cannot complete a write.
    pub fn unavailable_count(&self) -> usize {
        let dead = self.dead_servers();
        self.inspect(|core| SlotCounts::of(core.machine(), |id| dead.contains(&id)).unavailable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_meets_every_stretch_of_the_ring_and_finds_a_single_slot() {
        let mut indexes: Vec<_> = sample(4096, |_| true).map(SlotId::index).collect();
        indexes.sort_unstable();
        assert_eq!(indexes.len(), SAMPLED_COUNT);
        assert!(indexes.windows(2).all(|pair| (1..128).contains(&(pair[1] - pair[0]))));
        for held in SlotId::all().step_by(37) {
            assert!(sample(4096, |slot| *slot == held).eq([held]));
        }
        assert_eq!(sample(5, |_| true).count(), 5);
    }
}
