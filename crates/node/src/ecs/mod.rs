//! The ECS, as a server sees it.
//!
//! | file | what it does |
//! |---|---|
//! | `connection` | connects to all its nodes, and follows the leader |
//! | `welcome` | asks which cluster this is, before the first map |
//! | `address`, `outage` | where it is, and why it cannot be reached |
//! | `standalone` | the ECS inside a standalone server |
//! | `layout` | the ring and the forms that such a server takes from its folder |
//!
//! **Owns** the connections to the ECS, and the search for its leader.
//!
//! **May call** `host/` to step the state machine, `storage/` to keep the ECS's nodes, and `peer/`
//! for the line of a refusal.

pub(crate) mod address;
pub(crate) mod connection;
mod layout;
pub(crate) mod outage;
#[doc(hidden)]
pub mod standalone;
pub(crate) mod welcome;
