//! Tells a store's user which keys change, so that it can keep something that is made from them.

use std::fmt::Debug;
use std::sync::Arc;

use crate::slot_id::SlotId;
use crate::store::Store;

/// Hears of the changes that readers see. It is called under the store's locks, so it must be quick
/// and must not use the store. It does not hear that a value expires.
pub trait Observer: Debug + Send + Sync {
    /// A key has a new record. That may be a tombstone, or the [clearing](crate::reserved::CLEARING)
    /// of a database.
    fn published(&self, slot: SlotId, key: &[u8]);

    /// A slot was dropped with all its keys.
    fn dropped(&self, slot: SlotId);
}

impl Store {
    /// Sets the store's observer, unless it has one. A change that the observer does not hear of is
    /// visible to any read that follows this call.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        self.engine.observer.get_or_init(|| observer);
    }
}
