//! Appends that never wait for a sync, for a caller that holds a lock of its own (R184).
//!
//! An ordinary append waits for up to six syncs when the log begins a new data file, or when the
//! manifest needs a higher version. The functions here return to the caller instead, which can then
//! run [`Store::make_ready_for`] on any thread to do that work.

use std::sync::atomic::Ordering;

use crate::append::batch::{Appended, Prepared};
use crate::error::Result;
use crate::slot_id::SlotId;
use crate::store::Store;

impl Store {
    /// Calls [`append_prepared`](Self::append_prepared), unless that would wait for a sync. Only a
    /// write that finds the disk full can still wait for a sync.
    ///
    /// # Errors
    /// Returns the writes unchanged, with nothing appended, if
    /// [`make_ready_for`](Self::make_ready_for) must be called first.
    pub fn try_append(
        &self,
        prepared: Prepared,
    ) -> std::result::Result<Result<Appended>, Prepared> {
        let engine = &self.engine;
        if prepared.batch.version as u8 > engine.version.load(Ordering::Relaxed) {
            return Err(prepared);
        }
        let appended = engine.log.try_append(prepared.batch, &engine.log_context());
        appended.map_err(|batch| Prepared { batch })
    }

    /// Calls [`keep_commit_point`](Self::keep_commit_point), unless that would wait for a sync.
    /// Returns whether the call was made. If not, call [`make_ready_for`](Self::make_ready_for)
    /// first.
    #[must_use]
    pub fn try_keep_commit_point(&self, slot: SlotId) -> bool {
        let Some(_same_file) = self.engine.log.try_hold_file() else { return false };
        self.keep_commit_point(slot);
        true
    }

    /// Waits for all the syncs that an append of `prepared` needs first. Another thread may seal or
    /// fill the new file, so the next [`try_append`](Self::try_append) can still fail.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn make_ready_for(&self, prepared: &Prepared) -> Result<()> {
        let engine = &self.engine;
        engine.raise_version(prepared.batch.version)?;
        engine.log.make_ready(prepared.batch.len_max() as u64, &engine.log_context())
    }
}
