//! Client threads that send requests at a limited rate until they are stopped. Afterwards, other
//! clients read every key again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use client::{Client, Config};

use crate::workloads::asks::Asker;
use sim::check::history::{Operation, Status};

/// How long an operation may take, including all retries.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The number of keys that are put after all faults are healed. It is so large that almost every
/// slot gets one.
const LAST_COUNT: u32 = 400;
/// How far a client may fall behind its schedule before it stops trying to catch up.
const BEHIND_MAX: Duration = Duration::from_millis(200);

/// The settings that the clients of a round share.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The round's number.
    pub round: u32,
    /// The number of client threads.
    pub count: u32,
    /// The operations a second of all threads together.
    pub rate: u32,
    /// The run's seed.
    pub seed: u64,
    /// The instant from which the history's times are measured.
    pub began_at: Instant,
    /// The servers' addresses.
    pub addresses: Vec<String>,
}

/// The running clients.
#[derive(Debug)]
pub struct Load {
    is_over: Arc<AtomicBool>,
    ok_count: Arc<AtomicU64>,
    threads: Vec<JoinHandle<Vec<Operation>>>,
}

impl Plan {
    fn asker(&self, number: u32) -> Asker {
        let config = Config { timeout: TIMEOUT, ..Config::default() };
        let client = Client::new(self.addresses.clone(), config);
        Asker::new(number, self.round, client, self.began_at, self.seed)
    }

    /// Starts the clients.
    pub fn start(&self) -> Load {
        let (is_over, ok_count) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let pause = Duration::from_secs(1) * self.count / self.rate;
        let begin = |number| {
            let (is_over, ok_count) = (Arc::clone(&is_over), Arc::clone(&ok_count));
            let asker = self.asker(number);
            thread::spawn(move || wait_while_asking(asker, pause, &is_over, &ok_count))
        };
        let threads = (0..self.count).map(begin).collect();
        Load { is_over, ok_count, threads }
    }

    /// Puts a few keys into every slot, and returns the recorded operations.
    pub fn write_some(&self) -> Vec<Operation> {
        let mut asker = self.asker(2 * self.count);
        (0..LAST_COUNT).for_each(|index| asker.put_last(index));
        asker.noted
    }

    /// Reads every key twice, at whichever servers the client library chooses. Returns the recorded
    /// operations.
    pub fn read_all(&self, keys: &[String]) -> Vec<Operation> {
        let part_len = keys.len().div_ceil(self.count as usize).max(1);
        thread::scope(|scope| {
            let parts = keys.chunks(part_len).zip(self.count..);
            let readers: Vec<_> = parts
                .map(|(part, number)| {
                    scope.spawn(move || {
                        let mut asker = self.asker(number);
                        for key in part.iter().chain(part) {
                            asker.read(key);
                        }
                        asker.noted
                    })
                })
                .collect();
            readers
                .into_iter()
                .flat_map(|reader| reader.join().expect("no reader panics"))
                .collect()
        })
    }
}

impl Load {
    /// Returns how many operations have succeeded so far.
    pub fn ok_count(&self) -> u64 {
        self.ok_count.load(Ordering::Relaxed)
    }

    /// Stops the clients, and returns all operations that they recorded.
    pub fn stop(self) -> Vec<Operation> {
        self.is_over.store(true, Ordering::Relaxed);
        let threads = self.threads.into_iter();
        threads.flat_map(|thread| thread.join().expect("no client panics")).collect()
    }
}

/// Performs operations until `is_over` is set, and sleeps in between to keep to the rate.
fn wait_while_asking(
    mut asker: Asker,
    pause: Duration,
    is_over: &AtomicBool,
    ok_count: &AtomicU64,
) -> Vec<Operation> {
    let mut next_at = Instant::now();
    while !is_over.load(Ordering::Relaxed) {
        let noted_count = asker.noted.len();
        asker.ask();
        let asked = &asker.noted[noted_count..];
        let done_count = asked.iter().filter(|operation| operation.status == Status::Ok).count();
        ok_count.fetch_add(done_count as u64, Ordering::Relaxed);
        next_at += pause * u32::try_from(asked.len()).expect("two or three");
        let now = Instant::now();
        if now > next_at + BEHIND_MAX {
            next_at = now;
        }
        thread::sleep(next_at.saturating_duration_since(now));
    }
    asker.noted
}
