//! Shares an index between searches and changes, so that a slow search blocks neither (R176).
//!
//! A change that waits for the index's lock makes all later searches wait too. So a change waits
//! only for quick searches, and is [deferred](super::deferred) while a slow one runs. If a search
//! turns out to be slow while a change is already waiting, the search yields once, and starts
//! again.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::deferred::{Change, Deferred};
use super::{Source, lock};
use crate::error::Result;
use crate::index::{Found, Index, Place, Search, View};
use crate::part::Summary;
use crate::schema::Schema;

/// An index, and its deferred changes. The locks are taken in the order of the fields.
#[derive(Debug)]
pub(super) struct SharedIndex {
    /// A change holds this lock while it waits for the index. `slow_count` rises only under this
    /// lock.
    gate: Mutex<()>,
    index: RwLock<Index>,
    /// The deferred changes. They are removed only under the index's write lock, so a search sees
    /// each exactly once.
    deferred: Mutex<Deferred>,
    slow_count: AtomicUsize,
}

/// A guard that counts a search as slow until it is dropped.
struct SlowSearch<'a>(&'a AtomicUsize);

impl Drop for SlowSearch<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl SharedIndex {
    pub(super) fn new(schema: &Arc<Schema>) -> Self {
        Self {
            gate: Mutex::default(),
            index: RwLock::new(Index::new(schema)),
            deferred: Mutex::default(),
            slow_count: AtomicUsize::new(0),
        }
    }

    /// Returns the index without the deferred changes.
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn schema(&self) -> Arc<Schema> {
        Arc::clone(self.read().schema())
    }

    /// Returns how many documents the index has, or `None` if that would block.
    pub(super) fn try_document_count(&self) -> Option<u64> {
        let all = View { has_slot: &|_| true, has_key: None, now_ms: 0 };
        let summary = self.try_summary(&all)?;
        Some(summary.document_count + summary.failure_count)
    }

    /// Describes the index without the deferred changes, or returns `None` if that would block.
    pub(super) fn try_summary(&self, view: &View<'_>) -> Option<Summary> {
        Some(self.index.try_read().ok()?.summary(view))
    }

    pub(super) fn has_slow_search(&self) -> bool {
        self.slow_count.load(Relaxed) > 0
    }

    pub(super) fn has_deferred(&self) -> bool {
        !lock(&self.deferred).is_empty()
    }

    /// Returns the documents that must be read again: those in `slots`, and those with a field that
    /// has expired by `now_ms`.
    pub(super) fn outdated(&self, slots: &BTreeSet<u16>, now_ms: u64) -> Vec<Place> {
        let index = self.read();
        let mut places = lock(&self.deferred).outdated(slots, now_ms);
        places.extend(index.changed_by(now_ms));
        if !slots.is_empty() {
            places.extend(index.places_in(slots));
        }
        places
    }

    pub(super) fn summary(&self, view: &View<'_>) -> Summary {
        let index = self.read();
        let supplement = lock(&self.deferred).supplement(index.schema());
        supplement.map_or_else(|| index.summary(view), |it| it.summary(&index, view))
    }

    /// Executes a search, without loading its hits' content. Even for the whole scope, the result
    /// may be a part that is not yet cut to the page.
    pub(super) fn find(&self, search: &Search<'_>, source: &dyn Source) -> Result<Found> {
        let slow = OnceCell::new();
        let must_give_way = Cell::new(false);
        let is_late = || {
            if slow.get().is_none() && source.is_slow() {
                match self.gate.try_lock() {
                    Ok(_gate) => _ = slow.get_or_init(|| self.count_slow()),
                    Err(_) => must_give_way.set(true),
                }
            }
            must_give_way.get() || (search.is_late)()
        };
        let found = self.find_once(&Search { is_late: &is_late, ..*search });
        if !must_give_way.get() {
            return found;
        }
        let gate = lock(&self.gate);
        slow.get_or_init(|| self.count_slow());
        drop(gate);
        self.find_once(search)
    }

    fn count_slow(&self) -> SlowSearch<'_> {
        self.slow_count.fetch_add(1, Relaxed);
        SlowSearch(&self.slow_count)
    }

    fn find_once(&self, search: &Search<'_>) -> Result<Found> {
        let index = self.read();
        let supplement = lock(&self.deferred).supplement(index.schema());
        supplement.map_or_else(|| index.find(search), |it| it.find(&index, search))
    }

    /// Replaces or removes entries. Returns the index's memory, unless the changes are deferred.
    /// Only one thread may call this at a time.
    pub(super) fn change(&self, changes: &[Change<'_>], source: &dyn Source) -> Option<usize> {
        // Extract the documents' values before locking, so that searches continue meanwhile.
        let schema = &self.schema();
        let mut entries = Vec::with_capacity(changes.len());
        for (_, document) in changes {
            let parsed_len = document.map_or(0, |document| document.parsed_len());
            source.with_memory(parsed_len, &mut || {
                entries.push(document.map(|document| document.entry(schema)));
            });
        }

        let _gate = lock(&self.gate);
        if self.has_slow_search() {
            let index = self.read();
            if lock(&self.deferred).try_add(&index, changes) {
                return None;
            }
        }
        let mut index = self.write();
        for ((place, document), entry) in changes.iter().zip(entries) {
            match document.zip(entry) {
                Some((document, entry)) => index.put(place, document, entry),
                None => index.remove(place),
            }
        }
        Some(index.memory_len())
    }

    /// Adds a schema's new fields. No [change](Self::change) may run meanwhile.
    pub(super) fn extend(&self, schema: &Arc<Schema>) {
        let _gate = lock(&self.gate);
        self.write().extend(schema);
    }

    /// Locks the index for writing, and applies the deferred changes. The caller must hold the
    /// gate.
    fn write(&self) -> RwLockWriteGuard<'_, Index> {
        let mut index = self.index.write().unwrap_or_else(PoisonError::into_inner);
        for (place, document) in lock(&self.deferred).take() {
            match document {
                Some(document) => {
                    let entry = document.entry(index.schema());
                    index.put(&place, &document, entry);
                }
                None => index.remove(&place),
            }
        }
        index
    }
}
