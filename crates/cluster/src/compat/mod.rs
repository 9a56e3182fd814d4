//! The released way to write an update: as a function of its keys' values. No request of a server
//! takes it.
//!
//! **Owns** nothing.
//!
//! **May call** no other folder.

use crate::types::SlotId;
use crate::update::{Compute, Current, Records, Updated};

/// Reads an update's keys, has it compute their new states, and writes these.
pub(crate) fn run_by_values(
    update: &(impl Compute + ?Sized),
    slot: SlotId,
    key: &[u8],
    records: &mut dyn Records,
) -> Vec<u8> {
    let several = update.keys();
    let keys = if several.is_empty() { &[key][..] } else { &several };
    let mut found = vec![None; keys.len()];
    for (key, found) in keys.iter().zip(&mut found) {
        let mut copy = |current: Option<Current<'_>>| {
            *found = current.map(|it| (it.value.to_vec(), it.expires_at_ms, it.version));
        };
        if records.read(slot, key, &mut copy).is_err() {
            return Vec::new();
        }
    }
    let current = found.iter().map(|found| {
        let (value, expires_at_ms, version) = found.as_ref()?;
        Some(Current { value, expires_at_ms: *expires_at_ms, version: *version })
    });
    let (states, reply) = if several.is_empty() {
        let Updated { state, reply } = update.compute(current.flatten().next());
        (vec![state], reply)
    } else {
        update.compute_several(&current.collect::<Vec<_>>())
    };
    keys.iter().zip(states).for_each(|(key, state)| records.write(slot, key, state));
    reply
}
