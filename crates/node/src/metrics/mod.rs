//! Metrics: counters, latencies, and the answers to queries about this server and its cluster.
//!
//! | file | what it does |
//! |---|---|
//! | `request_counts`, `latencies` | count and time requests |
//! | `failed_requests` | counts the requests that are refused or have an unknown outcome |
//! | `sync_times`, `merge_report` | time syncs, and log merges |
//! | `slot_counts` | counts the slots that this server holds and serves |
//! | `aside_folders` | lists the folders with files that were set aside |
//! | `info`, `ranges`, `queries` | answer `info`, `keyrange` and other questions |
//!
//! **Owns** its counters, and the key ranges as text.
//!
//! **May call** `host/`, `ecs/`, `peer/` and `storage/`, only to ask.

pub mod aside_folders;
pub mod failed_requests;
mod info;
pub mod latencies;
pub(crate) mod merge_report;
pub(crate) mod queries;
pub(crate) mod ranges;
pub mod request_counts;
mod slot_counts;
pub mod sync_times;
