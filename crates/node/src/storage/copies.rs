//! Prepares a copy of a store, such as a backup, for reading. A copy holds what a crash would
//! leave, including pending records and open votes. These functions bring it into the state that a
//! server would serve.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bitcask::{Config, Lsn, Op, Result, ScanHash, SlotId, Store, Write};
use cluster::Placements;
use cluster::history::settled_edits;
use cluster::txn::{Edit, Name, committed_edits};
use record_names::PagedString;

use super::conversions::engine_slot;

/// The approximate maximum number of keys that one append deletes. It keeps the append small even
/// with the longest keys.
const DELETE_COUNT_MAX: usize = 256;

/// Returns the settings for reading a copy.
#[must_use]
pub fn config() -> Config {
    Config {
        key_len_max: Config::KEY_LEN_CEILING,
        value_len_max: Config::VALUE_LEN_CEILING,
        cache_len: 0,
        reserve_len: 0,
        has_background: false,
        ..Config::default()
    }
}

/// Publishes a slot's pending records, which makes them visible. They may have been acknowledged,
/// because a server learns of a commit a little after it has happened. A copy holds all of an
/// atomic batch or none of it (R25), so this never splits a batch.
pub fn publish_pending(store: &Store, slot: SlotId) {
    for pending in store.pending(slot) {
        store.publish_pending(slot, pending.lsn, &pending.key);
    }
}

/// Publishes a slot's pending records, and applies the changes of its open votes whose transactions
/// have committed (R69). Returns the slots that are missing from the store and hold the outcomes of
/// the other votes.
///
/// # Errors
/// A vote or its commit record cannot be read, or the changes cannot be appended.
pub fn settle(store: &Store, slot: SlotId) -> Result<BTreeSet<SlotId>> {
    let missing = RefCell::new(BTreeSet::new());
    let read = |slot: cluster::SlotId, key: &[u8]| {
        let slot = engine_slot(slot);
        if !store.has_slot(slot) {
            missing.borrow_mut().insert(slot);
            return Ok(None);
        }
        publish_pending(store, slot);
        store.record(slot, key).map(|record| record?.value)
    };
    publish_pending(store, slot);
    let Some(id) = cluster::SlotId::new(slot.index()) else { return Ok(BTreeSet::new()) };
    apply(store, slot, &committed_edits(id, read)?)?;
    Ok(missing.into_inner())
}

/// Applies the changes of a slot's open votes whose attempts were `committed` at a snapshot (R129).
/// The store must be opened at that snapshot's commit points, and its pending records are not
/// published.
///
/// # Errors
/// A vote cannot be read, or its changes cannot be appended.
pub fn settle_at_restore_point(store: &Store, slot: SlotId, committed: &[Name]) -> Result<()> {
    if !store.has_slot(slot) {
        return Ok(());
    }
    let read = |key: &[u8]| store.record(slot, key).map(|record| record?.value);
    apply(store, slot, &settled_edits(committed, read)?)
}

/// Appends the changes of votes after all other records of a slot, and publishes them.
fn apply(store: &Store, slot: SlotId, edits: &[Edit]) -> Result<()> {
    if edits.is_empty() {
        return Ok(());
    }
    let lsn = Lsn(store.highest_lsn().0.saturating_add(1));
    let mut writes = Vec::with_capacity(edits.len());
    for Edit { key, value, expires_at_ms } in edits {
        let op = value.as_deref().map_or(Op::Delete, Op::Put);
        writes.push(Write { slot, lsn, key, op, expires_at_ms: *expires_at_ms, request: None });
    }
    store.publish(store.append(&writes)?);
    Ok(())
}

/// Deletes the keys that are left over from an earlier placement of their databases, pinned or
/// spread (R106). A server that is started on the copy deletes their pages.
///
/// # Errors
/// The copy cannot be written.
pub fn delete_left_overs(store: &Store, placements: Placements) -> Result<()> {
    let lsn = Lsn(store.highest_lsn().0.saturating_add(1));
    for slot in SlotId::all().filter(|slot| store.has_slot(*slot)) {
        publish_pending(store, slot);
        for database in 0..record_names::STORED_DATABASE_COUNT {
            let mut next = Some(ScanHash::FIRST);
            while let Some(from) = next {
                let names;
                (names, next) = store.keys_from(database, slot, from, DELETE_COUNT_MAX);
                let left_overs = names.iter().filter(|name| placements.is_left_over(name));
                let writes: Vec<_> =
                    left_overs.map(|name| Write::delete(slot, lsn, name)).collect();
                if !writes.is_empty() {
                    store.publish(store.append(&writes)?);
                    // Raise the commit point too. Otherwise the next recovery would find the
                    // deletes pending, and the keys live.
                    store.set_commit_points(&[(slot, lsn)]);
                }
            }
        }
    }
    Ok(())
}

/// Returns the string whose head is in `slot`, unless the head is malformed or a page is missing
/// (R91). The store must not change meanwhile.
///
/// # Errors
/// A page cannot be read.
pub fn read_paged_string(store: &Store, slot: SlotId, head: &[u8]) -> Result<Option<Vec<u8>>> {
    let Some(string) = PagedString::parse(head) else { return Ok(None) };
    let mut failure = None;
    let value =
        string.read(&mut |id, numbers| match store.record(slot, &id.page(*numbers.first()?)) {
            Ok(page) => page?.value,
            Err(error) => {
                failure = Some(error);
                None
            }
        });
    failure.map_or(Ok(value), Err)
}
