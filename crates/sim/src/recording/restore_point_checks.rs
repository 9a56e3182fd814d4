//! Checks the restore points in the recorder's folder.
//!
//! | checked | when |
//! |---|---|
//! | each restore point, from each base, has what was committed at its instant (R128 to R134) | a file is finished |
//! | so does a restore point that needs no file (R135) | the recorder reports it as restorable |
//! | no write was answered early and still uncommitted at the instant (R146) | the recorder reports it as restorable |
//! | a folder that lacks a file has no wrong restore point (R135) | now and then |
//! | each restore point is found by its time, whatever the clock has shown (R136) | a file is finished |
//! | no file is missing, and a restore point older than `keep` remains (R134) | files are deleted |
//!
//! A restore point's *instant* is when the server that takes the snapshot sends its first release,
//! which ends a primary's pause. The changes of an open vote count as committed if the
//! transaction's home slot has the commit record. If a slot has been served from an old disk image,
//! its primary's records count as the committed ones.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use cluster::history::is_recorded;
use cluster::txn::committed_edits;
use cluster::{Bytes, Record, Role, SlotId};
use history::{Audit, Catalog, FileName, Kind, MemoryFolder, Plan, Search, live_records};

use crate::queue::{MS, Nanos};
use crate::world::World;

/// A recorder forces the times of its restore points to rise, so they may be a little ahead of the
/// clocks.
const TIME_AHEAD_MAX_MS: u64 = 100;

/// Values with their expiry times, by slot and name.
type Values = BTreeMap<(SlotId, Bytes), (Bytes, Option<u64>)>;

/// What was committed at an instant.
#[derive(Debug)]
struct Committed {
    at: Nanos,
    values: Values,
    /// The slots with a copy whose data was altered without detection. Their contents are unknown.
    forged: BTreeSet<SlotId>,
    /// A write to a relaxed database that was answered but not yet committed, if there is one.
    promised: Option<Record>,
}

/// A restore point that can be restored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restorable {
    /// The restore point's instant.
    pub(super) at: Nanos,
    /// A bit for each database whose keys the restore point lacks.
    pub(super) left_out: u64,
}

/// The checker's knowledge of the recorder's restore points.
#[derive(Debug, Default)]
pub(super) struct RestorePoints {
    /// The id of the snapshot that the recorder last requested. `asked` holds what was committed at
    /// that snapshot's instant, once the instant has passed.
    asked_id: u64,
    asked: Option<Arc<Committed>>,
    /// For each increment that ends at a restore point, the data that it must restore.
    expected: BTreeMap<FileName, Arc<Committed>>,
    /// The pairs of a base and an increment that have been checked.
    checked: BTreeSet<(FileName, FileName)>,
    pub(super) restorable: Option<Restorable>,

    /// A bit for each database that has been a cache.
    pub(super) ever_left_out: u64,
    /// Whether the recorder died in the middle of its deletions, and has not finished them yet.
    has_unfinished_deletion: bool,
}

impl RestorePoints {
    pub(super) fn note_asked(&mut self, id: u64) {
        self.asked_id = id;
        self.asked = None;
    }
}

impl Committed {
    fn is_live(&self, expires_at_ms: Option<u64>) -> bool {
        expires_at_ms.is_none_or(|at_ms| at_ms > self.at / MS)
    }

    /// Checks that a restore point restores exactly these values.
    fn check(&self, folder: &MemoryFolder, plan: &Plan) -> Result<(), String> {
        if let Some(record) = &self.promised {
            let record = crate::words::record(record);
            return Err(format!("R146: a moment lacks an acknowledged write: {record}"));
        }
        let records = live_records(folder, plan).map_err(|fault| format!("R135: {fault}"))?;
        let value_of = |record: &Record| Some((record.value.clone()?, record.expires_at_ms));
        let differs = |place: &&(SlotId, Bytes)| {
            let is_wanted = is_recorded(&place.1, plan.left_out);
            let expected = self.values.get(*place).filter(|it| is_wanted && self.is_live(it.1));
            let restored = records.get(*place).and_then(value_of).filter(|it| self.is_live(it.1));
            expected != restored.as_ref() && !self.forged.contains(&place.0)
        };
        let Some(place) = self.values.keys().chain(records.keys()).find(differs) else {
            return Ok(());
        };
        Err(format!(
            "R130: a moment differs from what was committed at its instant\n\
             at {} µs slot {} had {} as {:?}, and {} from {} has {:?}",
            self.at / 1_000,
            place.0.index(),
            place.1.escape_ascii(),
            self.values.get(place).map(|(value, at_ms)| (value.escape_ascii().to_string(), at_ms)),
            plan.restore_point.increment,
            plan.restore_point.base,
            records.get(place).map(crate::words::record),
        ))
    }
}

/// Checks a restore point's files, and returns the plan for reading them.
fn plan_of(audit: &mut Audit<'_>, restore_point: history::RestorePoint) -> Result<Plan, String> {
    audit
        .plan(restore_point)
        .ok_or_else(|| format!("R135: a moment has bad files\n{:?}", audit.faults()))
}

impl World {
    /// Notes what is committed now, if the recorder still waits for this snapshot.
    pub(super) fn note_instant(&mut self, id: u64) {
        if id != self.recording.restore_points.asked_id {
            return;
        }
        let slots = || self.ecs.map.slots().map(|(slot, _)| slot);
        let mut values = Values::new();
        for slot in slots() {
            for Record { key, value, expires_at_ms, .. } in self.newest_committed(slot) {
                values.extend(value.map(|value| ((slot, key), (value, expires_at_ms))));
            }
        }
        let read = |slot: SlotId, key: &[u8]| {
            Ok::<_, Infallible>(values.get(&(slot, key.into())).map(|(value, _)| value.to_vec()))
        };
        let edits: Vec<_> = slots().map(|it| (it, committed_edits(it, read).unwrap())).collect();
        for (slot, edits) in edits {
            for edit in edits {
                match edit.value {
                    Some(value) => values.insert((slot, edit.key), (value, edit.expires_at_ms)),
                    None => values.remove(&(slot, edit.key)),
                };
            }
        }
        let forged = slots().filter(|slot| self.forks.is_forged(*slot)).collect();
        let unforked = slots().filter(|slot| !self.forks.is_forked(*slot));
        let promised = unforked.flat_map(|slot| self.promises(slot).records()).next().cloned();
        let committed = Committed { at: self.now, values, forged, promised };
        self.recording.restore_points.asked = Some(Arc::new(committed));
    }

    /// Returns the newest committed record of each key that no clearing has deleted.
    fn newest_committed(&self, slot: SlotId) -> Vec<Record> {
        if self.forks.is_forked(slot) {
            let primaries = self.servers.iter().filter_map(|host| {
                let status = host.machine.as_ref()?.slot_status(host.local(self.now), slot);
                (status.role == Role::Primary).then_some((status.epoch, host))
            });
            let primary = primaries.max_by_key(|(epoch, _)| *epoch);
            return primary.map(|(_, host)| host.disk.published(slot)).unwrap_or_default();
        }
        let truth = &self.truth[usize::from(slot.index())];
        truth.newest_records().filter(|it| truth.newest(&it.key) == Some(it.lsn)).cloned().collect()
    }

    /// Checks the restore points that a new increment or base has made restorable.
    pub(super) fn check_new_files(&mut self) {
        let checked = self.check_new_restore_points().and_then(|()| self.check_folder_with_gap());
        checked.unwrap_or_else(|text| self.fail(text));
    }

    fn check_new_restore_points(&mut self) -> Result<(), String> {
        let restore_points = &mut self.recording.restore_points;
        let folder = &self.recording.host.folder;
        let mut audit = Audit::begin(folder).unwrap();
        if let Some(fault) =
            audit.faults().first().filter(|_| !restore_points.has_unfinished_deletion)
        {
            return Err(format!("R135: the folder has a fault\n{fault}"));
        }
        let newest = audit.catalog.files.keys().rfind(|name| !name.is_base());
        if let Some(name @ FileName { kind: Kind::RestorePoint { .. }, .. }) = newest
            && !restore_points.expected.contains_key(name)
        {
            let asked = restore_points.asked.clone().ok_or("R128: a moment has no instant")?;
            restore_points.expected.insert(*name, asked);
        }
        for restore_point in audit.catalog.restore_points() {
            if restore_points.checked.insert((restore_point.base, restore_point.increment)) {
                let plan = plan_of(&mut audit, restore_point)?;
                if plan.left_out & !restore_points.ever_left_out != 0 {
                    return Err("R131: a moment lacks a database that was no cache".to_owned());
                }
                let expected = &restore_points.expected[&restore_point.increment];
                expected.check(folder, &plan)?;
                let found = audit.search(Some(restore_point.time_ms()));
                if !matches!(&found, Search::Found(it) if it.restore_point.increment == restore_point.increment)
                {
                    return Err(format!(
                        "R136: the time of {} leads to {found:?}",
                        restore_point.increment
                    ));
                }
                restore_points.restorable =
                    Some(Restorable { at: expected.at, left_out: plan.left_out });
                self.tally.restored_points += 1;
            }
        }
        Ok(())
    }

    /// Now and then checks a copy of the folder that lacks one file, as if the file had not arrived
    /// yet.
    fn check_folder_with_gap(&mut self) -> Result<(), String> {
        let recording = &mut self.recording;
        if recording.rng.u8(..8) > 0 {
            return Ok(());
        }
        let mut folder = recording.host.folder.clone();
        let late = recording.rng.choice(recording.host.folder.files.keys()).unwrap();
        folder.files.remove(late);
        let mut audit = Audit::begin(&folder).unwrap();
        let Some(restore_point) = audit.catalog.newest_restore_points().pop() else {
            return Ok(());
        };
        recording.restore_points.expected[&restore_point.increment]
            .check(&folder, &plan_of(&mut audit, restore_point)?)
    }

    /// Checks the restore point that the recorder reports as restorable. If it has no file of its
    /// own, the previous restore point must restore the same data.
    pub(super) fn check_restorable(&mut self) {
        self.tally.restore_points += 1;
        self.check_restore_point_without_file().unwrap_or_else(|text| self.fail(text));
    }

    fn check_restore_point_without_file(&mut self) -> Result<(), String> {
        let restore_points = &mut self.recording.restore_points;
        let folder = &self.recording.host.folder;
        let asked = restore_points.asked.as_ref().ok_or("R128: a moment has no instant")?;
        if restore_points.restorable.is_some_and(|newest| newest.at == asked.at) {
            return Ok(());
        }
        let mut audit = Audit::begin(folder).unwrap();
        let restore_point =
            audit.catalog.newest_restore_points().pop().ok_or("R135: no moment is restorable")?;
        let plan = plan_of(&mut audit, restore_point)?;
        restore_points.restorable = Some(Restorable { at: asked.at, left_out: plan.left_out });
        asked.check(folder, &plan)
    }

    /// Checks, after a deletion, that the remaining files still cover the time that the recorder
    /// must keep.
    pub(super) fn check_deletion(&mut self, is_unfinished: bool) {
        let recording = &mut self.recording;
        recording.restore_points.has_unfinished_deletion = is_unfinished;
        let keep_ms = recording.plan.config(Vec::new()).keep.as_millis() as u64;
        let restore_points = Catalog::read(&recording.host.folder).unwrap().newest_restore_points();
        let instants = restore_points
            .iter()
            .filter_map(|it| recording.restore_points.expected.get(&it.increment));
        let age_max_ms = instants.map(|instant| (self.now - instant.at) / MS).max();
        if age_max_ms.unwrap_or(0) + TIME_AHEAD_MAX_MS < keep_ms {
            self.fail("R134: the recorder deletes a moment that it must keep".to_owned());
        }
    }
}
