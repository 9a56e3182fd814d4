//! Gives a transaction two facts that it cannot read from records. The first is the latest time
//! that `TIME` has *shown* to an earlier writer, so that time never runs backwards (R89). The
//! second is what blocked clients wait for, so that they are served before a write takes their
//! element (R90). A primary keeps both in memory only, and sends them with the locks that it
//! grants.
//!
//! A primary keeps one such time for all its slots. The guarantee holds for the keys that a writing
//! request locks before it runs, which are its declared and predicted keys (R60). It does not hold
//! for keys that the request locks later.

use super::steps::{Outcome, reply_without_record};
use crate::clocks::SKEW_MAX_MS;
use crate::execution_paths::KnownWaits;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::txn::steps::{Answer, Grant, WaitReport};
use crate::types::{Bytes, SlotId, Time};

/// Returns whether a time differs from this server's clock by no more than two good clocks may
/// differ (R29). Other times are ignored, because waiting for a time that is far ahead would stop
/// `TIME` for all scripts.
fn is_near(shown_us: u64, storage: &dyn Storage) -> bool {
    shown_us > 0 && (shown_us / 1000).abs_diff(storage.now_ms()) <= 2 * SKEW_MAX_MS
}

impl Server {
    /// Returns the latest time that `TIME` has shown to a writer of this server's slots; 0 if there
    /// is none, or if it is too far from this server's clock.
    pub(crate) fn shown_us(&self, storage: &dyn Storage) -> u64 {
        let shown_us = self.transactions.shown_us;
        if is_near(shown_us, storage) { shown_us } else { 0 }
    }

    pub(crate) fn note_shown_time(&mut self, shown_us: u64, storage: &dyn Storage) {
        // A standalone server need not track the time, because all its runs take their times from
        // one source.
        if !self.config.is_standalone && is_near(shown_us, storage) {
            self.transactions.shown_us = shown_us.max(self.shown_us(storage));
        }
    }

    pub(crate) fn known_waits(&self) -> &KnownWaits {
        &self.transactions.waits
    }

    /// Returns the number of keys for which this server knows of blocked clients.
    #[must_use]
    pub fn awaited_key_count(&self) -> usize {
        self.transactions.waits.key_count()
    }

    pub(super) fn begin_wait(&mut self, slot: SlotId, report: WaitReport, now: Time) -> Outcome {
        self.transactions.waits.add(now, slot, report);
        self.permits.forbid_blind_puts(slot);
        Outcome::Immediate(reply_without_record(Answer::Yes))
    }

    pub(super) fn end_wait(&mut self, slot: SlotId, report: WaitReport) -> Outcome {
        self.transactions.waits.remove(slot, report);
        if !self.transactions.waits.has_slot(slot) {
            self.permits.allow_blind_puts(slot);
        }
        Outcome::Immediate(reply_without_record(Answer::Yes))
    }

    pub(super) fn forget_old_waits(&mut self, now: Time) {
        for slot in self.transactions.waits.tick(now) {
            self.permits.allow_blind_puts(slot);
        }
    }

    /// Adds the shown time and the blocked clients' waits to the answer that grants the locks of
    /// `keys`.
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
