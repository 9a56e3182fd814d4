//! Tests the servers' side of recording a history. The tests send the recorder's requests by hand
//! (R128 to R133).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use cluster::history::{
    ChainEnd, PAUSE_MAX, Position, Range, Read, RecorderId, Refusal, Reply, Request, RestorePoint,
    RestorePointId, Settle, Stored, Take,
};
use cluster::{Bytes, Lsn, ServerId};
use harness::line::stated;
use harness::resp::Resp;
use harness::{Line, Server, Setup, eventually, eventually_some, figure};

use crate::operations::backups_of_transactions::{Bank, addresses};

const RECORDER: RecorderId = RecorderId(7);

type Values = BTreeMap<Bytes, Option<Bytes>>;

fn ask(address: SocketAddr, request: &Request) -> Reply {
    let line = Line::connect(address).ask(&stated(&request.to_line()));
    Reply::from_line(line.as_bytes()).unwrap_or_else(|| panic!("{line}"))
}

fn take(recorder: RecorderId) -> Request {
    let pause_max_ms = PAUSE_MAX.as_millis().try_into().unwrap();
    Request::Take(Take {
        id: RestorePointId(fastrand::u64(..)),
        recorder: Some(recorder),
        pause_max_ms,
    })
}

fn exact_restore_point(address: SocketAddr) -> RestorePoint {
    eventually_some("a moment is exact", || match ask(address, &take(RECORDER)) {
        Reply::RestorePoint(restore_point) if restore_point.is_exact() => Some(restore_point),
        _ => None,
    })
}

fn servers(restore_point: &RestorePoint) -> impl Iterator<Item = (ServerId, SocketAddr)> {
    restore_point.servers.iter().map(|(id, address)| (*id, address.parse().unwrap()))
}

/// A history in memory.
#[derive(Default)]
struct Follower {
    positions: Vec<Position>,
    values: Values,
}

impl Follower {
    /// Reads the base of a restore point, and takes its slots' points as the starting positions.
    fn begin(address: SocketAddr, restore_point: &RestorePoint) -> Self {
        let mut follower = Self::default();
        follower.read(address, restore_point, None, |point| {
            Some(Range { slot: point.slot, epoch: point.epoch, above: Lsn(0), upto: point.commit })
        });
        follower.store(address, restore_point);
        follower
    }

    /// Reads the increment of a restore point. Returns the values at that point, and how many of
    /// the changes came from votes.
    fn follow(&mut self, address: SocketAddr, restore_point: &RestorePoint) -> (Values, usize) {
        let positions = self.positions.clone();
        self.read(address, restore_point, Some(restore_point.id), |point| {
            point.range_above(positions[usize::from(point.slot.index())]).unwrap()
        });
        let mut values = self.values.clone();
        let mut settled_count = 0;
        for (id, server) in Self::servers(address, restore_point) {
            let voted = restore_point.slots.iter().filter(|it| it.primary == id && it.has_votes);
            let slots = voted.map(|it| it.slot).collect();
            let committed = restore_point.committed.clone();
            let settle = Settle { restore_point: restore_point.id, left_out: 0, slots, committed };
            let Reply::Settled(edits) = ask(server, &Request::Settle(settle)) else { panic!() };
            settled_count += edits.len();
            values.extend(edits.into_iter().map(|(_, edit)| (edit.key, edit.value)));
        }
        self.store(address, restore_point);
        (values, settled_count)
    }

    /// Returns the servers of a restore point. A standalone server is contacted at `address`, where
    /// it was found.
    fn servers(address: SocketAddr, restore_point: &RestorePoint) -> Vec<(ServerId, SocketAddr)> {
        match &restore_point.servers[..] {
            [(id, _)] => vec![(*id, address)],
            _ => servers(restore_point).collect(),
        }
    }

    fn read(
        &mut self,
        address: SocketAddr,
        restore_point: &RestorePoint,
        id: Option<RestorePointId>,
        range_of: impl Fn(&cluster::history::SlotPoint) -> Option<Range>,
    ) {
        for (server_id, server) in Self::servers(address, restore_point) {
            let led = restore_point.slots.iter().filter(|point| point.primary == server_id);
            let mut ranges: Vec<Range> = led.filter_map(&range_of).collect();
            while !ranges.is_empty() {
                let source = restore_point.source;
                let read = Read {
                    source,
                    restore_point: id,
                    left_out: 0,
                    len_max: 500,
                    ranges: ranges.clone(),
                };
                let reply = ask(server, &Request::Read(read));
                let Reply::Page(page) = reply else { panic!("{reply:?}") };
                for (range, slot) in ranges.iter_mut().zip(page.slots) {
                    assert!(slot.is_readable && slot.is_exact == id.is_some(), "{slot:?}");
                    range.above = slot.upto;
                    self.values.extend(slot.records.into_iter().map(|it| (it.key, it.value)));
                }
                ranges.retain(|range| range.above < range.upto);
            }
        }
    }

    fn store(&mut self, address: SocketAddr, restore_point: &RestorePoint) {
        self.positions = restore_point.slots.iter().map(|point| point.position()).collect();
        let report = Stored {
            recorder: RECORDER,
            positions: self.positions.clone(),
            restorable_at_ms: Some(restore_point.at_ms),
            chain_ended_at_ms: None,
        };
        let stored = Request::Stored(restore_point.source.store, report);
        for (_, server) in Self::servers(address, restore_point) {
            assert_eq!(ask(server, &stored), Reply::Done);
        }
    }
}

fn balances(values: &Values) -> Vec<i64> {
    let accounts = values.iter().filter(|(key, _)| key.starts_with(b"account"));
    let values = accounts.filter_map(|(_, value)| value.as_deref());
    values.map(|value| str::from_utf8(value).unwrap().parse().unwrap()).collect()
}

/// Records a busy bank. Returns the sorted durations of the restore points' pauses, in
/// microseconds.
fn follow_bank(addresses: &[SocketAddr], needs_votes: bool) -> Vec<u64> {
    let address = addresses[0];
    let mut follower = Follower::begin(address, &exact_restore_point(address));
    let mut pauses_us = Vec::new();
    let mut settled_count = 0;
    Bank::serve_while(addresses, |bank| {
        while pauses_us.len() < 10 || needs_votes && settled_count == 0 {
            let restore_point = exact_restore_point(address);
            // These transfers overwrite most records of the restore point.
            bank.wait_for_transfers();
            let (values, count) = follower.follow(address, &restore_point);
            assert_eq!(balances(&values).iter().sum::<i64>(), 0);
            settled_count += count;
            pauses_us.push(restore_point.pause_us);
            assert!(pauses_us.len() < 200, "no moment has a committed vote");
        }
    });
    assert!(balances(&follower.values).iter().any(|balance| *balance != 0));
    pauses_us.sort_unstable();
    pauses_us
}

#[test]
fn each_restore_point_of_a_busy_bank_has_the_same_total_r128_r129_r130() {
    let cluster = Setup::steady(3).with_ecs(&["--replicas", "2"]).start_with_past();
    cluster.wait_until_level();
    println!("pauses in microseconds: {:?}", follow_bank(&addresses(&cluster), true));
}

#[test]
fn a_server_without_replicas_has_restore_points_too_r128() {
    let cluster =
        Setup::steady(2).with_ecs(&["--replicas", "1"]).with_servers(&["--sync", "never"]);
    let cluster = cluster.start();
    cluster.wait_until_level();
    follow_bank(&addresses(&cluster), false);
    let standalone = Server::start(&["--sync", "never"]);
    follow_bank(&[standalone.address()], false);
}

#[test]
fn a_standalone_server_serves_one_recorder_whose_chain_ends_with_a_restart_r132_r133() {
    let mut server = Server::start(&[]);
    assert_eq!(Resp::connect(server.address()).words("SET account1 5"), "+OK\r\n");
    let restore_point = exact_restore_point(server.address());
    assert_eq!(balances(&Follower::begin(server.address(), &restore_point).values), [5]);
    assert_eq!(figure(&server.ask("info"), "history_restorable_at_ms"), restore_point.at_ms);
    let mut link = server.connect();
    let report = Stored {
        recorder: RECORDER,
        positions: Vec::new(),
        restorable_at_ms: None,
        chain_ended_at_ms: None,
    };
    let refused = Reply::Refused(Refusal::OtherRecorder);
    // The server may notice the end of an earlier connection only now.
    eventually("a second recorder is refused", || {
        link.ask(&stated(&Request::Stored(restore_point.source.store, report.clone()).to_line()));
        ask(server.address(), &take(RecorderId(8))) == refused
    });
    drop(link);
    eventually("it is admitted", || ask(server.address(), &take(RecorderId(8))) != refused);
    assert!(server.ask(&stated("history nonsense")).contains("no request of a recorder"));

    server.kill();
    server.start_again();
    let read = Read {
        source: restore_point.source,
        restore_point: None,
        left_out: 0,
        len_max: 1,
        ranges: vec![],
    };
    let ended = Reply::Refused(Refusal::ChainEnded(ChainEnd::OtherSource));
    assert_eq!(ask(server.address(), &Request::Read(read)), ended);
    let restore_point = exact_restore_point(server.address());
    assert_eq!(balances(&Follower::begin(server.address(), &restore_point).values), [5]);
}

#[test]
fn a_chain_survives_a_failover_but_not_a_restart_of_all_servers_r133() {
    let mut cluster = Setup::of(3).start_with_past();
    cluster.wait_until_level();
    let address = cluster.servers[0].address();
    let first = exact_restore_point(address);
    let ends = |restore_point: &RestorePoint| {
        let pairs = restore_point.slots.iter().zip(&first.slots);
        pairs.filter(|(point, old)| point.range_above(old.position()).is_err()).count()
    };

    cluster.servers[1].kill();
    assert_eq!(ends(&exact_restore_point(address)), 0);
    cluster.servers[1].start_again();
    cluster.wait_until_settled();
    assert_eq!(ends(&exact_restore_point(address)), 0);

    cluster.servers.iter_mut().for_each(Server::kill);
    eventually("the ECS misses them", || cluster.status().servers.iter().all(|it| !it.is_seen));
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_settled();
    assert_eq!(ends(&exact_restore_point(cluster.servers[0].address())), first.slots.len());
}

#[test]
fn a_pulled_copy_has_the_keys_of_its_restore_point_and_no_later_write_r128() {
    let cluster = Setup::steady(1).with_ecs(&["--replicas", "1"]).start_with_past();
    cluster.wait_until_level();
    let standalone = Server::start(&[]);
    for server in [&cluster.servers[0], &standalone] {
        let (mut line, mut redis) = (server.connect(), Resp::connect(server.address()));
        assert_eq!(redis.words("MSET changed early1 deleted early2"), "+OK\r\n");
        assert_eq!(line.ask(&stated("cut pull")), "cut_success null");
        let restore_point = exact_restore_point(server.address());
        for request in ["SET changed late", "DEL deleted", "SET added late", "FLUSHALL"] {
            assert!(!redis.words(request).starts_with('-'));
        }

        let at_ms = restore_point.at_ms;
        let slots = line.ask(&format!("cut at {}", Reply::RestorePoint(restore_point).to_line()));
        assert_eq!(slots.matches(',').count() + 1, 4096, "{slots}");
        assert_eq!(line.ask("cut hold"), format!("cut_success {at_ms}"));
        assert!(line.ask("cut databases 1").starts_with("cut_success"));
        line.ask(&format!("cut choose {}", BASE64.encode([u8::MAX; 512])));
        let mut keys = String::new();
        let answers = std::iter::repeat_with(|| line.ask("cut values"));
        for answer in answers.take_while(|answer| answer != "cut_success \"\"") {
            let bytes = BASE64.decode(answer.split('"').nth(1).unwrap()).unwrap();
            keys += &String::from_utf8_lossy(&bytes);
        }
        assert!(keys.contains("early1") && keys.contains("early2"), "{keys}");
        assert!(!keys.contains("late"), "{keys}");
    }
}
