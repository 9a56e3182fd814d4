//! Shuts out a server that has missed a change of the applications, until it has caught up (R177).
//!
//! The settings have a *fence*: a revision that all members and learners of slots have confirmed.
//! A server that has confirmed less may still have connections whose databases belong to another
//! application by now. So each link between servers carries its sender's [`Stamp`], and the
//! receiver compares that with its own fence. It is a fencing token for a whole server, so no kind
//! of request can lack it.
//!
//! | from a server that is behind the fence | the receiver |
//! |---|---|
//! | a read of the settings | answers it |
//! | a step that ends a transaction | executes it |
//! | a commit, or a repeated write | only says whether it was executed before |
//! | any other request, step or question | refuses it, and the sender's router tries again |
//!
//! A server that has never read any application has no such connections, and is never behind,
//! except at a closed site (R213). There any client's connection counts, and a server that states
//! no revision has not read the mark.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::map::Map;
use crate::map::feature::Feature;
use crate::txn::codec::wire;
use crate::txn::steps::Step;
use crate::types::{ServerId, Time};

/// How long a server behind the fence repeats a revoked connection's write to find its reply. Its
/// other clients wait meanwhile.
const SEARCH_MAX: Duration = Duration::from_secs(1);

/// The same time at a closed site, where no other client waits. It covers a failover, and ends
/// before the connection is cut (R213).
const CLOSED_SITE_SEARCH_MAX: Duration = Duration::from_secs(20);

/// What a server states on its links. It holds for all requests that follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The newest revision of the settings that none of its connections outlasts (R117); `None` if
    /// it has no applications.
    pub confirmed: Option<u64>,
    /// The fence that it knows; `None` if it knows of no applications.
    pub fence: Option<u64>,
}

wire!(struct Stamp { confirmed, fence });

impl Stamp {
    /// What holds for a link without a stamp. Its sender's map is from before the format level
    /// that has fences, so it has confirmed no fence.
    pub const UNSTATED: Self = Self { confirmed: Some(0), fence: None };

    /// Returns whether its server is behind the fence that another server knows.
    #[must_use]
    pub fn is_behind(self, other: Self) -> bool {
        self.confirmed.zip(other.fence).is_some_and(|(confirmed, fence)| confirmed < fence)
    }
}

/// What a server has found in one read of the settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct SettingsRead {
    /// When the read began.
    pub begun_at: Time,
    /// The revision of the settings.
    pub revision: u64,
    /// Their fence, or 0.
    pub fence: u64,
    /// Whether they have any application.
    pub has_applications: bool,
    /// Whether they keep all clients out.
    pub is_site_closed: bool,
}

impl SettingsRead {
    /// Returns whether a connection can lose its access by these settings.
    fn needs_fence(self) -> bool {
        self.has_applications || self.is_site_closed
    }
}

/// Proof that requests of another server were admitted. A fence that would have refused them is
/// not confirmed until the pass is dropped (R179).
#[derive(Clone, Debug, Default)]
pub struct Pass(#[expect(dead_code, reason = "only its count is read")] Option<Arc<()>>);

/// One server's side of the fence.
#[derive(Debug, Default)]
pub struct Fence {
    stamp: Stamp,
    last_read: Option<SettingsRead>,
    is_site_closed: bool,
    /// The passes that were given out, by the revision that their senders had confirmed.
    passes: BTreeMap<u64, Arc<()>>,
    /// The passes of senders that have stated no revision. Only a closed site waits for these,
    /// because only there no new one is given out.
    unstated_passes: Arc<()>,
}

impl Fence {
    /// Returns what this server states on its links.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Takes the settings that the server has just read. The host calls this before any client
    /// can log in by them.
    pub fn note_read(&mut self, read: SettingsRead) {
        self.last_read = Some(read);
        self.is_site_closed = read.is_site_closed;
        self.stamp.fence = (read.needs_fence() || read.fence > 0).then_some(read.fence);
        if read.is_site_closed {
            // Its connections may be of any age, until the host confirms a revision.
            self.stamp.confirmed.get_or_insert(0);
        } else if read.has_applications {
            self.stamp.confirmed.get_or_insert(read.revision);
        }
        self.passes.retain(|_, pass| Arc::strong_count(pass) > 1);
    }

    /// Notes that the site was closed when this server stopped. That holds until its first read.
    pub fn assume_closed_site(&mut self) {
        self.is_site_closed = true;
    }

    /// Takes the newest revision that no connection of this server outlasts. Returns the revision
    /// that the server confirms, which is lower while it executes requests from behind the fence.
    pub fn confirm(&mut self, revision: u64) -> u64 {
        let Some(read) = self.last_read else { return 0 };
        let may_have_clients = read.needs_fence() || revision < read.revision;
        self.stamp.confirmed = may_have_clients.then_some(revision);

        // The revision that has stored the fence is above it.
        let mut earlier = self.passes.range(..read.fence);
        let has_open_request = earlier.any(|(_, pass)| Arc::strong_count(pass) > 1)
            || (self.is_site_closed && Arc::strong_count(&self.unstated_passes) > 1);
        if has_open_request { revision.min(read.fence) } else { revision }
    }

    /// Returns whether this server has read a fence that it is behind.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.stamp.is_behind(self.stamp)
    }

    /// Returns how long a revoked connection may search for the reply to a write.
    #[must_use]
    pub fn search_max(&self) -> Duration {
        if self.is_site_closed { CLOSED_SITE_SEARCH_MAX } else { SEARCH_MAX }
    }

    /// Returns a time at which this server was behind no fence; `None` if it has no applications.
    #[must_use]
    pub fn current_at(&self) -> Option<Time> {
        let read = self.stamp.confirmed.and(self.last_read)?;
        Some(if self.is_behind() { Time(0) } else { read.begun_at })
    }

    /// Returns a pass for the requests that a server sends under a stamp; `None` if that server is
    /// behind the fence.
    pub fn admit(&mut self, sender: ServerId, stamp: Stamp, map: &Map) -> Option<Pass> {
        let Some(confirmed) = stamp.confirmed else {
            return (!self.is_site_closed).then(|| Pass(Some(Arc::clone(&self.unstated_passes))));
        };

        // A server that has just started does not know the fence, and the settings may be
        // unreadable. It trusts the members of slots, because these have confirmed every fence.
        if self.stamp.fence.is_none() && map.allows(Feature::Fence) {
            if !map.slots().any(|(_, slot)| slot.is_member(sender)) {
                return None;
            }
            if self.last_read.is_none() {
                self.stamp.fence = stamp.fence;
            }
        }
        if stamp.is_behind(self.stamp) && !mutant!("a server behind the fence admitted") {
            return None;
        }
        Some(Pass(Some(Arc::clone(self.passes.entry(confirmed).or_default()))))
    }
}

impl Step {
    /// Returns what is executed in place of a step whose sender is behind the fence; `None` if the
    /// step is refused.
    #[must_use]
    pub fn behind_fence(self) -> Option<Self> {
        let is_settings = |name: &[u8]| {
            *name
                == *record_names::of_key(record_names::SYSTEM_DATABASE, record_names::SETTINGS_KEY)
        };
        match self {
            Self::Resolve(..) | Self::Decide(_) | Self::Forget(_) | Self::EndWait(_) => Some(self),
            Self::Look(ref read) if read.keys.iter().all(|name| is_settings(name)) => Some(self),
            // It may repeat a commit whose answer was lost.
            Self::Commit(commit) | Self::RelaxedCommit(.., commit) => Some(Self::Recall(commit)),
            Self::Drain(step) | Self::Timed(_, _, step) => step.behind_fence(),
            _ => None,
        }
    }
}
