//! The state of replication that belongs to no single slot or peer.

use super::throttle::Throttle;
use crate::map::slot_set::SlotSet;
use crate::types::Time;

#[derive(Debug, Default)]
pub(crate) struct Replication {
    /// Slots whose new commit point is sent to the followers at the next tick.
    pub(super) unsent_commits: SlotSet,
    /// Slots with this server as primary in which a follower may not have answered yet.
    pub(super) owed: SlotSet,
    pub(super) throttle: Throttle,
    /// When tombstone floors were raised last.
    pub(super) floors_at: Time,
    /// Whether a server that evicts keys needs the memory of their tombstones soon (R93).
    pub(super) is_memory_short: bool,
    /// When request floors were raised last.
    pub(super) request_floors_at: Time,
    /// The same for slots with many clients.
    pub(super) crowded_floors_at: Time,
}
