//! Remembers a connection's writes to relaxed databases, so that `WAITAOF` confirms none that is
//! unsynced or lost (R145).
//!
//! Such a write is answered before its sync, and can be lost only when its slot begins a new term. So
//! the connection notes the terms of all slots before its first one. The writes are synced when
//! each primary has committed what it has answered, and still has those terms.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster::txn::Wire as _;
use cluster::{Epoch, Map, SlotId};
use node::Node;

/// How long a primary waits before it answers, because its link waits too. That is longer than two
/// of the slowest syncs beside which it answers writes early (R143).
pub(super) const QUESTION_WAIT_MAX: Duration = Duration::from_millis(250);

/// A connection's writes to relaxed databases since its last `WAITAOF`.
#[derive(Debug, Default)]
pub(crate) struct RelaxedWrites {
    /// Whether there are any. Each write asks that, so it needs no lock.
    is_open: AtomicBool,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum State {
    #[default]
    Synced,
    /// They began when the terms of all slots had this digest.
    Open(u64),
    /// Some may be lost. `WAITAOF` says so until the connection writes again.
    InDoubt,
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

pub(super) fn digest_of_map(map: &Map) -> u64 {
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
        if !self.is_open.load(Relaxed) {
            self.set(State::Open(digest_of_map(&node.map())));
        }
    }

    pub(super) fn set(&self, state: State) {
        self.is_open.store(matches!(state, State::Open(_)), Relaxed);
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }

    pub(super) fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
