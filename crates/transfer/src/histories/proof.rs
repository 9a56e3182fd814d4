//! Verifies that a history can be restored (R135): its collections can be read, and two bases lead
//! to the same data.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bitcask::{Lsn, Record, SlotId, Store};
use client::Interrupt;
use cluster::SKEW_MAX_MS;
use history::{Folder, Plan};
use record_names::STORED_DATABASE_COUNT;

use super::restore_point_store::{Survey, build};
use crate::keys::piece::shown_key;
use crate::sources::cluster::stored;

/// The maximum number of differences that are listed by name.
const NAMED_COUNT_MAX: usize = 10;

/// The result of examining a restore point.
pub struct Examined {
    /// The number of keys in each database that had not expired at the restore point.
    pub key_counts: [u64; STORED_DATABASE_COUNT as usize],
    /// A message for each collection that cannot be read.
    pub broken: Vec<String>,
}

/// Builds a restore point, counts its keys, and reads all its collections.
pub fn examine(
    folder: &dyn Folder,
    plan: &Plan,
    survey: &Survey,
    interrupt: &Interrupt,
) -> io::Result<Examined> {
    let mut examined = Examined { key_counts: [0; _], broken: Vec::new() };
    for slots in &survey.passes {
        let built = build(folder, plan, slots, interrupt)?;
        examined.broken.extend(stored::broken_collections(built.path(), |_| true)?);
        visit_live(&stored::open(built.path())?, plan.restore_point.time_ms(), |_, record| {
            let database =
                record_names::users_key_in(&record.key).map(|(database, _)| usize::from(database));
            if let Some(count) = database.and_then(|it| examined.key_counts.get_mut(it)) {
                *count += 1;
            }
            Ok(())
        })?;
    }
    Ok(examined)
}

/// The records that differ between two builds of one restore point.
#[derive(Debug, Default)]
pub struct Differences {
    /// The number of records that differ.
    pub count: u64,
    /// The names of the first records that differ.
    pub named: Vec<String>,
}

/// Builds one restore point from each of two bases, and compares the live records.
pub fn compare(
    folder: &dyn Folder,
    mut plans: [Plan; 2],
    interrupt: &Interrupt,
) -> io::Result<Differences> {
    let left_out = plans.iter().fold(0, |mask, plan| mask | plan.left_out);
    plans.iter_mut().for_each(|plan| plan.left_out = left_out);
    let [old, new] = &plans;
    let mut passes = Survey::of(folder, old)?.passes;
    let covered: BTreeSet<_> = passes.iter().flatten().copied().collect();
    let others = Survey::of(folder, new)?.passes.concat().into_iter();
    passes.push(others.filter(|slot| !covered.contains(slot)).collect());
    let mut differences = Differences::default();
    for slots in passes.iter().filter(|slots| !slots.is_empty()) {
        let from_old = build(folder, old, slots, interrupt)?;
        let from_new = build(folder, new, slots, interrupt)?;
        differences.add([from_old.path(), from_new.path()], new)?;
    }
    Ok(differences)
}

impl Differences {
    fn add(&mut self, [old, new]: [&Path; 2], plan: &Plan) -> io::Result<()> {
        let [old, new] = [stored::open(old)?, stored::open(new)?];
        // Ignore values that expire within `SKEW_MAX_MS` of the restore point: a server whose clock
        // is ahead may have dropped them before a base was read.
        let time_ms = plan.restore_point.time_ms().saturating_add(SKEW_MAX_MS);
        for (is_old, store, other) in [(true, &old, &new), (false, &new, &old)] {
            visit_live(store, time_ms, |slot, record| {
                let twin = other.record(slot, &record.key).map_err(io::Error::other)?;
                let differs = match twin.filter(|twin| is_live(twin, time_ms)) {
                    // Both stores have this record, so count a difference only in the pass over the
                    // old store.
                    Some(twin) => {
                        is_old
                            && (&twin.value, twin.expires_at_ms)
                                != (&record.value, record.expires_at_ms)
                    }
                    // Version 0.1.15 did not mark the pages of an omitted database, so ignore
                    // unmatched pages if any database is omitted.
                    None => plan.left_out == 0 || !record_names::is_page(&record.key),
                };
                if differs {
                    self.note(slot, &record.key);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn note(&mut self, slot: SlotId, name: &[u8]) {
        self.count += 1;
        if self.named.len() < NAMED_COUNT_MAX {
            self.named.push(match record_names::users_key_in(name) {
                Some((database, key)) => format!("key {}", shown_key(database, key)),
                None => format!("a page or a setting in slot {}", slot.index()),
            });
        }
    }
}

fn is_live(record: &Record, time_ms: u64) -> bool {
    record.value.is_some() && record.expires_at_ms.is_none_or(|at_ms| at_ms > time_ms)
}

/// Calls `visit` with each record of a store that has a value at `time_ms`.
fn visit_live(
    store: &Store,
    time_ms: u64,
    mut visit: impl FnMut(SlotId, &Record) -> io::Result<()>,
) -> io::Result<()> {
    for slot in SlotId::all().filter(|slot| store.has_slot(*slot)) {
        node::copies::publish_pending(store, slot);
        for record in store.records(slot, Lsn::default()).map_err(io::Error::other)? {
            let record = record.map_err(io::Error::other)?;
            if is_live(&record, time_ms) {
                visit(slot, &record)?;
            }
        }
    }
    Ok(())
}
