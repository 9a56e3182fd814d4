//! Tests with many readers of large replies that together exceed the memory limit: fast, slow and
//! disconnected readers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use net::{Config, Counters, Listener, Next, Peer, Refusal, Replies, Server, Service, Session};
use socket2::SockRef;

/// A time-out far above what any step takes.
const PATIENCE: Duration = Duration::from_secs(60);

/// Bytes of a reply: more than two sockets' buffers take for a reader that does not read.
const LEN: usize = 8_000_000;

/// Requests that each reader sends before it reads.
const DEPTH: usize = 5;

/// Answers each line with [`LEN`] bytes, for which it claims memory.
struct Large;

impl Service for Large {
    type Session = Self;

    fn open(&self, _: &Peer, _: &mut Replies) -> Self {
        Self
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        format!("{refusal}\n").into_bytes()
    }
}

impl Session for Large {
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        for _ in lines.split_inclusive(|byte| *byte == b'\n') {
            if replies.claim(LEN) {
                replies.push_value(&vec![b'v'; LEN - 1], b"\n");
            }
            replies.end_reply();
        }
        Next::Continue
    }
}

/// Starts a server with memory for `count` replies.
fn start(count: usize, write_timeout: Duration) -> (Server, Arc<Counters>) {
    let config = Config { reply_budget_len: count * LEN, write_timeout, ..Config::default() };
    let listener = Listener::bind("127.0.0.1", 0, config).unwrap();
    let counters = listener.counters();
    (listener.start(Arc::new(Large)).unwrap(), counters)
}

/// Connects, and asks for [`DEPTH`] replies.
fn ask(server: &Server) -> TcpStream {
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all("get\n".repeat(DEPTH).as_bytes()).unwrap();
    stream
}

/// Reads all that was asked for.
fn read_all(mut stream: TcpStream) {
    let mut buf = vec![0; 1 << 20];
    let mut left = LEN * DEPTH;
    while left > 0 {
        let len = stream.read(&mut buf).unwrap();
        assert!(len > 0, "the connection was closed with {left} bytes to come");
        left -= len;
    }
}

fn wait_until(what: &str, counters: &Counters, condition: impl Fn(net::Counts) -> bool) {
    let until = Instant::now() + PATIENCE;
    while !condition(counters.read()) {
        assert!(Instant::now() < until, "{what}: {:?}", counters.read());
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn readers_beyond_the_memory_limit_are_all_served_despite_slow_and_disconnected_ones() {
    let (server, counters) = start(4, PATIENCE);
    // The slow readers read when all others are done, and hold half of the memory until then.
    let slow = [ask(&server), ask(&server)];
    wait_until("two are under way", &counters, |counts| counts.reply_len >= 2 * LEN as u64);
    let gone: Vec<_> = (0..6).map(|_| ask(&server)).collect();
    let fast: Vec<_> = (0..6).map(|_| ask(&server)).collect();
    wait_until("some wait", &counters, |counts| counts.reply_waiting > 0);
    drop(gone);
    let readers = fast.into_iter().map(|stream| std::thread::spawn(|| read_all(stream)));
    for reader in readers.collect::<Vec<_>>() {
        reader.join().unwrap();
    }
    slow.into_iter().for_each(read_all);
    wait_until("all is given back", &counters, |counts| {
        (counts.reply_len, counts.reply_waiting, counts.open) == (0, 0, 0)
    });
    assert_eq!(counters.read().too_slow, 0);
    assert_eq!(server.stop(PATIENCE), 0);
}

#[test]
fn readers_that_take_nothing_hold_others_up_for_the_write_time_out_at_most() {
    let (server, counters) = start(2, Duration::from_secs(2));
    let deaf = [ask(&server), ask(&server), ask(&server), ask(&server)];
    wait_until("two wait for two", &counters, |counts| counts.reply_waiting == 2);
    read_all(ask(&server));
    wait_until("all is given back", &counters, |counts| counts.reply_len == 0);
    assert_eq!(counters.read().too_slow, 4);
    drop(deaf);
}

#[test]
fn a_connection_that_failed_leaves_the_queue_before_its_turn() {
    let (server, counters) = start(1, PATIENCE);
    let slow = ask(&server);
    wait_until("it is under way", &counters, |counts| counts.reply_len > 0);
    let waiting = ask(&server);
    wait_until("one waits", &counters, |counts| counts.reply_waiting == 1);
    // A linger time of zero makes closing the socket reset the connection.
    SockRef::from(&waiting).set_linger(Some(Duration::ZERO)).unwrap();
    drop(waiting);
    wait_until("it is gone", &counters, |counts| counts.open == 1);
    assert_eq!((counters.read().reply_len, counters.read().reply_waiting), (LEN as u64, 0));
    read_all(slow);
}
