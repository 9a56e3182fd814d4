//! The participant's side of two-phase commit, which changes keys of several slots together or not
//! at all. A slot's primary keeps the locks, votes and commit records. [`crate::txn`] has the
//! protocol, and the coordinator's side.
//!
//! | file | what it does |
//! |---|---|
//! | `steps` | executes a coordinator's step, and decides when it is answered |
//! | `step_writes` | appends its records |
//! | `key_reads` | reads the keys of an attempt |
//! | `lock_grants` | grants and ends locks, by wound-wait |
//! | `listing_locks` | locks the keys that match a pattern |
//! | `grant_notes` | the latest time and the blocked clients, which are sent with a grant |
//! | `lock_waits` | which reads and writes wait for a lock or a vote |
//! | `staged_pages` | writes the pages of a large result before its vote |
//! | `votes` | casts a vote |
//! | `commits` | records the decision in the home slot |
//! | `vote_resolution` | resolves a vote |
//! | `overdue` | finishes transactions without their coordinator |
//! | `ledger_records` | loads votes and commits for a new primary |
//! | `backup_cuts` | cuts a cluster's backup at a time without open votes |
//! | `state`, `lock_tables`, `lock_table`, `places`, `small_map` | the state, and its invariants |
//!
//! **Owns** `Transactions`: the locks, open votes and commits of each slot.
//!
//! **May call** `replication/` to append records; `requests/` to check, block and answer
//! operations; `membership/` to report damage; `liveness/` for how long syncs take.

mod backup_cuts;
mod commits;
mod grant_notes;
mod key_reads;
mod ledger_records;
mod listing_locks;
mod lock_grants;
mod lock_table;
mod lock_tables;
mod lock_waits;
mod overdue;
mod places;
mod small_map;
mod staged_pages;
mod state;
mod step_writes;
mod steps;
mod vote_resolution;
mod votes;

pub use backup_cuts::Mark;
pub(crate) use lock_waits::{Awaited, Intent, KeyState};
pub use state::TransactionCounts;
pub(super) use state::Transactions;
