//! Runs the crate `history` on real sockets and files.
//!
//! | where | what it does |
//! |---|---|
//! | `recording` | the recorder's host: its clock, and a thread for each request |
//! | `start` | decides whether a recorder has started, or is refused |
//! | `ending` | tells the servers that the recorder was stopped for good |
//! | `disk_folder` | a history's folder on a disk |
//! | `times` | times as people type and read them |
//! | `live_records` | finds the records that are live at a moment, in little memory |
//! | `moment_store` | builds a moment in temporary stores, some slots at a time (R136) |
//! | `moment_source` | reads the keys of these stores, for a restore |
//! | `proof` | reads all collections of a moment, and compares what two bases make of it |
//! | `standby/` | keeps a data folder that follows a history, and promotes it |
//!
//! **Owns** the folder's lock, the recorder's connections, and the temporary stores.
//!
//! **May call** `connections/`, `formats/`, `keys/` and `sources/`.

pub mod disk_folder;
pub mod ending;
mod live_records;
pub mod moment_source;
pub mod moment_store;
pub mod proof;
pub mod recording;
pub mod standby;
mod start;
pub mod times;
