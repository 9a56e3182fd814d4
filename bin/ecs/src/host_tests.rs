//! Tests of the host over real connections, with a journal that the test controls.

use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use cluster::lines::{Announcement, read_from_ecs, write_level};
use cluster::{Delta, FromEcs, Incarnation, Version};
use consensus::{NodeId, State, Stored};
use crossbeam_channel::{Receiver, bounded, unbounded};
use net::{Listener, Server};

use super::*;
use crate::service::{Service, config};
use crate::testing::node;

/// A timeout that is far longer than any step takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

struct Fixture {
    server: Server,
    host: Arc<Host>,
    given: Receiver<usize>,
    tell: Channel<Result<bool, Error>>,
    failed: Receiver<Error>,
}

fn start() -> Fixture {
    let (giving, given) = unbounded();
    let (tell, told) = unbounded();
    let (failing, failed) = bounded(1);
    let (id, (writing, writes)) = (NodeId(std::num::NonZeroU64::MIN), unbounded());
    let state = State::first(7, 0, cluster::Map::new(4, 2), id, "127.0.0.1:1".into());
    let node = node(clock::now(), Stored::new(id, Some(state)));
    let (queries, open_ports) = Default::default();
    let host = Arc::new(Host::new(node, writing, failing, queries, open_ports));
    // This fake journal write tells the test how many decisions the write contains. It then blocks
    // until the test says which result to return.
    let write = move |write: &Write| match format!("{write:?}").matches("decision").count() {
        0 => Ok(false),
        count => {
            giving.send(count).unwrap();
            // The test drops the channel to cause this panic.
            told.recv().expect("the test is silent")
        }
    };
    let of_store = Arc::clone(&host);
    std::thread::spawn(move || crate::journal::store(&of_store, &writes, write));
    host.tick();
    host.wait_to_lead(ANSWER_TIMEOUT);
    let listener = Listener::bind("127.0.0.1", 0, config(100)).unwrap();
    let service = Service { host: Arc::clone(&host), secret: None, security: Arc::default() };
    let server = listener.start(Arc::new(service)).unwrap();
    Fixture { server, host, given, tell, failed }
}

impl Fixture {
    /// Connects as a server, reads the ECS's welcome and announcement, and sends the server's
    /// format level.
    fn server(&self, name: u128) -> BufReader<TcpStream> {
        let mut line = self.line(&format!("follow 1 {name:032x}\n"));
        assert!(read(&mut line).starts_with("welcome "));
        let announcement = Announcement::read(read(&mut line).trim_end().as_bytes());
        assert!(announcement.unwrap().is_leader);
        let mut level = Vec::new();
        write_level(&mut level, cluster::Level::OWN);
        line.get_mut().write_all(&level).unwrap();
        line
    }

    fn line(&self, first: &str) -> BufReader<TcpStream> {
        let mut stream = TcpStream::connect(self.server.address()).unwrap();
        stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        stream.write_all(first.as_bytes()).unwrap();
        BufReader::new(stream)
    }
}

fn read(line: &mut BufReader<TcpStream>) -> String {
    let mut text = String::new();
    line.read_line(&mut text).unwrap();
    text
}

fn hear(line: &mut BufReader<TcpStream>) -> FromEcs {
    read_from_ecs(read(line).trim_end().as_bytes()).unwrap()
}

/// Reads the answer to a server's first registration, and returns its map.
fn read_registration(line: &mut BufReader<TcpStream>) -> Delta {
    assert!(matches!(hear(line), FromEcs::RejoinGrace(_)));
    match hear(line) {
        FromEcs::Registered { life: 1, incarnation: Incarnation(1), delta, .. } => delta,
        other => unreachable!("{other:?}"),
    }
}

fn register(line: &mut BufReader<TcpStream>, name: u128) {
    let text = format!("register {name:032x} 1 0 complete 127.0.0.1:{}\n", 7000 + name);
    line.get_mut().write_all(text.as_bytes()).unwrap();
}

fn has_nothing(line: &mut BufReader<TcpStream>) -> bool {
    line.get_ref().set_nonblocking(true).unwrap();
    let outcome = line.get_mut().read(&mut [0; 1]);
    line.get_ref().set_nonblocking(false).unwrap();
    outcome.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let until = std::time::Instant::now() + ANSWER_TIMEOUT;
    while !is_so() {
        assert!(std::time::Instant::now() < until, "{what}");
        std::thread::yield_now();
    }
}

#[test]
fn decisions_are_sent_only_when_durable_and_waiting_decisions_share_a_sync() {
    let fixture = start();
    let mut first = fixture.server(1);
    register(&mut first, 1);
    // A single decision assigns all slots to the first server.
    assert_eq!(fixture.given.recv_timeout(ANSWER_TIMEOUT), Ok(1));
    let mut others = [fixture.server(2), fixture.server(3)];
    for (index, line) in (2..).zip(&mut others) {
        register(line, index);
    }
    wait_until("both registered", || {
        fixture.host.peek_leader(|it, _| it.map().known_servers().len()) == Some(3)
    });
    let mut operator = fixture.line("status\n");
    assert!(has_nothing(&mut first) && has_nothing(&mut others[0]) && has_nothing(&mut others[1]));
    assert!(has_nothing(&mut operator), "a question may show what is not durable yet");
    fixture.tell.send(Ok(false)).unwrap();
    let together = fixture.given.recv_timeout(ANSWER_TIMEOUT).unwrap();
    assert!(together >= 2, "{together} decisions in the second sync");
    assert!(has_nothing(&mut others[0]));
    fixture.tell.send(Ok(false)).unwrap();
    let delta = read_registration(&mut first);
    assert_eq!((delta.from, delta.to), (Version(0), Version(1)));
    // Do not assert that the operator still waits: the status request may have been queued after
    // the second sync, and is then answered at once.
    for line in &mut others {
        read_registration(line);
    }
    assert!(matches!(hear(&mut first), FromEcs::Push(delta) if delta.from == Version(1)));
    assert!(read(&mut operator).starts_with("status_success {"));
}

#[test]
fn after_a_failed_sync_the_decision_is_not_sent_and_no_more_are_made() {
    let fixture = start();
    let mut first = fixture.server(1);
    register(&mut first, 1);
    assert_eq!(fixture.given.recv_timeout(ANSWER_TIMEOUT), Ok(1));
    let mut operator = fixture.line("map\n");
    let path = "log".into();
    let cause = std::io::Error::other("gone");
    fixture.tell.send(Err(Error::Io { path, what: "sync", cause })).unwrap();
    assert!(fixture.failed.recv_timeout(ANSWER_TIMEOUT).unwrap().to_string().contains("gone"));
    assert_eq!(read(&mut operator), "", "who waits for a reply is cut off");
    register(&mut first, 1);
    fixture.host.tick();
    assert!(fixture.given.is_empty(), "nothing is decided any more");
    assert!(has_nothing(&mut first));
    assert_eq!(fixture.server.stop(ANSWER_TIMEOUT), 0);
}

#[test]
fn a_panic_in_the_store_thread_ends_the_whole_program() {
    let Fixture { server, host, given, tell, failed } = start();
    drop(tell);
    let fixture = Fixture { server, host, given, tell: unbounded().0, failed };
    let mut first = fixture.server(1);
    register(&mut first, 1);
    assert!(fixture.failed.recv_timeout(ANSWER_TIMEOUT).unwrap().to_string().contains("panic"));
    let mut operator = fixture.line("status\n");
    assert_eq!(read(&mut operator), "", "who asks now is cut off");
    assert_eq!(fixture.server.stop(ANSWER_TIMEOUT), 0);
}
