//! The map: which servers are on the ring, and which hold each slot.
//!
//! | file | what it has |
//! |---|---|
//! | `cluster_map` | the map, and the changes between two of its versions |
//! | `listed` | a server and a slot, as the map lists them |
//! | `marks` | a slot's copies that are absent, ahead or different |
//! | `replica_sets` | the slots, grouped by the servers that hold them |
//! | `slot_set` | a set of slots |
//! | `level`, `zone` | the cluster's format level, and the names of zones |
//! | `stated_level` | how `kvclient` states its format level, and when it is too old |
//! | `json_map`, `json_ids` | the JSON in which the map is stored and sent |
//!
//! **Owns** the data model of the map, and the checks that a delta must pass.
//!
//! **May call** no other folder.

mod cluster_map;
pub(crate) mod feature;
pub(crate) mod json_ids;
pub(crate) mod json_map;
mod key_ranges;
pub(crate) mod level;
pub(crate) mod listed;
pub(crate) mod marks;
pub(crate) mod names;
pub(crate) mod placements;
pub(crate) mod replica_sets;
pub(crate) mod slot_set;
mod stated_level;
pub(crate) mod zone;

pub use cluster_map::{Delta, DeltaError, Map};
pub(crate) use cluster_map::{SERVER_COUNT_KEPT, VERSION_MAX};
