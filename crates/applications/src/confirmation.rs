//! Says which servers must confirm a change of the settings, and shuts the others out (R117, R177).
//!
//! ```text
//! a change ─▶ await the holders of slots ─▶ raise the fence to its revision ─▶ await them again
//! ```
//!
//! The fence rises only after the first wait. Otherwise servers would refuse each other for a
//! moment at every change, and a worker could not record its last job.

use crate::settings::Settings;

/// The servers that must confirm a change of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    /// Those that answer or lead a slot. That is enough for a change that takes nothing away.
    Serving,
    /// The members and learners of slots besides. That is enough for a change to an entry that has
    /// no clients, and for any change if a fence follows.
    Holders,
    /// Besides, every server that may be running, unless the cluster has fences. Only one whose
    /// process is known to have ended has no connections (R157).
    Running,
    /// Every server that has not left. One that seems to be down may refuse a new password.
    All,
}

/// What a host does after it has stored a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// Wait until these servers have confirmed the settings that were stored last.
    Await(Needed),
    /// Change the stored settings with [`raise_fence`].
    RaiseFence,
}

impl Needed {
    /// Returns the servers that are asked in a cluster that has fences, or has none yet (R48).
    #[must_use]
    pub fn given(self, has_fences: bool) -> Self {
        if has_fences && self == Self::Running { Self::Holders } else { self }
    }

    /// Returns the steps after which no server uses what a change has taken away.
    #[must_use]
    pub fn steps(self, has_fences: bool) -> Vec<Confirmation> {
        let last = Confirmation::Await(self.given(has_fences));
        if !has_fences || self == Self::Serving {
            return vec![last];
        }
        vec![Confirmation::Await(Self::Holders), Confirmation::RaiseFence, last]
    }
}

/// Shuts out the servers that have not confirmed a revision. The holders of slots must have.
pub fn raise_fence(settings: &mut Settings, revision: u64) {
    if !settings.applications.is_empty() || !settings.site.is_open() {
        // The settings may have been lost since, and no server can confirm what is not stored.
        settings.fence = settings.fence.max(revision.min(settings.revision));
    }
}
