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
    /// Links between servers carry their sender's revision of the settings (R177).
    Fence,
    /// A request that lists keys and may write locks its pattern (R193).
    ListingLocks,
    /// A returning copy offers its last pending records to a restarted primary (R181).
    TailsSetAside,
    /// A sibling may have fewer databases than its application, which keeps the others in a swap.
    SpareDatabases,
    /// Servers compact their files on request (R187).
    Compaction,
    /// Programs state their versions, and those that are too old for a store are refused (R191).
    StatedVersions,
    /// An atomic batch may carry the request ids of several clients (R197).
    SharedBatches,
    /// What searches have gained since 0.1.16: JSON's `null` in a hit, a share of memory, new kinds
    /// of fields and queries, cursors, tallies, `FT.ALTER` and aliases (R174, R176, R195).
    SearchAnswers,
    /// Servers report their clients' writes, and the map names preferred primaries (R196).
    PreferredPrimaries,
    /// The settings may close the whole site to its clients (R213).
    ClosedSite,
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
            Feature::Fence
            | Feature::ListingLocks
            | Feature::TailsSetAside
            | Feature::SpareDatabases
            | Feature::Compaction
            | Feature::ClosedSite
            | Feature::StatedVersions
            | Feature::PreferredPrimaries
            | Feature::SharedBatches
            | Feature::SearchAnswers => Self::FENCES,
        }
    }
}
