//! Tests zones: when the ring adopts them, that every change keeps them, and what operators are
//! told.

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::elastic::{By, Elastic, Limits};
use cluster::coordinator::{
    Answer, Command, Event, GroupStatus, NodeRole, NodeStatus, PlannedCommand, Settings, Status,
    SurvivingCopies, Ticket,
};
use cluster::{Level, Planted, ServerId};

use crate::play::{Play, id, ms, small};

/// The bytes that each of the 64 slots stores.
const LOAD: u64 = 1 << 20;

fn settings() -> Settings {
    Settings { slot_count: 64, learner_count_max: 64, ..small() }
}

/// Starts a server for each letter, on the host of that name. A capital letter is a standby.
fn start(play: &mut Play, hosts: &str) {
    for host in hosts.chars() {
        let server = id(play.actors.len() as u128 + 1);
        play.hosts.insert(server, host.to_lowercase().to_string());
        play.start_as(server, true, host.is_uppercase());
    }
    play.settle();
}

fn founded(settings: Settings, hosts: &str) -> Play {
    let mut play = Play::new(settings);
    start(&mut play, hosts);
    play
}

/// Returns a cluster that a release without zones has founded on these hosts. Its servers are down.
fn founded_before_zones(hosts: &str) -> Play {
    let mut play = founded(settings(), &"a".repeat(hosts.len()));
    play.restart_after_upgrade(Level(2));
    play.hosts = (1..).map(id).zip(hosts.chars().map(String::from)).collect();
    play
}

fn upgrade(play: &mut Play) {
    play.map().ring().servers().into_iter().for_each(|server| play.start(server));
    play.repeat_registrations(ms(100));
    play.settle();
}

fn status(play: &Play) -> Status {
    play.machine.status(play.now, 0)
}

/// Returns the fewest zones in which any slot has members.
fn zones_per_slot(play: &Play) -> usize {
    let zone = |member| play.map().known_servers()[&member].zone_name();
    let slots = play.map().slots();
    slots.map(|(_, slot)| slot.members().map(zone).collect::<BTreeSet<_>>().len()).min().unwrap()
}

fn room(play: &Play, free_len: u64) -> BTreeMap<ServerId, u64> {
    play.actors.keys().map(|server| (*server, free_len)).collect()
}

/// Runs the command `spread`. Returns the reason if the command is refused.
fn spread(play: &mut Play, free_len: u64) -> Option<String> {
    let refusal = play.machine.spread_refusal(play.now, &room(play, free_len));
    let before = play.map().ring().clone();
    play.step(Event::Spread(Ticket(1), room(play, free_len)));
    assert_eq!(play.answers.pop() == Some(Answer::NotNow), refusal.is_some());
    assert!(refusal.is_none() || *play.map().ring() == before);
    play.deliver_all();
    play.settle();
    refusal
}

#[test]
fn a_new_cluster_keeps_copies_on_different_hosts_through_every_change_of_its_ring_r59() {
    let mut play = founded(settings(), "aaabbbccc");
    let changes: [fn(&mut Play); 5] = [
        |play| assert_eq!(status(play).hints, [""; 0]),
        |play| start(play, "ad"),
        |play| assert_eq!(play.command(Command::Leave(id(4))), Answer::Done),
        |play| {
            play.report_loads(|slot| u64::from(slot.index()) * LOAD);
            assert_eq!(play.command(Command::Rebalance(By::Bytes)), Answer::Done);
        },
        |play| {
            play.full = vec![id(7)];
            play.wait(ms(31_000));
            play.step(Event::Room(room(play, u64::MAX)));
            assert!(!play.map().ring().contains(id(7)));
        },
    ];
    for (index, change) in changes.iter().enumerate() {
        change(&mut play);
        play.wait(ms(100));
        play.settle();
        assert_eq!((zones_per_slot(&play), play.machine.moves().count()), (3, 0), "{index}");
    }
    assert_eq!(play.restored(play.map().version()).map(), play.map());
}

#[test]
fn slots_that_are_recovered_begin_in_different_zones_r59() {
    let mut play = founded(settings(), "aaabbbccc");
    let slot = crate::play::slot(0);
    let lost: BTreeSet<_> = play.map().slot(slot).members().collect();
    lost.iter().for_each(|server| play.cut(*server));
    play.wait(ms(5_000));
    let left = (1..=9).map(id).filter(|server| !lost.contains(server));
    let surviving = SurvivingCopies { copies: left.map(|server| (server, vec![])).collect(), lost };
    let number = play.machine.recovery(play.now, &surviving).number;
    assert_eq!(play.recover(surviving.clone(), number), Answer::Done);
    assert!(play.map().slot(slot).members().all(|member| !surviving.lost.contains(&member)));
    assert_eq!(zones_per_slot(&play), 3);
}

#[test]
fn an_upgrade_moves_no_data_unless_a_defect_is_planted_r59() {
    let has_moved = || {
        let mut play = founded_before_zones("aabbcc");
        let before = play.map().ring().clone();
        upgrade(&mut play);
        assert_eq!(play.map().level(), Level::OWN);
        *play.map().ring() != before
    };
    assert!(!has_moved());
    let _planted = Planted::new("data moved for zones without a command");
    assert!(has_moved());
}

#[test]
fn an_existing_cluster_warns_and_spreads_on_command_if_every_server_has_room_r59() {
    let mut play = founded_before_zones("aaaaaabc");
    upgrade(&mut play);
    let slots = play.map().slots();
    let at_risk = slots.filter(|(_, slot)| slot.members().all(|member| member.0 <= 6)).count();
    let hints = status(&play).hints;
    assert!(
        hints[0].starts_with(&format!("losing zone a would lose {at_risk} slots")),
        "{hints:?}"
    );
    assert!(hints[1].contains("`kvclient cluster spread`"), "{hints:?}");

    assert!(spread(&mut play, u64::MAX).unwrap().contains("not known yet"));
    play.report_loads(|_| LOAD);
    assert!(
        play.machine.spread_refusal(play.now, &BTreeMap::new()).unwrap().contains("free space")
    );
    play.cut(id(8));
    assert!(spread(&mut play, u64::MAX).unwrap().starts_with("c:8 is not seen"));
    play.start(id(8));
    let moves = play.machine.plan(play.now, PlannedCommand::Spread).moves;
    let needed = 2 * moves.iter().map(|copies| copies.bytes_to_do).max().unwrap();
    assert!(spread(&mut play, needed - 1).unwrap().contains(&format!("needs {needed} free")));
    assert_eq!(spread(&mut play, needed), None);
    assert_eq!((zones_per_slot(&play), status(&play).hints), (3, vec![]));
    let version = play.map().version();
    assert_eq!((spread(&mut play, 0), play.map().version()), (None, version));
}

#[test]
fn a_stated_zone_enters_the_map_with_the_format_level_r48() {
    let mut play = founded_before_zones("aa");
    play.zones.insert(id(1), "east".parse().unwrap());
    play.start(id(1));
    assert_eq!(status(&play).servers[0].zone, "east");
    assert!(!play.machine.snapshot().contains("\"zone"));
    upgrade(&mut play);
    assert_eq!(play.map().known_servers()[&id(1)].zone_name(), "east");
}

#[test]
fn a_restart_in_another_zone_or_at_another_host_moves_nothing_by_itself_r59() {
    let mut play = founded(settings(), "aabbcc");
    play.report_loads(|_| LOAD);
    let members = |play: &Play| {
        play.map().slots().map(|(slot, _)| play.map().ideal(slot).to_vec()).collect::<Vec<_>>()
    };
    let before = members(&play);
    for (name, is_warned) in [(1, true), (2, false)] {
        play.hosts.insert(id(name), "d".to_owned());
        play.start(id(name));
        assert_eq!(status(&play).slots_to_spread > 0, is_warned);
    }
    assert_eq!(play.map().ring().zones().unwrap().names[&id(1)], "d", "a new name is followed");
    play.zones.insert(id(1), "b".parse().unwrap());
    play.start(id(1));
    assert_eq!((members(&play), zones_per_slot(&play)), (before, 2));
    assert_eq!(spread(&mut play, u64::MAX), None);
    assert_eq!(zones_per_slot(&play), 3);
}

#[test]
fn scaling_adds_a_server_where_it_helps_and_drains_no_zone_that_slots_need_r59() {
    for (hosts, slots_max, step, servers) in [
        ("aabbcAC", 50, "add", &[7][..]),
        ("aabbcAD", 50, "add", &[7]),
        ("aabbcA", 50, "start", &[]),
        ("abcA", 50, "add", &[4]),
        ("aabc", 500, "drain", &[1, 2]),
        ("abcd", 500, "drain", &[4]),
    ] {
        let limits = Limits::new(slots_max * LOAD, slots_max * LOAD / 2);
        let elastic = Elastic { limits, ..Elastic::default() };
        let mut play = founded(Settings { elastic, ..settings() }, hosts);
        play.machine.set_spawned([id(4)].into());
        play.report_loads(|_| LOAD);
        let next = play.machine.next(play.now).unwrap();
        assert_eq!(next.step, step, "{hosts}");
        match next.server {
            Some(server) => {
                assert!(servers.iter().any(|it| id(*it).to_string() == server), "{hosts}")
            }
            None => assert!(next.why.ends_with("would help zone c"), "{}", next.why),
        }
    }
}

#[test]
fn the_status_names_each_of_several_zones_without_which_the_ecs_has_no_majority() {
    for (servers, voters, expected) in [
        ("abc", "abc", ""),
        ("abc", "aab", "rack"),
        ("abc", "b", "b"),
        ("abc", "aabbc", ""),
        ("abc", "bbcc", "b c"),
        ("bbb", "bbb", ""),
        ("bbb", "c", ""),
        ("bbb", "bcc", "c"),
    ] {
        let mut play = founded(small(), servers);
        if servers.starts_with('a') {
            play.zones.insert(id(1), "rack".parse().unwrap());
            play.start(id(1));
        }
        let node = |host, role| NodeStatus {
            id: String::new(),
            address: format!("{host}:5152"),
            zone: None,
            role,
            is_seen: true,
            silent_ms: None,
            lag: None,
            program: None,
        };
        let nodes = voters.chars().map(|host| node(host, NodeRole::Follower));
        let nodes = nodes.chain([node('b', NodeRole::Learner)]).collect();
        let mut status = status(&play);
        status.add_group(GroupStatus { nodes, ..GroupStatus::default() });
        let at_risk = status.zones.iter().filter(|zone| zone.is_ecs_at_risk);
        let at_risk: Vec<_> = at_risk.map(|zone| zone.name.as_str()).collect();
        assert_eq!(at_risk.join(" "), expected, "{servers} {voters}");
        assert_eq!(status.hints.len(), at_risk.len(), "{:?}", status.hints);
    }
}

/// Returns the zones that slots still depend on, although the layout tolerates their loss.
fn unready_zones(play: &Play) -> String {
    let zones = status(play).zones.into_iter();
    zones.filter(|zone| zone.slots_not_ready > Some(0)).map(|zone| zone.name).collect()
}

/// Returns whether every slot would keep `--min-copies` members if `zone` were lost.
fn can_lose_zone(play: &Play, zone: &str) -> bool {
    let is_elsewhere = |member: &ServerId| play.hosts[member] != zone;
    let mut slots = play.map().slots();
    slots.all(|(_, slot)| {
        slot.members().filter(is_elsewhere).count() >= play.settings.min_copies.unwrap()
    })
}

#[test]
fn zones_are_not_ready_while_another_is_away_and_until_it_has_its_copies_again() {
    let mut play =
        founded(Settings { min_copies: Some(2), learner_count_max: 1, ..settings() }, "aabcc");
    assert_eq!(unready_zones(&play), "");
    play.cut(id(3));
    play.remove_absent(id(3));
    play.wait(ms(12_000));
    play.settle();
    assert_eq!((status(&play).slots.short_of_copies, unready_zones(&play).as_str()), (0, "ac"));
    assert!(status(&play).hints.iter().any(|hint| hint.starts_with("do not stop zone c yet")));

    play.start(id(3));
    let mut step_count = 0;
    while play.machine.moves().count() > 0 {
        for zone in ["a", "b", "c"] {
            assert_eq!(
                unready_zones(&play).contains(zone),
                !can_lose_zone(&play, zone),
                "zone {zone}"
            );
        }
        step_count += usize::from(!unready_zones(&play).is_empty());
        for server in (1..=5).map(id) {
            let wishes = play.wishes(server);
            play.ask(server, wishes);
        }
        play.wait(ms(100));
    }
    assert!(step_count > 0);
    assert_eq!(unready_zones(&play), "");
}

#[test]
fn a_lost_zone_no_longer_counts_after_its_server_has_left() {
    let mut play = founded(Settings { min_copies: Some(2), ..settings() }, "aabcc");
    play.cut(id(3));
    play.remove_absent(id(3));
    assert_eq!(play.command(Command::Leave(id(3))), Answer::Done);
    play.settle();
    assert_eq!(unready_zones(&play), "");
}

#[test]
fn every_zone_of_a_settled_cluster_is_ready_whatever_the_layout() {
    for hosts in ["ab", "aab", "aaab", "aabb", "abc", "aaaabc", "aabbcc", "aaabbcd", "abcde"] {
        for replica_count in 1..=5 {
            for min_copies in (1..=replica_count).map(Some).chain([None]) {
                let small = Settings { slot_count: 16, ..settings() };
                let play = founded(Settings { replica_count, min_copies, ..small }, hosts);
                assert_eq!(unready_zones(&play), "", "{hosts}: {min_copies:?} of {replica_count}");
            }
        }
    }
}
