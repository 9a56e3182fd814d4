//! Reports for operators on each database and each application (R124).
//!
//! | file | what it does |
//! |---|---|
//! | `databases` | this server's statistics for each database, for the ECS and the metrics |
//! | `applications` | the same for each application, with slow commands and largest collections |
//! | `indexes` | the same for each search index |
//! | `copy_forecast` | estimates what a change of placement will store on this server |
//! | `gathering` | collects the reports of all servers, for `APP STATS`, `SLOWLOG` and `LARGEST` |
//! | `line` | formats a report as a reply of the line protocol |
//! | `text` | converts a client's bytes to text |
//!
//! **Owns** no state. The crate `redis` keeps the counters, and the sweeper keeps the sizes of
//! collections.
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
