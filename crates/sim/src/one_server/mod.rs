//! One server's state machine, whose peers and ECS a test plays by hand.
//!
//! **Owns** one state machine and its storage.
//!
//! **May call** the model of the storage in `hosts/`.

pub mod fake;
pub mod host;
