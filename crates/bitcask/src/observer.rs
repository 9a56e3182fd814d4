//! Notifies a store's user of changed keys, so that it can maintain data derived from them.

use std::fmt::Debug;
use std::sync::Arc;

use crate::slot_id::SlotId;
use crate::store::Store;

/// Receives the changes that become visible to readers. Its methods are called under the store's
/// locks, so they must be quick and must not use the store. Expiry of a value is not reported.
pub trait Observer: Debug + Send + Sync {
    /// A key has a new record. That may be a tombstone, or the [clearing](crate::reserved::CLEARING)
    /// of a database.
    fn published(&self, slot: SlotId, key: &[u8]);

    /// A slot was dropped with all its keys.
    fn dropped(&self, slot: SlotId);
}

impl Store {
    /// Sets the store's observer, unless it already has one. Any change that the observer misses is
    /// visible to every read that follows this call.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        self.engine.observer.get_or_init(|| observer);
    }
}
