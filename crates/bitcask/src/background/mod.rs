//! The threads of a store, and the work that is due now and then.
//!
//! | file | what it does |
//! |---|---|
//! | `threads`, `signals` | start the threads, wake them and stop them |
//! | `maintain` | writes hint files, and starts merges and sweeps |
//! | `clearings` | removes the entries that a clearing has ended |
//! | `trim` | gives back memory, and shares the cache's among the slots |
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
