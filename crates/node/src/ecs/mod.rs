//! A server's side of the ECS: how it registers, and gets its maps.
//!
//! | file | what it does |
//! |---|---|
//! | `connection` | connects to all nodes of the ECS, and follows the leader |
//! | `welcome` | asks which cluster this is, before the first map |
//! | `old_programs` | finds a node whose program is too old, before the store is opened |
//! | `address`, `outage` | where the ECS is, and why it cannot be reached |
//! | `standalone` | the ECS inside a standalone server |
//! | `layout` | finds the number of slots and the pinned databases in such a server's folder |
//! | `promotion` | distinguishes a standby folder from a promoted one, and reads the latter's placements |
//!
//! **Owns** the connections to the ECS, and the search for its leader.
//!
//! **May call** `host/` to step the state machine, `storage/` to keep the ECS's nodes, and `peer/`
//! for the line of a refusal.

pub(crate) mod address;
pub(crate) mod connection;
mod layout;
pub(crate) mod old_programs;
pub(crate) mod outage;
pub mod promotion;
pub mod standalone;
pub(crate) mod welcome;
