//! Repairs damaged copies record by record, and compares copies (R80, R81).
//!
//! The approach is that of Alagappan et al., *Protocol-Aware Recovery for Consensus-Based Storage*,
//! FAST 2018: a server keeps the *name* (key and lsn) of a record that it cannot read, and fetches
//! the record by that name.
//!
//! | file | what it does |
//! |---|---|
//! | `fetch` | asks other servers for the records that cannot be read |
//! | `compare` | compares a copy with another member's, and finds records lost without trace |
//! | `listing` | describes a part of a copy by a digest, or by its records' names |
//! | `read_through` | reads a primary's copy before a learner's old one is dropped |
//! | `state` | holds the state of all these, and dispatches their messages |
//!
//! **Owns** `Repairs`.
//!
//! **May call** `replication/` to send messages and commit points, and to resume work that damage
//! has stopped; `membership/` when a repair takes too long; `liveness/` to find out which peers are
//! heard; `lineage/` to report what a comparison or another member shows about a copy.

mod compare;
mod fetch;
mod listing;
mod read_through;
mod state;

pub use compare::Verification;
pub(super) use state::Repairs;
