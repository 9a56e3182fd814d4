//! The thread `index`: reads the definitions, builds and updates the indexes, and keeps them within
//! the memory that the keys leave (R175).
//!
//! Writes do not wake the thread, because waking it would cost a write more than recording the
//! write's change does. Searches do not depend on the thread either, except to fetch a definition
//! that this server has not read yet.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crossbeam_channel::{Sender, bounded};
use node::Node;
use search::Progress;

use super::copies::IndexedCopies;
use super::registry::Owner;
use crate::context::server_context::ServerContext;
use crate::request::level::{can_serve_by, present_context};
use crate::servers::handle::ServerHandle;

/// The pause when all indexes are up to date. A search therefore has to catch up on at most the
/// writes of this period.
const IDLE_PAUSE: Duration = Duration::from_millis(10);

/// The pause that lets a waiting search take an index's lock.
const TURN_PAUSE: Duration = Duration::from_micros(200);

/// The interval between reads of the definitions. A change wakes all primaries, and any other
/// server notices the change within this time.
const READ_PAUSE: Duration = Duration::from_secs(5);

/// The pause after a read that failed, or that the format level does not allow.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The time between two checks of the memory. An index grows by a few megabytes meanwhile.
const MEMORY_PAUSE: Duration = Duration::from_millis(10);

/// A handle to the running thread.
#[derive(Debug)]
pub struct Indexer {
    context: Arc<ServerContext>,
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

/// The state of the thread.
struct Work {
    server: ServerHandle,
    next_read_at: Instant,
    memory_checked_at: Instant,
}

impl Indexer {
    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system cannot create the thread.
    pub fn start(context: &Arc<ServerContext>, node: &Arc<Node>) -> io::Result<Self> {
        let (stop, stopped) = bounded(0);
        // Any connection number will do: it only selects links and counters, so clients may use the
        // same number.
        let connection_number = 0;
        let server = ServerHandle::new(context, node, connection_number);
        let now = Instant::now();
        let mut work = Work { server, next_read_at: now, memory_checked_at: now };
        let woken = context.indexes.woken.clone();
        let thread = thread::Builder::new().name("index".into()).spawn(move || {
            while stopped.try_recv().is_err_and(|error| error.is_empty()) {
                let pause = work.step();
                let is_woken = if pause.is_zero() {
                    woken.try_recv().is_ok()
                } else {
                    woken.recv_timeout(pause).is_ok()
                };
                if is_woken {
                    work.next_read_at = Instant::now();
                }
            }
        })?;
        Ok(Self { context: Arc::clone(context), stop, thread })
    }

    /// Stops the thread, and waits for it to exit.
    pub fn stop(self) {
        drop(self.stop);
        self.context.indexes.wake();
        if self.thread.join().is_err() {
            log::error!("the thread that builds indexes panicked");
        }
    }
}

impl Work {
    /// Does the work that is due, and returns the pause before the next step.
    fn step(&mut self) -> Duration {
        // Refresh the definitions.
        if self.next_read_at <= Instant::now() {
            let pause = if self.read_definitions() { READ_PAUSE } else { RETRY_PAUSE };
            self.next_read_at = Instant::now() + pause;
        }
        let ServerHandle { context, node, .. } = &self.server;
        let live = context.indexes.live();
        if live.is_empty() {
            return self.next_read_at.saturating_duration_since(Instant::now());
        }

        // Give each index a turn.
        let mut pause = IDLE_PAUSE;
        for (definition, index) in &live {
            if index.step(&IndexedCopies::now(context, node, definition)) == Progress::Unfinished {
                pause = Duration::ZERO;
            }
        }
        if live.iter().any(|(_, index)| index.is_awaited()) {
            pause = pause.max(TURN_PAUSE);
        }

        // Unload the indexes that do not fit into memory.
        if self.memory_checked_at.elapsed() >= MEMORY_PAUSE {
            self.memory_checked_at = Instant::now();
            let keys_len_max = context.memory.read().lasting_keys_len_max;
            let len_max = context.indexes.memory.len_max(context.store.keys_len(), keys_len_max);
            let applications = &context.redis.applications;
            context.indexes.limit(len_max, |database| Owner {
                is_sibling: (applications.of_database(database))
                    .is_some_and(|application| application.entry().sibling_of.is_some()),
                home: applications.home_of(database),
            });
        }
        pause
    }

    /// Reads the cluster's definitions, and updates the set of indexes. Returns whether the read
    /// succeeded.
    fn read_definitions(&self) -> bool {
        let ServerHandle { context, node, .. } = &self.server;
        let cx = present_context(context.call_context, node);
        if node.is_ending() || !can_serve_by(&node.map()) {
            return false;
        }
        let was_read = context.redis.indexes.read(&self.server, cx).is_ok();
        context.indexes.follow(&context.redis.indexes, &context.store);
        was_read
    }
}
