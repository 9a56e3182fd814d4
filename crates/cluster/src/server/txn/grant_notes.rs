//! What a primary tells a run besides its records: the latest time that writers have shown (R89),
//! and what blocked clients wait for (R90). Both are in memory only.

use super::steps::{Done, reply_without_record};
use crate::clocks::SKEW_MAX_MS;
use crate::execution::KnownWaits;
use crate::map::feature::Feature;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::txn::steps::{Answer, Grant, WaitReport};
use crate::types::{Bytes, SlotId, Time};

/// Returns whether a time is as near to this server's as two good clocks are (R29). To wait for a
/// time that is further ahead would stop `TIME` for all scripts.
fn is_near(shown_us: u64, storage: &dyn Storage) -> bool {
    shown_us > 0 && (shown_us / 1000).abs_diff(storage.now_ms()) <= 2 * SKEW_MAX_MS
}

impl Server {
    /// Returns the latest time that a writer of any of its slots has shown; 0 if none matters.
    pub(crate) fn shown_us(&self, storage: &dyn Storage) -> u64 {
        let shown_us = self.transactions.shown_us;
        if is_near(shown_us, storage) { shown_us } else { 0 }
    }

    pub(crate) fn note_shown_time(&mut self, shown_us: u64, storage: &dyn Storage) {
        // All runs of a standalone server take their times from one source.
        if !self.config.is_standalone
            && self.map.allows(Feature::RisingTime)
            && is_near(shown_us, storage)
        {
            self.transactions.shown_us = shown_us.max(self.shown_us(storage));
        }
    }

    pub(crate) fn known_waits(&self) -> &KnownWaits {
        &self.transactions.waits
    }

    /// Returns for how many of its keys it knows that clients are blocked.
    #[doc(hidden)]
    #[must_use]
    pub fn awaited_key_count(&self) -> usize {
        self.transactions.waits.key_count()
    }

    pub(super) fn begin_wait(&mut self, slot: SlotId, report: WaitReport, now: Time) -> Done {
        self.transactions.waits.add(now, slot, report);
        self.permits.forbid_blind_puts(slot);
        Done::Now(reply_without_record(Answer::Yes))
    }

    pub(super) fn end_wait(&mut self, slot: SlotId, report: WaitReport) -> Done {
        self.transactions.waits.remove(slot, report);
        if !self.transactions.waits.has_slot(slot) {
            self.permits.allow_blind_puts(slot);
        }
        Done::Now(reply_without_record(Answer::Yes))
    }

    pub(super) fn forget_old_waits(&mut self, now: Time) {
        for slot in self.transactions.waits.tick(now) {
            self.permits.allow_blind_puts(slot);
        }
    }

    /// Adds the time and the waits to the answer that grants the locks of `keys`. Below format
    /// level 6 there are none, so the answer keeps its released form.
    pub(super) fn complete_grant(
        &self,
        answer: Answer,
        slot: SlotId,
        keys: &[Bytes],
        storage: &dyn Storage,
    ) -> Answer {
        let Answer::Found(found, age) = answer else { return answer };
        let mut grant = Grant::default();
        if !mutant!("a grant without the time") {
            grant.shown_us = self.shown_us(storage);
        }
        for key in keys {
            let conditions = self.transactions.waits.conditions(slot, key);
            if !conditions.is_empty() && !mutant!("a grant without the waits") {
                grant.awaited.push((key.clone(), conditions));
            }
        }
        if grant == Grant::default() {
            Answer::Found(found, age)
        } else {
            Answer::Granted(found, age, grant)
        }
    }
}
