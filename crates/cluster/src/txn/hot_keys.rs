//! The undeclared keys that the last calls of a script have all read (R60).
//!
//! Other calls change them all the time, so guesses of them would fail. The next call locks them at
//! its start. A wrong prediction only costs a lock.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::types::Bytes;

/// Most kinds of calls that are remembered, and most keys of each.
const KIND_COUNT_MAX: usize = 1024;
const KEY_COUNT_MAX: usize = 32;

/// Names the requests that have the same commands, scripts and declared keys.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallKind(u64);

#[derive(Debug, Default)]
struct History {
    last: Vec<Bytes>,
    /// Those that the call before has read too.
    hot: Vec<Bytes>,
}

/// What a server remembers of its clients' calls.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct HotKeys(BTreeMap<CallKind, History>);

impl CallKind {
    /// Returns the kind of a request with this [shape](crate::router::Command::shape).
    #[must_use]
    pub fn of(shape: u64, declared: &[Bytes]) -> Self {
        let mut hasher = DefaultHasher::new();
        (shape, declared).hash(&mut hasher);
        Self(hasher.finish())
    }
}

impl HotKeys {
    /// Returns the keys that the next call should lock at its start.
    #[must_use]
    pub fn get(&self, kind: CallKind) -> Vec<Bytes> {
        self.0.get(&kind).map(|history| history.hot.clone()).unwrap_or_default()
    }

    /// Notes the undeclared keys that a call has read.
    pub fn note<'k>(&mut self, kind: CallKind, keys: impl Iterator<Item = &'k Bytes>) {
        let last: Vec<_> = keys.take(KEY_COUNT_MAX).cloned().collect();
        let mut hot = self.0.remove(&kind).unwrap_or_default().last;
        if last.is_empty() {
            return;
        }
        if self.0.len() >= KIND_COUNT_MAX {
            // The frequent kinds are back after two calls.
            self.0.clear();
        }
        hot.retain(|key| last.contains(key));
        self.0.insert(kind, History { last, hot });
    }

    /// Forgets a kind whose call was refused, perhaps for a key that it no longer needs.
    pub fn forget(&mut self, kind: CallKind) {
        self.0.remove(&kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hot_while_the_last_two_calls_have_read_it_and_few_kinds_are_kept() {
        let [id, first, second] = [b"id", b"j1", b"j2"].map(|key| Bytes::from(*key));
        let kind = CallKind(0);
        let mut all = HotKeys::default();
        all.note(kind, [&id, &first].into_iter());
        assert_eq!(all.get(kind), []);
        all.note(kind, [&id, &second].into_iter());
        for other in 1..=KIND_COUNT_MAX {
            assert_eq!(all.get(kind), std::slice::from_ref(&id));
            all.note(CallKind(other as u64), [&first].into_iter());
        }
        assert_eq!(all.get(kind), []);
    }
}
