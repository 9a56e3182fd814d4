//! Tests that run one at a time, while no other test runs. Some must meet a server's fixed time
//! limits under load. Others have so many threads that they would starve the servers of other
//! tests.
//!
//! [`harness::processors`] recognises these tests by the name of this module. Tests start in the
//! order of their names, so these run consecutively, and wait only once for the other tests to end.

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
