//! The connections of Redis clients.
//!
//! | file | what it does |
//! |---|---|
//! | `session`, `permissions` | check each command, and answer it or make a request of it |
//! | `clients`, `stats` | what `CLIENT LIST`, `SLOWLOG` and `INFO commandstats` show |
//!
//! **Owns** each connection's user, database, protocol and queued transaction.
//!
//! **May call** `commands/`, `execution/`, `blocking/`, `pubsub/`, `script/` and `survey/`.

pub(crate) mod clients;
pub(crate) mod permissions;
pub(crate) mod session;
pub(crate) mod stats;
