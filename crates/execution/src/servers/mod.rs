//! What commands such as `SCAN` and `INFO` ask of this server and of the others.
//!
//! | file | what it does |
//! |---|---|
//! | `handle` | a connection's handle to its server |
//! | `host` | implements the traits that Redis's commands ask through |
//! | `questions` | asks primaries |
//! | `answers` | answers the questions of other servers |
//! | `exact_count` | counts the keys of all servers |
//! | `scans`, `listed_keys` | list them; what a primary answers for that |
//! | `searches`, `search_rounds` | search the indexes of all primaries; decide which answers count |
//! | `relaxed_writes`, `sync_waits` | remember a connection's relaxed writes, and wait for their syncs |
//! | `holders` | decides whether relaxed writes have outlived a change of the map |
//! | `copy_counts` | counts the copies that have a connection's writes |
//! | `key_counts` | keeps `INFO keyspace` recent |
//!
//! **Owns** the form of these questions and answers.
//!
//! **May call** `activity/` for reports, `request/` to execute reads, `cache/` for eviction, `indexes/` for searches, `wire/` and `context/`.

pub(crate) mod answers;
mod copy_counts;
mod exact_count;
pub(crate) mod handle;
mod holders;
mod host;
pub(crate) mod key_counts;
mod listed_keys;
mod questions;
mod relaxed_writes;
mod scans;
mod search_rounds;
mod searches;
mod sync_waits;
