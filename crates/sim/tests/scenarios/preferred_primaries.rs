//! Tests that the primary of a pinned slot follows its writes, but does not move back and forth for
//! ever (R196).

use cluster::{Planted, ServerId, Slot};
use sim::plan::Plan;
use sim::queue::{Nanos, SECOND};
use sim::report::Report;
use sim::run;
use sim::workloads::busy_servers::{COUNT_EVERY, ROUND, WRITE_COUNT};
use sim::world::World;

const PINNED_DATABASE: u8 = 1;

/// A cluster of five servers without faults, whose write counts a test sets.
struct Site {
    world: World,
    /// The pinned slot's initial members, with the primary first, followed by the other servers.
    nodes: Vec<usize>,
}

impl Site {
    fn new(seed: u64) -> Self {
        let mut plan = Plan::calm(seed).with_busy_servers();
        plan.settings.pinned = [PINNED_DATABASE].into_iter().collect();
        let mut site = Self { world: World::new(&plan), nodes: Vec::new() };
        site.world.begin();
        site.world.run_events_until(5 * SECOND);
        let members: Vec<ServerId> = site.slot().members().collect();
        let place =
            |node: &usize| members.iter().position(|id| *id == site.world.servers[*node].id);
        let mut nodes: Vec<_> = (0..plan.servers).collect();
        nodes.sort_by_key(|node| place(node).unwrap_or(usize::MAX));
        Self { nodes, ..site }
    }

    fn slot(&self) -> &Slot {
        let map = &self.world.ecs.map;
        map.slot(map.pinned_slot(PINNED_DATABASE))
    }

    /// Returns the primary's index in `nodes`.
    fn primary(&self) -> usize {
        let is_primary =
            |node: &usize| Some(self.world.servers[*node].id) == self.slot().primary_id();
        self.nodes.iter().position(is_primary).unwrap()
    }

    /// Gives each of `nodes` its percentage of the writes. Returns how often the primary changed.
    fn write(&mut self, percents: &[u32], time: Nanos) -> usize {
        let mut change_count = 0;
        for _ in 0..time / COUNT_EVERY {
            let before = self.primary();
            for (node, percent) in self.nodes.iter().zip(percents) {
                self.world.count_writes(*node, WRITE_COUNT * percent / 100);
            }
            self.world.run_events_until(self.world.now + COUNT_EVERY);
            change_count += usize::from(self.primary() != before);
        }
        assert!(self.world.violation.is_none(), "{:?}", self.world.violation);
        change_count
    }
}

#[test]
fn a_slot_is_handed_over_once_to_the_member_with_nearly_all_writes_and_to_no_other_r196() {
    for (percents, primary) in [
        (&[0, 100][..], 1),
        (&[2, 2, 94, 2], 2),
        (&[100], 0),
        (&[33, 34, 33], 0),
        (&[0, 80, 0, 20], 0),
        (&[0, 0, 0, 100], 0),
    ] {
        let mut site = Site::new(1);
        let change_count = site.write(percents, 20 * ROUND) + site.write(&[], 10 * ROUND);
        assert_eq!((site.primary(), change_count), (primary, primary.min(1)), "{percents:?}");
    }
    let _planted = Planted::new("a slot that follows the busiest of all its servers");
    assert_ne!(Site::new(1).write(&[30, 40, 30], 20 * ROUND), 0);
}

#[test]
fn clients_that_take_turns_at_two_members_stop_moving_the_slot_r196() {
    let late_change_count = || {
        let mut site = Site::new(2);
        let mut take_turns = || site.write(&[0, 100], 6 * ROUND) + site.write(&[100], 6 * ROUND);
        let change_counts = [(); 6].map(|()| take_turns());
        assert!(change_counts[0] > 0);
        change_counts[2..].iter().sum::<usize>()
    };
    assert_eq!(late_change_count(), 0);
    let _planted = Planted::new("two members that take a slot from each other for ever");
    assert_eq!(late_change_count(), 8);
}

#[test]
fn primaries_follow_their_writes_under_all_faults_r196() {
    let mut sum = Report::default();
    for first in [0, 8, 16] {
        let pinned = [3, 5].map(|seed| Plan::with_pinned(first + seed));
        for plan in pinned.into_iter().chain([Plan::with_applications(first + 6)]) {
            let report = run::run_and_trace_failure(&plan);
            assert!(report.violation.is_none(), "seed {}: {:?}", plan.seed, report.violation);
            sum.add(&report);
        }
    }
    assert!(sum.preferences >= 5, "{} preferred primaries", sum.preferences);
}
