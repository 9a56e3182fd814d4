//! Writes keys into a cluster.
//!
//! ```text
//!   store ──▶ pieces/ ──┐                             all keys of a source
//!                       ├──▶ transaction ──▶ link
//!   target ─▶ batches ──┘                             the changes of a migration (R74)
//! ```
//!
//! All requests in Redis's protocol go over a `link`, which repeats a transaction at the next
//! server after a lost reply. An attempt that commits late would undo the writes that followed it.
//! So each transaction watches a key that it writes: a migration's checkpoint, or the transaction's
//! first key. A transaction that keeps existing keys watches all of its keys.
//!
//! `store` has two exceptions. If there are too few pieces for a transaction, they are sent singly,
//! and not repeated. Strings of database 0 are written by the client library, because a server may
//! speak only the line protocol. But many consecutive strings of one slot are sent as a transaction
//! (`slot_streak`).
//!
//! **Owns** the connections to the cluster, and the keys that wait to be written.
//!
//! **May call** `connections/`, `inventory/`, `keys/`, `migrations/`, `preflight/`, and `sources/`
//! for its trait.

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
