//! The server's support for the expiring fields of hashes (R73). Only commands can read a hash's
//! trees, so the sweeper delegates the removal of expired fields to a [`RemoveFields`].

use std::sync::Arc;

use bitcask::Store;
use cluster::SlotId;
use record_names::FieldExpiry;

use crate::node::Node;
use crate::storage::conversions::engine_slot;

/// The longest record that can be the head of a hash. A head's two roots have a few entries each,
/// and no long value.
const HEAD_LEN_MAX: u32 = 1 << 20;

/// Removes the expired fields of hashes.
pub trait RemoveFields: std::fmt::Debug + Send + Sync {
    /// Removes up to `count_max` expired fields from each of the hashes with these
    /// [names](record_names). Returns the names of the hashes that have more expired fields.
    fn remove(&self, node: &Arc<Node>, names: &[Vec<u8>], count_max: u16) -> Vec<Vec<u8>>;
}

impl Node {
    /// Sets the remover of expired fields. Later calls have no effect.
    pub fn set_field_remover(&self, remover: impl RemoveFields + 'static) {
        self.disk.field_remover.get_or_init(|| Box::new(remover));
    }
}

/// Returns the deadlines of a key's newest record, if it is a hash with expiring fields. Such a
/// hash has an anchor, the record that names the owner of its pages. So no record needs to be read
/// in a slot without anchors.
pub(crate) fn field_expiry(store: &Store, slot: SlotId, name: &[u8]) -> Option<FieldExpiry> {
    let slot = engine_slot(slot);
    let may_be_head = store.has_anchors(slot)
        && store.entry(slot, name).is_some_and(|entry| entry.record_len <= HEAD_LEN_MAX);
    if !may_be_head {
        return None;
    }
    FieldExpiry::in_head(&store.record(slot, name).ok()??.value?)
}
