//! Leases, and the detection of servers that are silent or stalled.
//!
//! | file | what it does |
//! |---|---|
//! | `lease_grants` | grants leases to peers, and receives theirs |
//! | `lease_checks` | until when those leases let this server read a slot |
//! | `lease` | the leases between this server and one peer |
//! | `standstill` | detects that this machine's clock was paused |
//! | `heartbeat_links` | connections for heartbeats, and the clocks that these show |
//! | `silence`, `stalls` | finds peers that are not heard, or make no progress |
//! | `failure_detection` | accuses them, once their leases have ended |
//! | `state`, `peer_health` | what is known of this server, and of each peer |
//!
//! **Owns** `Liveness`, and each peer's `Lease` and `Health`.
//!
//! **May call** `replication/` for sessions and what followers owe; `membership/` to request
//! changes; `requests/` to say that a lease has come.

mod failure_detection;
mod heartbeat_links;
mod lease;
mod lease_checks;
mod lease_grants;
mod peer_health;
mod silence;
mod stalls;
mod standstill;
mod state;

pub(super) use lease::Lease;
pub(super) use peer_health::Health;
pub(super) use state::Liveness;
