//! What operators are told of each database and each application (R124).
//!
//! | file | what it does |
//! |---|---|
//! | `databases` | this server's share of each database, for the ECS and the metrics |
//! | `applications` | its part of each application, with slow commands and largest collections |
//! | `indexes` | its part of each search index |
//! | `copy_forecast` | what a change of form will store at this server |
//! | `gathering` | asks all servers for those, for `APP STATS`, `SLOWLOG` and `LARGEST` |
//! | `line` | the form of these answers in the line protocol |
//! | `text` | a client's bytes as text |
//!
//! **Owns** no state. The crate `redis` has the counts, and the sweeper the sizes of collections.
//!
//! **May call** `cache/` to measure the data, `indexes/`, and `context/`.

mod applications;
mod copy_forecast;
mod databases;
pub(crate) mod gathering;
mod indexes;
mod line;
mod text;

pub use applications::own_applications;
pub(crate) use applications::write_applications;
pub use databases::database_activities;
pub(crate) use databases::write_databases;
