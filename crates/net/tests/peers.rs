//! Tests of connections between servers: dialled connections, senders, limits by kind, and reserved
//! places.

use std::io::{BufRead as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use net::{Config, Listener, Next, Peer, Refusal, Replies, Sender, Server, Service, Session, dial};

use crate::{Client, PATIENCE};

/// An event that a session reports to its test.
#[derive(Debug)]
enum Told {
    Opened(Sender),
    Line(String),
    Ended,
    Failed(std::io::ErrorKind),
}

/// A service that reports every line to the test. The line `peer` raises its connection's limits,
/// and `close` ends the connection.
struct Reporter {
    told: Mutex<SyncSender<Told>>,
    greeting: &'static str,
}

struct Conversation {
    told: SyncSender<Told>,
    sender: Option<Sender>,
}

fn reporter(greeting: &'static str) -> (Arc<Reporter>, Receiver<Told>) {
    let (told, events) = sync_channel(1000);
    (Arc::new(Reporter { told: Mutex::new(told), greeting }), events)
}

impl Service for Reporter {
    type Session = Conversation;

    fn open(&self, _: &Peer, replies: &mut Replies) -> Conversation {
        let told = self.told.lock().unwrap().clone();
        let mut sender = None;
        if !self.greeting.is_empty() {
            let opened = replies.sender();
            assert!(opened.queue(|buffer| buffer.extend_from_slice(self.greeting.as_bytes())));
            told.send(Told::Opened(opened.clone())).unwrap();
            sender = Some(opened);
        }
        Conversation { told, sender }
    }

    fn is_privileged(&self, line: &[u8]) -> bool {
        line.strip_suffix(b"\r").unwrap_or(line) == b"peer"
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        format!("error {refusal}\r\n").into_bytes()
    }
}

impl Session for Conversation {
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        for line in String::from_utf8(lines.to_vec()).unwrap().lines() {
            if line == "peer" {
                replies.limit_lines(1000);
                replies.limit_idle(None);
                let sender = replies.sender();
                sender.queue(|buffer| buffer.extend_from_slice(b"welcome\n"));
                self.sender = Some(sender);
            } else if self.sender.is_none() {
                replies.buffer().extend_from_slice(b"hello client\n");
            }
            self.told.send(Told::Line(line.to_owned())).unwrap();
            if line == "close" {
                return Next::Close;
            }
        }
        Next::Continue
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        // Ignore errors: the test may be over.
        self.told.send(Told::Ended).unwrap_or_default();
    }
}

fn start(config: Config) -> (Server, Receiver<Told>) {
    let (service, events) = reporter("");
    (Listener::bind("127.0.0.1", 0, config).unwrap().start(service).unwrap(), events)
}

fn next_event(events: &Receiver<Told>) -> Told {
    events.recv_timeout(PATIENCE).unwrap()
}

fn next_line(events: &Receiver<Told>) -> String {
    match next_event(events) {
        Told::Line(line) => line,
        other => unreachable!("{other:?}"),
    }
}

fn dial_to(address: &str, service: &Arc<Reporter>) {
    let told = service.told.lock().unwrap().clone();
    let failed = move |error: std::io::Error| told.send(Told::Failed(error.kind())).unwrap();
    dial(address, None, &Config::default(), PATIENCE, Arc::clone(service), failed).unwrap();
}

#[test]
fn a_dialled_connection_carries_lines_both_ways_until_it_is_closed() {
    let (server, accepted) = start(Config::default());
    let (service, dialled) = reporter("peer\n");
    dial_to(&server.address().to_string(), &service);
    let Told::Opened(sender) = next_event(&dialled) else { unreachable!() };
    assert_eq!(next_line(&accepted), "peer");
    assert_eq!(next_line(&dialled), "welcome");
    assert!(sender.queue(|buffer| buffer.extend_from_slice(b"one\ntwo\n")));
    sender.flush();
    assert_eq!([next_line(&accepted), next_line(&accepted)], ["one", "two"]);
    sender.close();
    assert!(matches!(next_event(&dialled), Told::Ended));
    assert!(matches!(next_event(&accepted), Told::Ended));
    assert!(!sender.queue(|_| ()));
}

#[test]
fn the_session_is_dropped_when_the_far_side_closes() {
    let (server, accepted) = start(Config::default());
    let (service, dialled) = reporter("peer\n");
    dial_to(&server.address().to_string(), &service);
    let Told::Opened(sender) = next_event(&dialled) else { unreachable!() };
    assert_eq!(next_line(&accepted), "peer");
    assert_eq!(next_line(&dialled), "welcome");
    assert_eq!(server.stop(PATIENCE), 0);
    assert!(matches!(next_event(&dialled), Told::Ended));
    assert!(!sender.is_open());
}

#[test]
fn an_unreachable_address_is_reported_and_no_session_opens() {
    let (service, dialled) = reporter("peer\n");
    // The port was free a moment ago, and nobody listens on it.
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    dial_to(&address.to_string(), &service);
    assert!(matches!(next_event(&dialled), Told::Failed(std::io::ErrorKind::ConnectionRefused)));
    dial_to("no port", &service);
    assert!(matches!(next_event(&dialled), Told::Failed(_)));
}

#[test]
fn a_session_that_ends_its_connection_has_its_queued_lines_sent_first() {
    let (server, events) = start(Config::default());
    let mut client = Client::connect(&server);
    client.send("peer\nclose\n");
    assert_eq!(client.rest(), "welcome\n");
    assert_eq!([next_line(&events), next_line(&events)], ["peer", "close"]);
    assert!(matches!(next_event(&events), Told::Ended));
}

#[test]
fn a_session_may_change_the_limits_of_its_connection() {
    let idle_timeout = Some(Duration::from_secs(2));
    let (server, events) = start(Config { line_len_max: 10, idle_timeout, ..Config::default() });
    let (mut client, mut peer) = (Client::connect(&server), Client::connect(&server));
    peer.send("peer\n");
    assert_eq!(peer.line(), "welcome");
    assert_eq!(next_line(&events), "peer");
    client.send("01234567890\n");
    assert_eq!(client.rest(), "error line too long (limit 10 bytes)\r\n");
    assert!(matches!(next_event(&events), Told::Ended));
    let mut quiet = Client::connect(&server);
    assert_eq!(quiet.rest(), "", "an ordinary connection is closed when idle");
    assert!(matches!(next_event(&events), Told::Ended));
    peer.send(&format!("{}\n", "y".repeat(1000)));
    assert_eq!(next_line(&events).len(), 1000, "the peer is not, and its lines may be longer");
    peer.send(&format!("{}\n", "z".repeat(1001)));
    assert_eq!(peer.rest(), "error line too long (limit 1000 bytes)\r\n");
}

#[test]
fn clients_at_the_connection_limit_do_not_lock_out_a_peer() {
    let config = Config { connection_count_max: 2, reserved_count: 2, ..Config::default() };
    let (server, events) = start(config);
    let mut crowd = [Client::connect(&server), Client::connect(&server)];
    for client in &mut crowd {
        client.send("hello\n");
        assert_eq!(client.line(), "hello client");
    }
    // Ordinary lines are refused at once. A silent client is refused after a second, or when
    // another client connects.
    let mut late = Client::connect(&server);
    late.send("hello\n");
    assert_eq!(late.rest(), "error too many connections (limit 2)\r\n");
    let mut silent: Vec<_> = (0..8).map(|_| Client::connect(&server)).collect();
    let mut peers = [Client::connect(&server), Client::connect(&server)];
    for peer in &mut peers {
        peer.send("peer\r\nand more\n");
        assert_eq!(peer.line(), "welcome");
    }
    for client in &mut silent {
        client.rest();
    }
    // Privileged peers hold all places, so a third peer is refused.
    let mut third = Client::connect(&server);
    third.send("peer\n");
    assert_eq!(third.rest(), "error too many connections (limit 2)\r\n");
    drop(crowd);
    drop(events);
}

#[test]
fn a_silent_connection_on_a_reserved_place_is_refused_after_a_second() {
    let config = Config { connection_count_max: 0, reserved_count: 1, ..Config::default() };
    let (server, _hears) = start(config);
    let begun_at = Instant::now();
    let mut silent = Client::connect(&server);
    silent.send("pee");
    assert_eq!(silent.rest(), "error too many connections (limit 0)\r\n");
    assert!(begun_at.elapsed() >= Duration::from_millis(900));
    let mut long = Client::connect(&server);
    long.send(&"z".repeat(100_000));
    assert!(matches!(long.rest().as_str(), "" | "error too many connections (limit 0)\r\n"));
}

#[test]
fn without_free_threads_a_peer_is_served_and_clients_are_refused() {
    // No address space can hold such a stack, which simulates that all threads are used up.
    let config = Config { stack_len: 1 << 50, reserved_count: 2, ..Config::default() };
    let (server, _hears) = start(config);
    let silent: Vec<_> = (0..100).map(|_| Client::connect(&server)).collect();
    let mut refused = Client::connect(&server);
    refused.send("hello\n");
    assert_eq!(refused.rest(), "error too many connections (no thread left)\r\n");
    // The peer may connect while all reserved threads are busy with other connections. It then
    // retries, as servers do.
    let until = Instant::now() + PATIENCE;
    let mut greeted = String::new();
    while greeted != "welcome" {
        assert!(Instant::now() < until, "{greeted}");
        let mut peer = Client::connect(&server);
        peer.reader.get_mut().write_all(b"peer\n").unwrap_or_default();
        greeted.clear();
        peer.reader.read_line(&mut greeted).map(|_| ()).unwrap_or_default();
        greeted.truncate(greeted.trim_end().len());
    }
    drop(silent);

    let (service, dialled) = reporter("peer\n");
    let told = service.told.lock().unwrap().clone();
    let failed = move |error: std::io::Error| told.send(Told::Failed(error.kind())).unwrap();
    let address = server.address().to_string();
    // The reserved threads may not have noticed yet that the silent clients are gone.
    while let Err(error) =
        dial(&address, None, &config, PATIENCE, Arc::clone(&service), failed.clone())
    {
        assert!(Instant::now() < until, "{error}");
        std::thread::yield_now();
    }
    assert!(
        matches!(next_event(&dialled), Told::Opened(_)),
        "a connection to a peer is made as well"
    );
}
