//! The terms (tags or words) of one field. A dictionary maps each term to its documents, and each
//! document has a *sequence*: the ids of its terms, in order.
//!
//! The sequence is used to match phrases, to count the frequencies of BM25, and to remove a
//! document whose old value is gone. Prefixes, suffixes, infixes and fuzzy words are found by a
//! pass over the dictionary.

use std::fmt;
use std::hash::BuildHasher;

use foldhash::HashMap;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use roaring::RoaringBitmap;
use rust_stemmers::Stemmer;
use smallvec::SmallVec;

use super::column::Column;
use super::postings::Postings;
use super::{ALLOCATION_LEN, DocumentId};
use crate::query::{Fit, Pattern};
use crate::words::{Words, are_alike, stem_of};

/// The number of a term in its field.
pub(super) type TermId = u32;

/// A pseudo-term that separates the values of an array in a sequence.
pub(super) const GAP: TermId = TermId::MAX;

/// The minimum length for stemming. As in Redis, a shorter word in a document is not indexed under
/// its stem.
const STEMMED_LEN_MIN: usize = 4;

/// The estimated bytes of memory for one stem, including its hash table entry.
const STEM_LEN: usize = 96;

#[derive(Debug, Default)]
struct Term {
    /// The term's text, or empty if the id is free. Most terms need no allocation, which also saves
    /// a cache miss.
    text: SmallVec<u8, 16>,
    postings: Postings,
}

/// Maps each stem to the terms that have this stem and differ from it.
struct Stems {
    stemmer: Stemmer,
    terms: HashMap<Box<[u8]>, SmallVec<TermId, 2>>,
}

/// The terms of one field.
#[derive(Debug, Default)]
pub(super) struct Terms {
    terms: Column<Term>,
    ids: HashTable<TermId>,
    hasher: RandomState,
    free_ids: Vec<TermId>,
    stems: Option<Stems>,
    sequences: Column<SmallVec<TermId, 2>>,
    sort_texts: Column<Option<Box<[u8]>>>,
    /// The bytes that terms, sequences and texts point to.
    heap_len: usize,
}

impl fmt::Debug for Stems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Stems")
    }
}

impl Stems {
    fn of(&self, word: &[u8]) -> Option<Vec<u8>> {
        let stem = stem_of(word, &self.stemmer);
        (stem != word && word.len() >= STEMMED_LEN_MIN).then(|| stem.into_owned())
    }

    fn insert(&mut self, word: &[u8], id: TermId) {
        if let Some(stem) = self.of(word) {
            self.terms.entry(stem.into()).or_default().push(id);
        }
    }

    fn remove(&mut self, word: &[u8], id: TermId) {
        let stem = stem_of(word, &self.stemmer);
        let Some(ids) = self.terms.get_mut(&*stem) else { return };
        ids.retain(|other| *other != id);
        if ids.is_empty() {
            self.terms.remove(&*stem);
        }
    }
}

fn spilled_len<T, const N: usize>(items: &SmallVec<T, N>) -> usize {
    if items.spilled() { ALLOCATION_LEN + items.capacity() * size_of::<T>() } else { 0 }
}

impl Terms {
    pub(super) fn with_stems(stemmer: Stemmer) -> Self {
        Self { stems: Some(Stems { stemmer, terms: HashMap::default() }), ..Self::default() }
    }

    /// Returns the number of a term, if any document has it.
    pub(super) fn id_of(&self, text: &[u8]) -> Option<TermId> {
        let has_text = |id: &TermId| self.terms.get(*id).is_some_and(|term| *term.text == *text);
        self.ids.find(self.hasher.hash_one(text), has_text).copied()
    }

    fn add_term(&mut self, text: &[u8]) -> TermId {
        let id = self.free_ids.pop().unwrap_or_else(|| self.terms.next_id());
        let term = Term { text: text.into(), postings: Postings::default() };
        self.heap_len += spilled_len(&term.text);
        self.terms.set(id, term);
        if let Some(stems) = &mut self.stems {
            stems.insert(text, id);
        }
        let Self { ids, terms, hasher, .. } = self;
        let hash_of = |id: &TermId| terms.get(*id).map_or(0, |term| hasher.hash_one(&*term.text));
        ids.insert_unique(hash_of(&id), id, hash_of);
        id
    }

    fn remove_term(&mut self, id: TermId) {
        let Term { text, postings } = self.terms.take(id);
        self.heap_len -= spilled_len(&text) + postings.heap_len();
        if let Ok(found) = self.ids.find_entry(self.hasher.hash_one(&*text), |other| *other == id) {
            found.remove();
        }
        if let Some(stems) = &mut self.stems {
            stems.remove(&text, id);
        }
        self.free_ids.push(id);
    }

    /// Changes the posting list of a term that is in use. Returns whether the list is now empty.
    fn edit(&mut self, id: TermId, change: impl FnOnce(&mut Postings)) -> bool {
        let Some(term) = self.terms.get_mut(id).filter(|term| !term.text.is_empty()) else {
            return false;
        };
        self.heap_len -= term.postings.heap_len();
        change(&mut term.postings);
        self.heap_len += term.postings.heap_len();
        term.postings.is_empty()
    }

    pub(super) fn insert(&mut self, document: DocumentId, words: &Words, sorted: Option<Vec<u8>>) {
        let mut sequence = SmallVec::with_capacity(words.iter().len());
        for word in words.iter() {
            let id = match self.id_of(word) {
                Some(id) => id,
                None if word.is_empty() => GAP,
                None => self.add_term(word),
            };
            sequence.push(id);
        }
        // Update the postings in a separate loop, so that their cache misses overlap.
        for id in &sequence {
            self.edit(*id, |postings| postings.insert(document));
        }
        if !sequence.is_empty() {
            self.heap_len += spilled_len(&sequence);
            self.sequences.set(document, sequence);
        }
        if let Some(text) = sorted {
            self.heap_len += ALLOCATION_LEN + text.len();
            self.sort_texts.set(document, Some(text.into()));
        }
    }

    pub(super) fn remove(&mut self, document: DocumentId) {
        let sequence = self.sequences.take(document);
        self.heap_len -= spilled_len(&sequence);
        for id in sequence {
            if self.edit(id, |postings| postings.remove(document)) {
                self.remove_term(id);
            }
        }
        if let Some(text) = self.sort_texts.take(document) {
            self.heap_len -= ALLOCATION_LEN + text.len();
        }
    }

    /// Returns the terms that match a pattern, each once.
    pub(super) fn fitting(&self, pattern: &Pattern) -> Vec<TermId> {
        let text = &*pattern.text;
        match pattern.fit {
            Fit::Whole => {
                let mut ids = Vec::from_iter(self.id_of(text));
                if let Some(stem) = &pattern.stem {
                    ids.extend(self.id_of(stem));
                    ids.extend(self.stems.iter().filter_map(|it| it.terms.get(&**stem)).flatten());
                    ids.sort_unstable();
                    ids.dedup();
                }
                ids
            }
            Fit::Stem => {
                self.stems.iter().filter_map(|it| it.terms.get(text)).flatten().copied().collect()
            }
            Fit::Prefix => self.passing(|term| term.starts_with(text)),
            Fit::Suffix => self.passing(|term| term.ends_with(text)),
            Fit::Infix => self.passing(|term| memchr::memmem::find(term, text).is_some()),
            Fit::Fuzzy(edit_count) => {
                let text = String::from_utf8_lossy(text);
                let is_alike = |term: &str| are_alike(term, &text, edit_count);
                self.passing(|term| !term.is_empty() && str::from_utf8(term).is_ok_and(is_alike))
            }
        }
    }

    fn passing(&self, test: impl Fn(&[u8]) -> bool) -> Vec<TermId> {
        self.terms.iter().filter(|(_, term)| test(&term.text)).map(|(id, _)| id).collect()
    }

    /// Returns the candidates that have any of these terms.
    pub(super) fn having(&self, ids: &[TermId], candidates: &RoaringBitmap) -> RoaringBitmap {
        let sets = ids.iter().filter_map(|id| self.terms.get(*id)).map(|term| &term.postings);
        Postings::union_within(sets, candidates)
    }

    /// Returns the terms of a document in their order.
    pub(super) fn sequence(&self, document: DocumentId) -> &[TermId] {
        self.sequences.get(document).map_or(&[], |sequence| sequence)
    }

    /// Returns the text by which a document is sorted. None is stored if the document sorts by its
    /// first tag, which `first_term` returns.
    pub(super) fn sort_text(&self, document: DocumentId) -> Option<&[u8]> {
        self.sort_texts.get(document)?.as_deref()
    }

    /// Returns a document's first tag.
    pub(super) fn first_term(&self, document: DocumentId) -> Option<&[u8]> {
        self.text(*self.sequence(document).first()?)
    }

    /// Returns a term's text. A gap has none.
    pub(super) fn text(&self, id: TermId) -> Option<&[u8]> {
        Some(&self.terms.get(id)?.text)
    }

    /// Returns the stem by which a word is found, if that differs from the word.
    pub(super) fn stem(&self, word: &[u8]) -> Option<Vec<u8>> {
        self.stems.as_ref()?.of(word)
    }

    pub(super) fn memory_len(&self) -> usize {
        self.terms.memory_len()
            + self.ids.allocation_size()
            + self.free_ids.capacity() * size_of::<TermId>()
            + self.stems.as_ref().map_or(0, |stems| stems.terms.len() * STEM_LEN)
            + self.sequences.memory_len()
            + self.sort_texts.memory_len()
            + self.heap_len
    }
}
