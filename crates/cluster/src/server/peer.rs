//! What a server knows about one other server. Replication and liveness both keep state for each
//! peer, and find it here.

use super::liveness::{Health, Lease};
use super::replication::Sessions;

/// Another server. Each part is private to the mechanism that keeps it.
#[derive(Debug, Default)]
pub(super) struct Peer {
    /// Kept by `replication/`.
    pub(super) sessions: Sessions,
    /// Kept by `liveness/`.
    pub(super) lease: Lease,
    /// Kept by `liveness/`.
    pub(super) health: Health,
}
