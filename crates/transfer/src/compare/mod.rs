//! Finds the keys that differ between a Redis and Ringcask, or between an application and its copy.
//! It compares a `summary` of each key.
//!
//! **Owns** a connection to each side, and the summaries of one step of a scan.
//!
//! **May call** `connections/`, `inventory/`, `keys/`, `sources/`, and `migrations/` for an
//! unfinished migration.

pub mod copies;
pub mod sides;
pub mod summary;
