//! Finds the keys that differ between a Redis and Ringcask, or between an application and its copy,
//! by a `summary` of each.
//!
//! **Owns** a connection to each side, and the summaries of one step of a scan.
//!
//! **May call** `connections/`, `inventory/`, `keys/`, `sources/`, and `moves/` for a move that is not finished.

pub mod copies;
pub mod sides;
pub mod summary;
