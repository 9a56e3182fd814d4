//! The queries that commands such as `SCAN` and `INFO` make to this server and to the others.
//!
//! | file | what it does |
//! |---|---|
//! | `handle` | a connection's handle to its server |
//! | `host` | implements the traits through which Redis commands query the servers |
//! | `questions` | sends queries (*questions*) to primaries |
//! | `answers` | answers the queries of other servers |
//! | `exact_count` | counts the keys of all servers |
//! | `scans`, `listed_keys` | list the keys of all servers; encode a primary's part of the list |
//! | `searches`, `search_rounds` | search the indexes of all primaries; decide which answers count |
//! | `relaxed_writes`, `sync_waits` | track a connection's relaxed writes; wait for their syncs |
//! | `holders` | decides whether relaxed writes have survived a change of the map |
//! | `copy_counts` | counts the copies that hold a connection's writes |
//! | `key_counts` | keeps `INFO keyspace` up to date |
//!
//! **Owns** the wire format of these queries and answers.
//!
//! **May call** `activity/` for reports, `request/` to execute reads, `cache/` for eviction,
//! `delivery/` for the settings, `indexes/` for searches, `wire/` and `context/`.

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
