//! Administers applications. Both `kvclient app` and restores use these requests.
//!
//! | file | what it does |
//! |---|---|
//! | `connection`, `ecs` | send the command `APP`, and requests to the ECS |
//! | `adding`, `passwords`, `addresses` | add an application, and find where its clients connect |
//! | `removal` | removes an application |
//! | `placements` | pins or spreads an application's databases |
//! | `worker` | executes the steps of a swap, a rewind, a change of placement or a restore |
//! | `free_space` | checks whether a copy of an application fits |
//! | `cache_settings` | reads the settings of the shared databases |
//! | `report` | a command's result, as text and as JSON |
//!
//! **Owns** an administrator's connection, and the task that a command has begun.
//!
//! **May call** `connections/`, and `migrations/` to find an unfinished migration.

pub mod adding;
pub mod addresses;
pub mod cache_settings;
pub mod connection;
pub mod ecs;
pub mod free_space;
pub mod passwords;
pub mod placements;
pub mod removal;
pub mod report;
pub mod worker;
