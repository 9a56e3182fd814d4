//! The per-connection state of Redis clients.
//!
//! | file | what it does |
//! |---|---|
//! | `session` | a connection's state, and the commands that it answers itself |
//! | `permissions` | the permissions that a command requires |
//! | `audit` | logs who sent a command that operators must be able to trace |
//! | `queue` | the commands since `MULTI`, and the watched keys |
//! | `reach` | whose connections a client may see and end |
//! | `reply_memory` | claims the memory of the commands that a session answers |
//! | `clients`, `activity`, `monitors`, `slow_log`, `stats` | what `CLIENT LIST`, `MONITOR`, `SLOWLOG` and `INFO` show |
//!
//! **Owns** each connection's user, database, protocol and queued transaction.
//!
//! **May call** `applications/`, `functions/`, `pubsub/`, `tracking/` and `waiters/` for their
//! parts of a session, `run_state/` to build requests, `script/` to kill scripts, and `base/`,
//! `counts/` and `sentinel/`. It reaches the server through `host/`.

mod activity;
mod audit;
pub(crate) mod clients;
pub(crate) mod monitors;
pub(crate) mod permissions;
pub(crate) mod queue;
pub(crate) mod reach;
mod reply_memory;
pub(crate) mod session;
pub(crate) mod slow_log;
pub(crate) mod stats;
