//! Runs fixed list commands with a crash at each step (R63), or with full disks (R65).

use std::collections::VecDeque;

use cluster::{Planted, Refusal, Reply};
use sim::plan::Plan;
use sim::run;
use sim::workloads::transactions::drills::{Drill, Victim};
use sim::world::World;

#[test]
fn a_crash_at_any_step_of_a_staged_change_leaves_the_old_or_the_new_list_r63() {
    for victim in [Victim::Primary, Victim::Coordinator, Victim::All] {
        let has_crash = |step: &usize| {
            let drill = Drill { crash: Some((victim, *step)), ..Drill::of_large_changes() };
            let report = run::run(&Plan::of_drill(drill));
            assert!(report.violation.is_none(), "{victim:?}, {step}: {:?}", report.violation);
            report.faults.iter().any(|fault| fault.contains("at a step"))
        };
        let step_count = (0..).take_while(has_crash).count();
        assert!(step_count >= 12, "{step_count} steps");
    }
}

/// Returns whether a cluster with `full_count` full disks refuses a push, accepts all of a worker's
/// pops and moves, and sends no disk more than it can store.
fn is_queue_emptied(full_count: usize) -> bool {
    let mut commands = VecDeque::from([
        ("RPUSH", vec![0], Drill::elements(0..8)),
        ("LPUSH", vec![0], Drill::elements(8..9)),
    ]);
    commands.extend(vec![("LMOVE", vec![0, 1], "LEFT RIGHT".to_owned()); 8]);
    commands.extend(vec![("LPOP", vec![1], String::new()); 8]);
    let count = commands.len();
    let mut world = World::new(&Plan::of_drill(Drill { commands, full_count, crash: None }));
    world.live();
    let replies = world.transactions.replies();
    let right = replies.enumerate().filter(|&(index, reply)| match index {
        1 => *reply == Reply::Refused(Refusal::Full),
        _ => matches!(reply, Reply::Updated { has_written: true, .. }),
    });
    right.count() == count
        && world.violation.is_none()
        && !world.servers.iter().any(|host| host.disk.has_overflowed())
}

#[test]
fn a_queue_on_full_disks_is_emptied_at_the_pace_of_merges_r65() {
    assert!((1..=3).all(is_queue_emptied));
    for name in [
        "a push taken for a drain",
        "a drain ignores the disks of replicas",
        "a drain refused at once",
    ] {
        let _planted = Planted::new(name);
        assert!(!(1..=3).all(is_queue_emptied), "{name}");
    }
}
