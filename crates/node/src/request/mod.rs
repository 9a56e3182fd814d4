//! The path of a client's request: to its primary, here or at another server, and back.
//!
//! **Owns** each connection's router, the transactions that this server coordinates, and their ids.
//!
//! **May call** `host/` to submit operations, `peer/` to forward them, `storage/` to read and to
//! wait for syncs, and `metrics/`.

pub(crate) mod batch;
mod client_ids;
pub(crate) mod key_pages;
pub(crate) mod local;
pub(crate) mod multi_key;
pub(crate) mod operations;
#[doc(hidden)]
pub mod optimistic_reads;
pub(crate) mod permitted_reads;
pub(crate) mod pipeline;
pub(crate) mod pool;
pub(crate) mod transactions;

use std::time::Duration;

use cluster::router;
use cluster::txn::Names;

use crate::request::client_ids::FreeIds;

/// What the requests of all connections share.
#[derive(Debug)]
pub(crate) struct Requests {
    routing: router::Settings,
    free_ids: FreeIds,
    /// The names of transactions' attempts.
    names: Names,
    /// How long a script may run outside the state machine's lock.
    long_run_max: Duration,
}

impl Requests {
    pub(crate) fn new(routing: router::Settings, run_id: u64, long_run_max: Duration) -> Self {
        Self { routing, free_ids: FreeIds::default(), names: Names::new(run_id), long_run_max }
    }
}
