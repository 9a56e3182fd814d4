//! Leases and failure detection.

pub(crate) mod failure_detection;
pub(crate) mod heartbeat_links;
pub(crate) mod lease;
pub(crate) mod lease_grants;
pub(crate) mod peer_health;
pub(crate) mod stalls;
pub(crate) mod standstill;
