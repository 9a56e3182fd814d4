//! The readers of RDB files and `DUMP` payloads.
//!
//! ```text
//!   file, payload ──▶ value ──┬▶ stream ──▶ stream_node, deliveries
//!                             ├▶ packed
//!                             ├▶ foreign ──▶ cbor
//!                             └▶ input ──▶ lzf
//! ```
//!
//! **Owns** the position in a file or a payload, and all validation of its bytes.
//!
//! **May call** no other folder.

mod cbor;
mod deliveries;
pub(crate) mod file;
mod foreign;
pub(crate) mod functions;
pub(crate) mod input;
mod lzf;
mod packed;
pub(crate) mod payload;
mod stream;
mod stream_node;
mod value;
