//! What each database takes in a slot, with the pages of its collections (R93).
//!
//! A page's name tells its collection, and only the value of the collection's anchor tells the key.
//! The keydir reads no file, so it lists new anchors, and the store reports their owners. Pages count
//! from then until their owner is deleted, although a sweep removes them later.
//!
//! A table has a ledger only from when somebody asks for one, so other servers pay nothing.

use std::hash::BuildHasher as _;

use foldhash::HashMap;
use foldhash::quality::FixedState;

use super::counts::id_in;
use super::{ENTRY_LEN, INDEX_ENTRY_LEN, Table};
use crate::keydir::entry::Entry;
use crate::reserved::{PREFIX, Space};

/// Bytes of memory for a collection in both maps.
const COLLECTION_LEN: usize = 128;

/// What the values of a database take.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The keys that have a value. One that has expired counts until it is removed.
    pub key_count: u64,
    /// Those with a time to live.
    pub expiring_count: u64,
    /// The bytes of their records and pages.
    pub len: u64,
    /// The bytes of memory for both.
    pub memory_len: u64,
}

impl Usage {
    fn of(entry: &Entry, key: &[u8]) -> Self {
        Self {
            key_count: entry.is_users().into(),
            expiring_count: (entry.is_users() && entry.has_expiry).into(),
            len: entry.live_len(),
            memory_len: (ENTRY_LEN + INDEX_ENTRY_LEN + key.len()) as u64,
        }
    }

    pub(in crate::keydir) fn add(&mut self, other: Self) {
        self.key_count += other.key_count;
        self.expiring_count += other.expiring_count;
        self.len += other.len;
        self.memory_len += other.memory_len;
    }

    pub(in crate::keydir) fn subtract(&mut self, other: Self) {
        self.key_count -= other.key_count;
        self.expiring_count -= other.expiring_count;
        self.len -= other.len;
        self.memory_len -= other.memory_len;
    }
}

/// The key of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Owner {
    database: u8,
    hash: u64,
}

impl Owner {
    fn of(key: &[u8]) -> Option<Self> {
        let Space::Database(database) = Space::of(key) else { return None };
        Some(Self { database, hash: FixedState::default().hash_one(key) })
    }
}

/// The pages and the anchor of one id.
#[derive(Debug, Default)]
struct Collection {
    usage: Usage,
    owner: Option<Owner>,
}

/// The usage of a slot's databases.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    databases: Vec<Usage>,
    collections: HashMap<u128, Collection>,
    /// The newest collection of each owner, by the owner's hash.
    ids: HashMap<u64, u128>,
    /// The ids whose anchors were written since the store last asked.
    new_anchors: Vec<u128>,
}

fn id_of(entry: &Entry, key: &[u8]) -> Option<u128> {
    match entry.space {
        Space::Page => key.get(PREFIX.len() + 1..)?.first_chunk().copied().map(u128::from_be_bytes),
        Space::Anchor => Some(id_in(key)),
        Space::Database(_) | Space::Internal => None,
    }
}

impl Ledger {
    fn database(&mut self, number: u8) -> &mut Usage {
        let index = usize::from(number);
        if self.databases.len() <= index {
            self.databases.resize(index + 1, Usage::default());
        }
        self.databases.get_mut(index).unwrap_or_else(|| unreachable!("it was just added"))
    }

    pub(super) fn add(&mut self, entry: &Entry, key: &[u8]) {
        if entry.is_tombstone {
            return self.disown(key);
        }
        let usage = Usage::of(entry, key);
        if let Space::Database(number) = entry.space {
            return self.database(number).add(usage);
        }
        let Some(id) = id_of(entry, key) else { return };
        if entry.space == Space::Anchor {
            self.new_anchors.push(id);
        }
        let collection = self.collections.entry(id).or_default();
        collection.usage.add(usage);
        if let Some(owner) = collection.owner {
            self.database(owner.database).add(usage);
        }
    }

    pub(super) fn remove(&mut self, entry: &Entry, key: &[u8]) {
        if entry.is_tombstone {
            return;
        }
        let usage = Usage::of(entry, key);
        if let Space::Database(number) = entry.space {
            return self.database(number).subtract(usage);
        }
        let Some(id) = id_of(entry, key) else { return };
        let Some(collection) = self.collections.get_mut(&id) else { return };
        collection.usage.subtract(usage);
        let is_empty = collection.usage.len == 0;
        if let Some(owner) = collection.owner {
            self.database(owner.database).subtract(usage);
        }
        if is_empty {
            self.set_owner(id, None);
            self.collections.remove(&id);
        }
    }

    /// Stops counting the pages of a key that is deleted.
    pub(super) fn disown(&mut self, key: &[u8]) {
        if let Some(id) = self.collection_of(key) {
            self.set_owner(id, None);
        }
    }

    fn collection_of(&self, key: &[u8]) -> Option<u128> {
        if self.ids.is_empty() {
            return None;
        }
        self.ids.get(&Owner::of(key)?.hash).copied()
    }

    fn set_owner(&mut self, id: u128, owner: Option<Owner>) {
        let Some(collection) = self.collections.get_mut(&id) else { return };
        let usage = collection.usage;
        if let Some(old) = std::mem::replace(&mut collection.owner, owner) {
            self.database(old.database).subtract(usage);
            if self.ids.get(&old.hash) == Some(&id) {
                self.ids.remove(&old.hash);
            }
        }
        if let Some(new) = owner {
            self.database(new.database).add(usage);
            self.ids.insert(new.hash, id);
        }
    }

    /// Returns the bytes of a key's pages.
    pub(super) fn pages_len(&self, key: &[u8]) -> u64 {
        let collection = self.collection_of(key).and_then(|id| self.collections.get(&id));
        collection.map_or(0, |collection| collection.usage.len)
    }

    pub(super) fn memory_len(&self) -> usize {
        self.collections.len() * COLLECTION_LEN
    }
}

impl Table {
    /// Keeps a ledger from now on, and returns the ids whose owners it must be told.
    pub(crate) fn open_ledger(&mut self) -> Vec<u128> {
        if self.ledger.is_none() {
            let mut ledger = Box::<Ledger>::default();
            for (_, placed) in self.entries() {
                ledger.add(&placed.entry, placed.key);
            }
            self.ledger = Some(ledger);
        }
        self.ledger.as_mut().map(|it| std::mem::take(&mut it.new_anchors)).unwrap_or_default()
    }

    pub(crate) fn close_ledger(&mut self) {
        self.ledger = None;
    }

    /// Counts the pages of an id for the key in its anchor.
    pub(crate) fn note_owner(&mut self, id: u128, owner: &[u8]) {
        if let Some(ledger) = &mut self.ledger {
            ledger.set_owner(id, Owner::of(owner));
        }
    }

    /// Returns what each database takes, if there is a ledger.
    pub(crate) fn usage(&self) -> &[Usage] {
        self.ledger.as_ref().map_or(&[], |ledger| &ledger.databases)
    }
}
