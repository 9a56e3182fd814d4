//! Runs this server's side of the [fence](cluster::fence), which shuts out a server that has missed
//! a change of the applications (R177).
//!
//! A link of requests or of steps has a stamp before its first request, and again whenever the
//! stamp has changed. A stamp gets no reply.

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

/// The fence, and the connections that keep this server behind it.
#[derive(Debug, Default)]
pub(super) struct FenceState {
    fence: Fence,
    /// The revision of the settings that was read last.
    revision: u64,
    /// The numbers of the connections that have lost their application.
    outdated: BTreeSet<u64>,
}

/// Returns the request that carries a stamp on a link of requests.
pub(super) fn stamp_request(stamp: Stamp) -> Vec<u8> {
    let mut request = Vec::new();
    write_request(&mut request, [STAMP, &stamp.to_bytes()]);
    request
}

/// Returns the stamp in another server's request, if it is one.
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

    /// Takes the settings that this server has just read, before any client can log in by them.
    pub fn note_settings_read(&self, read: SettingsRead) {
        // The state machine's lock comes first, because its holder may send on a link.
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

    /// Renews this server's stamp, and returns the revision of the settings that it confirms.
    /// `outlasted_by_none` returns the newest revision that no connection outlasts. It is called
    /// under a lock, so that no thread stores an older result after a newer one.
    pub fn confirm_settings(&self, outlasted_by_none: impl FnOnce() -> Option<u64>) -> Option<u64> {
        let mut state = self.fence_state();
        let revision = outlasted_by_none()?;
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

    /// Returns what this server states on its links.
    pub fn stamp(&self) -> Stamp {
        self.fence_state().fence.stamp()
    }

    /// Returns the stamp for a request that is sent now, if the format level allows one.
    pub(super) fn stamp_to_send(&self, map: &Map) -> Option<Stamp> {
        map.allows(Feature::Fence).then(|| self.stamp())
    }

    /// Returns a pass for the requests that a server sends under a stamp; `None` if that server is
    /// behind the fence.
    pub fn admit_stamp(&self, sender: ServerId, stamp: Stamp) -> Option<Pass> {
        let map = self.borrow_map();
        self.fence_state().fence.admit(sender, stamp, &map)
    }

    /// Returns whether this server has read a fence that it is behind.
    pub fn is_behind_fence(&self) -> bool {
        self.fence_state().fence.is_behind()
    }

    /// Notes that the connection with this number has lost its application.
    pub fn note_outdated_connection(&self, number: u64) {
        self.fence_state().outdated.insert(number);
    }

    /// Returns how long a connection may still search for replies, if it keeps this server behind
    /// the fence. No request of it will ever be admitted, and none of the other connections' until
    /// it has ended.
    pub(crate) fn search_max_behind_fence(&self, number: u64) -> Option<Duration> {
        let state = self.fence_state();
        let is_shut_out = state.fence.is_behind() && state.outdated.contains(&number);
        is_shut_out.then(|| state.fence.search_max())
    }
}
