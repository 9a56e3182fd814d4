//! Tracks which databases are *relaxed* (asynchronous fsync): their writes are answered before they
//! are synced. This server marks its clients' writes to those databases (R137), and waits for the
//! commit of such writes on behalf of `WAITAOF` (R145).
//!
//! A server marks no write as relaxed until it has first read the settings. The setting is stored
//! in an application's entry and covers all its databases, including adopted ones. So a database's
//! next owner does not inherit the setting by accident.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cluster::{Epoch, SlotId};
use eviction::Databases;

use crate::clock;
use crate::node::Node;

/// Pause between two checks whether writes are committed: a fraction of a sync.
const CHECK_EVERY: Duration = Duration::from_micros(200);

impl Node {
    /// Sets the relaxed databases. A standalone server ignores the setting.
    pub fn set_relaxed_databases(&self, databases: Databases) {
        self.cache.relaxed.store(if self.is_standalone() { 0 } else { databases.0 }, Relaxed);
    }

    /// Returns the databases whose writes this server marks as relaxed.
    #[inline]
    pub fn relaxed_databases(&self) -> Databases {
        Databases(self.cache.relaxed.load(Relaxed))
    }

    /// Sets the databases that a history (a continuous backup) leaves out. Their new pages are
    /// marked as cache data, so that the history can leave those out too (R131).
    pub fn set_disposable_databases(&self, databases: Databases) {
        self.cache.disposable.store(databases.0, Relaxed);
    }

    #[inline]
    pub(crate) fn disposable_databases(&self) -> Databases {
        Databases(self.cache.disposable.load(Relaxed))
    }

    pub(crate) fn has_relaxed_databases(&self) -> bool {
        self.relaxed_databases() != Databases::default()
    }

    /// Waits until the writes that this server has answered early are committed, at most for
    /// `limit`. Returns the slots that this server leads, with their terms, or `None` if the time
    /// ran out.
    ///
    /// It also waits until all these slots can be read. A new primary reconciles a slot before
    /// that, which commits its predecessor's early replies.
    pub fn await_early_replies(&self, limit: Duration) -> Option<Vec<(SlotId, Epoch)>> {
        let begun_at = clock::now();
        let mut open: Vec<_> = self.inspect(|core| core.machine().early_reply_points().collect());
        if !open.is_empty() {
            self.hurry_syncs();
        }
        loop {
            let terms = self.inspect(|core| {
                open.retain(|(slot, lsn)| !core.machine().has_committed(*slot, *lsn));
                let now = clock::now();
                let mut led = core.machine().led_terms();
                let is_done =
                    open.is_empty() && led.all(|(slot, _)| core.machine().can_read(now, slot));
                is_done.then(|| core.machine().led_terms().collect())
            });
            if terms.is_some() || clock::since(begun_at) >= limit {
                return terms;
            }
            clock::sleep(CHECK_EVERY);
        }
    }
}
