//! Gossip alone: many of its state machines in virtual time.

pub mod arbiter;
pub mod measure;
pub mod world;
