//! Keeps this server's roles in step with the map, which only the ECS decides. A server applies
//! each new map, and asks the ECS for the changes of members that its slots need.
//!
//! | file | what it does |
//! |---|---|
//! | `map_changes` | new maps: stored first, then applied |
//! | `ecs_requests`, `ecs_link` | registration, and numbered requests to the ECS |
//! | `member_changes` | as a primary: promotions, hand-overs and removals |
//! | `requested_changes` | the changes whose outcome is not known yet |
//! | `damage` | resigns from a slot whose damage is not repaired in time |
//! | `surplus_copies` | drops copies that have moved away |
//! | `unfinished_copies` | drops copies that lack the space to finish |
//! | `leaving` | leaves the ring after a signal, unless the server must stay |
//! | `stopping` | hands this server's roles to other members before the process ends |
//! | `loads`, `load_report` | reports each slot's bytes and operations |
//! | `wait_report` | reports the slots in which this server waits for other copies |
//! | `write_report` | reports the writes of this server's clients to pinned slots |
//! | `closed_database` | counts the keys of a database whose placement is about to change |
//! | `fence_waits` | holds a learner back until it has read the settings again |
//! | `state` | the state, and what other folders may ask of it |
//!
//! **Owns** `Membership`, each primary's `Moves` and each copy's `Damage`. Only this folder changes
//! the server's map.
//!
//! **May call** `replication/` for roles and secondaries; `liveness/` for leases and the health of
//! peers; `requests/` to ask whether a slot is served; `lineage/` when the map changes; `requests/`
//! and `txn/` to end the waiting operations at a stop; `history/` to ask whether moves must wait.

mod closed_database;
mod damage;
mod ecs_link;
mod ecs_requests;
mod fence_waits;
mod leaving;
mod load_report;
mod loads;
mod map_changes;
mod member_changes;
mod requested_changes;
mod state;
mod stopping;
mod surplus_copies;
mod unfinished_copies;
mod wait_report;
mod write_report;

pub(super) use damage::Damage;
pub use leaving::LeaveObstacle;
pub(super) use requested_changes::Moves;
pub(super) use state::Membership;
