//! What operators are told of each database and each application (R124).
//!
//! | file | what it does |
//! |---|---|
//! | `databases` | this server's share of each database, for the ECS and the metrics |
//! | `applications` | its part of each application, with slow commands and largest collections |
//! | `gathering` | asks all servers for those, for `APP STATS`, `SLOWLOG` and `LARGEST` |
//!
//! **Owns** no state. The crate `redis` has the counts, and the sweeper the sizes of collections.
//!
//! **May call** `cache/` to measure the data, and `context/`.

mod applications;
mod databases;
pub(crate) mod gathering;

pub use applications::own_applications;
pub(crate) use applications::write_applications;
pub use databases::database_activities;
pub(crate) use databases::write_databases;

/// Appends the answer to the request `verb` of the line protocol, as one line.
fn write_line(verb: &str, json: serde_json::Result<Vec<u8>>, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{verb}_success ").as_bytes());
    // Our own types can always be written as JSON.
    out.extend_from_slice(&json.unwrap_or_default());
    out.extend_from_slice(b"\r\n");
}
