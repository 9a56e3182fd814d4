//! Writes keys into a cluster.
//!
//! | where | writes | after a lost reply |
//! |---|---|---|
//! | `store`, `pieces/` | all keys of a source, over several connections | strings are sent again; otherwise it says where to continue |
//! | `target`, `batches` | the changes of a move, in transactions with its checkpoint (R74) | the checkpoint tells the outcome |
//!
//! Both send a `transaction`. Only a checkpoint or a request id makes it safe to repeat one: a try
//! that commits late would undo what has followed it.
//!
//! **Owns** the connections to the cluster, and the keys that wait for them.
//!
//! **May call** `connections/`, `keys/`, `moves/`, and `sources/` for its trait.

pub(crate) mod batches;
pub(crate) mod eviction_pause;
mod kept_keys;
pub mod libraries;
pub mod pieces;
pub(crate) mod staging;
pub mod store;
pub(crate) mod target;
mod transaction;
