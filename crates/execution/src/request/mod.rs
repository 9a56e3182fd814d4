//! A Redis request as the node sees it: something to route, and a function to run on records.
//!
//! | file | what it does |
//! |---|---|
//! | `execution_path` | chooses a request's execution path |
//! | `job` | runs the request on each execution path |
//! | `run_time` | the time of a run |
//! | `budget` | the thresholds of the execution paths |
//! | `level` | what the format level allows |
//! | `reads` | executes reads for the server's own use |
//!
//! **Owns** a request from its arrival to its outcome.
//!
//! **May call** `wire/` and `context/`.

pub(crate) mod budget;
mod execution_path;
pub(crate) mod job;
pub(crate) mod level;
pub(crate) mod reads;
pub(crate) mod run_time;
