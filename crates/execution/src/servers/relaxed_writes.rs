//! Remembers a connection's writes to relaxed databases, so that `WAITAOF` confirms none that is
//! unsynced or lost (R145).
//!
//! Such a write is answered before its sync, and can be lost only when its slot begins a new term. So
//! the connection notes the terms and the [holders](super::holders) of all slots before it writes. The
//! writes are synced when none can have been lost, and each primary has committed what it has answered.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::txn::Wire as _;
use cluster::{Epoch, Map, ServerId, SlotId};
use node::Node;
use node::server::ServerView as _;

use super::holders::Holders;

/// How long a primary waits before it answers, because its link waits too. That is longer than two
/// of the slowest syncs beside which it answers writes early (R143).
pub(super) const QUESTION_WAIT_MAX: Duration = Duration::from_millis(250);

/// A connection's writes to relaxed databases since its last `WAITAOF`.
#[derive(Debug, Default)]
pub(crate) struct RelaxedWrites {
    /// The version of the map at the newest one, or zero unless they are open. Each write asks that,
    /// so it needs no lock.
    map_version: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Synced,
    Open(OpenWrites),
    /// Some may be lost. `WAITAOF` says so until the connection writes again.
    InDoubt,
}

/// What is known of the maps in which a connection has written.
#[derive(Debug)]
struct OpenWrites {
    /// The digest of all terms at the first write.
    first_terms: u64,
    holders: Holders,
    /// The same at the newest write.
    newest_terms: u64,
    newest_holders: Holders,
}

impl OpenWrites {
    /// Returns whether the servers of a map have all the writes. Only the newest can still be on its
    /// way to the disks, so no failure at all may have begun a term since then.
    fn are_kept_in(&self, map: &Map, own: ServerId) -> bool {
        let terms = digest_of_map(map);
        if terms == self.first_terms {
            return true;
        }
        let present = Holders::of(map, own);
        let has_newest = terms == self.newest_terms || self.newest_holders.are_all_among(&present);
        has_newest && self.holders.have_survivors_among(&present)
    }
}

/// Returns a digest of slots with their terms. The digests of parts add up to that of the whole.
pub(super) fn digest_of(terms: impl IntoIterator<Item = (SlotId, Epoch)>) -> u64 {
    // The finalizer of SplitMix64, because servers of all versions must agree.
    let hash = |(slot, term): (SlotId, Epoch)| {
        let mut bits = u64::from(slot.index()) << 32 | u64::from(term.0);
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ bits >> 31
    };
    terms.into_iter().map(hash).fold(0, u64::wrapping_add)
}

fn digest_of_map(map: &Map) -> u64 {
    digest_of(map.slots().map(|(slot, listed)| (slot, listed.term)))
}

/// Returns this server's answer to `syncedterms`: the digest of the slots that it leads, once it has
/// committed what it has answered.
pub(super) fn answer(node: &Node, wait_ms: u64) -> Vec<u8> {
    let limit = Duration::from_millis(wait_ms).min(QUESTION_WAIT_MAX);
    node.await_early_replies(limit).map(digest_of).to_bytes()
}

impl RelaxedWrites {
    /// Notes a write, before it is sent.
    #[inline]
    pub(crate) fn note_write(&self, node: &Node) {
        if self.map_version.load(Relaxed) != node.borrow_map().version().0 {
            self.note_map(&node.map(), node.identity().0);
        }
    }

    fn note_map(&self, map: &Map, own: ServerId) {
        let terms = digest_of_map(map);
        let holders = Holders::of(map, own);
        match &mut *self.lock() {
            State::Open(open) => {
                open.holders.add(&holders);
                open.newest_terms = terms;
                open.newest_holders = holders;
            }
            closed => {
                *closed = State::Open(OpenWrites {
                    first_terms: terms,
                    holders: holders.clone(),
                    newest_terms: terms,
                    newest_holders: holders,
                });
            }
        }
        self.map_version.store(map.version().0, Relaxed);
    }

    /// Returns whether all writes so far are known to be synced.
    pub(super) fn are_synced(&self) -> bool {
        matches!(*self.lock(), State::Synced)
    }

    /// Returns whether no write can have been lost up to this map. A doubt lasts until the next write.
    pub(super) fn check_against(&self, map: &Map, own: ServerId) -> bool {
        let are_kept = match &*self.lock() {
            State::Synced => true,
            State::Open(open) => open.are_kept_in(map, own),
            State::InDoubt => false,
        };
        if !are_kept {
            self.close(State::InDoubt);
        }
        are_kept
    }

    /// Notes that all primaries have committed the writes.
    pub(super) fn note_synced(&self) {
        self.close(State::Synced);
    }

    fn close(&self, state: State) {
        self.map_version.store(0, Relaxed);
        *self.lock() = state;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
