//! Delivers the cluster's settings to this server: passwords, closings, channels, events and
//! durability (R117). The crate `applications` decides which connections must end.
//!
//! | file | what it does |
//! |---|---|
//! | `thread` | the thread `settings`: reads the settings, applies them, and ends connections |
//! | `application_events` | enables the keyspace events that applications want |
//! | `completion` | records the pins and events of the shared databases in the settings |
//! | `questions` | announces a change to all servers, and collects their confirmations |
//!
//! **Owns** this server's reads of the settings, and the revision that it confirms.
//!
//! **May call** `request/` to read keys, and `context/`.

mod application_events;
mod completion;
pub(crate) mod questions;
pub(crate) mod thread;
