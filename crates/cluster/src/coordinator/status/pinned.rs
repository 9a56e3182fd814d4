//! The status of the pinned databases (R105).

use serde::{Deserialize, Serialize};

use crate::coordinator::Coordinator;
use crate::map::json_ids;
use crate::types::ServerId;

/// A pinned database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PinnedStatus {
    /// The database's number.
    pub database: u8,
    /// The slot that holds all the database's keys.
    pub slot: u16,
    /// That slot's members, the primary first.
    #[serde(with = "json_ids::list")]
    pub members: Vec<ServerId>,
    /// The stored bytes of one copy of that slot.
    pub bytes: u64,
}

impl Coordinator {
    pub(super) fn pinned_status(&self) -> Vec<PinnedStatus> {
        let status_of = |database| {
            let slot = self.map.pinned_slot(database);
            PinnedStatus {
                database,
                slot: slot.index(),
                members: self.map.slot(slot).members().collect(),
                bytes: self.loads().get(usize::from(slot.index())).copied().unwrap_or(0),
            }
        };
        self.map.placements().pinned.iter().map(status_of).collect()
    }

    /// Returns a warning about a pinned database that is larger than scaling lets a server become.
    pub(super) fn hint_of_pinned(&self, pinned: &PinnedStatus) -> Option<String> {
        let limits = self.settings.elastic.limits?;
        (pinned.bytes > limits.up_bytes).then(|| {
            format!(
                "pinned database {} alone is above --scale-up-bytes, and no further server can help: spread it, or raise the limit",
                pinned.database
            )
        })
    }
}
