//! The communication between servers that makes a cluster look like one Redis.
//!
//! | file | what it does |
//! |---|---|
//! | `exchange` | delivers messages and hints to all servers |
//! | `requests` | what servers ask each other, besides pub/sub |
//! | `sentinel` | asks the servers which one Sentinel clients use, and announces a change |
//! | `key_counts` | the other servers' counts for `INFO keyspace` |
//! | `receivers` | all servers' subscribers, for `PUBLISH` in a script |
//!
//! **Owns** this server's readiness, the masters that it names, and the reported counts.
//!
//! **May call** `base/`, `pubsub/` to reach subscribers, `sentinel/` to choose a master, and the
//! [`Peers`](crate::Peers) that the server provides.

pub(crate) mod exchange;
pub(crate) mod key_counts;
pub(crate) mod receivers;
pub(crate) mod requests;
pub(crate) mod sentinel;
