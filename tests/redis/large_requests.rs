//! Tests requests with many keys, pages and bytes: on a standalone server, on three servers, and on
//! six, where the client's server lacks half of the slots.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bitcask::reserved::PREFIX;
use bitcask::{Config, Lsn, Op, Store, Write};
use cluster::execution_paths::Budget;
use cluster::txn::{Edit, FIRST_VOTE, Name, Wire as _};
use cluster::{Bytes, SlotId};
use harness::oracle::End;
use harness::resp::Resp;
use harness::{Launch, Server, Setup, folder, kvclient};

/// Raises the script timeout, because scripts take several times as long in a debug build.
pub(crate) const FLAGS: [&str; 4] = ["--sync", "never", "--max-script-ms", "30000"];

pub(crate) fn eval(client: &mut Resp, script: &str) -> String {
    String::from_utf8(client.ask(&["EVAL", script, "1", "q"])).unwrap()
}

pub(crate) fn assert_numbers(client: &mut Resp, requests: &[(&str, i64)]) {
    for (request, number) in requests {
        assert_eq!(client.words(request), format!(":{number}\r\n"), "{request}");
    }
}

#[test]
fn the_producers_of_a_queue_wait_for_long_searches_and_scripts_and_lose_nothing_r61() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let mut client = Resp::connect(cluster.servers[0].address());
    let mut push = vec!["RPUSH".to_owned(), "q".to_owned()];
    push.extend(vec!["x".repeat(600); 5000]);
    assert_eq!(client.ask(&push), b":5000\r\n");
    let is_over = AtomicBool::new(false);
    let produce = |server: &Server| {
        let mut producer = Resp::connect(server.address());
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            producer.send_together(&vec!["RPUSH q new".to_owned(); 3]);
            for _ in 0..3 {
                let reply = producer.reply();
                assert!(reply.starts_with(b":"), "{}", reply.escape_ascii());
                count += 1;
            }
        }
        count
    };
    let pushed_count = thread::scope(|scope| {
        let producers: Vec<_> =
            cluster.servers.iter().map(|it| scope.spawn(|| produce(it))).collect();
        {
            let _end = End(&is_over);
            assert_eq!(client.words("LPOS q missing"), "$-1\r\n");
            let pop = "for n = 1, 2000 do redis.call('lpop', 'q') end return 1";
            assert_eq!(eval(&mut client, pop), ":1\r\n");
        }
        producers.into_iter().map(|producer| producer.join().unwrap()).sum::<i64>()
    });
    assert_numbers(&mut client, &[("LLEN q", 3000 + pushed_count)]);
}

#[test]
fn a_script_that_takes_ever_more_keys_ends_at_its_time_limit_and_frees_them_r61() {
    let cluster = Setup::steady(3).with_servers(&["--max-script-ms", "300"]).start();
    let mut client = Resp::connect(cluster.servers[0].address());
    let endless = "while true do redis.call('incr', 'job:' .. redis.call('incr', 'q')) end";
    let reply = eval(&mut client, endless);
    assert!(reply.starts_with("-ERR the script took too long"), "{reply}");
    assert_numbers(&mut client, &[("INCR q", 1), ("INCR job:1", 1), ("DBSIZE", 2)]);
}

fn slot_of(key: &str) -> SlotId {
    sim::workloads::client::slot_of(key.as_bytes(), bitcask::SLOT_COUNT)
}

fn engine_slot_of(key: &str) -> bitcask::SlotId {
    bitcask::SlotId::new(slot_of(key).index()).unwrap()
}

#[test]
fn a_standalone_server_votes_on_more_keys_than_one_step_commits_r69() {
    for vote_count in [0, 1] {
        let mut server = Server::start(&FLAGS);
        let count = Budget::USUAL.commit_count + vote_count;
        let keys: Vec<_> = (0..count).map(|number| format!("key{number}")).collect();
        let request = format!("MSET {} 1", keys.join(" 1 "));
        assert_eq!(Resp::connect(server.address()).words(&request), "+OK\r\n");
        server.kill();
        // If there is a vote, it takes the first lsn of its slot.
        let (store, _) = Store::open(server.dir(), Config::default()).unwrap();
        let entries = keys.iter().map(|key| store.entry(engine_slot_of(key), key.as_bytes()));
        let first = entries.map(|entry| entry.unwrap().lsn.counter()).min();
        assert_eq!(first, Some(1 + vote_count as u64));
    }
}

#[test]
fn a_standalone_backup_with_open_votes_restores_only_the_committed_ones_r69() {
    let home = folder();
    let copy = home.path().join("copy");
    let server = Server::start(&FLAGS);
    Resp::connect(server.address()).words("MSET committed 1 aborted 1");
    kvclient(&server, &["backup", copy.to_str().unwrap()]).succeeded();

    let (store, _) = Store::open(&copy, Config::default()).unwrap();
    let put_beside = |neighbor: &str, key: &[u8], value: Vec<u8>| {
        let slot = engine_slot_of(neighbor);
        let lsn = Lsn(store.highest_lsn().0 + 1);
        let write =
            Write { slot, lsn, key, op: Op::Put(&value), expires_at_ms: None, request: None };
        store.commit(store.append(&[write]).unwrap()).unwrap();
    };
    for (number, key) in [(1, "committed"), (2, "aborted")] {
        let edit =
            Edit { key: key.as_bytes().into(), value: Some((*b"2").into()), expires_at_ms: None };
        let vote = ((Name { number, run: 1 }, slot_of("home")), (Vec::<Bytes>::new(), vec![edit]));
        put_beside(key, &FIRST_VOTE, vote.to_bytes());
    }
    let commit = (Name { number: 1, run: 1 }, vec![slot_of("committed")]);
    put_beside("home", &[&PREFIX[..], b"c\0"].concat(), commit.to_bytes());
    // A pulled backup reads a few slots at a time, so it must look up the transaction's outcome in
    // another slot.
    let snapshot = store.begin_backup().seal().unwrap().hold();
    for (key, value) in [("committed", b"2"), ("aborted", b"1")] {
        let mut pass = node::Pass::open(&snapshot, [engine_slot_of(key)].into(), 0).unwrap();
        assert_eq!(pass.next_key().unwrap().unwrap().1.value, Some(value.into()));
        assert_eq!(pass.next_key().unwrap(), None);
    }
    drop(store);

    let restored = Server::start(&FLAGS);
    kvclient(&restored, &["restore", "--cluster", home.path().to_str().unwrap()]).succeeded();
    let data = home.path().join("data");
    kvclient(&restored, &["restore", copy.to_str().unwrap(), data.to_str().unwrap()]).succeeded();
    for server in [restored, Launch::new(&FLAGS).on(&data).start()] {
        let expected = [("INCRBY committed 0", 2), ("INCRBY aborted 0", 1), ("DBSIZE", 2)];
        assert_numbers(&mut Resp::connect(server.address()), &expected);
    }
}
