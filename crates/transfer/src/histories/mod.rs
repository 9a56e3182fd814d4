//! Runs the state machines of the crate `history` (continuous backup) on real sockets and files.
//!
//! | where | what it does |
//! |---|---|
//! | `recording` | runs the recorder, with a clock and a thread for each request |
//! | `start` | decides whether a recorder has started, or is refused |
//! | `ending` | tells the servers that the recorder was stopped on purpose |
//! | `disk_folder` | a history's folder on a disk |
//! | `times` | parses and formats times for the user |
//! | `live_records` | finds the records that are live at a restore point, using little memory |
//! | `restore_point_store` | builds a restore point in temporary stores, some slots at a time (R136) |
//! | `restore_point_source` | reads the keys of these stores, for a restore |
//! | `proof` | reads all collections of a restore point, and compares the results of building it from two bases |
//! | `standby/` | keeps a data folder that follows a history, and promotes it |
//!
//! **Owns** the folder's lock, the recorder's connections, and the temporary stores.
//!
//! **May call** `connections/`, `formats/`, `keys/` and `sources/`.

pub mod disk_folder;
pub mod ending;
mod live_records;
pub mod proof;
pub mod recording;
pub mod restore_point_source;
pub mod restore_point_store;
pub mod standby;
mod start;
pub mod times;
