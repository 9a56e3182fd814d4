//! Closes a whole site to its clients, so that a standby site can take over without losing a write
//! (R213).
//!
//! ```text
//! store `Closing` ─▶ await the servers ─▶ raise the fence ─▶ await them ─▶ store `Closed`
//! ```
//!
//! A connection becomes a *visitor* with its first request that may read or change data. A server
//! that reads `Closing` admits no new visitor, disconnects the existing ones, and confirms the
//! revision only when they are gone. So `Closed` is written after every acknowledged write.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::logins::ConnectionId;
use crate::settings::{Settings, Site};

/// A connection that has used the site's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visitor {
    /// A connection that uses Redis's protocol.
    Redis(ConnectionId),
    /// A connection that uses the line protocol, identified by its number.
    Lines(u64),
}

/// The visitors of one server.
#[derive(Debug, Default)]
pub struct Visitors {
    is_closed: bool,
    /// The revision of the settings that the server read most recently, or 0.
    revision: u64,
    fence: u64,
    present: BTreeSet<Visitor>,
    /// The visitors that were told to leave, each with the revision that was in force before the
    /// closing.
    leaving: BTreeMap<Visitor, u64>,
}

impl Visitors {
    /// Refuses all visitors until the settings are read. A server calls this if the site was closed
    /// when the server stopped (R214).
    pub fn assume_closed(&mut self) {
        self.is_closed = true;
    }

    /// Returns whether all visitors are refused.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Applies the settings that the server has just read. Returns the visitors that must leave.
    pub fn apply(&mut self, settings: &Settings) -> Vec<Visitor> {
        let earlier_revision = std::mem::replace(&mut self.revision, settings.revision);
        self.fence = settings.fence;
        self.is_closed = !settings.site.is_open();
        if !self.is_closed {
            return Vec::new();
        }
        let present = std::mem::take(&mut self.present);
        self.leaving.extend(present.iter().map(|visitor| (*visitor, earlier_revision)));
        present.into_iter().collect()
    }

    /// Admits a connection. Returns `false` if the site is closed.
    #[must_use]
    pub fn enter(&mut self, visitor: Visitor) -> bool {
        if !self.is_closed {
            self.present.insert(visitor);
        }
        !self.is_closed
    }

    /// Records that a visitor has no unanswered request, and will send no more.
    pub fn leave(&mut self, visitor: Visitor) {
        self.present.remove(&visitor);
        self.leaving.remove(&visitor);
    }

    /// Returns the newest revision that the server may confirm. Returns `None` if no visitor still
    /// has to leave.
    #[must_use]
    pub fn revision_max(&self) -> Option<u64> {
        self.leaving.values().copied().min()
    }

    /// Returns whether a visitor remains that was told to leave by a revision up to the fence
    /// (R177).
    #[must_use]
    pub fn is_behind_fence(&self) -> bool {
        self.revision_max().is_some_and(|revision| revision < self.fence)
    }
}

/// Begins to close the site, unless it is already closing or closed.
pub fn begin_closing(settings: &mut Settings) {
    if settings.site.is_open() {
        settings.site = Site::Closing;
    }
}

/// Marks the site as closed, after the servers have confirmed the revision that stored `Closing`,
/// and the fence that followed it. Changes nothing if any other change has intervened, because the
/// site may have been open meanwhile. The caller then starts again.
///
/// # Errors
/// Another operator has opened the site.
pub fn finish_closing(settings: &mut Settings, confirmed_revision: u64) -> Result<(), Error> {
    if settings.site.is_open() {
        return Err(Error::SiteOpened);
    }
    // Allow one more revision, which raising the fence has added. Reopening and closing the site
    // again would have added two.
    if settings.revision <= confirmed_revision + 1 {
        settings.site = Site::Closed;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKER: Visitor = Visitor::Redis(ConnectionId(1));
    const WRITER: Visitor = Visitor::Lines(1);

    fn settings(revision: u64, site: Site) -> Settings {
        Settings { revision, site, ..Settings::default() }
    }

    #[test]
    fn a_closing_is_confirmed_only_when_the_visitors_of_both_protocols_have_left_r213() {
        let mut visitors = Visitors::default();
        visitors.apply(&settings(5, Site::Open));
        assert!(visitors.enter(WORKER) && visitors.enter(WRITER));
        assert_eq!(visitors.apply(&settings(6, Site::Closing)), [WORKER, WRITER]);
        assert!(!visitors.enter(Visitor::Lines(2)));
        visitors.leave(WORKER);
        assert_eq!(visitors.apply(&Settings { fence: 6, ..settings(7, Site::Closing) }), []);
        assert_eq!((visitors.revision_max(), visitors.is_behind_fence()), (Some(5), true));
        visitors.leave(WRITER);
        assert_eq!((visitors.revision_max(), visitors.is_behind_fence()), (None, false));
    }

    #[test]
    fn a_server_that_was_closed_admits_nobody_until_it_reads_that_the_site_is_open_r214() {
        let mut visitors = Visitors::default();
        visitors.assume_closed();
        assert!(!visitors.enter(WORKER));
        visitors.apply(&settings(9, Site::Open));
        assert!(visitors.enter(WORKER));
    }

    #[test]
    fn a_site_that_may_have_reopened_since_the_confirmation_is_not_marked_closed_r213() {
        for (mut stored, expected) in [
            (settings(7, Site::Closing), Ok(Site::Closed)),
            (settings(8, Site::Closing), Ok(Site::Closing)),
            (settings(7, Site::Open), Err(Error::SiteOpened)),
        ] {
            assert_eq!(finish_closing(&mut stored, 6).map(|()| stored.site), expected);
        }
    }
}
