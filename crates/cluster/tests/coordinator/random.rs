//! Runs seeded random histories against the coordinator. [`crate::play`] checks all invariants at
//! every step, and the ECS sometimes restarts from its disk. At the end all faults are healed, and
//! the slots must reach their ideal members.
//!
//! `RINGCASK_SEEDS=N` sets how many histories are run, and `RINGCASK_SEED=N` runs only that one.

use cluster::coordinator::elastic::By;
use cluster::coordinator::{Command, ConnectionId, Event, Settings};
use cluster::{Change, Incarnation, Number, ServerId, SlotId, ToEcs, Version};
use fastrand::Rng;

use crate::play::{Play, id, ms, small};

/// How many histories are run by default: about a second in a debug build.
const SEED_COUNT: u64 = 40;

/// The steps of a history before all faults are healed.
const STEP_COUNT: usize = 250;

fn server(rng: &mut Rng) -> ServerId {
    id(rng.u128(1..=6))
}

/// Returns a random change, which `asker` may or may not be allowed to request.
fn change(play: &Play, asker: ServerId, rng: &mut Rng) -> Change {
    let slot = SlotId::new(rng.u16(0..17)).unwrap();
    let at = play.actor(asker).map.slot(slot);
    let epoch = if rng.u8(0..8) == 0 { at.epoch.next() } else { at.epoch };
    let other = at.holders().nth(rng.usize(0..4)).unwrap_or_else(|| server(rng));
    match rng.u8(0..100) {
        0 => Change::Fail,
        1 => Change::Leave,
        2..=4 => Change::Resign { slot, epoch },
        5..=25 => Change::Depose { slot, epoch },
        26..=55 => Change::Remove { slot, epoch, member: other },
        56..=80 => Change::HandOver { slot, epoch, to: other },
        _ => {
            let learner = at.learner.unwrap_or((other, Incarnation(1)));
            Change::Promote { slot, epoch, learner }
        }
    }
}

fn ask(play: &mut Play, rng: &mut Rng, sent: &mut Vec<(ConnectionId, ToEcs)>) {
    let asker = server(rng);
    let Some(connection) = play.actors.get(&asker).and_then(|actor| actor.connection) else {
        return;
    };
    let wishes = match rng.bool() {
        true => play.wishes(asker),
        false => (0..rng.usize(0..6)).map(|_| change(play, asker, rng)).collect(),
    };
    let said = play.request(asker, wishes);
    sent.push((connection, said.clone()));
    play.step(Event::Received(connection, said));
}

/// Delivers an earlier message again, on its own connection or on another server's.
fn repeat(play: &mut Play, rng: &mut Rng, sent: &[(ConnectionId, ToEcs)]) {
    let Some((connection, said)) = rng.choice(sent) else { return };
    let connection = if rng.u8(0..4) == 0 {
        play.actors.get(&server(rng)).and_then(|a| a.connection).unwrap_or(*connection)
    } else {
        *connection
    };
    play.step(Event::Received(connection, said.clone()));
}

fn command(play: &mut Play, rng: &mut Rng) {
    let server = server(rng);
    let command = match rng.u8(0..7) {
        0 | 1 => Command::Join(server),
        2 | 3 => Command::Leave(server),
        4 => Command::Rebalance(if rng.bool() { By::Bytes } else { By::Operations }),
        5 => Command::Retire(server),
        _ => Command::ForceComplete(server),
    };
    play.command(command);
}

fn act(play: &mut Play, rng: &mut Rng, sent: &mut Vec<(ConnectionId, ToEcs)>) {
    match rng.u8(0..100) {
        0..=3 => {
            let (server, is_complete) = (server(rng), rng.u8(0..4) > 0);
            play.start_as(server, is_complete, rng.u8(0..6) == 0);
        }
        4..=7 => {
            let server = server(rng);
            if play.actors.contains_key(&server) {
                sent.push((ConnectionId(u64::MAX), play.registration(server)));
                play.register(server);
            }
        }
        8..=9 => play.cut(server(rng)),
        10..=60 => ask(play, rng, sent),
        61..=66 => repeat(play, rng, sent),
        67..=69 => command(play, rng),
        70 => {
            let cut = rng.u64(0..=play.map().version().0);
            play.restart_ecs(Version(cut));
        }
        71..=75 => play.wait(ms(rng.u64(0..4000))),
        76..=84 => play.deliver_all(),
        _ => {
            play.now = play.now + ms(rng.u64(0..300));
            play.step(Event::Tick);
        }
    }
}

/// Returns a cluster of a few servers. For one seed in four, each map change is pushed to only one
/// server.
fn random_cluster(rng: &mut Rng, seed: u64) -> Play {
    let names: Vec<_> = (1..=rng.u128(0..=5)).collect();
    let push_count_max = (seed % 4 == 3).then_some(1);
    Play::with_settings(Settings { push_count_max, ..small() }, &names)
}

/// Brings all servers back with complete copies, using operators' commands where needed. Then all
/// slots must reach their ideal members.
fn heal(play: &mut Play) {
    for name in 1..=6 {
        play.start(id(name));
    }
    play.deliver_all();
    for name in 1..=6 {
        play.command(Command::Join(id(name)));
        play.command(Command::ForceComplete(id(name)));
    }
    // A slot that has lost many learners backs off for up to `learner_max`, so wait and settle
    // repeatedly.
    for _ in 0..12 {
        play.settle();
        if play.machine.moves().count() == 0 {
            break;
        }
        play.wait(ms(5_000));
    }
    assert_eq!(play.machine.moves().count(), 0, "{:?}", play.machine.moves());
    for actor in play.actors.values() {
        assert_eq!(actor.map, *play.map());
    }
}

#[test]
fn random_histories_break_no_rule_and_converge() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let one = number("RINGCASK_SEED").map(|seed| seed..seed + 1);
    for seed in one.unwrap_or(0..number("RINGCASK_SEEDS").unwrap_or(SEED_COUNT)) {
        let mut rng = Rng::with_seed(seed);
        let mut play = random_cluster(&mut rng, seed);
        play.seed = Some(seed);
        let mut sent = Vec::new();
        for _ in 0..STEP_COUNT {
            act(&mut play, &mut rng, &mut sent);
        }
        let cut = rng.u64(0..=play.map().version().0);
        assert_eq!(play.restored(Version(cut)).map(), play.map(), "seed {seed}");
        heal(&mut play);
    }
}

#[test]
fn the_same_history_leads_to_the_same_log() {
    let log = || {
        let mut rng = Rng::with_seed(7);
        let mut play = random_cluster(&mut rng, 7);
        let mut sent = Vec::new();
        (0..STEP_COUNT).for_each(|_| act(&mut play, &mut rng, &mut sent));
        play.log.clone()
    };
    assert_eq!(log(), log());
}

#[test]
fn absurd_numbers_in_a_registered_servers_requests_break_nothing() {
    let mut play = Play::with_servers(&[1, 2, 3, 4]);
    for (number, version, incarnation) in [(1, 1 << 40, 1), (u64::MAX, 1, 1), (1, 1, u64::MAX)] {
        let connection = play.connect(id(1));
        let said = ToEcs::Request {
            server: id(1),
            incarnation: Incarnation(incarnation),
            number: Number(number),
            version: Version(version),
            is_full: false,
            changes: vec![Change::Leave; 4],
            loads: Vec::new(),
            waits: None,
        };
        play.step(Event::Received(connection, said));
    }
    assert!(!play.map().ring().contains(id(1)), "the one that made sense was taken");
}
