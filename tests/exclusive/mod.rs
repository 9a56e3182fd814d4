//! Tests that run one at a time, while no other test runs. They must meet a server's fixed time
//! limits under load, or their many threads would starve the servers of other tests.
//!
//! [`harness::processors`] knows them by the name of this module. Tests start in the order of their
//! names, so these come together, and wait only once for the other tests to end.

mod backups;
pub(crate) mod client_memory;
mod clients;
mod connections;
mod default_timers;
mod groups;
mod large_requests;
mod liveness;
mod restarts;
mod scripts;
mod transactions;
