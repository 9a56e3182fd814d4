//! Tests the status that operators are shown: it adds up, it follows the map, and its JSON can be
//! parsed back.

use std::time::Duration;

use cluster::coordinator::elastic::By;
use cluster::coordinator::{
    Command, Coordinator, Plan, PlannedCommand, Status, WholeMap, snapshot_of,
};
use cluster::{Map, ServerId, Standing, Version};

use crate::play::{Play, id, ms, small};

fn status(play: &Play) -> Status {
    let status = play.machine.status(play.now, 0xabc);
    let slots = &status.slots;
    let parts =
        [slots.complete, slots.without_primary, slots.with_learner, slots.short, slots.moving];
    assert_eq!(parts.iter().sum::<usize>(), usize::from(status.slot_count), "{slots:?}");
    let moves = play.machine.moves();
    assert_eq!(slots.with_learner, moves.learning.len());
    assert_eq!(slots.short, moves.lacking.len());
    let text = serde_json::to_string(&status).unwrap();
    assert_eq!(serde_json::from_str::<Status>(&text).unwrap(), status);
    status
}

fn plan(play: &Play, wish: PlannedCommand) -> Plan {
    let plan = play.machine.plan(play.now, wish);
    let text = serde_json::to_string(&plan).unwrap();
    assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
    assert_eq!(plan.slots, plan.moves.iter().map(|copies| copies.to_do).sum::<usize>());
    plan
}

#[test]
fn a_new_cluster_shows_a_hint_and_a_complete_cluster_shows_none() {
    let mut play = Play::new(small());
    assert_eq!(status(&play).hints, ["no server has registered yet"]);
    assert_eq!(status(&play).slots.without_primary, 16);
    for name in 1..=3 {
        play.start(id(name));
    }
    let begun = status(&play);
    assert!(begun.slots.with_learner > 0 && begun.slots.short_of_copies > 0, "{begun:?}");
    assert!(!begun.moves.is_empty());
    play.settle();
    let settled = status(&play);
    assert_eq!((settled.slots.complete, settled.slots.short_of_copies), (16, 0));
    assert_eq!((settled.moves.len(), settled.hints.len()), (0, 0), "{settled:?}");
    assert_eq!(settled.cluster, format!("{:032x}", 0xabc));
    for server in &settled.servers {
        assert!(server.is_seen && server.silent_ms.is_some());
        assert_eq!(server.primary, server.owned);
        assert_eq!(server.primary + server.backup, 16);
    }
}

#[test]
fn a_move_is_listed_as_pending_until_it_completes() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.start_as(id(4), true, true);
    let waits = status(&play).hints;
    assert!(waits.iter().any(|hint| hint.contains("standby")), "{waits:?}");
    let planned = plan(&play, PlannedCommand::Join(id(4)));
    assert_eq!(planned.refusal, None);
    let to_four = planned.moves.iter().find(|copies| copies.to == id(4)).unwrap();
    assert!(to_four.to_do > 0 && to_four.done == 0);
    let after: Vec<_> = planned.shares.iter().map(|share| share.after).collect();
    assert_eq!((after.iter().sum::<usize>(), planned.shares[3].before), (16, 0));
    play.command(Command::Join(id(4)));
    let begun = status(&play);
    assert_eq!(after, begun.servers.iter().map(|server| server.owned).collect::<Vec<_>>());
    assert_eq!(begun.moves, planned.moves, "what was planned is what is to do");
    play.settle();
    assert!(status(&play).moves.is_empty());
}

#[test]
fn a_hint_names_a_server_whose_copies_are_late_and_the_servers_that_send_them() {
    let mut play = Play::with_servers(&[1]);
    play.start(id(2));
    let stuck = |play: &Play| {
        let hints = status(play).hints;
        hints
            .into_iter()
            .filter(|hint| hint.contains("not get its copies in time"))
            .collect::<Vec<_>>()
    };
    assert_eq!(stuck(&play), [""; 0], "it has time");
    play.wait(play.settings.learner_max + ms(200));
    let servers = status(&play).servers;
    for text in [&id(1).to_string(), &id(2).to_string(), &servers[0].address, &servers[1].address] {
        assert!(stuck(&play)[0].contains(text), "{text} in {:?}", stuck(&play));
    }
    let wishes = play.wishes(id(1));
    play.ask(id(1), wishes);
    assert_eq!(stuck(&play), [""; 0], "copies are made");
}

#[test]
fn a_plan_says_why_a_command_would_be_refused() {
    let mut play = Play::with_servers(&[1, 2]);
    let refusal = |play: &Play, wish| plan(play, wish).refusal;
    assert_eq!(refusal(&play, PlannedCommand::Join(id(9))).as_deref(), Some("no such server"));
    assert_eq!(refusal(&play, PlannedCommand::Leave(id(2))), None);
    assert_eq!(refusal(&play, PlannedCommand::Rebalance(By::Bytes)), None);
    play.command(Command::Leave(id(2)));
    play.settle();
    let last = "no other server is on the ring";
    assert_eq!(refusal(&play, PlannedCommand::Leave(id(1))).as_deref(), Some(last));
    play.cut(id(2));
    assert_eq!(refusal(&play, PlannedCommand::Join(id(2))).as_deref(), Some("it is not seen"));
}

#[test]
fn an_unreachable_server_is_reported_and_left_out_of_plans() {
    let mut play = Play::with_servers(&[1, 2, 3, 4]);
    play.cut(id(4));
    let hints = status(&play).hints;
    assert!(hints.iter().any(|hint| hint.contains("taken off the ring")), "{hints:?}");
    let planned = plan(&play, PlannedCommand::Nothing);
    let share = planned.shares.iter().find(|share| share.server == id(4)).unwrap();
    assert!(share.before > 0 && share.after == 0, "{share:?}");
    play.wait(Duration::from_secs(12));
    let away = status(&play);
    assert_eq!(away.servers[3].standing, Standing::Away);
    // No server asks to take over the absent server's slots here, as if no other server had a copy.
    assert!(away.servers[3].primary > 0);
    assert!(away.hints.iter().any(|hint| hint.contains("wait for it: start it")), "{away:?}");
    assert_eq!(away.moves, plan(&play, PlannedCommand::Nothing).moves);
    // With most servers unseen nothing happens by itself, and the status says so.
    for name in [2, 3] {
        play.cut(id(name));
    }
    let stopped = status(&play);
    assert!(stopped.is_stopped && stopped.hints.iter().any(|hint| hint.contains("only 1 of 3")));
    let of_second = stopped.hints.iter().find(|hint| hint.contains(&id(2).to_string())).unwrap();
    assert!(
        of_second.contains("or run `kvclient cluster leave ") && !of_second.contains("after"),
        "{of_second}"
    );
    assert_eq!(plan(&play, PlannedCommand::Nothing).shares.len(), 3, "they keep their shares");
}

#[test]
fn a_coordinator_that_has_just_started_does_not_warn_about_unconnected_servers() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    play.restart_ecs(play.map().version());
    play.register(id(1));
    let starting = status(&play);
    assert!(starting.is_starting);
    assert_eq!(starting.hints, ["the ECS has just started: 1 of 3 servers are connected so far"]);
    play.wait(Duration::from_secs(4));
    let stopped = status(&play);
    assert!(!stopped.is_starting && stopped.hints[0].contains("only 1 of 3"), "{stopped:?}");
}

#[test]
fn a_failed_disk_and_a_refused_slot_are_reported() {
    let mut play = Play::with_servers(&[1, 2]);
    play.ask(id(2), vec![cluster::Change::Fail]);
    let failed = status(&play);
    assert!(failed.servers[1].has_failed, "{failed:?}");
    let of_second = &failed.hints[0];
    assert!(of_second.contains(&format!("the disk of {}", id(2))), "{of_second}");
    assert!(of_second.contains("start the server again on the same folder"), "{of_second}");
    assert!(of_second.contains("one server at a time"), "the other has all: {of_second}");
    // If an operator followed the advice for one failed disk on both servers, all data would be
    // lost.
    play.ask(id(1), vec![cluster::Change::Fail]);
    let hints = status(&play).hints;
    let of_first = hints.iter().find(|hint| hint.contains(&format!("the disk of {}", id(1))));
    assert!(of_first.unwrap().contains("Do not replace the disk"), "{hints:?}");
    play.start_as(id(1), false, false);
    let refused = status(&play);
    assert!(refused.slots.without_primary > 0);
    assert!(refused.hints[0].contains(&id(1).to_string()), "{refused:?}");
    assert!(refused.hints[0].contains("cluster recover"));
    play.wait(ms(100));
}

#[test]
fn the_whole_map_round_trips_through_json_and_can_start_a_coordinator() {
    let mut play = Play::with_servers(&[1, 2, 3]);
    let whole = WholeMap::new(u128::MAX, play.map());
    let text = serde_json::to_string(&whole).unwrap();
    assert!(text.starts_with(
        "{\"cluster\":\"ffffffffffffffffffffffffffffffff\",\"replica_count\":3,\"from\":0,"
    ));
    assert_eq!(serde_json::from_str::<WholeMap>(&text).unwrap(), whole);
    let mut map = Map::new(16, whole.replica_count);
    map.apply(&whole.delta).unwrap();
    let begun =
        Coordinator::restore(small(), Some(&snapshot_of(&map)), std::iter::empty()).unwrap();
    assert_eq!(begun.map(), play.map());
    play.machine = begun;
    play.start(ServerId(4));
    assert!(play.map().version() > Version(0) && play.map().known_servers().len() == 4);
}
