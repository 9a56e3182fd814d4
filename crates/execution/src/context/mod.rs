//! The state that all connections of a server share. `kvserver` initializes it from its flags.
//!
//! | file | what it does |
//! |---|---|
//! | `server_context` | combines the other parts in one struct |
//! | `facts` | what does not change while the server runs |
//! | `history_watch` | the newest restore point that a recorder has reported |
//! | `site_mark` | whether the site is closed, also after a restart |
//! | `endpoints` | the handles that end a connection |
//! | `idle_timeouts` | how long connections may be idle |
//! | `memory` | the last memory measurement |
//! | `connection_limit` | how many more connections the flags and the memory allow |
//! | `process_usage` | the process's memory and CPU usage |
//! | `database_use` | the statistics of each database that the ECS receives |
//! | `key_count_cache` | cached key counts |
//! | `shared_delivery` | the settings that were last applied |
//! | `shared_rounds` | the state of eviction |
//! | `wakeup` | ends a thread's pause early |
//!
//! **Owns** these values.
//!
//! **May call** `indexes/` for the type of the indexes.

pub(crate) mod connection_limit;
pub(crate) mod database_use;
pub(crate) mod endpoints;
pub(crate) mod facts;
pub(crate) mod history_watch;
pub(crate) mod idle_timeouts;
pub(crate) mod key_count_cache;
pub(crate) mod memory;
pub(crate) mod process_usage;
pub(crate) mod server_context;
pub(crate) mod shared_delivery;
pub(crate) mod shared_rounds;
pub(crate) mod site_mark;
mod wakeup;
