//! Starts compactions, and tells a caller what to wait for so that a compaction leaves no deleted
//! data behind (R187).

use crate::keydir::Walk;
use crate::lsn::Lsn;
use crate::merge::compaction::CompactionStatus;
use crate::reserved::is_clearing;
use crate::rules::expired_values;
use crate::slot_id::SlotId;
use crate::store::Store;

impl Store {
    /// Asks the background thread, or [`maintain`](Self::maintain), to merge all data files.
    /// Afterwards no file contains a record that is dead now, or a tombstone that [may
    /// go](Self::may_remove_tombstone) now. A running compaction starts over.
    pub fn begin_compaction(&self) {
        self.engine.compactor.request();
        self.engine.background.wake();
    }

    /// Returns the progress of the latest compaction.
    #[must_use]
    pub fn compaction_status(&self) -> CompactionStatus {
        self.engine.compactor.status()
    }

    /// Returns the time from which merges may remove all of a slot's expiring values that
    /// `is_wanted` accepts, or zero if there are no such values. `is_wanted` receives a key and its
    /// expiry time.
    pub fn removable_from_ms(&self, slot: SlotId, is_wanted: impl Fn(&[u8], u64) -> bool) -> u64 {
        let mut latest_ms = None;
        let mut walk = Walk::new(slot);
        while let Some((locked, at)) = walk.step(&self.engine.keydir) {
            let wanted = locked.table.expiring(at).filter(|(key, _, at_ms)| is_wanted(key, *at_ms));
            latest_ms = latest_ms.max(wanted.map(|(_, _, at_ms)| at_ms).max());
        }
        latest_ms.map_or(0, expired_values::removable_from_ms)
    }

    /// Returns the highest lsn among a slot's tombstones and its values that have expired by
    /// `now_ms`, which merges turn into tombstones. Clearings do not count, because they contain no
    /// user's key.
    #[must_use]
    pub fn newest_tombstone(&self, slot: SlotId, now_ms: u64) -> Option<Lsn> {
        let mut newest = None;
        let mut walk = Walk::new(slot);
        while let Some((locked, at)) = walk.step(&self.engine.keydir) {
            let entries = locked.table.entries(at);
            let deleted = entries.filter(|(key, entry)| entry.is_tombstone && !is_clearing(key));
            let expired = locked.table.expiring(at).filter(|(_, _, at_ms)| *at_ms <= now_ms);
            let lsns = deleted.map(|(_, entry)| entry.lsn).chain(expired.map(|(_, lsn, _)| lsn));
            newest = newest.max(lsns.max());
        }
        newest
    }

    /// Returns whether a slot's tombstone with this lsn may be removed once it hides no value (R5).
    #[must_use]
    pub fn may_remove_tombstone(&self, slot: SlotId, lsn: Lsn) -> bool {
        let slot = self.engine.keydir.lock(slot);
        slot.generation.is_none() || lsn < slot.unneeded_below()
    }

    /// Returns a number that rises whenever a slot is created.
    #[must_use]
    pub fn created_slot_count(&self) -> u64 {
        let manifest = self.engine.lock_manifest();
        manifest.state.slots.values().map(|slot| u64::from(slot.generation.life())).sum()
    }
}
