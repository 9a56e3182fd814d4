//! Tests simple clients, which never retry a refusal. They read from the responsible server while
//! servers join, leave and pause.

use client::{Client, Config, Range};
use harness::{Cluster, Launch, Line, Setup};
use hashring::Token;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// How long a server lets a read wait before it refuses it.
const WAIT: Duration = Duration::from_millis(150);
/// The number of concurrent readers.
const READER_COUNT: usize = 4;
/// The number of keys, which is enough to have some in each slot.
const KEY_COUNT: usize = 64;

/// Starts a cluster with leases so long that a busy machine does not make them expire. Only map
/// changes end them.
fn cluster_with_long_leases() -> Cluster {
    let flags = ["--lease-ms", "2000", "--read-lease-ms", "2000", "--silence-ms", "3000"];
    let cluster = Setup::of(3).with_servers(&flags).with_servers(&["--grace-ms", "5000"]).start();
    let mut client = cluster.client(Duration::from_secs(20));
    for key in (0..KEY_COUNT).map(|number| format!("k{number}")) {
        assert!(client.put(key.as_bytes(), key.as_bytes()).is_done());
    }
    cluster
}

/// A reader that knows the responsible server of each key, and asks no other.
struct Reader {
    asker: Client,
    ranges: Vec<Range>,
    lines: BTreeMap<SocketAddr, Line>,
    /// Each refusal that the reader got, and how long it took.
    refused: Vec<(String, Duration)>,
}

impl Reader {
    fn new(cluster: &Cluster) -> Self {
        let asker = cluster.client(Duration::from_secs(20));
        Self { asker, ranges: Vec::new(), lines: BTreeMap::new(), refused: Vec::new() }
    }

    /// Reads a key, following it to its current server.
    fn read(&mut self, key: &str) {
        let (token, value) = (Token::of_key(key.as_bytes()), format!("get_success {key} {key}"));
        loop {
            let range = self.ranges.iter().find(|range| range.arc.contains(token));
            let Some(server) = range.map(|range| range.server) else {
                self.ranges = self.asker.keyrange_read().expect("somebody knows the ring");
                continue;
            };
            let line = self.lines.entry(server).or_insert_with(|| Line::connect(server));
            let asked_at = Instant::now();
            let answer = line.try_send(format!("get {key}\n")).ok().and_then(|()| line.next());
            let answer = String::from_utf8_lossy(&answer.unwrap_or_default()).trim_end().to_owned();
            match answer.as_str() {
                found if found == value => return,
                // The server has stopped.
                "" => drop(self.lines.remove(&server)),
                "server_not_responsible" => {}
                _ => return self.refused.push((answer, asked_at.elapsed())),
            }
            self.ranges.clear();
        }
    }
}

/// Asserts that no read was refused, unless some read has waited for the full time, as may happen
/// on a busy machine.
fn assert_no_early_refusal(refused: &[(String, Duration)]) {
    let has_waited = refused.iter().any(|(_, after)| *after >= WAIT);
    assert!(refused.is_empty() || has_waited, "{refused:?}");
    let is_lock = |(answer, _): &(String, Duration)| answer == "server_write_lock";
    assert!(!refused.iter().any(is_lock), "a write lock is for writes: {refused:?}");
}

#[test]
fn a_read_is_not_refused_while_a_server_joins_and_leaves() {
    let mut cluster = cluster_with_long_leases();
    cluster.leave_on_sigterm();
    let is_over = AtomicBool::new(false);
    let readers: Vec<Reader> = (0..READER_COUNT).map(|_| Reader::new(&cluster)).collect();
    let refused = thread::scope(|scope| {
        let read = |mut reader: Reader| {
            while !is_over.load(Ordering::Relaxed) {
                reader.read(&format!("k{}", fastrand::usize(..KEY_COUNT)));
            }
            reader.refused
        };
        let readers: Vec<_> =
            readers.into_iter().map(|reader| scope.spawn(move || read(reader))).collect();
        let index = cluster.start_server(Launch::new(&[]));
        cluster.wait_until_level();
        assert_eq!(cluster.servers[index].terminate().code(), Some(0));
        cluster.wait_until_level();
        is_over.store(true, Ordering::Relaxed);
        readers.into_iter().flat_map(|reader| reader.join().expect("it reads")).collect::<Vec<_>>()
    });
    assert_no_early_refusal(&refused);
}

#[test]
fn a_read_at_a_resumed_server_waits_until_the_server_has_the_current_state_r13() {
    let cluster = Cluster::of(3);
    let key = cluster.keys().remove(0);
    cluster.wait_for(0, &format!("put {key} old"), |said| said.starts_with("put_"));
    let mut line = cluster.servers[0].connect();
    cluster.servers[0].pause();
    line.send(format!("get {key}\n"));
    let mut client = Client::new(
        cluster.servers[1..].iter().map(|server| server.address().to_string()).collect(),
        Config { timeout: Duration::from_secs(20), ..Config::default() },
    );
    assert!(client.put(key.as_bytes(), b"new").is_done(), "somebody takes over");
    let resumed_at = Instant::now();
    cluster.servers[0].signal(Signal::CONT);
    let answer = line.line();
    let is_right = answer == "server_not_responsible" || answer == format!("get_success {key} new");
    assert!(is_right || resumed_at.elapsed() >= WAIT, "{answer}");
    assert_ne!(answer, format!("get_success {key} old"), "a stale read");
}
