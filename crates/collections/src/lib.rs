//! Stores Redis's types as records: lists, hashes, sets, sorted sets, streams and large strings
//! (R52). This crate knows nothing of commands or connections.
//!
//! ```text
//! a command ─▶ Database::open ─▶ Collection ─▶ its trees ─▶ Database::save
//!                   │ the head                    │ pages        │ the head and the changed pages
//!                   └─────────────────────────────┴──────────────┴─▶ Keys, which `redis` implements
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `keys`, `value`, `failure` | a command's access to records; a key's value; the errors |
//! | `collection` | opens a key's head, and saves it with the changed pages |
//! | `source` | reads pages for a command, and counts its memory |
//! | `spares` | the memory that a thread keeps for its next command |
//! | `tree/` | the B-tree in those pages |
//! | `list` | lists, and the buffers at their ends |
//! | `members`, `scores` | hashes, sets and sorted sets |
//! | `member_hashes` | the hashes that order their members |
//! | `deadlines` | the expiry of hash fields |
//! | `string` | large strings in pages, and access to parts of any string |
//! | `single_page` | a string whose expiry changes, in one page |
//! | `hyperloglog/` | a string that estimates a number of distinct elements |
//! | `payload` | converts values for `DUMP` and `RESTORE` |
//! | `small` | lists a collection without pages, for a backup |
//! | `stream/` | streams and their groups |
//!
//! `redis` uses this crate, and `execution` passes it the records of indexed hashes. Small
//! functions are `#[inline]`, because they would otherwise be calls across a crate boundary.

#![allow(
    clippy::len_without_is_empty,
    reason = "an empty stream or string may exist, so commands ask `exists`"
)]

#[macro_use]
extern crate mutant;

pub mod collection;
mod deadlines;
mod failure;
pub mod hyperloglog;
mod keys;
pub mod list;
mod member_hashes;
pub mod members;
pub mod payload;
pub mod scores;
pub mod single_page;
pub mod small;
mod source;
mod spares;
pub mod stream;
pub mod string;
pub mod tree;
mod value;

pub use failure::{Failure, Outcome, WRONG_TYPE};
pub use keys::{CHANGES_LEN_MAX, Keys, Saved, Settings};
pub use value::{PresentValue, Written};
