//! Leases and failure detection. This module lets a server serve reads without asking its peers,
//! and gets failed peers replaced. Leases make both safe: a server serves reads only while it holds
//! leases, and is replaced only after they have ended (R13 to R15).
//!
//! | file | what it does |
//! |---|---|
//! | `lease_grants` | grants leases to peers, and receives theirs |
//! | `lease_checks` | computes until when those leases let this server read a slot |
//! | `lease` | the leases between this server and one peer |
//! | `clock_pauses` | detects that this machine's clock was paused |
//! | `heartbeat_links` | connections for heartbeats, which also carry the peers' time of day |
//! | `silence`, `stalls` | finds peers that are not heard, or make no progress |
//! | `failure_detection` | asks the ECS to remove such peers, once their leases have ended |
//! | `state`, `peer_health` | what is known of this server, and of each peer |
//!
//! **Owns** `Liveness`, and each peer's `Lease` and `Health`.
//!
//! **May call** `replication/` for sessions and the answers that they wait for; `membership/` to
//! request changes; `requests/` to report that a lease has arrived.

mod clock_pauses;
mod failure_detection;
mod heartbeat_links;
mod lease;
mod lease_checks;
mod lease_grants;
mod peer_health;
mod silence;
mod stalls;
mod state;

pub(super) use lease::Lease;
pub(super) use peer_health::Health;
pub(super) use state::Liveness;
