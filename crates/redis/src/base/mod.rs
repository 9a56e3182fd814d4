//! Basic types and helpers that all other folders use, and that depend on none of them.
//!
//! | file | what it does |
//! |---|---|
//! | `failure`, `refusals` | the errors that several commands reply with; the errors of a refused request |
//! | `flag`, `key_indexes` | the flags of a command's row; the positions of its keys |
//! | `memory_limits` | limits the memory of requests and connections |
//! | `change` | what a command does to a key |
//! | `run_time` | the time of one run of a request |
//! | `digits` | the text of numbers |
//! | `glob` | patterns such as `user:*` |
//!
//! **Owns** the process-wide limit on a request's memory.
//!
//! **May call** nothing in this crate.

pub(crate) mod change;
pub(crate) mod digits;
pub(crate) mod failure;
pub(crate) mod flag;
pub(crate) mod glob;
pub(crate) mod key_indexes;
pub mod memory_limits;
pub(crate) mod refusals;
pub(crate) mod run_time;

/// The version of Redis whose commands this server implements. Clients use it to choose which
/// commands to send.
pub(crate) const REDIS_VERSION: &str = "7.4.7";
