//! The clients and checkers of the fault suite that need no namespaces.
//!
//! | module | what it gives |
//! |---|---|
//! | [`load`], [`asks`] | client threads that record a history |
//! | [`jobs`], [`ledger`], [`tallies`] | checkers for a queue, a bank, and counters with locks |
//!
//! **Owns** the history of its clients' requests and replies.
//!
//! **May call** the crates `client` and `sim`.

pub mod asks;
pub mod jobs;
pub mod ledger;
pub mod load;
pub mod tallies;
