//! The table of a run's changes. A thread keeps the memory of a small one for its next run.

use std::cell::Cell;

use collections::Written;
use foldhash::fast::RandomState;
use indexmap::IndexMap;
use record_names::Name;

/// The changes of keys and pages, in the order in which their names first changed.
pub(crate) type Changes = IndexMap<Name, Written, RandomState>;

/// A thread keeps the memory for so many changes, which is 1.3 KiB. A job's script has about ten.
const KEPT_COUNT_MAX: usize = 14;

thread_local! {
    static SPARE: Cell<Option<Changes>> = const { Cell::new(None) };
}

/// Returns an empty table, with the memory of an earlier one if the thread has any.
pub(super) fn take_spare() -> Changes {
    SPARE.take().unwrap_or_default()
}

/// Gives all changes to `write` in the order of their names, and keeps the table's memory.
pub(super) fn drain_sorted(mut changes: Changes, mut write: impl FnMut(&[u8], Written)) {
    if changes.len() > 1 {
        changes.sort_unstable_keys();
    }
    for (name, written) in &mut changes {
        write(name, written.take());
    }
    if (1..=KEPT_COUNT_MAX).contains(&changes.capacity()) {
        changes.clear();
        SPARE.set(Some(changes));
    }
}
