//! The neighbours: programs that use the cluster while the recipes run. Each panics at its first
//! loss or error.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use harness::resp::Resp;
use harness::{eventually, eventually_some};

use super::production::{Home, Login};

/// The number of keys in one pipeline.
const BATCH_COUNT: usize = 50;

/// Strings that are written once and never read, so eviction would remove them first.
#[derive(Clone, Debug)]
pub(super) struct ColdKeys {
    pub(super) home: Home,
    pub(super) count: usize,
}

impl ColdKeys {
    pub(super) const VALUE_LEN: usize = 1000;

    fn value(number: usize) -> String {
        format!("{number:0len$}", len = Self::VALUE_LEN)
    }

    /// Stores the keys. Every other one has a time to live, as sessions do.
    pub(super) fn write(&self, client: &mut Resp) {
        let set = |number: usize| {
            let expiry = if number.is_multiple_of(2) { " EX 86400" } else { "" };
            format!("SET cold:{number} {}{expiry}", Self::value(number))
        };
        for batch in (0..self.count).map(set).collect::<Vec<_>>().chunks(BATCH_COUNT) {
            client.send_together(batch);
            batch.iter().for_each(|_| assert_eq!(client.gist(), "+OK"));
        }
    }

    pub(super) fn assert_kept(&self, client: &mut Resp) {
        let missing = missing_keys(client, "cold", 0..self.count, Self::value);
        assert!(missing.is_empty(), "{} keys are lost or changed of {self:?}", missing.len());
        let ttl = client.number("TTL cold:0");
        assert!(ttl.is_some_and(|ttl| (1..=86_400).contains(&ttl)), "{ttl:?} in {self:?}");
    }
}

/// Returns the numbers for which the key `PREFIX:NUMBER` does not have its expected value.
fn missing_keys(
    client: &mut Resp,
    prefix: &str,
    numbers: Range<usize>,
    value: fn(usize) -> String,
) -> Vec<usize> {
    let mut missing = Vec::new();
    for batch in numbers.collect::<Vec<_>>().chunks(BATCH_COUNT) {
        let gets: Vec<_> = batch.iter().map(|number| format!("GET {prefix}:{number}")).collect();
        client.send_together(&gets);
        missing.extend(batch.iter().filter(|number| client.gist() != value(**number)));
    }
    missing
}

/// A client program that repeats one turn in its own thread.
pub(super) struct Busy<T> {
    thread: Option<JoinHandle<T>>,
    turn_count: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
}

impl<T: Send + 'static> Busy<T> {
    pub(super) fn start(mut application: T, turn: fn(&mut T)) -> Self {
        let turn_count = Arc::new(AtomicUsize::new(0));
        let is_over = Arc::new(AtomicBool::new(false));
        let (counted, stopped) = (Arc::clone(&turn_count), Arc::clone(&is_over));
        let thread = thread::spawn(move || {
            while !stopped.load(Relaxed) {
                turn(&mut application);
                counted.fetch_add(1, Relaxed);
            }
            application
        });
        Self { thread: Some(thread), turn_count, is_over }
    }

    /// Waits until the program has completed some more turns, and asserts that none has failed.
    pub(super) fn wait_for_progress(&self) {
        let name = std::any::type_name::<T>();
        let goal = self.turn_count.load(Relaxed) + 20;
        eventually(&format!("{name} goes on"), || {
            assert!(!self.thread.as_ref().unwrap().is_finished(), "{name} has failed");
            self.turn_count.load(Relaxed) >= goal
        });
    }

    pub(super) fn stop(mut self) -> T {
        self.is_over.store(true, Relaxed);
        self.thread.take().unwrap().join().expect("no application fails")
    }
}

impl<T> Drop for Busy<T> {
    fn drop(&mut self) {
        self.is_over.store(true, Relaxed);
    }
}

/// Paces a program, so that it leaves some CPU time to the recipes.
fn wait_out() {
    thread::sleep(Duration::from_millis(10));
}

/// A job queue with a backlog. The list `waiting` holds job numbers, and each job has a key
/// `job:NUMBER`.
pub(super) struct Queue {
    producer: Resp,
    worker: Resp,
    /// The numbers of the waiting jobs.
    pub(super) waiting: Range<usize>,
}

impl Queue {
    pub(super) const BACKLOG_COUNT: usize = 200;

    pub(super) fn with_backlog(producer: Resp, worker: Resp) -> Self {
        let mut queue = Self { producer, worker, waiting: 0..0 };
        (0..Self::BACKLOG_COUNT).for_each(|_| queue.add_job());
        queue
    }

    /// Returns this queue with new connections, as after a restart with another address or
    /// database.
    pub(super) fn moved_to(self, producer: Resp, worker: Resp) -> Self {
        Self { producer, worker, ..self }
    }

    fn add_job(&mut self) {
        let number = self.waiting.end;
        let requests = format!("MULTI,SET job:{number} {number},LPUSH waiting {number},EXEC");
        self.waiting.end += 1;
        assert_eq!(self.producer.last_of(&requests), format!("+OK :{}", self.waiting.len()));
    }

    pub(super) fn turn(&mut self) {
        self.add_job();
        let number = self.waiting.next().unwrap();
        assert_eq!(self.worker.last_of("BRPOP waiting 0"), format!("waiting {number}"));
        assert_eq!(self.worker.last_of(&format!("GETDEL job:{number}")), number.to_string());
        wait_out();
    }

    /// Asserts that the database has a backlog without gaps, and a key for each of its jobs.
    /// Returns the jobs' numbers.
    pub(super) fn backlog_in(client: &mut Resp) -> Range<usize> {
        let listed = client.last_of("LRANGE waiting 0 -1");
        let numbers: Vec<usize> = listed.rsplit(' ').filter_map(|it| it.parse().ok()).collect();
        assert!(numbers.len() >= Self::BACKLOG_COUNT, "the backlog is `{listed}`");
        let backlog = numbers[0]..numbers[0] + numbers.len();
        assert!(backlog.clone().eq(numbers), "{listed}");
        assert_eq!(missing_keys(client, "job", backlog.clone(), |it| it.to_string()), [0; 0]);
        backlog
    }

    pub(super) fn assert_kept(&mut self) {
        assert_eq!(Self::backlog_in(&mut self.worker), self.waiting);
    }
}

/// A cache that gets new keys all the time.
pub(super) struct Cache {
    client: Resp,
    key_count: usize,
}

impl Cache {
    pub(super) const VALUE_LEN: usize = 8000;
    /// The number of keys that one turn writes.
    const PIPELINE_COUNT: usize = 4;

    pub(super) fn new(client: Resp) -> Self {
        Self { client, key_count: 0 }
    }

    pub(super) fn turn(&mut self) {
        let numbers = self.key_count..self.key_count + Self::PIPELINE_COUNT;
        self.key_count = numbers.end;
        let value = "v".repeat(Self::VALUE_LEN);
        let sets: Vec<_> = numbers.map(|number| format!("SET cached:{number} {value}")).collect();
        self.client.send_together(&sets);
        sets.iter().for_each(|_| assert_eq!(self.client.gist(), "+OK"));
        wait_out();
    }
}

/// A subscriber that must receive an event for each job that a [`Queue`] stores.
pub(super) struct Subscriber {
    client: Resp,
    heard: BTreeSet<usize>,
}

impl Subscriber {
    /// The event classes that the subscriber needs: string events, on the keyspace channels.
    pub(super) const LETTERS: &str = "$K";

    /// Subscribes, and returns when events arrive from all primaries. Until then the server may
    /// disconnect the subscriber, because notifications have only just been switched on.
    pub(super) fn new(login: &Login) -> Self {
        let probes: Vec<_> = (0..BATCH_COUNT).map(|number| format!("probe:{number}")).collect();
        let mut writer = login.open();
        let mut round = 0;
        let client = eventually_some("events arrive", || {
            round += 1;
            let mut client = login.open();
            let prefix = format!("__keyspace@{}__", login.database);
            for pattern in [format!("{prefix}:job:*"), format!("{prefix}:probe:*:{round}")] {
                client.try_ask(&["PSUBSCRIBE", &pattern]).ok()?;
            }
            for probe in &probes {
                let requests = format!("SET {probe}:{round} v,DEL {probe}:{round}");
                assert_eq!(writer.last_of(&requests), ":1");
            }
            probes.iter().all(|_| client.try_reply().is_ok()).then_some(client)
        });
        Self { client, heard: BTreeSet::new() }
    }

    pub(super) fn turn(&mut self) {
        let message = self.client.try_reply().expect("the subscriber stays connected");
        let message = String::from_utf8(message).unwrap();
        if let Some(channel) = message.strip_suffix("\r\n$3\r\nset\r\n") {
            self.heard.insert(channel.rsplit(':').next().unwrap().parse().unwrap());
        }
    }

    /// Keeps reading until the events of all these jobs have arrived.
    pub(super) fn hear_all(&mut self, jobs: Range<usize>) {
        for job in jobs {
            while !self.heard.contains(&job) {
                self.turn();
            }
        }
    }
}
