//! The state that a server keeps about one other server. Replication and liveness both store their
//! state for each peer here.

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
