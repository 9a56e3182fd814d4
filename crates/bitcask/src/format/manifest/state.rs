//! The state that a manifest's edits add up to: the data files and slots of a store.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::file_id::FileId;
use crate::format::manifest::edit::Edit;
use crate::lsn::Lsn;
use crate::slot_id::{Generation, SlotId};

/// The manifest's record of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotState {
    /// The latest generation.
    pub(crate) generation: Generation,
    pub(crate) is_live: bool,
    pub(crate) tombstone_floor: Lsn,
    /// The lsn up to which records are known to be committed. `None` if only this server holds the
    /// slot.
    pub(crate) commit_point: Option<Lsn>,
    pub(crate) request_floor: Lsn,
}

impl SlotState {
    /// Returns the state of a slot that was just created or dropped.
    fn new(generation: Generation, is_live: bool) -> Self {
        let (tombstone_floor, commit_point, request_floor) = (Lsn(0), None, Lsn(0));
        Self { generation, is_live, tombstone_floor, commit_point, request_floor }
    }

    /// Returns this slot's contribution to the manifest's `Progress`.
    fn progress(&self) -> Progress {
        // Each generation goes through up to three stages: created, given a commit point, and
        // dropped.
        let stage = if self.is_live { u64::from(self.commit_point.is_some()) } else { 2 };
        let sum_with = |commit_point| {
            let points = [commit_point, self.tombstone_floor, self.request_floor];
            points.iter().map(|lsn| u128::from(lsn.0)).sum()
        };
        Progress {
            slot_changes: 3 * u64::from(self.generation.life()) + stage,
            point_sum: self.commit_point.map_or(0, sum_with),
        }
    }
}

/// The format version of a folder: which kinds of records its data files may hold. Each version
/// includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    #[default]
    Plain = 2,
    /// Atomic batches.
    Groups = 3,
    /// Records of [reserved keys](crate::reserved).
    ReservedKeys = 4,
    /// Keys of databases other than 0, and collections.
    Collections = 5,
    /// Hashes whose fields expire.
    ExpiringFields = 6,
    /// Strings that are stored in pages.
    PagedStrings = 7,
    /// Keys of pinned databases.
    PinnedDatabases = 8,
    /// Keys and clearings (records that empty a database) of the databases above 15.
    HighDatabases = 9,
    /// JSON documents.
    Documents = 10,
    /// Everything that a server stores at format level 10.
    LevelTen = 11,
}

/// A monotonic measure of a manifest's state. No edit lowers it, and it does not depend on how the
/// edits are written. So a manifest with less progress than before has lost edits (R99).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    /// Rises when a slot is created, gets its first commit point, or is dropped.
    pub(crate) slot_changes: u64,
    /// The sum of the commit points and floors of replicated slots. It falls only when
    /// `slot_changes` rises.
    pub(crate) point_sum: u128,
}

impl Progress {
    /// Replaces a slot's `old` contribution with its `new` one.
    fn exchange(&mut self, old: Self, new: Self) {
        self.slot_changes = self.slot_changes - old.slot_changes + new.slot_changes;
        self.point_sum = self.point_sum - old.point_sum + new.point_sum;
    }
}

/// A store's current data files and slots, according to its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) files: BTreeSet<FileId>,
    /// The files that may legitimately end in a torn record. All others were sealed before a later
    /// file began.
    pub(crate) growing: BTreeSet<FileId>,
    pub(crate) slots: BTreeMap<SlotId, SlotState>,
    pub(crate) last_file: FileId,
    /// The id of the server that uses this store. `None` if it equals the store's id.
    pub(crate) server: Option<u128>,
    pub(crate) version: Version,
    /// The sum of the progress of all `slots`. Cached, because even an idle store reads it every
    /// second.
    pub(crate) progress: Progress,
}

impl State {
    pub(super) fn apply(&mut self, edit: &Edit) {
        match edit {
            Edit::Begun(id) => {
                self.add(*id);
                self.growing = [*id].into();
            }
            Edit::Found(id) => {
                self.add(*id);
                self.growing.insert(*id);
            }
            Edit::Merged { removed, added } => {
                for id in removed {
                    self.files.remove(id);
                    self.growing.remove(id);
                }
                for id in added {
                    self.add(*id);
                }
            }
            Edit::SlotCreated(generation) => self.put(SlotState::new(*generation, true)),
            Edit::SlotDropped(generation) => self.put(SlotState::new(*generation, false)),
            Edit::TombstoneFloor(generation, lsn) => {
                self.of(*generation, |slot| slot.tombstone_floor = slot.tombstone_floor.max(*lsn));
            }
            Edit::CommitPoints(points) => {
                for (generation, lsn) in points {
                    self.of(*generation, |slot| {
                        slot.commit_point = slot.commit_point.max(Some(*lsn));
                    });
                }
            }
            Edit::RequestFloors(floors) => {
                for (generation, lsn) in floors {
                    self.of(*generation, |slot| slot.request_floor = slot.request_floor.max(*lsn));
                }
            }
            Edit::Server(server) => self.server = Some(*server),
            Edit::LastFile(id) => self.last_file = self.last_file.max(*id),
            Edit::End => {}
            Edit::Together(edits) => edits.iter().for_each(|edit| self.apply(edit)),
        }
    }

    /// Removes the slots for which `is_kept` returns `false`.
    pub(crate) fn retain_slots(&mut self, is_kept: impl Fn(&SlotId) -> bool) {
        self.progress = Progress::default();
        let slots = std::mem::take(&mut self.slots);
        for (_, slot) in slots.into_iter().filter(|(id, _)| is_kept(id)) {
            self.put(slot);
        }
    }

    /// Sets a slot's commit point, even to a lower one. Only backups use this.
    pub(crate) fn rewind(&mut self, slot: SlotId, commit: Lsn) {
        if let Some(state) = self.slots.get(&slot) {
            self.put(SlotState { commit_point: Some(commit), ..*state });
        }
    }

    fn put(&mut self, slot: SlotState) {
        let old = self.slots.insert(slot.generation.slot(), slot);
        self.progress.exchange(old.map(|old| old.progress()).unwrap_or_default(), slot.progress());
    }

    /// Applies `change` to the slot, if `generation` is its live generation. An edit for any other
    /// generation is outdated, and changes nothing.
    fn of(&mut self, generation: Generation, change: impl FnOnce(&mut SlotState)) {
        let slot = self.slots.get_mut(&generation.slot());
        if let Some(slot) = slot.filter(|slot| slot.generation == generation && slot.is_live) {
            let old = slot.progress();
            change(slot);
            self.progress.exchange(old, slot.progress());
        }
    }

    fn add(&mut self, id: FileId) {
        self.files.insert(id);
        self.last_file = self.last_file.max(id);
    }

    /// Returns the edits that rebuild this state from an empty one.
    pub(super) fn edits(&self) -> Vec<Edit> {
        let mut edits = vec![Edit::LastFile(self.last_file)];
        let added = self.files.difference(&self.growing).copied().collect();
        edits.push(Edit::Merged { removed: Vec::new(), added });
        edits.extend(self.growing.iter().map(|id| Edit::Found(*id)));
        for slot in self.slots.values() {
            let generation = slot.generation;
            if slot.is_live {
                edits.push(Edit::SlotCreated(generation));
                if slot.tombstone_floor > Lsn(0) {
                    edits.push(Edit::TombstoneFloor(generation, slot.tombstone_floor));
                }
            } else {
                edits.push(Edit::SlotDropped(generation));
            }
        }
        let points = self.points(|slot| slot.commit_point);
        let floors = self.points(|slot| Some(slot.request_floor).filter(|floor| *floor > Lsn(0)));
        edits.extend(Some(points).filter(|all| !all.is_empty()).map(Edit::CommitPoints));
        edits.extend(Some(floors).filter(|all| !all.is_empty()).map(Edit::RequestFloors));
        edits.extend(self.server.map(Edit::Server));
        edits
    }

    fn points(&self, of: impl Fn(&SlotState) -> Option<Lsn>) -> Vec<(Generation, Lsn)> {
        self.slots.values().filter_map(|slot| Some((slot.generation, of(slot)?))).collect()
    }
}
