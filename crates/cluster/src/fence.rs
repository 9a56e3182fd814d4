//! Shuts out a server that has missed a change to the applications, until it has caught up (R177).
//!
//! The settings have a *fence*: a revision that all members and learners of slots have confirmed. A
//! server that has confirmed only an older revision is *behind the fence*. It may still have
//! connections whose databases now belong to another application. So each link between servers
//! carries its sender's [`Stamp`], and the receiver compares the stamp with its own fence. The
//! stamp is a fencing token for a whole server, so no kind of request can lack it.
//!
//! | from a server that is behind the fence | the receiver |
//! |---|---|
//! | a read of the settings | answers it |
//! | a step that ends a transaction | executes it |
//! | a commit, or a repeated write | only says whether it was executed before |
//! | any other request, step or question | refuses it, and the sender's router tries again |
//!
//! A server that has never read any application has no such connections, and is never behind the
//! fence. The exception is a site that is closed to all clients (R213). There any client's
//! connection must be shut out, so a server that states no revision is refused too: it has not yet
//! read that the site is closed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::map::Map;
use crate::map::feature::Feature;
use crate::txn::codec::wire;
use crate::txn::steps::Step;
use crate::types::{ServerId, Time};

/// How long a server behind the fence retries a revoked connection's write in order to learn its
/// reply. The server's other clients wait meanwhile.
const SEARCH_MAX: Duration = Duration::from_secs(1);

/// Like `SEARCH_MAX`, at a closed site, where no other client waits. This time covers a failover,
/// and ends before the connection is closed (R213).
const CLOSED_SITE_SEARCH_MAX: Duration = Duration::from_secs(20);

/// The revisions that a server states on its links. A stamp applies to all requests that follow it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The newest revision of the settings for which the server has closed all revoked connections
    /// (R117). `None` if the server has no applications.
    pub confirmed: Option<u64>,
    /// The fence that the server knows. `None` if the server knows of no applications.
    pub fence: Option<u64>,
}

wire!(struct Stamp { confirmed, fence });

impl Stamp {
    /// The stamp that is assumed for a link without one. The sender's map predates the format level
    /// that has fences, so the sender has confirmed no fence.
    pub const UNSTATED: Self = Self { confirmed: Some(0), fence: None };

    /// Returns whether this stamp's server is behind the fence in the stamp `other`.
    #[must_use]
    pub fn is_behind(self, other: Self) -> bool {
        self.confirmed.zip(other.fence).is_some_and(|(confirmed, fence)| confirmed < fence)
    }
}

/// The result of one read of the settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct SettingsRead {
    /// When the read began.
    pub begun_at: Time,
    /// The revision of the settings.
    pub revision: u64,
    /// The fence in the settings, or 0.
    pub fence: u64,
    /// Whether the settings contain any application.
    pub has_applications: bool,
    /// Whether the settings close the site to all clients.
    pub is_site_closed: bool,
}

impl SettingsRead {
    /// Returns whether these settings can revoke a connection's access.
    fn needs_fence(self) -> bool {
        self.has_applications || self.is_site_closed
    }
}

/// Proof that requests of another server were admitted. Until the pass is dropped, this server does
/// not confirm a fence that would have refused those requests (R179).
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
    /// The passes of senders that have stated no revision. Only a closed site waits for these
    /// passes, because only a closed site stops issuing new ones.
    unstated_passes: Arc<()>,
}

impl Fence {
    /// Returns the stamp that this server sends on its links.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Records the settings that the server has just read. The host calls this before any client
    /// can log in with them.
    pub fn note_read(&mut self, read: SettingsRead) {
        self.last_read = Some(read);
        self.is_site_closed = read.is_site_closed;
        self.stamp.fence = (read.needs_fence() || read.fence > 0).then_some(read.fence);
        if read.is_site_closed {
            // Until the host confirms a revision, this server's connections may date from any
            // revision.
            self.stamp.confirmed.get_or_insert(0);
        } else if read.has_applications {
            self.stamp.confirmed.get_or_insert(read.revision);
        }
        self.passes.retain(|_, pass| Arc::strong_count(pass) > 1);
    }

    /// Notes that the site was closed when this server stopped. This is assumed until the server
    /// first reads the settings.
    pub fn assume_closed_site(&mut self) {
        self.is_site_closed = true;
    }

    /// Receives the newest revision for which this server has closed all revoked connections.
    /// Returns the revision that the server confirms, which is lower while the server still
    /// executes requests from behind the fence.
    pub fn confirm(&mut self, revision: u64) -> u64 {
        let Some(read) = self.last_read else { return 0 };
        let may_have_clients = read.needs_fence() || revision < read.revision;
        self.stamp.confirmed = may_have_clients.then_some(revision);

        // Do not confirm the fence while older requests are still running. Capping the result at
        // the fence achieves that, because the revision that stored the fence is higher than the
        // fence itself.
        let mut earlier = self.passes.range(..read.fence);
        let has_open_request = earlier.any(|(_, pass)| Arc::strong_count(pass) > 1)
            || (self.is_site_closed && Arc::strong_count(&self.unstated_passes) > 1);
        if has_open_request { revision.min(read.fence) } else { revision }
    }

    /// Returns whether this server is behind the fence in the settings that it has read.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.stamp.is_behind(self.stamp)
    }

    /// Returns how long a revoked connection may keep retrying a write in order to learn its reply.
    #[must_use]
    pub fn search_max(&self) -> Duration {
        if self.is_site_closed { CLOSED_SITE_SEARCH_MAX } else { SEARCH_MAX }
    }

    /// Returns a time at which this server was not behind any fence, or `None` if it has no
    /// applications.
    #[must_use]
    pub fn current_at(&self) -> Option<Time> {
        let read = self.stamp.confirmed.and(self.last_read)?;
        Some(if self.is_behind() { Time(0) } else { read.begun_at })
    }

    /// Returns a pass that admits the requests which `sender` sends with `stamp`. Returns `None` if
    /// the sender is behind the fence.
    pub fn admit(&mut self, sender: ServerId, stamp: Stamp, map: &Map) -> Option<Pass> {
        let Some(confirmed) = stamp.confirmed else {
            return (!self.is_site_closed).then(|| Pass(Some(Arc::clone(&self.unstated_passes))));
        };

        // A server that has just started does not know the fence, and the settings may be
        // unreadable. It trusts the members of slots, because they have confirmed every fence.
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
    /// Returns the step to execute instead of this one if the sender is behind the fence, or `None`
    /// if the step is refused.
    #[must_use]
    pub fn behind_fence(self) -> Option<Self> {
        let is_settings = |name: &[u8]| {
            *name
                == *record_names::of_key(record_names::SYSTEM_DATABASE, record_names::SETTINGS_KEY)
        };
        match self {
            Self::Resolve(..) | Self::Decide(_) | Self::Forget(_) | Self::EndWait(_) => Some(self),
            Self::Look(ref read) if read.keys.iter().all(|name| is_settings(name)) => Some(self),
            // The sender may be repeating a commit whose answer was lost, so only look up whether
            // the commit was executed.
            Self::Commit(commit) | Self::RelaxedCommit(.., commit) => Some(Self::Recall(commit)),
            Self::Drain(step) | Self::Timed(_, _, step) => step.behind_fence(),
            _ => None,
        }
    }
}
