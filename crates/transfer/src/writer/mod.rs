//! Writes keys into a cluster.
//!
//! ```text
//!   store ──▶ pieces/ ──┐                             all keys of a source
//!                       ├──▶ transaction ──▶ link
//!   target ─▶ batches ──┘                             the changes of a move (R74)
//! ```
//!
//! Everything in Redis's protocol goes over a `link`, which repeats a transaction at the next server
//! after a lost reply. A try that commits late would undo what has followed it. So each transaction
//! watches a key that it writes: a move's checkpoint, or the first of its keys. One that keeps
//! existing keys watches all of them.
//!
//! `store` has two exceptions. Too few pieces for a transaction are sent singly, and not repeated.
//! Plain strings are left to the client library, because a server may speak only the line protocol.
//! But if many of one slot follow each other, they become a transaction (`slot_streak`).
//!
//! **Owns** the connections to the cluster, and the keys that wait for them.
//!
//! **May call** `connections/`, `inventory/`, `keys/`, `moves/`, `preflight/`, and `sources/` for its trait.

pub(crate) mod batches;
pub(crate) mod eviction_pause;
mod expired;
pub(crate) mod indexes;
mod kept_keys;
pub mod libraries;
pub(crate) mod link;
pub mod pieces;
mod slot_streak;
pub(crate) mod staging;
pub mod store;
pub(crate) mod target;
mod transaction;
