//! The table of a run's changes. Each thread keeps the memory of a small table for its next run.

use std::cell::Cell;

use collections::Written;
use foldhash::fast::RandomState;
use indexmap::IndexMap;
use record_names::Name;

/// The changes of keys and pages, in the order in which their names first changed.
pub(crate) type Changes = IndexMap<Name, Written, RandomState>;

/// A thread keeps a table for reuse if its capacity is at most this many changes, which is 1.3 KiB.
/// A job queue's script makes about ten changes.
const KEPT_COUNT_MAX: usize = 14;

thread_local! {
    static SPARE: Cell<Option<Changes>> = const { Cell::new(None) };
}

/// Returns an empty table, reusing the thread's spare table if there is one.
pub(super) fn take_spare() -> Changes {
    SPARE.take().unwrap_or_default()
}

/// Passes all changes to `write` in the order of their names, and keeps a small table's memory for
/// reuse.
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
