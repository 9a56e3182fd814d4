//! The connections of Redis clients.
//!
//! | file | what it does |
//! |---|---|
//! | `session`, `permissions` | check each command, and answer it or make a request of it |
//! | `reach` | whose connections a client may see and end |
//! | `reply_memory` | claims the memory of the commands that a session answers |
//! | `clients`, `activity`, `monitors`, `slow_log`, `stats`, `hits`, `rate`, `error_counts` | what `CLIENT LIST`, `MONITOR`, `SLOWLOG` and `INFO` show |
//! | `database_counts` | counts by stored database, for the status and the metrics |
//!
//! **Owns** each connection's user, database, protocol and queued transaction.
//!
//! **May call** `applications/`, `commands/`, `execution/`, `blocking/`, `functions/`, `peers/`, `pubsub/`,
//! `script/`, `queries/` and `tracking/`. It reaches the server through `host/`.

mod activity;
pub(crate) mod clients;
pub(crate) mod database_counts;
mod error_counts;
pub(crate) mod hits;
pub(crate) mod monitors;
pub(crate) mod permissions;
mod rate;
pub(crate) mod reach;
mod reply_memory;
pub(crate) mod session;
pub(crate) mod slow_log;
pub(crate) mod stats;
