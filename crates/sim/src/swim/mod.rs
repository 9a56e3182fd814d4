//! Gossip alone: many of its state machines in virtual time.
//!
//! **Owns** the gossip state machines and their messages.
//!
//! **May call** only the shipped `cluster`.

pub mod arbiter;
pub mod measure;
pub mod world;
