//! Requests as functions from records to changes and a reply.
//!
//! | file | what it does |
//! |---|---|
//! | `request`, `run_time` | a command, a transaction or a script, and the time of one run |
//! | `run`, `dispatch` | run a request; execute one of its commands |
//! | `run_records`, `read_cache` | the records that it reads |
//! | `guard`, `refusals` | what a script may use; the errors of a refused request |
//! | `outlines` | the keys whose long strings it need not read |
//! | `keyspace`, `change` | what commands see: the records, and the changes until they are written |
//! | `strings` | runs a command on a string, in one record or in pages |
//! | `page_changes` | drops needless changes of pages, and fits the others into their slots |
//! | `memory` | the memory that it reserves |
//! | `drains` | whether a full disk takes it |
//! | `watch` | the versions that `WATCH` notes and `EXEC` compares |
//! | `forwarded` | a request as servers send it to each other |
//!
//! **Owns** the changes of one run. The caller commits them.
//!
//! **May call** `blocking/`, `host/`, `peers/`,
//! `commands/`, `events/`, `script/`, `queries/`, `types/` and `pubsub/`, and the
//! permissions of `connection/`.

pub(crate) mod change;
pub(crate) mod dispatch;
pub(crate) mod drains;
pub(crate) mod forwarded;
mod guard;
pub(crate) mod keyspace;
mod memory;
mod outlines;
mod page_changes;
pub(crate) mod read_cache;
pub(crate) mod refusals;
pub(crate) mod request;
pub mod run;
pub(crate) mod run_records;
pub(crate) mod run_time;
pub(crate) mod strings;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod watch;
#[cfg(test)]
mod watch_tests;
