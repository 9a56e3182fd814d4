//! The types that describe snapshots (`RestorePoint`), how far a recorder has saved each slot, and
//! why a chain of increments may have to end.

use std::fmt;
use std::time::Duration;

use super::messages::Range;
use crate::map::level::Level;
use crate::map::placements::Placements;
use crate::txn::steps::Name;
use crate::types::{Epoch, Lsn, ServerId, SlotId, Version};

/// The longest pause of commits in the first attempt at a snapshot. If servers answer more slowly,
/// the pause gets longer.
pub const PAUSE_USUAL: Duration = Duration::from_millis(50);

/// How long a snapshot waits for the commit of the writes that were acknowledged early (R146). This
/// is ample: the commit takes two syncs, and early replies stop by themselves once two syncs take
/// 0.2 s.
pub(crate) const HOLD_MAX: Duration = Duration::from_millis(500);

/// The longest pause of commits for any snapshot. Clients' requests wait several times as long
/// before they time out.
pub const PAUSE_MAX: Duration = Duration::from_secs(2);

/// A random number that identifies one process of a recorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecorderId(pub u64);

/// A random number that identifies one snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestorePointId(pub u64);

/// Identifies the store that a chain's lsns refer to. A chain ends when this id changes (R133).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceId {
    /// The id of the cluster, or of a standalone server's folder. Both survive restarts. A
    /// standalone server of version 0.1.15 has zero.
    pub store: u128,
    /// The run id of a standalone server's process, or zero for a cluster.
    pub life: u64,
}

impl SourceId {
    /// Returns whether the source is a standalone server.
    #[must_use]
    pub fn is_standalone(self) -> bool {
        self.life != 0
    }
}

/// The point up to which a recorder has saved a slot's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The slot's epoch at the snapshot from which `lsn` comes.
    pub epoch: Epoch,
    /// The recorder has all records up to this lsn.
    pub lsn: Lsn,
}

/// A slot's state at a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotPoint {
    /// The slot.
    pub slot: SlotId,
    /// The slot's primary, which preserves the records as they were at the snapshot.
    pub primary: ServerId,
    /// The slot's epoch.
    pub epoch: Epoch,
    /// The slot's commit point.
    pub commit: Lsn,
    /// The last epoch at whose beginning the slot may have lost committed records (R133).
    pub lost_in: Epoch,
    /// Whether the slot had an open vote, which may need to be settled (R129).
    pub has_votes: bool,
    /// Whether `commit` is the commit point at the snapshot's instant. Otherwise it is from some
    /// other time.
    pub is_exact: bool,
}

impl SlotPoint {
    /// Returns the position of a recorder that has read the slot up to this point.
    #[must_use]
    pub fn position(&self) -> Position {
        Position { epoch: self.epoch, lsn: self.commit }
    }

    /// Returns the records that a recorder at `position` lacks, if it lacks any.
    ///
    /// # Errors
    /// The slot may have lost records that the recorder has.
    pub fn range_above(&self, position: Position) -> Result<Option<Range>, ChainEnd> {
        if is_lost(position.epoch, self.lost_in) {
            return Err(ChainEnd::LostRecords(self.slot));
        }
        let Self { slot, commit: upto, .. } = *self;
        let Position { epoch, lsn: above } = position;
        Ok((upto > above).then_some(Range { slot, epoch, above, upto }))
    }
}

/// Returns whether a slot may have lost records that it had committed in `epoch` (R133).
pub(crate) fn is_lost(epoch: Epoch, lost_in: Epoch) -> bool {
    epoch < lost_in && !mutant!("a chain that goes on after a loss")
}

/// A snapshot: the commit points of all slots at one instant (R128).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// The snapshot's id.
    pub id: RestorePointId,
    /// The cluster or standalone server.
    pub source: SourceId,
    /// The format level.
    pub level: Level,
    /// The instant, by the clock of the server that took the snapshot, in milliseconds since
    /// 1970-01-01 UTC.
    pub at_ms: u64,
    /// The microseconds from the first request to pause until the last answer to a release.
    pub pause_us: u64,
    /// The placements of the databases.
    pub placements: Placements,
    /// How many slots the map has.
    pub slot_count: u16,
    /// The slots, in order. Slots whose primaries have not answered are missing.
    pub slots: Vec<SlotPoint>,
    /// The committed attempts that may have open votes, sorted (R129).
    pub committed: Vec<Name>,
    /// All servers that may hold slots, with their addresses.
    pub servers: Vec<(ServerId, String)>,
}

impl RestorePoint {
    /// Returns whether all slots have their commit points from the same instant. Otherwise the
    /// snapshot is *incomplete*.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        self.slots.len() == usize::from(self.slot_count) && self.slots.iter().all(|it| it.is_exact)
    }
}

/// One server's part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The version of the server's map.
    pub version: Version,
    /// The placements in that map.
    pub placements: Placements,
    /// The slots of which the server was the primary.
    pub slots: Vec<SlotPoint>,
    /// The committed attempts that these slots remember.
    pub committed: Vec<Name>,
}

/// Why no increment can follow the last one. The recorder needs a new base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChainEnd {
    /// The slot may have forgotten deletes that the recorder lacks (R132).
    BelowFloor(SlotId),
    /// The slot may have lost records that the recorder has (R133).
    LostRecords(SlotId),
    /// The source is another cluster, or a standalone server that has restarted (R133).
    OtherSource,
}

impl fmt::Display for ChainEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BelowFloor(slot) => {
                write!(f, "slot {} has forgotten deletes that the history lacks", slot.index())
            }
            Self::LostRecords(slot) => write!(
                f,
                "slot {} may have lost writes that the history has (this is assumed after a \
                 recovery, and whenever all servers of a slot have restarted)",
                slot.index()
            ),
            Self::OtherSource => {
                f.write_str("this is another store, or a standalone server that has restarted")
            }
        }
    }
}
