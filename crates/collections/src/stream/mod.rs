//! Stores streams in two trees. An id is 16 bytes, big-endian. Other numbers and lengths are
//! encoded as in the nodes of a tree, and `[…]` means that the bytes are prefixed with their
//! length.
//!
//! | where | key | value |
//! |---|---|---|
//! | `meta` | | last id, highest deleted id, entries added, changes of groups that wake readers |
//! | `main` | id | `[field]` `[value]` … |
//! | `second` | `c` `[group]` consumer | when it was last seen |
//! | | `g` group | last delivered id; entries read, unless that is unknown |
//! | | `o` `[group]` `[consumer]` id | none: the consumer owns this pending entry |
//! | | `p` `[group]` id | time of delivery, number of deliveries, consumer |
//!
//! Groups, consumers and pending entries are counted by subtracting positions in `second`.
//!
//! **Owns** the stored form of entries, groups, consumers and pending entries.
//!
//! **May call** `collection` and `tree/`.

pub mod entries;
pub mod group;
pub mod id;
