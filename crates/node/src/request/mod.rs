//! The path of a client's request: to its primary, here or at another server, and back.
//!
//! ```text
//! a front end ─▶ pipeline ─┬─▶ local ──────────────────▶ this server's state machine
//!                    ▲     ├─▶ forward ────────────────▶ another server
//!               outcomes   └─▶ coordinator ──▶ steps ──▶ both
//! ```
//!
//! | term | meaning in these files |
//! |---|---|
//! | try | one attempt to execute a request |
//! | round | the tries that a connection's router starts together, and then waits for |
//! | claim | memory that a connection reserves for a large reply |
//! | the lock | the lock of the server's state machine |
//! | permit | the state machine's permission to read a slot without the lock |
//! | published | visible to reads |
//! | synced position | a point in a standalone server's writes, for whose sync replies wait |
//!
//! | file | what it does |
//! |---|---|
//! | `front_end`, `server` | what the path needs from a front end, and from its server |
//! | `pipeline`, `client_ids`, `pool` | run a connection's router, and lend it an id and memory |
//! | `forward` | sends tries to another server |
//! | `local`, `ordered_reads` | execute tries here |
//! | `quota` | limits the memory of a round's replies |
//! | `operations`, `outcomes` | what the state machine is asked, and the outcomes |
//! | `coordinator`, `steps` | step a batch of requests, and send its steps |
//! | `single` | makes a batch of one request |
//! | `groups`, `mailbox` | make a batch of the requests of several connections |
//! | `waits` | tells primaries what blocked clients wait for |
//! | `lock_keeper` | renews the locks of coordinators that are busy |
//! | `multi_key` | executes `txn` and `snapshot` of the line protocol as such requests |
//! | `permitted_reads`, `optimistic_reads`, `read_runs` | read keys without the lock |
//! | `joint_listing` | lets a search look at many slots at once |
//! | `listing`, `key_pages` | list and count keys without the lock |
//!
//! **Owns** each connection's router, the transactions that this server coordinates, and their ids.
//!
//! **May call** `host/` to submit operations, `peer/` to forward them, `storage/` to read and to
//! wait for syncs, and `metrics/`.

mod client_ids;
mod coordinator;
mod forward;
pub mod front_end;
mod groups;
mod joint_listing;
pub(crate) mod key_pages;
pub(crate) mod listing;
pub(crate) mod local;
mod lock_keeper;
mod mailbox;
pub(crate) mod multi_key;
pub(crate) mod operations;
pub mod optimistic_reads;
mod ordered_reads;
pub(crate) mod outcomes;
pub(crate) mod permitted_reads;
pub(crate) mod pipeline;
pub(crate) mod pool;
pub(crate) mod quota;
pub mod read_runs;
pub mod server;
mod single;
pub(crate) mod steps;
pub(crate) mod waits;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::execution_paths::{CallHistory, WaitReporter};
use cluster::router;
use cluster::txn::Names;

use crate::request::client_ids::FreeIds;
use crate::request::groups::Groups;
use crate::request::lock_keeper::LockKeeper;

/// The state that the requests of all connections share.
#[derive(Debug)]
pub struct RequestState {
    /// The settings of this server's routers.
    pub routing: router::Settings,
    /// Whether this is a standalone server whose replies wait for no sync.
    pub(crate) waits_for_nobody: bool,
    free_ids: FreeIds,
    /// Generates the names of transaction attempts.
    names: Names,
    history: Mutex<CallHistory>,
    waits: Mutex<WaitReporter>,
    /// Counts the tries that were forwarded to other servers.
    forwarded_count: AtomicU64,
    lock_keeper: LockKeeper,
    groups: Arc<Groups>,
    /// Counts the repeated runs of transactions.
    repeated_run_count: AtomicU64,
    /// How long a script may run outside the state machine's lock.
    long_run_max: Duration,
}

impl RequestState {
    /// Returns the state of a server that has just started.
    #[must_use]
    pub fn new(routing: router::Settings, run_id: u64, long_run_max: Duration) -> Self {
        Self {
            routing,
            waits_for_nobody: false,
            free_ids: FreeIds::default(),
            names: Names::new(run_id),
            history: Mutex::default(),
            waits: Mutex::new(WaitReporter::new(run_id)),
            forwarded_count: AtomicU64::new(0),
            lock_keeper: LockKeeper::default(),
            groups: Arc::new(Groups::new(routing)),
            repeated_run_count: AtomicU64::new(0),
            long_run_max,
        }
    }

    /// Returns the history of what recent script calls have needed.
    pub fn history(&self) -> MutexGuard<'_, CallHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
