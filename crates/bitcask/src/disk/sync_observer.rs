//! Lets a program time the sync calls of all its stores, to tell a slow disk from one that hangs.

use std::io;
use std::sync::OnceLock;

/// A wrapper around a sync call. It must run the given call on the calling thread.
pub type SyncObserver = fn(&dyn Fn() -> io::Result<()>) -> io::Result<()>;

static OBSERVER: OnceLock<SyncObserver> = OnceLock::new();

/// Passes all sync calls on real disks through `observer`. Only the first observer that is set
/// takes effect.
pub fn observe_syncs(observer: SyncObserver) {
    OBSERVER.get_or_init(|| observer);
}

/// Runs `sync`, through the observer if one is set.
pub(super) fn observed(sync: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
    OBSERVER.get().map_or_else(sync, |observer| observer(sync))
}
