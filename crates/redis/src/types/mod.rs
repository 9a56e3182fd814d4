//! The data types of Redis as records: what is stored, whichever command asks.
//!
//! | file | what it does |
//! |---|---|
//! | `collection` | opens a key's head, and saves it with the changed pages |
//! | `source` | reads pages for a command, and counts its memory |
//! | `tree/` | the B-tree in those pages |
//! | `list` | lists, and the buffers at their ends |
//! | `members`, `scores` | hashes, sets and sorted sets |
//! | `deadlines` | the expiry of hash fields |
//! | `string` | large strings in pages, and access to parts of any string |
//! | `hyperloglog/` | a string that estimates a number of distinct elements |
//! | `payload` | converts values for `DUMP` and `RESTORE` |
//! | `small` | lists a collection without pages, for a backup |
//! | `stream/` | streams and their groups |
//!
//! **Owns** the stored form of all collections.
//!
//! **May call** the keyspace of `execution/`, `pubsub/` to leave a hint for blocked clients,
//! `events/` to note expired fields, and `connection/` to count hits. It knows no command.

pub(crate) mod collection;
mod deadlines;
pub(crate) mod hyperloglog;
pub(crate) mod list;
pub(crate) mod members;
pub(crate) mod payload;
pub(crate) mod scores;
pub(crate) mod small;
mod source;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod tree;
