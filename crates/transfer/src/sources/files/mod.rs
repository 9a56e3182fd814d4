//! Reads keys from users' files: text, tables, and Redis dumps.
//!
//! ```text
//!   file ──▶ input ──▶ detect ──┬▶ put_lines
//!                               ├▶ delimited ──▶ rows
//!                               ├▶ rdb_file ──▶ rdb_source
//!                               └▶ json_lines ──▶ in_order
//! ```
//!
//! **Owns** the file that is being read.
//!
//! **May call** no other folder of `sources/`.

pub(crate) mod delimited;
pub(crate) mod detect;
mod expiries;
pub(crate) mod foreign;
pub(crate) mod in_order;
pub(crate) mod input;
pub(crate) mod json_lines;
pub(crate) mod put_lines;
pub(crate) mod rdb_file;
pub(crate) mod rdb_source;
mod record;
mod rows;
