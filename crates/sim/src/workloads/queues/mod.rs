//! Simulates Redis clients that block, publish and scan at three servers, in virtual time (R51,
//! R56, R57).
//!
//! Each client is a coroutine with a production [`redis::Session`]. Its server has the production
//! waiters and subscriptions, and the production [`Audience`] decides what the server broadcasts.
//! The store is a model, because the simulation of whole clusters already shows that requests are
//! atomic and happen once.
//!
//! | file | what |
//! |---|---|
//! | `mod` | time, and the turns of the clients |
//! | `connection` | a client's connection, as the host of its session |
//! | `links` | broadcasts between the servers |
//! | `store` | the records |
//! | `turns` | the reports of waits, and tests of who goes first |
//! | `clients` | what clients do, and how they check their replies |
//! | `checks` | the checks that span all clients |
//! | `costs` | tests that count the tries of many idle clients |
//!
//! In half of the seeds, requests and broadcasts suffer *message faults*: they are late, refused or
//! lost.
//!
//! **Owns** its clients, their servers and a model of the store.
//!
//! **May call** the production `redis` and `node`, and the settings of `transactions/`.

mod checks;
mod clients;
mod connection;
#[cfg(test)]
mod costs;
mod links;
mod store;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use cluster::execution_paths::WaitReporter;
use corosensei::{Coroutine, CoroutineResult};
use fastrand::Rng;
use node::audience::Audience;
use redis::Shared;

use crate::queue::{MS, Nanos, SECOND};
use checks::Log;
use connection::Connection;
use links::Letter;
use store::Store;

const SERVER_COUNT: usize = 3;

/// When most clients begin. Producers begin at once.
const BEGIN_AT: Nanos = 20 * MS;

/// After this time there are no message faults, and clients only wait.
const QUIET_AT: Nanos = 4 * SECOND;

/// The longest delay of a late message. It exceeds the time for which a publisher waits.
const LATE_MAX: Nanos = 1500 * MS;

/// An event other than a client's step.
#[derive(Debug)]
enum Happening {
    /// A client's wait may end.
    Wake,
    /// A broadcast arrives, or its answer.
    Letter(Letter),
    /// Each server probes the servers that have stopped answering, to learn whether they are back.
    Probe,
}

/// The state that all clients share.
#[derive(Debug)]
struct State {
    now: Nanos,
    rng: Rng,
    /// The chance of a message fault, per thousand.
    message_fault_rate: u32,
    /// The scheduled events, by time and then in the order of scheduling.
    happenings: BTreeMap<(Nanos, u64), Happening>,
    /// A counter that rises with each scheduled event.
    counter: u64,
    store: Store,
    reporters: [WaitReporter; SERVER_COUNT],
    audiences: [Audience; SERVER_COUNT],
    /// When the last broadcast from one server to another arrives.
    last_arrivals: BTreeMap<(usize, usize), Nanos>,
    log: Log,
}

/// The servers and the shared state. Production code is never called while the state is locked.
#[derive(Debug)]
struct World {
    servers: [Arc<Shared>; SERVER_COUNT],
    /// How many servers have clients. If only one has, it counts as standalone.
    used_server_count: usize,
    /// The instant that stands for time zero.
    origin: Instant,
    state: Mutex<State>,
}

impl State {
    fn plan(&mut self, at: Nanos, happening: Happening) {
        self.counter += 1;
        self.happenings.insert((at, self.counter), happening);
    }

    fn has_message_fault(&mut self) -> bool {
        self.rng.u32(..1000) < self.message_fault_rate && self.now < QUIET_AT
    }

    /// Draws the delay of a message.
    fn delay(&mut self) -> Nanos {
        if self.has_message_fault() {
            self.rng.u64(..LATE_MAX) >> self.rng.u8(..6)
        } else {
            self.rng.u64(..MS)
        }
    }
}

impl World {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes the next event, and returns its time.
    fn happen(&self) -> Nanos {
        let mut state = self.state();
        let ((now, _), happening) = state.happenings.pop_first().unwrap();
        state.now = now;
        drop(state);
        match happening {
            Happening::Wake => {}
            Happening::Letter(letter) => self.deliver(letter),
            Happening::Probe => self.probe(),
        }
        now
    }
}

/// Runs a seed. Returns how many jobs and messages have reached their clients.
///
/// # Errors
/// The first broken promise.
pub fn run(seed: u64) -> Result<(usize, usize), String> {
    // The ids of pages come from the thread's generator.
    fastrand::seed(seed);
    let mut rng = Rng::with_seed(seed);
    let (message_fault_rate, all) = ([0, 0, 20, 150][rng.usize(..4)], clients::draw(&mut rng));
    // In a third of the seeds all clients use one server, where no other server's worker can hide a
    // lost wake-up.
    let used_server_count = [1, SERVER_COUNT, SERVER_COUNT][rng.usize(..3)];
    run_clients(rng, message_fault_rate, used_server_count, all)
}

/// Runs a seed whose clients block while their empty database is being pinned (R106). Returns the
/// same counts as `run`.
///
/// # Errors
/// The first broken promise.
pub fn run_with_change_of_placement(seed: u64) -> Result<(usize, usize), String> {
    fastrand::seed(seed);
    let mut rng = Rng::with_seed(seed);
    let message_fault_rate = [0, 0, 20, 150][rng.usize(..4)];
    let all = clients::draw_for_change_of_placement(&mut rng);
    run_clients(rng, message_fault_rate, SERVER_COUNT, all)
}

fn run_clients(
    rng: Rng,
    message_fault_rate: u32,
    used_server_count: usize,
    all: Vec<clients::Client>,
) -> Result<(usize, usize), String> {
    let (happenings, store, audiences, last_arrivals, log) = Default::default();
    let (now, counter) = (0, 0);
    let reporters = [0, 1, 2].map(WaitReporter::new);
    let mut state = State {
        reporters,
        now,
        rng,
        message_fault_rate,
        happenings,
        counter,
        store,
        audiences,
        last_arrivals,
        log,
    };
    state.plan(0, Happening::Probe);
    let end = QUIET_AT + 2 * state.patience() + SECOND;
    let (servers, origin) = (Default::default(), Instant::now());
    let world = Arc::new(World { servers, used_server_count, origin, state: state.into() });
    let start = |(number, client): (usize, clients::Client)| {
        let world = Arc::clone(&world);
        Coroutine::new(move |turns, ()| {
            client(&mut Connection::open(&world, number, turns));
            // The client's last step may have woken others. Raising the counter gives them another
            // turn.
            world.state().counter += 1;
        })
    };
    let mut running: Vec<Coroutine<(), (), ()>> = all.into_iter().enumerate().map(start).collect();
    while world.happen() < end || world.state().log.has_open_try() {
        // One client's step may end the wait of another, so resume all clients until none schedules
        // anything new.
        let (mut seen, counter) = (None, || Some(world.state().counter));
        while seen != counter() {
            seen = counter();
            running.retain_mut(|client| matches!(client.resume(()), CoroutineResult::Yield(())));
        }
        world.state().check_now()?;
    }
    world.state().check_end()
}
