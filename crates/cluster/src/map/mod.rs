//! The map: which servers are on the ring, and which hold each slot.

mod cluster_map;
pub(crate) mod json_ids;
pub(crate) mod json_map;
pub(crate) mod level;
pub(crate) mod listed;
pub(crate) mod zone;

pub use cluster_map::{Delta, DeltaError, Map};
pub(crate) use cluster_map::{SERVER_COUNT_KEPT, VERSION_MAX};
