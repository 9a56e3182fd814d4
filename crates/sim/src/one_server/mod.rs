//! One server's state machine, whose peers and ECS a test plays by hand.

pub mod fake;
pub mod host;
