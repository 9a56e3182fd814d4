//! Holds back changes while a slow search holds the index's lock (R176).
//!
//! The deferred changes form a second, small index. Other searches hide the changed keys in the
//! main index, and search both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use record_names::Placement;

use crate::document::Document;
use crate::error::Result;
use crate::index::{Found, Index, Place, Scope, Search, View};
use crate::part::Summary;
use crate::schema::Schema;

/// The most deferred changes. Their index is rebuilt after each change, which takes a few
/// milliseconds.
const COUNT_MAX: usize = 1024;

/// The memory limit of the deferred documents, including their parsed forms.
const LEN_MAX: usize = 8 << 20;

/// A record's new document, or `None` if it has none.
pub(super) type Change<'a> = (&'a Place, Option<&'a Document>);

/// The changes that the main index lacks.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    documents: BTreeMap<Place, Option<Document>>,
    /// The memory of the documents. Replaced documents still count.
    len: usize,
    /// The index of the changes. It is `None` after each change, until a search needs it.
    supplement: Option<Arc<Supplement>>,
}

/// An index of a snapshot of the deferred changes.
#[derive(Debug)]
pub(super) struct Supplement {
    index: Index,
    keys: BTreeSet<Vec<u8>>,
}

impl Deferred {
    /// Returns whether the names in `main`, in the deferred changes and in `changes` all have the
    /// same placement.
    fn have_one_placement(&self, main: &Index, changes: &[Change<'_>]) -> bool {
        // Check only one of the deferred changes, because all have the same placement.
        let places = self.documents.keys().take(1).chain(changes.iter().map(|(place, _)| *place));
        let placements =
            places.filter_map(|it| record_names::database_and_placement(&it.name)).map(|it| it.1);
        let is_only = |placement| {
            main.has_only(placement) && placements.clone().all(|other| other == placement)
        };
        [Placement::Spread, Placement::Pinned].into_iter().any(is_only)
    }

    /// Defers all of these changes to `main`, or none if they do not fit. Returns whether it
    /// deferred them.
    pub(super) fn try_add(&mut self, main: &Index, changes: &[Change<'_>]) -> bool {
        let len_of = |(place, document): &Change<'_>| {
            place.name.len() + document.map_or(0, |it| it.memory_len() + it.parsed_len())
        };
        let len = self.len + changes.iter().map(len_of).sum::<usize>();
        let fits = len <= LEN_MAX && self.documents.len() + changes.len() <= COUNT_MAX;
        // Refuse to defer if placements are mixed: documents are hidden by key, which would also
        // hide the same key in the other placement (R106).
        if !fits || !self.have_one_placement(main, changes) {
            return false;
        }
        self.documents.extend(changes.iter().map(|(place, it)| ((*place).clone(), it.cloned())));
        self.len = len;
        self.supplement = None;
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }

    /// Removes and returns all changes.
    pub(super) fn take(&mut self) -> BTreeMap<Place, Option<Document>> {
        self.len = 0;
        self.supplement = None;
        std::mem::take(&mut self.documents)
    }

    /// Returns the documents that must be read again: those in `slots`, and those with a field that
    /// has expired by `now_ms`.
    pub(super) fn outdated(&self, slots: &BTreeSet<u16>, now_ms: u64) -> Vec<Place> {
        let has_changed = |it: &Document| it.changes_at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let outdated = self.documents.iter().filter(|(place, document)| {
            slots.contains(&place.slot) || document.as_ref().is_some_and(has_changed)
        });
        outdated.map(|(place, _)| place.clone()).collect()
    }

    /// Returns the index of the changes, if there are any.
    pub(super) fn supplement(&mut self, schema: &Arc<Schema>) -> Option<Arc<Supplement>> {
        if self.supplement.is_none() && !self.is_empty() {
            let mut index = Index::new(schema);
            for (place, document) in &self.documents {
                document.iter().for_each(|it| index.put(place, it, it.entry(schema)));
            }
            let keys =
                self.documents.keys().map(|it| record_names::key_of(&it.name).to_vec()).collect();
            self.supplement = Some(Arc::new(Supplement { index, keys }));
        }
        self.supplement.clone()
    }
}

impl Supplement {
    /// Calls `look` with a view that hides the changed keys.
    fn hiding<T>(&self, view: &View<'_>, look: impl FnOnce(View<'_>) -> T) -> T {
        let has_key =
            |key: &[u8]| !self.keys.contains(key) && view.has_key.is_none_or(|it| it(key));
        look(View { has_key: Some(&has_key), ..*view })
    }

    /// Searches `main` as if it had the changes. The result is a partial answer, whatever the scope
    /// is.
    pub(super) fn find(&self, main: &Index, search: &Search<'_>) -> Result<Found> {
        let find_in_both = |scope| -> Result<Found> {
            let search = Search { scope, ..*search };
            let mut found =
                self.hiding(&search.view, |view| main.find(&Search { view, ..search }))?;
            let mut own = self.index.find(&search)?;
            found.part.counts.add(&own.part.counts);
            found.part.total += own.part.total;
            found.part.hits.append(&mut own.part.hits);
            found.sources.append(&mut own.sources);
            found.groups.append(&mut own.groups);
            Ok(found)
        };
        let counts;
        let scope = match search.scope {
            Scope::Whole if search.request.needs_counts() => {
                counts = find_in_both(Scope::Partial(None))?.part.counts;
                Scope::Partial(Some(&counts))
            }
            Scope::Whole => Scope::Partial(None),
            partial => partial,
        };
        find_in_both(scope)
    }

    /// Describes `main` as if it had the changes.
    pub(super) fn summary(&self, main: &Index, view: &View<'_>) -> Summary {
        let mut summary = self.hiding(view, |view| main.summary(&view));
        summary.add(self.index.summary(view));
        summary
    }
}

#[cfg(test)]
mod tests {
    use record_names::Pinned;

    use super::*;
    use crate::document::Body;

    #[test]
    fn changes_are_deferred_again_once_the_keys_of_the_old_placement_are_gone_r176() {
        let schema = &Arc::new(Schema::parse(&[b"SCHEMA", b"a", b"TAG"]).unwrap());
        let body = Body::Hash(Vec::new());
        let document = &Document { version: 1, expires_at_ms: None, changes_at_ms: None, body };
        let [spread, pinned] = &[Pinned::default(), Pinned::from_iter([1])]
            .map(|placements| Place { slot: 0, name: placements.name(1, b"key").to_vec() });
        let main = &mut Index::new(schema);
        main.put(spread, document, document.entry(schema));
        let mut deferred = Deferred::default();
        assert!(!deferred.try_add(main, &[(pinned, Some(document))]));
        main.put(pinned, document, document.entry(schema));
        assert!(!deferred.try_add(main, &[(pinned, None)]));
        main.remove(spread);
        assert!(!deferred.try_add(main, &[(spread, None)]));
        assert!(deferred.try_add(main, &[(pinned, None)]));
    }
}
