//! Decides which servers must confirm a change of the settings, and shuts the others out with a
//! fence (R117, R177). The *fence* is a revision in the settings: a server that has confirmed only
//! an earlier revision is shut out.
//!
//! ```text
//! a change ─▶ await the holders of slots ─▶ raise the fence to its revision ─▶ await them again
//! ```
//!
//! The fence is raised only after the first wait. Otherwise servers would briefly refuse each other
//! at every change, and a job queue's worker could not record its last job.

use crate::settings::Settings;

/// The servers that must confirm a change of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    /// The servers that answer, or are the primary of a slot. That is enough for a change that
    /// revokes nothing.
    Serving,
    /// As `Serving`, plus the members and learners of all slots. That is enough for a change to an
    /// entry without clients, and for any change that a fence follows.
    Holders,
    /// As `Holders`, plus every server that may be running, unless the cluster has fences. Only a
    /// server whose process is known to have ended has no connections (R157).
    Running,
    /// Every server that has not left. A server that only seems to be down could otherwise refuse a
    /// new password.
    All,
}

/// A step that the host takes after it has stored a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// Wait until these servers have confirmed the most recently stored settings.
    Await(Needed),
    /// Change the stored settings with [`raise_fence`].
    RaiseFence,
}

impl Needed {
    /// Returns the servers that must actually confirm, depending on whether the cluster's format
    /// level has fences (R48).
    #[must_use]
    pub fn given(self, has_fences: bool) -> Self {
        if has_fences && self == Self::Running { Self::Holders } else { self }
    }

    /// Returns the steps that ensure that no server still uses what a change has revoked.
    #[must_use]
    pub fn steps(self, has_fences: bool) -> Vec<Confirmation> {
        let last = Confirmation::Await(self.given(has_fences));
        if !has_fences || self == Self::Serving {
            return vec![last];
        }
        vec![Confirmation::Await(Self::Holders), Confirmation::RaiseFence, last]
    }
}

/// Shuts out the servers that have not confirmed `revision`. All servers that hold slots must
/// already have confirmed it.
pub fn raise_fence(settings: &mut Settings, revision: u64) {
    if !settings.applications.is_empty() || !settings.site.is_open() {
        // Cap the fence at the stored revision: the settings may have been lost since, and no
        // server can confirm a revision that is not stored.
        settings.fence = settings.fence.max(revision.min(settings.revision));
    }
}
