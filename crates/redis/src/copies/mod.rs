//! Reads and encodes keys for a backup, and stores the keys of an import or a restore.
//!
//! | file | what it does |
//! |---|---|
//! | `copy_reads` | reads a key for a backup |
//! | `small` | encodes a collection that needs no further read |
//! | `piece_body` | the bytes of a piece of a key |
//! | `pieces` | the commands that store a piece of a key |
//!
//! **Owns** the format in which keys are copied.
//!
//! **May call** `requests/` and `run_state/` to run its reads, the crate `collections`, and
//! `base/`.

pub mod copy_reads;
pub mod piece_body;
pub mod pieces;
mod small;
