//! Simulates gossip on its own: many gossip state machines in virtual time.
//!
//! **Owns** the gossip state machines and their messages.
//!
//! **May call** only the production crate `cluster`.

pub mod arbiter;
pub mod measure;
pub mod world;
