//! An index in memory: the documents of all of a server's slots, with one structure for each field.
//!
//! Each document has a small id, which is reused after the document is removed. Sets of these ids
//! are compressed bitmaps.
//!
//! | file | what it does |
//! |---|---|
//! | `terms`, `postings` | the tags or words of a field; the documents that have one of them |
//! | `numbers`, `vectors` | the values of a numeric or geo field; those of a vector field |
//! | `column` | a value for each document |
//! | `matching` | finds the documents that meet a condition |
//! | `closeness` | `SLOP` and `INORDER` |
//! | `scoring` | the counts that scores need, and the default scorer |
//! | `tree_scoring`, `norms` | the other scorers; the document norms that they divide by |
//! | `word_tables` | the query's words that each term matches, for closeness and scores |
//! | `ranking` | counts the matches that a user may see, and keeps the best |
//! | `tallies` | groups the matches for an aggregation |
//!
//! **Owns** these structures, and the count of their memory.
//!
//! **May call** `document`, `content`, `query/`, `request`, `part`, `schema`, `tally`,
//! `vector` and `grid`.

mod closeness;
mod column;
mod matching;
mod norms;
mod numbers;
mod postings;
mod ranking;
mod scoring;
mod tallies;
mod terms;
mod tree_scoring;
mod vectors;
mod word_tables;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use record_names::Placement;
use roaring::RoaringBitmap;

use crate::document::{Document, Entry, FieldEntry, Misfit, Values};
use crate::error::shown;
use crate::part::Summary;
use crate::query::Mark;
use crate::schema::{Kind, Schema};
use column::Column;
use numbers::Numbers;
use postings::Postings;
pub(crate) use ranking::Found;
pub use ranking::{Scope, Search, View};
use terms::Terms;
use vectors::Vectors;

/// The number of a document in its index.
type DocumentId = u32;

/// What the allocator adds to each allocation, on average.
const ALLOCATION_LEN: usize = 16;

/// The memory that an item of 16 bytes takes in a B-tree, whose nodes are partly empty.
const TREE_ITEM_LEN: usize = 32;

/// Stands for a time that never comes.
const NEVER_MS: u64 = u64::MAX;

/// Where a record is stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The record's slot.
    pub slot: u16,
    /// The record's [stored name](record_names).
    pub name: Vec<u8>,
}

/// What the index knows of a document besides the values of its fields.
#[derive(Debug, Default)]
struct Row {
    name: Box<[u8]>,
    version: u64,
    expires_at_ms: u64,
    changes_at_ms: u64,
    word_count: u32,
    slot: u16,
    /// The offset of the key within the stored name.
    key_offset: u8,
}

/// The numbers of documents and words in one slot, including expired documents.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    document_count: u64,
    word_count: u64,
}

/// The data structure that indexes one field.
#[derive(Debug)]
enum FieldIndex {
    Terms(Box<Terms>),
    Numbers(Numbers),
    Vectors(Vectors),
}

/// An in-memory index of the documents on one server.
#[derive(Debug)]
pub(crate) struct Index {
    schema: Arc<Schema>,
    fields: Vec<FieldIndex>,
    /// The documents that lack a field or have an empty value in it, by the field's position.
    marked: BTreeMap<(usize, Mark), Postings>,
    /// For each field, the documents for which `RETURN` gives something other than the first value.
    irregular: Vec<RoaringBitmap>,
    rows: Column<Row>,
    ids: HashTable<DocumentId>,
    hasher: RandomState,
    free_ids: Vec<DocumentId>,
    /// The documents whose values are in `fields`. Each other row is free, or is in `misfits`: its
    /// document is left out because a value does not fit its field.
    all: RoaringBitmap,
    misfits: BTreeMap<DocumentId, Misfit>,
    /// The documents that expire, and those with an expiring field, ordered by expiry time.
    expiring: BTreeSet<(u64, DocumentId)>,
    changing: BTreeSet<(u64, DocumentId)>,
    totals: BTreeMap<u16, Totals>,
    names_len: usize,
    /// The number of rows whose stored name is a pinned database's (R106).
    pinned_count: usize,
}

/// Returns whether a stored name belongs to a pinned database.
fn is_pinned(name: &[u8]) -> bool {
    matches!(record_names::database_and_placement(name), Some((_, Placement::Pinned)))
}

impl Row {
    fn key(&self) -> &[u8] {
        self.name.get(self.key_offset.into()..).unwrap_or_default()
    }

    fn place(&self) -> Place {
        Place { slot: self.slot, name: self.name.to_vec() }
    }
}

impl Index {
    pub(crate) fn new(schema: &Arc<Schema>) -> Self {
        let mut index = Self {
            schema: Arc::clone(schema),
            fields: Vec::new(),
            marked: BTreeMap::new(),
            irregular: Vec::new(),
            rows: Column::default(),
            ids: HashTable::new(),
            hasher: RandomState::default(),
            free_ids: Vec::new(),
            all: RoaringBitmap::new(),
            misfits: BTreeMap::new(),
            expiring: BTreeSet::new(),
            changing: BTreeSet::new(),
            totals: BTreeMap::new(),
            names_len: 0,
            pinned_count: 0,
        };
        index.extend(schema);
        index
    }

    /// Switches to a schema that appends fields to the current ones. No document has values in the
    /// new fields yet.
    pub(crate) fn extend(&mut self, schema: &Arc<Schema>) {
        let added = schema.fields.iter().skip(self.fields.len());
        self.fields.extend(added.map(|field| match &field.kind {
            Kind::Text { is_stemmed: true, .. } => {
                FieldIndex::Terms(Box::new(Terms::with_stems(schema.stemmer())))
            }
            Kind::Text { .. } | Kind::Tag { .. } => FieldIndex::Terms(Box::default()),
            Kind::Numeric | Kind::Geo => FieldIndex::Numbers(Numbers::default()),
            Kind::Vector(kind) => FieldIndex::Vectors(Vectors::new(kind)),
        }));
        self.irregular.resize_with(self.fields.len(), RoaringBitmap::new);
        self.schema = Arc::clone(schema);
    }

    pub(crate) fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Returns whether all stored names in the index have this placement.
    pub(crate) fn has_only(&self, placement: Placement) -> bool {
        self.pinned_count == if placement == Placement::Pinned { self.ids.len() } else { 0 }
    }

    fn row(&self, id: DocumentId) -> &Row {
        self.rows.get(id).unwrap_or_else(|| unreachable!("each document has a row"))
    }

    /// Adds or replaces a document. `entry` holds its values.
    pub(crate) fn put(&mut self, place: &Place, document: &Document, entry: Entry) {
        self.remove(place);
        let id = self.free_ids.pop().unwrap_or_else(|| self.rows.next_id());
        let key_offset = place.name.len() - record_names::key_of(&place.name).len();
        let mut row = Row {
            name: place.name.as_slice().into(),
            version: document.version,
            expires_at_ms: document.expires_at_ms.unwrap_or(NEVER_MS),
            changes_at_ms: document.changes_at_ms.unwrap_or(NEVER_MS),
            word_count: 0,
            slot: place.slot,
            key_offset: key_offset.try_into().unwrap_or(0),
        };
        match entry {
            Ok(values) => {
                row.word_count = self.insert_values(id, values);
                self.all.insert(id);
                let totals = self.totals.entry(place.slot).or_default();
                totals.document_count += 1;
                totals.word_count += u64::from(row.word_count);
            }
            Err(misfit) => _ = self.misfits.insert(id, misfit),
        }
        self.expiring.extend(document.expires_at_ms.map(|at_ms| (at_ms, id)));
        self.changing.extend(document.changes_at_ms.map(|at_ms| (at_ms, id)));
        self.names_len += row.name.len() + ALLOCATION_LEN;
        self.pinned_count += usize::from(is_pinned(&row.name));
        self.rows.set(id, row);

        let Self { ids, rows, hasher, .. } = self;
        let hash_of = |id: &DocumentId| rows.get(*id).map_or(0, |it| hasher.hash_one(&*it.name));
        ids.insert_unique(hash_of(&id), id, hash_of);
    }

    /// Puts a document's values into the fields, and returns the number of its words.
    fn insert_values(&mut self, id: DocumentId, entries: Vec<FieldEntry>) -> u32 {
        let mut word_count = 0;
        for (position, (field, entry)) in self.fields.iter_mut().zip(entries).enumerate() {
            let FieldEntry { values, mark, is_irregular } = entry;
            if is_irregular && let Some(documents) = self.irregular.get_mut(position) {
                documents.insert(id);
            }
            if let Some(mark) = mark {
                self.marked.entry((position, mark)).or_default().insert(id);
            }
            match (field, values) {
                (FieldIndex::Terms(terms), Values::Tags(tags, sort_text)) => {
                    terms.insert(id, &tags, sort_text);
                }
                (FieldIndex::Terms(terms), Values::Text(words, sort_text)) => {
                    word_count += words.iter().filter(|word| !word.is_empty()).count();
                    terms.insert(id, &words, sort_text);
                }
                (FieldIndex::Numbers(numbers), Values::Numbers(own)) => numbers.insert(id, &own),
                (FieldIndex::Vectors(vectors), Values::Vectors(own)) => vectors.insert(id, &own),
                _ => unreachable!("the values follow the schema"),
            }
        }
        word_count.try_into().unwrap_or(u32::MAX)
    }

    /// Removes a document, if the index has it.
    pub(crate) fn remove(&mut self, place: &Place) {
        let Self { ids, rows, hasher, .. } = self;
        let is_at_place = |id: &DocumentId| {
            rows.get(*id).is_some_and(|row| row.slot == place.slot && *row.name == place.name)
        };
        let Ok(found) = ids.find_entry(hasher.hash_one(&*place.name), is_at_place) else { return };
        let (id, _) = found.remove();
        let row = self.rows.take(id);
        self.free_ids.push(id);
        self.names_len -= row.name.len() + ALLOCATION_LEN;
        self.pinned_count -= usize::from(is_pinned(&row.name));
        self.expiring.remove(&(row.expires_at_ms, id));
        self.changing.remove(&(row.changes_at_ms, id));
        if self.misfits.remove(&id).is_some() {
            return;
        }
        self.all.remove(id);
        let totals = self.totals.entry(place.slot).or_default();
        totals.document_count -= 1;
        totals.word_count -= u64::from(row.word_count);
        self.marked.values_mut().for_each(|documents| documents.remove(id));
        self.irregular.iter_mut().for_each(|documents| _ = documents.remove(id));
        for field in &mut self.fields {
            match field {
                FieldIndex::Terms(terms) => terms.remove(id),
                FieldIndex::Numbers(numbers) => numbers.remove(id),
                FieldIndex::Vectors(vectors) => vectors.remove(id),
            }
        }
    }

    /// Returns the documents of some slots.
    pub(crate) fn places_in(&self, slots: &BTreeSet<u16>) -> impl Iterator<Item = Place> {
        let ids = self.all.iter().chain(self.misfits.keys().copied());
        ids.map(|id| self.row(id)).filter(|row| slots.contains(&row.slot)).map(Row::place)
    }

    /// Returns the documents that have expired by this time.
    pub(crate) fn expired_by(&self, at_ms: u64) -> impl Iterator<Item = Place> {
        self.expiring.range(..=(at_ms, DocumentId::MAX)).map(|(_, id)| self.row(*id).place())
    }

    /// Returns the documents with a field that has expired by this time.
    pub(crate) fn changed_by(&self, at_ms: u64) -> impl Iterator<Item = Place> {
        self.changing.range(..=(at_ms, DocumentId::MAX)).map(|(_, id)| self.row(*id).place())
    }

    /// Counts the documents that are visible in `view`, and those that are left out of the index.
    pub(crate) fn summary(&self, view: &View<'_>) -> Summary {
        let misfits = || self.misfits.iter().filter(|(id, _)| view.has(self.row(**id)));
        let describe = |(id, misfit): (&DocumentId, &Misfit)| {
            let name = shown(&self.schema.fields.get(misfit.field)?.name);
            Some((self.row(*id).key().to_vec(), format!("{name} needs {}", misfit.needed)))
        };
        Summary {
            document_count: self.totals_in(view).document_count,
            failure_count: misfits().count() as u64,
            failure: misfits().next().and_then(describe),
            ..Summary::default()
        }
    }

    /// Returns the numbers of documents and words that are visible in `view`.
    fn totals_in(&self, view: &View<'_>) -> Totals {
        let mut sum = Totals::default();
        if view.has_key.is_some() {
            for row in self.all.iter().map(|id| self.row(id)).filter(|row| view.has(row)) {
                sum.document_count += 1;
                sum.word_count += u64::from(row.word_count);
            }
            return sum;
        }
        for (_, totals) in self.totals.iter().filter(|(slot, _)| (view.has_slot)(**slot)) {
            sum.document_count += totals.document_count;
            sum.word_count += totals.word_count;
        }
        for (_, id) in self.expiring.range(..=(view.now_ms, DocumentId::MAX)) {
            let row = self.row(*id);
            if self.all.contains(*id) && (view.has_slot)(row.slot) {
                sum.document_count -= 1;
                sum.word_count -= u64::from(row.word_count);
            }
        }
        sum
    }

    /// Returns about how many bytes of memory the index holds.
    pub(crate) fn memory_len(&self) -> usize {
        let field_len = |field: &FieldIndex| match field {
            FieldIndex::Terms(terms) => terms.memory_len(),
            FieldIndex::Numbers(numbers) => numbers.memory_len(),
            FieldIndex::Vectors(vectors) => vectors.memory_len(),
        };
        let item_count =
            self.expiring.len() + self.changing.len() + self.totals.len() + 2 * self.misfits.len();
        self.fields.iter().map(field_len).sum::<usize>()
            + self.marked.values().map(|it| 2 * TREE_ITEM_LEN + it.heap_len()).sum::<usize>()
            + self.irregular.iter().map(RoaringBitmap::serialized_size).sum::<usize>()
            + self.rows.memory_len()
            + self.ids.allocation_size()
            + self.free_ids.capacity() * size_of::<DocumentId>()
            + self.names_len
            + item_count * TREE_ITEM_LEN
    }
}
