//! Indexes the documents that a run has written, and keeps them from one of the run's searches to
//! the next (R88).

use std::collections::BTreeSet;

use search::Overlay;

/// A run's private overlay on an index.
#[derive(Debug)]
pub(crate) struct OwnIndex {
    /// The revision of the overlay's schema.
    pub(crate) revision: u64,
    pub(crate) overlay: Overlay,
    /// The hash fields that the overlay contains. `None` means all.
    pub(crate) fields: Option<BTreeSet<Vec<u8>>>,
    /// The keys that the overlay overrides, including those that no longer hold a document.
    pub(crate) keys: BTreeSet<Vec<u8>>,
    /// The keys in the index's database that the run has written since the last search.
    pub(crate) unread_keys: BTreeSet<Vec<u8>>,
}

impl OwnIndex {
    /// Extends the overlay to these fields. If any of them is new, the overlay's documents are read
    /// again.
    pub(crate) fn include(&mut self, wanted: Option<&[&[u8]]>) {
        let Some(fields) = &mut self.fields else { return };
        match wanted {
            Some(wanted) if wanted.iter().all(|field| fields.contains(*field)) => return,
            Some(wanted) => fields.extend(wanted.iter().map(|field| field.to_vec())),
            None => self.fields = None,
        }
        self.unread_keys.extend(self.keys.iter().cloned());
    }
}
