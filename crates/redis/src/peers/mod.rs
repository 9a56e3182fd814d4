//! What makes the servers of a cluster look like one Redis.
//!
//! | file | what it does |
//! |---|---|
//! | `requests` | what servers ask each other, besides pub/sub |
//! | `master`, `sentinel` | decide which server Sentinel clients use; ask the servers, and announce a change |
//! | `application_master` | decides the same for an application's name |
//! | `address` | the addresses that clients are told |
//! | `key_counts` | the other servers' counts for `INFO keyspace` |
//! | `receivers` | all servers' subscribers, for `PUBLISH` in a script |
//!
//! **Owns** this server's readiness, the master that it has named last, and the reported counts.
//!
//! **May call** `pubsub/` to reach servers and subscribers, and `applications/`, `commands/`,
//! `connection/` and `script/` for answers.

pub(crate) mod address;
pub(crate) mod application_master;
pub(crate) mod key_counts;
pub(crate) mod master;
pub(crate) mod receivers;
pub(crate) mod requests;
pub(crate) mod sentinel;
