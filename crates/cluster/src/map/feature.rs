//! What waits for the newest format level (R48). Other code asks for a feature, and never compares
//! levels.
//!
//! A feature holds back new bytes while servers of the last release may be running. It keeps no
//! older algorithm alive, and the next release deletes it.
//!
//! Readers of stored formats stay. So do the checks that go by the level in a server's own folder,
//! such as `Identity::can_verify_copies`: an old folder must not be judged by facts that its
//! release never stored.

use super::level::Level;

/// Something that servers may use only when all of them know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Clients get cursors below 10^14, which older servers would misread (R152).
    ShortCursors,
    /// Keys may hold JSON documents (R51).
    Documents,
    /// Servers tell each other which masters they name to Sentinel clients (R125).
    SharedMasters,
    /// Primaries tell how many copies their slots have, for `WAIT` (R145).
    CopyCounts,
    /// Primaries allow their secondaries to delay the sync of relaxed records (R170).
    DelayedSyncs,
    /// Replicas and the folders of a backup can be read at a moment, and servers check such folders
    /// (R154).
    CopiesAtMoments,
    /// The map says whether a write needs two copies (R150).
    TwoCopies,
    /// The ECS lets a server leave at its own request only if enough others remain (R149).
    GuardedLeaves,
    /// A frame of events can say which databases and classes a gap concerns (R164).
    NarrowGaps,
    /// The settings have the pins and the events of plain databases, and applications can be closed
    /// (R156, R157).
    CompleteSettings,
    /// Servers ask each other for the databases that have keys and no owner (R165).
    UnownedDatabases,
    /// The ids of a cache's pages have a mark (R131).
    CachePages,
    /// A recorder's report names its store (R133).
    ReportsForStores,
    /// A new expiry moves a long string into a single page, whose head then stands for the reply to
    /// a `GETEX` (R47, R91).
    SinglePages,
    /// All primaries can be asked for their keys at once, and one for a random key (R98).
    KeysOfAllPrimaries,
}

impl Level {
    /// Returns whether a cluster of this level may use a feature.
    #[must_use]
    #[inline]
    pub fn allows(self, feature: Feature) -> bool {
        self >= Self::needed_for(feature)
    }

    /// Returns the lowest level that allows a feature.
    #[must_use]
    #[inline]
    pub fn needed_for(feature: Feature) -> Self {
        match feature {
            Feature::ShortCursors
            | Feature::Documents
            | Feature::SharedMasters
            | Feature::CopyCounts
            | Feature::DelayedSyncs
            | Feature::CopiesAtMoments
            | Feature::TwoCopies
            | Feature::GuardedLeaves
            | Feature::NarrowGaps
            | Feature::UnownedDatabases
            | Feature::CachePages
            | Feature::ReportsForStores
            | Feature::SinglePages
            | Feature::KeysOfAllPrimaries
            | Feature::CompleteSettings => Self::SAFE_DEFAULTS,
        }
    }
}
