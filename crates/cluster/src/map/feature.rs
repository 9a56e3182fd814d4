//! The features that a cluster may use only at the newest *format level*, the version of its wire
//! and storage formats (R48). Other code asks whether a feature is allowed, and never compares
//! levels.
//!
//! A feature gate holds back a new wire or storage format while servers of the previous release may
//! be running. A gate never keeps an older algorithm alive, and the next release deletes it.
//!
//! Two things outlive a gate: the readers of old stored formats, and the checks that depend on the
//! level in a server's own folder, such as `Identity::can_verify_copies`. Those checks stay because
//! an old folder must not be judged by facts that its release never stored.

use super::level::Level;

/// A feature that servers may use only when all of them support it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Links between servers carry their sender's revision of the settings (R177).
    Fence,
    /// A request that lists keys and may write takes a lock on its pattern (R193).
    ListingLocks,
    /// A returning copy offers its last pending records to a restarted primary (R181).
    TailsSetAside,
    /// A sibling (the copy that a swap switches an application to) may have fewer databases than
    /// its application. In a swap the application keeps its other databases.
    SpareDatabases,
    /// Servers compact their files on request (R187).
    Compaction,
    /// Programs state their versions, and those that are too old for a store are refused (R191).
    StatedVersions,
    /// An atomic batch may carry the request ids of several clients (R197).
    SharedBatches,
    /// The search features added since 0.1.16: JSON's `null` in a hit, a memory quota, new kinds of
    /// fields and queries, cursors, tallies, `FT.ALTER` and aliases (R174, R176, R195).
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
