//! Runs whole requests, at their client's server or at another. `run_state/` executes each command.
//!
//! | file | what it does |
//! |---|---|
//! | `run` | runs a request on records, and applies its changes to them |
//! | `outlines` | the keys whose long strings a request need not read |
//! | `watch` | the versions that `WATCH` notes and `EXEC` compares |
//! | `abort_on_error` | refuses a transaction in which a command has failed |
//! | `forwarded` | a request as servers send it to each other |
//!
//! **Owns** the order of a run's steps, and the form in which a request travels.
//!
//! **May call** `run_state/` and `commands/` for each command, `script/` for turns, `blocking/` for
//! the clients that go first, `pubsub/`, `queries/` and `base/`.

mod abort_on_error;
pub(crate) mod forwarded;
mod outlines;
pub mod run;
pub(crate) mod watch;
#[cfg(test)]
mod watch_tests;
