//! Predicts what a script's next call needs from its last calls. A wrong prediction only costs
//! time.
//!
//! * An undeclared key that the last two calls both read is *hot* (R60). Other calls change such
//!   keys all the time, so optimistic reads would fail. The next call locks hot keys at its start.
//! * If the last call would not have fitted into a short write, the next starts as a batch (R87).

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hash as _, Hasher as _};

use foldhash::quality::FixedState;
use records::budget::Exit;

use crate::types::Bytes;

/// The maximum number of kinds of calls that are remembered, and the maximum number of keys for
/// each kind.
const KIND_COUNT_MAX: usize = 1024;
const KEY_COUNT_MAX: usize = 32;

/// Identifies the requests that have the same commands, scripts and declared keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallKind {
    shape: u64,
    keys_hash: u64,
}

#[derive(Debug, Default)]
struct ReadKeys {
    last: Vec<Bytes>,
    /// The keys in `last` that the call before the last also read.
    hot: Vec<Bytes>,
}

/// What a server remembers of its clients' calls.
#[derive(Debug, Default)]
pub struct CallHistory {
    keys: BTreeMap<CallKind, ReadKeys>,
    /// Why the last call did not fit into a short write. Keyed by shape alone, so an entry applies
    /// whichever keys a call declares.
    exits: BTreeMap<u64, Exit>,
}

impl CallKind {
    /// Returns the kind of a request with this [shape](crate::router::Route::shape).
    #[must_use]
    pub fn of(shape: u64, declared: &[impl AsRef<[u8]>]) -> Self {
        let mut hasher = FixedState::default().build_hasher();
        for key in declared {
            key.as_ref().hash(&mut hasher);
        }
        Self { shape, keys_hash: hasher.finish() }
    }
}

impl CallHistory {
    /// Returns why the last call of this shape would not have fitted into a short write.
    #[must_use]
    pub fn exit_of(&self, shape: u64) -> Option<Exit> {
        self.exits.get(&shape).copied()
    }

    /// Notes why a call would not have fitted into a short write, or that it would have.
    pub(super) fn note_exit(&mut self, kind: CallKind, exit: Option<Exit>) {
        self.exits.remove(&kind.shape);
        let Some(exit) = exit.filter(|_| !mutant!("an exit that is not remembered")) else {
            return;
        };
        if self.exits.len() >= KIND_COUNT_MAX {
            self.exits.clear();
        }
        self.exits.insert(kind.shape, exit);
    }

    /// Returns the keys that the next call should lock at its start.
    #[must_use]
    pub fn get(&self, kind: CallKind) -> Vec<Bytes> {
        self.keys.get(&kind).map(|history| history.hot.clone()).unwrap_or_default()
    }

    /// Notes the undeclared keys that a call has read.
    pub fn note<'k>(&mut self, kind: CallKind, keys: impl Iterator<Item = &'k Bytes>) {
        let last: Vec<_> = keys.take(KEY_COUNT_MAX).cloned().collect();
        let mut hot = self.keys.remove(&kind).unwrap_or_default().last;
        if last.is_empty() {
            return;
        }
        if self.keys.len() >= KIND_COUNT_MAX {
            // Forget all kinds at once: a frequent kind regains its hot keys after two calls.
            self.keys.clear();
        }
        hot.retain(|key| last.contains(key));
        self.keys.insert(kind, ReadKeys { last, hot });
    }

    /// Forgets a kind whose call was refused, perhaps for a key that it no longer needs.
    pub fn forget(&mut self, kind: CallKind) {
        self.keys.remove(&kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hot_while_the_last_two_calls_read_it_and_the_history_is_bounded() {
        let [id, first, second] = [b"id", b"j1", b"j2"].map(|key| Bytes::from(*key));
        let kind = CallKind::of(0, &[b"k"]);
        let mut all = CallHistory::default();
        all.note(kind, [&id, &first].into_iter());
        assert_eq!(all.get(kind), []);
        all.note(kind, [&id, &second].into_iter());
        for other in 1..=KIND_COUNT_MAX {
            assert_eq!(all.get(kind), std::slice::from_ref(&id));
            all.note(CallKind::of(other as u64, &[b"k"]), [&first].into_iter());
        }
        assert_eq!(all.get(kind), []);
    }
}
