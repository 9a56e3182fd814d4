//! Records the collections whose pages were published, so that the indexes can reread their keys
//! (R175).
//!
//! A server that is catching up may receive a hash's pages long before or after the hash's head, so
//! a page counts as a change of its key. But a page's name reveals neither key nor database. So a
//! write records only the page's collection, once for all indexes. Another thread later reads the
//! key from the collection's *anchor*, the record that names the owner of the pages.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use bitcask::SlotId;
use record_names::PagesId;
use search::Progress;

/// Maximum number of recorded collections: about 16 MiB. If a collection does not fit, its whole
/// slot is reindexed.
const COUNT_MAX: usize = 1 << 18;

type Collections = BTreeSet<(SlotId, PagesId)>;

/// The collections whose pages have changed.
#[derive(Debug, Default)]
pub(super) struct ChangedPages {
    noted: Mutex<Collections>,
    /// The collections whose keys are being looked up. A search waits for this lock, and so misses
    /// none of them.
    taken: Mutex<Collections>,
}

impl ChangedPages {
    /// Records a collection. Returns `false` if the limit is reached.
    pub(super) fn try_note(&self, slot: SlotId, id: PagesId) -> bool {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        if noted.len() >= COUNT_MAX {
            return false;
        }
        noted.insert((slot, id));
        true
    }

    /// Passes each recorded collection to `visit`, until `is_late` returns `true`.
    pub(super) fn take(
        &self,
        is_late: &dyn Fn() -> bool,
        mut visit: impl FnMut(SlotId, PagesId),
    ) -> Progress {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let mut drain = |collections: &mut Collections| {
            while let Some((slot, id)) = collections.pop_first() {
                visit(slot, id);
                if !collections.is_empty() && is_late() {
                    return Progress::Unfinished;
                }
            }
            Progress::Done
        };
        if drain(&mut taken) == Progress::Unfinished {
            return Progress::Unfinished;
        }
        *taken = std::mem::take(&mut self.noted.lock().unwrap_or_else(PoisonError::into_inner));
        drain(&mut taken)
    }
}
