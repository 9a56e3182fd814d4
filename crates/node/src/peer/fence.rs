//! Runs this server's side of the [fence](cluster::fence), which shuts out a server that has missed
//! a change to the applications (R177).
//!
//! A server sends its *stamp* on each link for requests or steps. The stamp contains the revision
//! of the settings that the server has confirmed, and the fence that it knows. The stamp precedes
//! the first request, and is sent again whenever it has changed. A stamp gets no reply.

use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use cluster::fence::{Fence, Pass, SettingsRead, Stamp};
use cluster::txn::Wire as _;
use cluster::{Feature, Map, ServerId};
use resp::{Arg, write_request};

use crate::node::Node;

/// The name of the request that carries a stamp.
const STAMP: &[u8] = b"stamp";

/// The fence, and the connections that keep this server *behind* it, which means shut out by the
/// other servers.
#[derive(Debug, Default)]
pub(super) struct FenceState {
    fence: Fence,
    /// The revision of the settings that was read last.
    revision: u64,
    /// The numbers of the connections whose access to their application has been revoked.
    outdated: BTreeSet<u64>,
}

/// Returns the request that carries a stamp on a link of requests.
pub(super) fn stamp_request(stamp: Stamp) -> Vec<u8> {
    let mut request = Vec::new();
    write_request(&mut request, [STAMP, &stamp.to_bytes()]);
    request
}

/// Returns the stamp if `args` is another server's stamp request.
#[must_use]
pub fn read_stamp(args: &[Arg<'_>]) -> Option<Stamp> {
    match args {
        [name, stamp] if **name == *STAMP => Stamp::from_bytes(stamp),
        _ => None,
    }
}

impl Node {
    fn fence_state(&self) -> MutexGuard<'_, FenceState> {
        self.peers.fence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the settings that this server has just read. Call this before any client can log in
    /// with them.
    pub fn note_settings_read(&self, read: SettingsRead) {
        // Take the state machine's lock before the fence's, because a thread that holds the former
        // may send on a link.
        self.with_core(|core| {
            let mut state = self.fence_state();
            state.fence.note_read(read);
            state.revision = read.revision;
            core.follow_fence(&state.fence);
        });
    }

    /// Notes that the site was closed when this server stopped (R214).
    pub fn assume_closed_site(&self) {
        self.fence_state().fence.assume_closed_site();
    }

    /// Updates this server's stamp, and returns the revision of the settings that the server
    /// confirms. `revision_without_revoked` returns the newest revision for which all revoked connections
    /// are closed. It is called under a lock, so that no thread stores an older result after a
    /// newer one.
    pub fn confirm_settings(
        &self,
        revision_without_revoked: impl FnOnce() -> Option<u64>,
    ) -> Option<u64> {
        let mut state = self.fence_state();
        let revision = revision_without_revoked()?;
        if revision == state.revision {
            state.outdated.clear();
        }
        let confirmed = state.fence.confirm(revision);
        let fence = state.fence.stamp().fence;
        drop(state);

        match fence {
            Some(fence) if self.inspect(|core| core.machine().has_write_from_before_fence()) => {
                Some(confirmed.min(fence))
            }
            _ => Some(confirmed),
        }
    }

    /// Returns the stamp that this server sends on its links.
    pub fn stamp(&self) -> Stamp {
        self.fence_state().fence.stamp()
    }

    /// Returns the stamp for a request that is sent now, if the format level supports stamps.
    pub(super) fn stamp_to_send(&self, map: &Map) -> Option<Stamp> {
        map.allows(Feature::Fence).then(|| self.stamp())
    }

    /// Returns a pass that admits the requests which `sender` sends with `stamp`. Returns `None` if
    /// the sender is behind the fence.
    pub fn admit_stamp(&self, sender: ServerId, stamp: Stamp) -> Option<Pass> {
        let map = self.borrow_map();
        self.fence_state().fence.admit(sender, stamp, &map)
    }

    /// Returns whether this server is behind the fence in the settings that it has read.
    pub fn is_behind_fence(&self) -> bool {
        self.fence_state().fence.is_behind()
    }

    /// Notes that the connection with this number has lost access to its application.
    pub fn note_outdated_connection(&self, number: u64) {
        self.fence_state().outdated.insert(number);
    }

    /// Returns how long the connection with this number may keep retrying to learn the replies to
    /// its writes, if that connection keeps this server behind the fence. The time is limited
    /// because none of its requests will ever be admitted, and the other connections' requests are
    /// not admitted until it has ended.
    pub(crate) fn search_max_behind_fence(&self, number: u64) -> Option<Duration> {
        let state = self.fence_state();
        let is_shut_out = state.fence.is_behind() && state.outdated.contains(&number);
        is_shut_out.then(|| state.fence.search_max())
    }
}
