//! Files that keys are written to. A dump and a backup are each a [`Sink`](sink::Sink).
//!
//! The way into a cluster is `writer/`.
//!
//! **Owns** the file that is being written.
//!
//! **May call** `connections/`, `formats/` and `keys/`, and `sources/` for its trait.

pub mod entry_writer;
pub mod rdb_sink;
pub mod sink;
