//! Defines a request, and the state that its commands work on during a run. `requests/` runs the
//! request.
//!
//! | file | what it does |
//! |---|---|
//! | `request` | a command, a transaction or a script |
//! | `dispatch` | executes one command of a request |
//! | `run_records`, `read_cache` | the records that a request reads |
//! | `guard` | what a script may use |
//! | `keyspace` | what commands see: the records, and the changes until they are written |
//! | `changes` | the table of those changes, whose memory a thread reuses |
//! | `strings` | runs a command on a string, in one record or in pages |
//! | `page_changes` | drops needless changes of pages |
//! | `memory` | the memory that a request reserves |
//! | `drains` | whether a request is accepted when the disk is full |
//!
//! **Owns** the changes of one run. The caller commits them.
//!
//! **May call** the crate `collections`, `events/`, `pubsub/`, `peers/` and `queries/` for a run's
//! notifications and queries, `script/` for the run's limits, the permissions of `connection/`,
//! `base/` and `counts/`. It reaches the server through `host/`.

mod changes;
pub(crate) mod dispatch;
pub(crate) mod drains;
pub(crate) mod guard;
pub(crate) mod keyspace;
mod memory;
mod page_changes;
pub(crate) mod read_cache;
pub(crate) mod request;
pub(crate) mod run_records;
pub(crate) mod strings;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
