//! Writes keys to files. A Redis dump and a backup each implement [`Sink`](sink::Sink).
//!
//! Keys are written to a cluster by `writer/`.
//!
//! **Owns** the file that is being written.
//!
//! **May call** `connections/`, `formats/` and `keys/`, and `sources/` for its trait.

pub mod entry_writer;
pub mod rdb_sink;
pub mod sink;
