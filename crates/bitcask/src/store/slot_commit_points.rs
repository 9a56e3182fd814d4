//! The methods of `Store` for commit points: the lsn up to which a slot's records are known to be
//! committed.

use crate::append::commit_point_writer;
use crate::append::durability::Position;
use crate::error::Result;
use crate::keydir::CommitPoint;
use crate::lsn::Lsn;
use crate::rules;
use crate::slot_id::SlotId;
use crate::store::Store;

impl Store {
    /// Returns the slot's newest commit point; `None` if it has none, or the store does not have the slot.
    #[must_use]
    pub fn commit_point(&self, slot: SlotId) -> Option<Lsn> {
        self.engine.keydir.lock(slot).commit_point.map(|point| point.noted)
    }

    /// Returns the slot's commit point in the manifest, which the next recovery would use.
    #[must_use]
    pub fn kept_commit_point(&self, slot: SlotId) -> Option<Lsn> {
        self.engine.keydir.lock(slot).commit_point.and_then(|point| point.kept)
    }

    /// Raises the commit points of slots: all their records up to these lsns are committed, and this store has them, durable or not.
    /// Nothing is published. A commit point never falls. Slots that the store does not have are ignored.
    ///
    /// A slot's first commit point takes effect only once it is [kept](Self::persist_commit_points)
    /// in the manifest. Until then, recovery still publishes all the slot's records.
    pub fn set_commit_points(&self, points: &[(SlotId, Lsn)]) {
        let mut has_risen = false;
        for (slot, lsn) in points {
            let mut slot = self.engine.keydir.lock(*slot);
            if slot.generation.is_none() {
                continue;
            }
            let unset = CommitPoint { noted: *lsn, kept: None };
            has_risen |= slot.commit_point.is_none_or(|point| *lsn > point.noted);
            let point = slot.commit_point.get_or_insert(unset);
            point.noted = rules::commit_points::raised(point.noted, *lsn);
        }
        if has_risen {
            self.engine.background.note_commit_points();
        }
    }

    /// Syncs the log, and then writes all risen commit points to the manifest, along with the edits
    /// that were deferred until [later](Self::drop_slots_later). A background thread does this
    /// about once a second.
    ///
    /// # Errors
    /// `Full`: there was no space, and nothing was done. `Poisoned`, `Closed`, `Io`.
    pub fn persist_commit_points(&self) -> Result<()> {
        let points = commit_point_writer::risen(&self.engine);
        if points.is_empty() && self.engine.deferred_edits.is_empty() {
            return Ok(());
        }
        self.engine.health.check()?;
        if rules::commit_points::must_sync_log_first(!points.is_empty()) {
            self.engine.sync()?;
        }
        commit_point_writer::write(&self.engine, &points)
    }

    /// Stores the slot's current commit point with the next sync. Once the log is durable up to the
    /// returned position, the manifest contains the commit point. Does nothing for a slot without
    /// one.
    pub fn keep_commit_point(&self, slot: SlotId) -> Position {
        let locked = self.engine.keydir.lock(slot);
        let point = locked.generation.zip(locked.commit_point.map(|point| point.noted));
        drop(locked);
        match point {
            Some(point) => self.engine.log.promise_commit_point(point, &self.engine.log_context()),
            None => self.appended(),
        }
    }
}
