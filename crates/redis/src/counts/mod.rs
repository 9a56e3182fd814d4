//! The counters behind `INFO`, the status and the metrics. `connection/stats.rs` feeds them.
//!
//! | file | what it does |
//! |---|---|
//! | `hits` | the keys that reads find and miss, and the commands inside scripts and transactions |
//! | `database_counts` | requests and errors by stored database |
//! | `command_counts` | the calls of each command |
//! | `error_counts` | error replies by their first word |
//! | `per_database` | keeps the command and error counts by stored database, and decides who sees which |
//! | `error_kinds` | the code and the command of an error reply, and which errors are harmless |
//! | `database_errors` | error replies by stored database, code and command |
//! | `rate` | commands per second |
//!
//! **Owns** the process's counts of hits.
//!
//! **May call** nothing in this crate.

pub(crate) mod command_counts;
pub(crate) mod database_counts;
pub(crate) mod database_errors;
pub(crate) mod error_counts;
pub(crate) mod error_kinds;
pub(crate) mod hits;
pub(crate) mod per_database;
pub(crate) mod rate;
