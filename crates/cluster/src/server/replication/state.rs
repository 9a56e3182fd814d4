//! Holds replication's state across all slots: which slots have a message to send or to wait for,
//! the rate limit of transfers, and when the floors were last raised (see `floors`).

use super::delayed_syncs::DelayedSyncs;
use super::throttle::Throttle;
use crate::map::slot_set::SlotSet;
use crate::types::Time;

#[derive(Debug, Default)]
pub(crate) struct Replication {
    /// Slots whose new commit point is sent to the secondaries at the next tick.
    pub(super) unsent_commits: SlotSet,
    /// Slots of which this server is primary, and in which a secondary may not have answered yet.
    pub(super) slots_awaiting_answers: SlotSet,
    pub(super) throttle: Throttle,
    /// Whether a session may have an `AskWritten` or a `Written` to send. If not, the sessions need
    /// not be searched.
    pub(super) has_written_to_exchange: bool,
    pub(super) delayed_syncs: DelayedSyncs,
    /// When tombstone floors were raised last.
    pub(super) floors_at: Time,
    /// Whether a server that evicts keys needs the memory of their tombstones soon, so that they
    /// are kept for a shorter time (R93).
    pub(super) is_memory_short: bool,
    /// Whether a compaction waits for the next rise of the tombstone floors (R188).
    pub(super) is_floor_awaited: bool,
    /// When request floors were raised last.
    pub(super) request_floors_at: Time,
    /// When request floors were last raised in slots with many clients.
    pub(super) crowded_floors_at: Time,
}
