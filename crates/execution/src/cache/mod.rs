//! Runs the eviction rounds (R93), and turns off the invalidation feed for client-side caches when
//! no client needs it. The crate `eviction` makes the decisions.
//!
//! | file | what it does |
//! |---|---|
//! | `rounds` | the thread `evict`: makes and applies the plan of each round |
//! | `holdings` | measures this server's data, disk and memory |
//! | `sampling` | samples keys, and asks their replicas how much the keys are used |
//! | `questions` | the requests that servers exchange for these tasks |
//! | `tracking` | turns off the invalidation feed for client-side caches |
//!
//! **Owns** the planner, and the settings that control what this server measures.
//!
//! **May call** `request/` to read keys, and `context/`.

pub(crate) mod holdings;
pub(crate) mod questions;
pub(crate) mod rounds;
mod sampling;
mod tracking;
