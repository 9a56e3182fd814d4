//! Tracks a connection's writes to relaxed databases, so that `WAITAOF` never confirms an unsynced
//! or lost write (R145).
//!
//! A relaxed write is answered before its sync, and can be lost only when its slot begins a new
//! *term* (a new incarnation of its primary). So before it writes, the connection records each
//! slot's term and [holders](super::holders), the servers that hold the slot. The writes count as
//! synced when two conditions hold: no write can have been lost, and each primary has committed
//! every write that it has answered.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::txn::Wire as _;
use cluster::{Epoch, Map, ServerId, SlotId};
use node::Node;
use node::server::ServerView as _;

use super::holders::Holders;

/// Limits how long a primary waits for its commits before it answers, because the wait blocks its
/// link. A primary stops answering writes before their syncs when its syncs become too slow (R143),
/// and this limit is more than twice that sync time.
pub(super) const QUESTION_WAIT_MAX: Duration = Duration::from_millis(250);

/// A connection's writes to relaxed databases since its last `WAITAOF`.
#[derive(Debug, Default)]
pub(crate) struct RelaxedWrites {
    /// The map's version at the newest write, by which a write detects a changed map. Zero unless
    /// the state is `Open`. Atomic, so that every write can check it without a lock.
    map_version: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Synced,
    Open(OpenWrites),
    /// Some writes may be lost. `WAITAOF` reports that until the connection writes again.
    InDoubt,
}

/// A summary of the maps under which a connection has written.
#[derive(Debug)]
struct OpenWrites {
    /// The digest of all terms at the first write.
    first_terms: u64,
    holders: Holders,
    /// The digest of all terms at the newest write.
    newest_terms: u64,
    newest_holders: Holders,
}

impl OpenWrites {
    /// Returns whether the servers in `map` still hold all the writes. Only the newest write may
    /// not have reached the disks yet. So if a term has changed since that write, all of its
    /// holders must still be there. For older writes, surviving holders are enough.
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

/// Returns a digest of slots with their terms. The digests of disjoint parts add up to the digest
/// of the whole.
pub(super) fn digest_of(terms: impl IntoIterator<Item = (SlotId, Epoch)>) -> u64 {
    // Use the finalizer of SplitMix64, a fixed hash, because servers of all versions must agree.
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

/// Returns this server's answer to `syncedterms`: the digest of the slots that it leads, once it
/// has committed every write that it has answered.
pub(super) fn answer(node: &Node, wait_ms: u64) -> Vec<u8> {
    let limit = Duration::from_millis(wait_ms).min(QUESTION_WAIT_MAX);
    node.await_early_replies(limit).map(digest_of).to_bytes()
}

impl RelaxedWrites {
    /// Records a write, before the write is sent.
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

    /// Returns `true` if no write can have been lost as of this map. Otherwise marks the writes as
    /// in doubt, which lasts until the next write.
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

    /// Records that all primaries have committed the writes.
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
