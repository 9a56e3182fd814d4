//! The ledger: the bytes and keys that each database uses in a slot, including the live pages of
//! its collections. Eviction is based on these numbers (R93).
//!
//! A page's name has the id of its collection, but not the collection's key, the *owner*. Each
//! collection has one *anchor* record, whose value names the owner. Only the owner's value, the
//! *head*, shows whether the pages are still in use. The keydir never reads values, so the ledger
//! lists the anchors and owners that have changed. The store reads their values, and reports back:
//!
//! ```text
//! a new anchor ─▶ note_owner ─▶ a changed owner ─▶ note_head ─▶ the head's pages are counted
//!                 a write of the owner, or of a page ─▲
//! ```
//!
//! A table gets its ledger on first use, so a server that measures nothing pays nothing.

use std::hash::BuildHasher as _;

use foldhash::HashMap;
use foldhash::quality::FixedState;

use super::editor::id_in;
use super::usage::Usage;
use super::{ScanHash, Table};
use crate::keydir::by_database::ByDatabase;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::{PREFIX, Space};

/// Estimated bytes of memory for one collection and its owner, with a key of typical length.
const COLLECTION_LEN: usize = 256;

/// The fields of a collection's head that the ledger needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadSummary {
    /// The id of the collection's pages.
    pub id: u128,
    /// The number of live pages. Any further pages with this id are garbage, which a later sweep
    /// deletes.
    pub page_count: u64,
    /// Whether the key is a hash with expiring fields and no expiry time of its own. Its record may
    /// have an expiry, but the key does not count as expiring.
    pub has_only_field_deadlines: bool,
}

/// The usage of all records with one collection id: the pages and the anchor.
#[derive(Debug, Default)]
struct Collection {
    usage: Usage,
    record_count: u64,
    /// The hash of the owner's key, once the store has read it from the anchor.
    owner: Option<u64>,
}

/// A key that owns pages, according to at least one anchor.
#[derive(Debug)]
struct Owner {
    key: Box<[u8]>,
    database: u8,
    /// The number of anchors that name this key. There can be several, because a replaced
    /// collection keeps its anchor until the sweep.
    anchor_count: u32,
    /// The usage of the key's live pages, as it is counted in its database's total.
    pages: Usage,
    has_only_field_deadlines: bool,
    /// Whether this owner is listed in `changed_owners`.
    has_changed: bool,
}

/// The usage of a slot's databases.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    databases: ByDatabase<Usage>,
    collections: HashMap<u128, Collection>,
    /// The owners, by the hashes of their keys.
    owners: HashMap<u64, Owner>,
    /// The ids whose anchors were written since the last `take_new_anchors`.
    new_anchors: Vec<u128>,
    /// The owners whose heads or pages were written since the last `take_changed_owners`.
    changed_owners: Vec<u64>,
    /// The table's highest lsn at the last `take_new_anchors`. Later records are not measured yet.
    measured_upto: Lsn,
}

fn id_of(entry: &Entry, key: &[u8]) -> Option<u128> {
    match entry.space {
        Space::Page => key.get(PREFIX.len() + 1..)?.first_chunk().copied().map(u128::from_be_bytes),
        Space::Anchor => Some(id_in(key)),
        Space::Database(_) | Space::Internal => None,
    }
}

fn hash_of(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

impl Ledger {
    fn database(&mut self, number: u8) -> &mut Usage {
        self.databases.get_mut(number)
    }

    fn owner(&self, key: &[u8]) -> Option<&Owner> {
        if self.owners.is_empty() { None } else { self.owners.get(&hash_of(key)) }
    }

    fn expires(&self, entry: &Entry, key: &[u8]) -> bool {
        entry.has_expiry && self.owner(key).is_none_or(|owner| !owner.has_only_field_deadlines)
    }

    /// Returns the usage of a key's own record, without its pages.
    fn usage_of_key(&self, entry: &Entry, key: &[u8]) -> Usage {
        Usage::of(entry, key).expiring_if(self.expires(entry, key))
    }

    pub(super) fn add(&mut self, entry: &Entry, key: &[u8]) {
        if entry.is_tombstone {
            return self.disown(key);
        }
        if let Space::Database(number) = entry.space {
            let usage = self.usage_of_key(entry, key);
            self.database(number).add(usage);
            if !self.owners.is_empty() {
                self.note_change(hash_of(key));
            }
            return;
        }
        let Some(id) = id_of(entry, key) else { return };
        if entry.space == Space::Anchor {
            self.new_anchors.push(id);
        }
        let collection = self.collections.entry(id).or_default();
        collection.usage.add(Usage::of(entry, key));
        collection.record_count += 1;
        if let Some(owner) = collection.owner {
            self.note_change(owner);
        }
    }

    pub(super) fn remove(&mut self, entry: &Entry, key: &[u8]) {
        if entry.is_tombstone {
            return;
        }
        if let Space::Database(number) = entry.space {
            let usage = self.usage_of_key(entry, key);
            return self.database(number).subtract(usage);
        }
        let Some(id) = id_of(entry, key) else { return };
        let Some(collection) = self.collections.get_mut(&id) else { return };
        collection.usage.subtract(Usage::of(entry, key));
        collection.record_count -= 1;
        let Collection { record_count, owner, .. } = *collection;
        if record_count == 0 {
            self.set_owner(id, None);
            self.collections.remove(&id);
        } else if let Some(owner) = owner {
            self.note_change(owner);
        }
    }

    /// Stops counting the pages of a key that is deleted.
    pub(super) fn disown(&mut self, key: &[u8]) {
        if !self.owners.is_empty() {
            self.count_pages(hash_of(key), Usage::default());
        }
    }

    fn note_change(&mut self, hash: u64) {
        if let Some(owner) = self.owners.get_mut(&hash)
            && !std::mem::replace(&mut owner.has_changed, true)
        {
            self.changed_owners.push(hash);
        }
    }

    /// Replaces the usage of an owner's pages, and updates its database's total.
    fn count_pages(&mut self, hash: u64, pages: Usage) {
        let Some(owner) = self.owners.get_mut(&hash) else { return };
        let old = std::mem::replace(&mut owner.pages, pages);
        let number = owner.database;
        self.database(number).subtract(old);
        self.database(number).add(pages);
    }

    fn set_owner(&mut self, id: u128, key: Option<&[u8]>) {
        let Some(collection) = self.collections.get_mut(&id) else { return };
        let old = collection.owner.take();
        // The anchor may name no owner: a detach record (R64) is such an anchor.
        if let Some(key) = key
            && let Space::Database(database) = Space::of(key)
        {
            let hash = hash_of(key);
            collection.owner = Some(hash);
            let new_owner = || Owner {
                key: key.into(),
                database,
                anchor_count: 0,
                pages: Usage::default(),
                has_only_field_deadlines: false,
                has_changed: false,
            };
            self.owners.entry(hash).or_insert_with(new_owner).anchor_count += 1;
            self.note_change(hash);
        }
        if let Some(hash) = old
            && let Some(owner) = self.owners.get_mut(&hash)
        {
            owner.anchor_count -= 1;
            self.note_change(hash);
        }
    }

    /// Recounts an owner's usage from its head. `entry` is `None` if the key is deleted.
    fn note_head(&mut self, key: &[u8], entry: Option<&Entry>, head: Option<HeadSummary>) {
        let hash = hash_of(key);
        let Some(owner) = self.owners.get(&hash) else { return };
        let (number, is_named) = (owner.database, owner.anchor_count > 0);
        let head = head.filter(|_| is_named && entry.is_some());

        // The head decides whether the key counts as expiring, so recount the key's own record.
        let usage_of_key = |it: &Self| entry.map(|entry| it.usage_of_key(entry, key));
        let old = usage_of_key(self).unwrap_or_default();
        if let Some(owner) = self.owners.get_mut(&hash) {
            owner.has_only_field_deadlines = head.is_some_and(|it| it.has_only_field_deadlines);
        }
        let new = usage_of_key(self).unwrap_or_default();
        self.database(number).subtract(old);
        self.database(number).add(new);

        // Count only the live pages and the anchor. Pages that await the sweep are assumed to have
        // the average size.
        let pages = head.and_then(|head| {
            let Collection { usage, record_count, .. } = self.collections.get(&head.id)?;
            Some(usage.share(head.page_count.saturating_add(1), *record_count))
        });
        self.count_pages(hash, pages.unwrap_or_default().expiring_if(new.expiring_count > 0));
        if !is_named {
            self.owners.remove(&hash);
        }
    }

    /// Returns whether a key is known to have a time to live. Returns `false` for a record that is
    /// not measured yet, because that may be the head of a hash whose expiry only comes from its
    /// fields.
    pub(super) fn is_known_to_expire(&self, entry: &Entry, key: &[u8]) -> bool {
        entry.lsn <= self.measured_upto && self.expires(entry, key)
    }

    /// Returns the bytes of a key's pages.
    pub(super) fn pages_len(&self, key: &[u8]) -> u64 {
        self.owner(key).map_or(0, |owner| owner.pages.len)
    }

    /// Returns the keys of all owners.
    pub(super) fn owner_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.owners.values().map(|owner| &*owner.key)
    }

    pub(super) fn memory_len(&self) -> usize {
        self.collections.len() * COLLECTION_LEN
    }
}

impl Table {
    /// Adds the part that contains `at` to the ledger, and creates the ledger if there is none.
    pub(crate) fn add_to_ledger(&mut self, at: ScanHash) {
        let ledger = self.sums.ledger.get_or_insert_default();
        let part = self.parts.at_mut(at);
        if !std::mem::replace(&mut part.progress.is_in_ledger, true) {
            for (_, placed) in part.stored() {
                ledger.add(&placed.entry, placed.key);
            }
        }
    }

    /// Takes the ids of new anchors. The caller reads each anchor, and calls `note_owner`.
    pub(crate) fn take_new_anchors(&mut self) -> Vec<u128> {
        let Some(ledger) = &mut self.sums.ledger else { return Vec::new() };
        ledger.measured_upto = self.highest;
        std::mem::take(&mut ledger.new_anchors)
    }

    pub(crate) fn close_ledger(&mut self) {
        self.sums.ledger = None;
        for part in self.parts.all_mut() {
            part.progress.is_in_ledger = false;
        }
    }

    /// Records the owner of a collection id, as read from its anchor.
    pub(crate) fn note_owner(&mut self, id: u128, owner: &[u8]) {
        if let Some(ledger) = &mut self.sums.ledger {
            ledger.set_owner(id, Some(owner));
        }
    }

    /// Takes the keys of changed owners. The caller reads each value, and calls `note_head`.
    pub(crate) fn take_changed_owners(&mut self) -> Vec<Box<[u8]>> {
        let Some(ledger) = &mut self.sums.ledger else { return Vec::new() };
        let key_of = |hash| {
            let owner = ledger.owners.get_mut(&hash)?;
            owner.has_changed = false;
            Some(owner.key.clone())
        };
        std::mem::take(&mut ledger.changed_owners).into_iter().filter_map(key_of).collect()
    }

    /// Recounts an owner's usage. `head` is `None` if its value is not the head of a collection.
    pub(crate) fn note_head(&mut self, hash: u64, key: &[u8], head: Option<HeadSummary>) {
        let entry = self.find(hash, key).filter(|entry| !entry.is_tombstone);
        if let Some(ledger) = &mut self.sums.ledger {
            ledger.note_head(key, entry.as_ref(), head);
        }
    }

    /// Returns the usage of each database in use. The result is empty if the table has no ledger.
    pub(crate) fn usage(&self) -> &[(u8, Usage)] {
        self.sums.ledger.as_ref().map_or(&[], |ledger| ledger.databases.as_slice())
    }
}
