//! Notes the collections whose pages were published (R175).
//!
//! A server that catches up gets the pages of a hash long before or after its head, so a page counts
//! as a change of its key. But its name tells neither key nor database. So a write notes only the
//! page's collection, once for all indexes, and another thread reads the key from the anchor.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use bitcask::SlotId;
use names::PagesId;
use search::Progress;

/// Most collections that are noted: about 16 MiB. A slot with a further one is indexed anew.
const COUNT_MAX: usize = 1 << 18;

type Collections = BTreeSet<(SlotId, PagesId)>;

/// The collections whose pages have changed.
#[derive(Debug, Default)]
pub(super) struct ChangedPages {
    noted: Mutex<Collections>,
    /// Those whose keys are being read. A search waits for this lock, so it misses none of them.
    taken: Mutex<Collections>,
}

impl ChangedPages {
    /// Notes a collection. Returns `false` if too many are noted.
    pub(super) fn try_note(&self, slot: SlotId, id: PagesId) -> bool {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        if noted.len() >= COUNT_MAX {
            return false;
        }
        noted.insert((slot, id));
        true
    }

    /// Gives each noted collection to `visit`, until `is_late` returns `true`.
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
