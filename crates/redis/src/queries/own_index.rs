//! The documents of one index that a run has written, from one of its searches to the next (R88).

use std::collections::BTreeSet;

use search::Overlay;

/// A run's own part of an index.
#[derive(Debug)]
pub(crate) struct OwnIndex {
    /// The revision of the overlay's schema.
    pub(crate) revision: u64,
    pub(crate) overlay: Overlay,
    /// The fields of hashes that the overlay has. `None` means all.
    pub(crate) fields: Option<BTreeSet<Vec<u8>>>,
    /// The keys that the overlay stands for, with those that have no document now.
    pub(crate) keys: BTreeSet<Vec<u8>>,
    /// The keys of its database that the run has written since the last search.
    pub(crate) unread_keys: BTreeSet<Vec<u8>>,
}

impl OwnIndex {
    /// Makes the overlay have these fields too. Its documents are read again if they lack any.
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
