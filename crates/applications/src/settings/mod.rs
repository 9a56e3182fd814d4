//! The settings that all servers of a cluster share. They are stored as JSON under one system key
//! (R116).
//!
//! This folder defines the stored form, and the queries on it. The rest of the crate changes
//! entries, and `eviction` gets the [`Rules`](eviction::Rules) that are derived from them.
//!
//! | file | what it does |
//! |---|---|
//! | `stored` | the whole value |
//! | `application`, `work` | an application's entry, and the task that an operator's command is performing on it |
//! | `pools` | the limit and the policy that apply to each database |
//! | `shared_databases` | the settings of the shared databases 0 to 15, as a backup stores them |
//! | `durability` | when a write is acknowledged |
//! | `site` | whether the whole site is closed to its clients |
//!
//! **Owns** the stored form. **May call** nothing else in this crate.

mod application;
mod durability;
mod pools;
mod shared_databases;
mod site;
mod stored;
mod work;

pub use application::{Application, Kind, Stage};
pub use durability::Durability;
pub use pools::LEASE;
pub use shared_databases::SharedDatabaseSettings;
pub use site::Site;
pub use stored::Settings;
pub use work::{Milestone, RestorePoint, Task, Work};
