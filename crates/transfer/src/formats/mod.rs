//! The parts of the file formats that both sources and sinks need.
//!
//! | format | an entry | bytes that are no text |
//! |---|---|---|
//! | `put` | `put KEY VALUE`, as in the protocol | escapes: `\xff` |
//! | `csv`, `tsv` | a row below a header with the columns `key` and `value` | Base64; the column `written_as` says in which cells |
//! | `jsonl` | `{"key":"…","value":"…"}` | Base64, under `key_base64` and `value_base64` |
//!
//! Only `jsonl`, `rdb` and backup files can hold collections, and databases 1 to 15.
//!
//! **Owns** the file `cluster.json`, and any output file that is not complete yet.
//!
//! **May call** `connections/` for the options of a Redis, `keys/`, and `sources/` and `sinks/` for their traits.

pub mod backup_contents;
pub mod backup_file;
pub mod backup_manifest;
pub(crate) mod cells;
pub mod format;
pub(crate) mod header;
pub(crate) mod json_indexes;
pub(crate) mod json_pieces;
pub mod part;
pub mod reading;
