//! A store's background threads, and its periodic maintenance.
//!
//! | file | what it does |
//! |---|---|
//! | `threads`, `signals` | start the threads, wake them and stop them |
//! | `maintain` | writes hint files, and starts merges and tombstone sweeps |
//! | `clearings` | removes the keydir entries of a database that was emptied |
//! | `trim` | frees unused memory, and divides the cache's memory among the slots |
//! | `rate_limit` | limits the bytes that a merge moves in a second |
//!
//! **Owns** the threads and their timers.
//!
//! **May call** `append/`, `damage/`, `format/`, `keydir/` and `merge/`.

mod clearings;
pub(crate) mod maintain;
pub(crate) mod rate_limit;
pub(crate) mod signals;
pub(crate) mod threads;
pub(crate) mod trim;
