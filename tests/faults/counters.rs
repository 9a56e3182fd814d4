//! The counter workload: Redis clients increment counters and compete for locks, through any server
//! that answers, and record the replies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use resp::{Reply, read_reply};

use crate::timeouts::wait_for;
use crate::users::{PASSWORD, User};
use harness::resp::Resp;
use harness::workloads::tallies::{Count, Grab, Tallies};

/// The number of clients.
const CLIENT_COUNT: u32 = 6;
/// The number of counters that all clients share in a round.
const COUNTER_COUNT: u32 = 8;
/// The number of clients that compete for the same lock.
const RIVAL_COUNT: u32 = 3;
/// How long a reply may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two requests of a client.
const PAUSE: Duration = Duration::from_millis(5);
/// How long a cluster without faults may take to answer.
const WHOLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The running clients of one round.
#[derive(Debug)]
pub(crate) struct Counters {
    round: u32,
    addresses: Vec<SocketAddr>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Tallies>>,
}

/// A Redis client that switches to the next server when a connection fails.
#[derive(Debug)]
pub(crate) struct Caller {
    addresses: Vec<SocketAddr>,
    next: usize,
    pub(crate) user: User,
    connection: Option<Resp>,
}

impl Caller {
    pub(crate) fn new(addresses: &[SocketAddr], first: usize) -> Self {
        Self { addresses: addresses.to_vec(), next: first, user: User::Default, connection: None }
    }

    /// Returns client `number`, which logs in as its user.
    pub(crate) fn with_user(addresses: &[SocketAddr], number: usize) -> Self {
        Self { user: User::of_client(number), ..Self::new(addresses, number) }
    }

    fn open(&self, address: SocketAddr) -> Option<Resp> {
        let mut connection = Resp::open(address, TIMEOUT).ok()?;
        let User::Restricted(name) = self.user else { return Some(connection) };
        let reply = connection.try_ask(&["AUTH", name, PASSWORD]).ok()?;
        assert!(!reply.starts_with(b"-WRONGPASS"), "{name} cannot log in at {address}");
        (reply == b"+OK\r\n").then_some(connection)
    }

    /// Connects to the next server, unless a connection is open. Returns whether one is open now.
    pub(crate) fn connect(&mut self) -> bool {
        if self.connection.is_none() {
            self.next += 1;
            let address = self.addresses[self.next % self.addresses.len()];
            self.connection = self.open(address);
        }
        self.connection.is_some()
    }

    /// Returns the reply to a request, or `None` if none arrived.
    pub(crate) fn ask(&mut self, request: &str) -> Option<Vec<u8>> {
        self.connect();
        let mut connection = self.connection.take()?;
        let words: Vec<_> = request.split(' ').collect();
        let reply = connection.try_ask(&words).ok()?;
        self.connection = Some(connection);
        Some(reply)
    }

    /// Closes the connection, which ends its transaction.
    pub(crate) fn hang_up(&mut self) {
        self.connection = None;
    }

    /// Reads a key's value after all faults have been healed, retrying until a server answers.
    fn get(&mut self, key: &str) -> Option<String> {
        let mut found = None;
        let is_found = wait_for(WHOLE_TIMEOUT, || {
            let reply = self.ask(&format!("GET {key}")).unwrap_or_default();
            found = match read_reply(&reply) {
                Ok(Some((Reply::Bulk(value), _))) => {
                    Some(Some(String::from_utf8_lossy(value).into_owned()))
                }
                Ok(Some((Reply::Null, _))) => Some(None),
                _ => None,
            };
            found.is_some()
        });
        assert!(is_found, "all is healed, and {key} cannot be read");
        found.flatten()
    }
}

impl Counters {
    /// Starts the clients.
    pub(crate) fn start(round: u32, addresses: &[String]) -> Self {
        let addresses: Vec<SocketAddr> =
            addresses.iter().map(|address| address.parse().expect("an address")).collect();
        let (is_over, grab_count) = (Arc::<AtomicBool>::default(), Arc::<AtomicU32>::default());
        let begin = |client: u32| {
            let (is_over, grab_count) = (Arc::clone(&is_over), Arc::clone(&grab_count));
            let caller = Caller::new(&addresses, client as usize);
            thread::spawn(move || work(caller, (round, client), &is_over, &grab_count))
        };
        let threads = (0..CLIENT_COUNT).map(begin).collect();
        Self { round, addresses, is_over, threads }
    }

    /// Stops the clients, reads the final state, and checks it. Returns the replies that the
    /// clients got.
    ///
    /// # Errors
    /// If the replies and the final state contradict each other.
    pub(crate) fn judge(self) -> Result<Tallies, String> {
        self.is_over.store(true, Ordering::Relaxed);
        let mut all = Tallies::default();
        for thread in self.threads {
            let told = thread.join().expect("no client panics");
            all.counts.extend(told.counts);
            all.grabs.extend(told.grabs);
        }
        let round = self.round;
        let [mut counters, mut locks] = [0, 1].map(|first| Caller::new(&self.addresses, first));
        let number = |text: String| text.parse().expect("a number was written");
        all.check(
            |counter| counters.get(&format!("n{round}-{counter}")).map_or(0, number),
            |lock| locks.get(&format!("l{round}-{lock}")).map(|owner| owner.parse().unwrap()),
        )?;
        Ok(all)
    }
}

fn work(
    mut caller: Caller,
    (round, client): (u32, u32),
    is_over: &AtomicBool,
    grab_count: &AtomicU32,
) -> Tallies {
    let mut tallies = Tallies::default();
    let mut rng = fastrand::Rng::with_seed(u64::from(round) << 32 | u64::from(client));
    while !wait_for(PAUSE, || is_over.load(Ordering::Relaxed)) {
        let (counter, sent_at) = (rng.u32(..COUNTER_COUNT), Instant::now());
        let reply = caller.ask(&format!("INCR n{round}-{counter}"));
        let told = match read_reply(reply.as_deref().unwrap_or(b"-ERR no reply\r\n")) {
            Ok(Some((Reply::Integer(number), _))) => Some((Instant::now(), number)),
            Ok(Some((Reply::Error(text), _))) if text.starts_with(b"ERR") => None,
            // The request was refused, so it had no effect.
            _ => continue,
        };
        tallies.counts.push(Count { counter, sent_at, told });
        let lock = grab_count.fetch_add(1, Ordering::Relaxed) / RIVAL_COUNT;
        let reply = caller.ask(&format!("SET l{round}-{lock} {client} NX"));
        let is_told = reply.is_some_and(|reply| reply == b"+OK\r\n");
        tallies.grabs.push(Grab { lock, client, is_told });
    }
    tallies
}
