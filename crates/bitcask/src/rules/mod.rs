//! The storage rules of `docs/internals/storage.md`, each as a small function that the engine calls.
//!
//! A function is named for what it decides, and its comment states the rule in words. A `mutant!`
//! inside a function breaks the rule on purpose, so that the tests can prove that they would notice
//! (see `mutants.rs`). The macro is `false` in every ordinary build.
//!
//! | file | what it decides | rules |
//! |---|---|---|
//! | `newest_wins` | which record of a key counts | R1 |
//! | `pending_records` | what happens to a record before it is published | R2 |
//! | `commit_points` | when a commit point rises, and when it is stored | R2, R3 |
//! | `durable_writes` | what is synced, and what a failed sync means | R3 |
//! | `damage` | what counts as damage, and what becomes of it | R4 |
//! | `tombstones` | how long a tombstone is needed | R5 |
//! | `clearings` | which records the clearing of a slot deletes | R50 |
//! | `expired_values` | when an expired value may be removed | R5 |
//! | `merges` | what merges and backups keep | R7 |
//! | `requests` | which requests are remembered | R24 |
//! | `opening` | who may open a store, and how its last file is sealed | R3 |
//!
//! **Owns** no state: the functions take plain values.
//!
//! **May call** `disk/`, and the types of `format/` and `keydir/`, but never the engine.

pub(crate) mod clearings;
pub(crate) mod commit_points;
pub(crate) mod damage;
pub(crate) mod durable_writes;
pub(crate) mod expired_values;
pub(crate) mod merges;
pub(crate) mod newest_wins;
pub(crate) mod opening;
pub(crate) mod pending_records;
pub(crate) mod requests;
pub(crate) mod tombstones;
