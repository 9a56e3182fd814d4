//! Runs one server's state machine, with a test in the roles of its peers and the ECS.
//!
//! **Owns** one state machine and its storage.
//!
//! **May call** the model of the storage in `hosts/`.

pub mod fake;
pub mod host;
