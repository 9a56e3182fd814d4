//! Runs the rounds of eviction (R93), and ends the feed for clients' caches when nobody needs it.
//! The crate `eviction` makes the decisions.
//!
//! | file | what it does |
//! |---|---|
//! | `rounds` | the thread `evict`: reads the settings, and applies the plan of each round |
//! | `application_events` | has the keyspace events announced that applications want |
//! | `completion` | notes the pins and the events of plain databases in the settings |
//! | `holdings` | measures this server's data, disk and memory |
//! | `sampling` | samples keys, and asks their other copies how they are used |
//! | `questions` | what servers ask each other for all that |
//! | `tracking` | switches the feed for clients' caches off |
//!
//! **Owns** the planner, and the settings by which this server measures.
//!
//! **May call** `request/` to read keys, and `context/`.

mod application_events;
mod completion;
pub(crate) mod holdings;
pub(crate) mod questions;
pub(crate) mod rounds;
mod sampling;
mod tracking;
