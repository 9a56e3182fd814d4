//! The keys of an attempt: the known state of each key, and how the last run used it (R60).

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::limits::KEY_HEAD_LEN;
use super::steps::Found;
use crate::rules::expiry;
use crate::types::{Bytes, SlotId};

/// Number of keys that are freed together. The allocator needs about a millisecond for that many.
const FREED_COUNT: usize = 4096;

/// Where the state of a key comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The key was only written, never read.
    Unread,
    /// The state is from this server's own copy, which may be old or missing.
    Guessed,
    /// The state is from the answer to a step, so the key is locked if the attempt takes locks.
    Fetched,
}

/// How much of a key a run has needed. Later variants are greater needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyNeed {
    None,
    Write,
    Version,
    /// The value, but only the outline of a long string.
    Outline,
    Value,
}

#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) name: Bytes,
    pub(super) slot: SlotId,
    pub(super) found: Found,
    pub(super) origin: Origin,
    pub(super) used: KeyNeed,
    /// Whether the value was live at the runs' time, but had expired when it was fetched.
    pub(super) has_expired: bool,
    /// Whether the key was first fetched after the runs' time (`Keys::now_ms`) was fixed.
    is_late: bool,
}

/// A key's index. The cached hash lets the table grow without reading a million names.
#[derive(Clone, Copy, Debug)]
struct KeyPlace {
    hash: u64,
    index: usize,
}

/// An attempt's keys, in the order of their first use.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    all: Vec<Key>,
    places: HashTable<KeyPlace>,
    hasher: RandomState,
    pub(super) keys_len: usize,
    pub(super) values_len: usize,
    /// The time that all runs of the attempt use. It is fixed once the first keys are fetched.
    pub(super) now_ms: Option<u64>,
    /// Whether the last run saw a key in a different state than a step later found.
    pub(super) has_wrong_guess: bool,
    pub(super) has_locks: bool,
    /// Whether guesses come from the primary's own copy. Other copies may give an absent key a
    /// different version, because each removes tombstones independently.
    pub(super) has_exact_versions: bool,
}

/// glibc coalesces all freed small blocks at the next large allocation, under a lock that other
/// threads share. After a million names that takes over 100 ms. So the keys are freed in pieces,
/// and each piece makes one large allocation.
impl Drop for Keys {
    fn drop(&mut self) {
        while let Some(kept_count) = self.all.len().checked_sub(FREED_COUNT) {
            drop(std::hint::black_box(self.all.split_off(kept_count)));
        }
    }
}

impl Found {
    pub(super) fn value_len(&self) -> usize {
        self.value.as_ref().map_or(0, |value| value.len())
    }

    /// Returns whether the key is live, and the run needs more of its value than was read.
    pub(super) fn lacks_value_for(&self, used: KeyNeed) -> bool {
        let has_enough = match (used, &self.value) {
            (KeyNeed::Value, Some(value)) => record_names::outlined_len(value).is_none(),
            (KeyNeed::Value | KeyNeed::Outline, None) => false,
            _ => true,
        };
        self.is_live && !has_enough
    }

    pub(super) fn is_live_at(&self, now_ms: u64) -> bool {
        self.is_live && self.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms)
    }

    fn has_expired_field(&self, now_ms: u64) -> bool {
        self.value.as_ref().is_some_and(|value| expiry::has_expired_field(value, now_ms))
    }

    /// Returns whether both are the same record, and agree on whether it is a live value.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.version == other.version && self.is_live == other.is_live
    }
}

impl Keys {
    pub(super) fn all(&self) -> &[Key] {
        &self.all
    }

    pub(super) fn used(&self) -> impl Iterator<Item = &Key> {
        self.all.iter().filter(|key| key.used > KeyNeed::None)
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&Key> {
        self.all.get(self.index_of(self.hasher.hash_one(name), name)?)
    }

    fn index_of(&self, hash: u64, name: &[u8]) -> Option<usize> {
        let is_it = |place: &KeyPlace| {
            place.hash == hash && self.all.get(place.index).is_some_and(|key| *key.name == *name)
        };
        self.places.find(hash, is_it).map(|place| place.index)
    }

    pub(super) fn at(&mut self, index: usize) -> &mut Key {
        let Some(key) = self.all.get_mut(index) else { unreachable!("no key is removed") };
        key
    }

    /// Returns the index of a key, adding the key if it is new.
    pub(super) fn add(&mut self, slot: SlotId, name: &[u8]) -> usize {
        let hash = self.hasher.hash_one(name);
        if let Some(index) = self.index_of(hash, name) {
            return index;
        }
        let name = Bytes::from(name);
        let index = self.all.len();
        self.keys_len += KEY_HEAD_LEN + name.len();
        self.places.insert_unique(hash, KeyPlace { hash, index }, |place| place.hash);
        self.all.push(Key {
            name,
            slot,
            found: Found::default(),
            origin: Origin::Unread,
            used: KeyNeed::None,
            has_expired: false,
            is_late: false,
        });
        index
    }

    pub(super) fn set(&mut self, index: usize, found: Found) {
        self.values_len += found.value_len();
        self.values_len -= std::mem::replace(&mut self.at(index).found, found).value_len();
    }

    /// Forgets how the last run used the keys, and whether it guessed wrongly.
    pub(super) fn begin_run(&mut self) {
        self.has_wrong_guess = false;
        for key in &mut self.all {
            key.used = KeyNeed::None;
        }
    }

    /// Stores the state that a step found, as of the runs' time, and validates the run's guess
    /// against it.
    pub(super) fn keep(&mut self, slot: SlotId, name: &[u8], mut found: Found) {
        let index = self.add(slot, name);
        if !found.is_live {
            if self.now_ms.is_some() && found.expires_at_ms > self.now_ms {
                found.is_live = true;
                self.at(index).has_expired = true;
            } else {
                found.value = None;
            }
        }
        self.has_wrong_guess |= !self.agrees(index, &found);
        let has_time = self.now_ms.is_some();
        let key = self.at(index);
        key.is_late |= has_time && key.origin != Origin::Fetched;
        key.origin = Origin::Fetched;
        self.set(index, found);
    }

    /// Marks the hashes that the run read before they were locked, and in which a field has expired
    /// since. Readers may have seen that field expire.
    pub(super) fn note_expired_fields(&mut self, now_ms: u64) {
        for key in self.all.iter_mut().filter(|key| key.is_late && key.used >= KeyNeed::Outline) {
            key.has_expired |= key.found.has_expired_field(now_ms);
        }
    }

    /// Returns whether the run treated a value or a field as expired by its own clock, without a
    /// primary's confirmation.
    pub(super) fn has_unconfirmed_expiry(&self, run_ms: u64) -> bool {
        let mut live = self.used().map(|key| &key.found).filter(|found| found.is_live);
        live.any(|found| !found.is_live_at(run_ms) || found.has_expired_field(run_ms))
    }

    fn agrees(&self, index: usize, found: &Found) -> bool {
        let Some(Key { found: seen, origin, .. }) = self.all.get(index) else { return true };
        let now_ms = self.now_ms.unwrap_or(0);
        let is_live = found.is_live_at(now_ms);
        match origin {
            Origin::Unread => true,
            // A repair may write a locked value again (R20), which changes only its version.
            Origin::Fetched if self.has_locks => seen.is_live == found.is_live,
            Origin::Fetched => seen.is_same(found) || mutant!("pages read without a second look"),
            Origin::Guessed if seen.is_live_at(now_ms) != is_live => {
                mutant!("a guess that is not validated")
            }
            Origin::Guessed if !is_live && !self.has_exact_versions => true,
            // Compare versions, because equal bytes are not enough: a page may change while its
            // head stays the same.
            Origin::Guessed => {
                seen.version == found.version
                    || seen.value == found.value && mutant!("a guess validated by its bytes")
            }
        }
    }
}
