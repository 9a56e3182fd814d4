//! Redis clients that share a job queue, and expect servers to stop only in an orderly way.
//!
//! Each client prefers one server, and uses the next while that one is down. A server that stops in
//! an orderly way answers every request that it executes. So a request whose connection closes was
//! not executed, and the jobs that are popped must be exactly those whose push was acknowledged.

use super::resp::Resp;
use super::wait::{DEADLINE, eventually};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

/// The text that a server logs when it asks for another's removal.
pub const ACCUSATION: &str = "asking the ECS to replace";

const PRODUCER_COUNT: usize = 6;
const WORKER_COUNT: usize = 30;
/// Enough queues for every server to be the primary of some.
const QUEUE_COUNT: usize = 7;
/// The number of requests after which a client at another server tries its preferred one again.
const AWAY_COUNT_MAX: usize = 5;

/// Producers and workers that are running.
#[derive(Debug)]
pub struct Workers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    addresses: Vec<SocketAddr>,
    is_over: AtomicBool,
    told: Mutex<Told>,
}

/// The replies that the clients got.
#[derive(Debug, Default)]
struct Told {
    pushed: BTreeSet<String>,
    popped: Vec<String>,
    errors: Vec<String>,
}

impl Workers {
    /// Starts the clients, spread over the servers at `addresses`.
    pub fn start(addresses: Vec<SocketAddr>) -> Self {
        let shared = Arc::new(Shared { addresses, ..Shared::default() });
        let spawn = |client| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || shared.run(client))
        };
        let threads = (0..PRODUCER_COUNT + WORKER_COUNT).map(spawn).collect();
        Self { shared, threads }
    }

    /// Waits until `count` more jobs are popped.
    pub fn wait_for(&self, count: usize) {
        let popped_count = || self.shared.told.lock().unwrap().popped.len();
        let enough = popped_count() + count;
        eventually("jobs are done", || popped_count() >= enough);
    }

    /// Stops the clients.
    pub fn stop(&mut self) {
        self.shared.is_over.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no client panics"));
    }

    /// Stops the clients, and empties the queues through `server`. Asserts that no client got an
    /// error, and that each job was popped once.
    pub fn assert_nothing_lost(mut self, server: SocketAddr) {
        self.stop();
        let mut told = self.shared.told.lock().unwrap();
        let mut connection = Resp::connect(server);
        for queue in 0..QUEUE_COUNT {
            told.note_pop(&connection.words(&format!("RPOP queue{queue} 1000000")));
        }
        assert!(told.errors.is_empty(), "{:#?}", told.errors);
        let Told { pushed, popped, .. } = &mut *told;
        popped.retain(|job| !pushed.remove(job));
        assert!(pushed.is_empty(), "lost: {pushed:?}");
        assert!(popped.is_empty(), "popped twice, or pushed without a reply: {popped:?}");
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Relaxed);
    }
}

impl Shared {
    fn run(&self, client: usize) {
        let mut turn = client;
        let mut offsets = (0..self.addresses.len()).cycle();
        eventually_over(&self.is_over, || {
            let offset = offsets.next().expect("there is a server");
            let address = self.addresses[(client + offset) % self.addresses.len()];
            let Ok(mut connection) = Resp::open(address, DEADLINE) else { return };
            for _ in 0..if offset == 0 { usize::MAX } else { AWAY_COUNT_MAX } {
                turn += 1;
                if self.is_over.load(Relaxed) || self.ask(&mut connection, client, turn).is_err() {
                    return;
                }
            }
        });
    }

    /// Pushes or pops one job. Every third push is a transaction over two slots, as Sidekiq's are.
    fn ask(&self, connection: &mut Resp, client: usize, turn: usize) -> std::io::Result<()> {
        const ENQUEUE: &str =
            "redis.call('SET', KEYS[2], 1) return redis.call('LPUSH', KEYS[1], ARGV[1])";
        if client >= PRODUCER_COUNT {
            let queue = format!("queue{}", client % QUEUE_COUNT);
            let reply = connection.try_ask(&["BRPOP", &queue, "0.2"])?;
            self.told.lock().unwrap().note_pop(&String::from_utf8_lossy(&reply));
            return Ok(());
        }
        let queue = format!("queue{}", turn % QUEUE_COUNT);
        let job = format!("job{client}.{turn}");
        let reply = if turn.is_multiple_of(3) {
            connection.try_ask(&["EVAL", ENQUEUE, "2", &queue, &format!("busy{client}"), &job])?
        } else {
            connection.try_ask(&["LPUSH", &queue, &job])?
        };
        let mut told = self.told.lock().unwrap();
        if reply.starts_with(b":") {
            told.pushed.insert(job);
        } else {
            told.errors.push(format!("{job}: {}", reply.escape_ascii()));
        }
        Ok(())
    }
}

impl Told {
    fn note_pop(&mut self, reply: &str) {
        if reply.starts_with('-') {
            self.errors.push(format!("a pop: {reply}"));
        }
        self.popped.extend(reply.lines().filter(|line| line.starts_with("job")).map(str::to_owned));
    }
}

/// Repeats `connect` until the test is over, pausing in between as a client library would.
fn eventually_over(is_over: &AtomicBool, mut connect: impl FnMut()) {
    while !is_over.load(Relaxed) {
        connect();
        thread::sleep(std::time::Duration::from_millis(10));
    }
}
