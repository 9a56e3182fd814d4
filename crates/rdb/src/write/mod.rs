//! The writers of RDB files and `DUMP` payloads. They use the simplest encodings, which Redis
//! converts when it loads them.
//!
//! ```text
//!   file, payload ──▶ value ──▶ stream ──▶ stream_node, groups
//! ```
//!
//! **Owns** the elements of a value until it is complete, and the choice of the version.
//!
//! **May call** `read/` to read back what it has spooled.

pub(crate) mod file;
pub(crate) mod functions;
mod groups;
pub(crate) mod length_form;
mod output;
pub(crate) mod payload;
mod stream;
mod stream_node;
mod value;
