//! Checks the files of a history, and finds the restore point for a given time.
//!
//! A file with a flaw is removed from the catalog, which then lists only the restore points that do
//! not need that file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;

use super::catalog::{Catalog, GAP_MS, RestorePoint};
use super::replay::Plan;
use super::timeline::{Place, place_of};
use crate::files::{FileName, FileReader, Flaw, Folder, Head, Kind, Link};

/// A file that is damaged, missing or foreign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The file.
    pub file: FileName,
    /// What is wrong with the file.
    pub flaw: Flaw,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.flaw)
    }
}

impl std::error::Error for Fault {}

/// The result of searching for the restore point at a given time.
#[derive(Debug)]
pub enum Search {
    /// The last restore point up to that time. Its files have been checked.
    Found(Plan),
    /// The time is before the first restore point, well after the last, or in a gap.
    Outside,
    /// The recorded clock has jumped, so the time is ambiguous. These are the times of the restore
    /// points that it may mean.
    Doubtful(Vec<u64>),
    /// The restore point for that time is lost.
    Lost {
        /// The bad files that the restore point needs.
        faults: Vec<Fault>,
        /// The time of the last earlier restore point whose files are intact.
        last_ms: Option<u64>,
    },
}

/// A store of which a history has restore points.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Store {
    /// The store's id.
    pub id: u128,
    /// The time of the store's first restore point.
    pub first_ms: u64,
    /// The time of the store's newest restore point.
    pub last_ms: u64,
}

/// The files of a folder, with the results of the checks so far.
pub struct Audit<'f> {
    folder: &'f dyn Folder,
    /// All files.
    listed: Catalog,
    /// The files in which no flaw has been found.
    pub catalog: Catalog,
    /// The flaws that have been found.
    faults: BTreeMap<FileName, Flaw>,
    /// The files that were read to their ends, with their checksums.
    checked: BTreeMap<FileName, (Head, u32)>,
    /// The store id of each chain, as far as it is known.
    stores: BTreeMap<u64, u128>,
}

impl<'f> Audit<'f> {
    /// Lists a folder, and finds out which files are missing.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn begin(folder: &'f dyn Folder) -> io::Result<Self> {
        let catalog = Catalog::read(folder)?;
        let names: Vec<FileName> = catalog.files.keys().copied().collect();
        let mut audit = Self {
            folder,
            listed: catalog.clone(),
            catalog,
            faults: BTreeMap::new(),
            checked: BTreeMap::new(),
            stores: BTreeMap::new(),
        };
        // Read the heads of the files at both ends of each unbroken run, because a head names the
        // files that it needs, and so reveals missing ones. Skip a base at the start of a chain:
        // everything before it may have been deleted on purpose.
        let mut ends = Vec::new();
        for row in names.chunk_by(|one, next| next.follows(*one)) {
            let is_oldest = |first: &&FileName| audit.chain_until(**first).count() == 1;
            let first = row.first().filter(|first| !(first.is_base() && is_oldest(first)));
            ends.extend(first.into_iter().chain(row.last()));
        }
        let increments: Vec<FileName> =
            ends.iter().copied().filter(|it: &FileName| !it.is_base()).collect();
        folder.prefetch(&increments);
        for name in ends {
            match FileReader::open(folder, name) {
                Ok(reader) => audit.note_head(name, &reader.head),
                Err(flaw) => audit.reject(name, flaw),
            }
        }
        Ok(audit)
    }

    /// Returns the id of the store whose records a file holds, if that is known.
    #[must_use]
    pub fn store_of(&self, name: FileName) -> Option<u128> {
        self.stores.get(&name.chain).copied()
    }

    /// Returns the stores of which the folder has restore points, ordered by their first restore
    /// point.
    #[must_use]
    pub fn stores(&self) -> Vec<Store> {
        let mut stores: Vec<Store> = Vec::new();
        for restore_point in self.listed.newest_restore_points() {
            let Some(id) = self.store_of(restore_point.increment) else { continue };
            let time_ms = restore_point.time_ms();
            match stores.iter_mut().find(|store| store.id == id) {
                Some(store) => store.last_ms = time_ms,
                None => stores.push(Store { id, first_ms: time_ms, last_ms: time_ms }),
            }
        }
        stores
    }

    /// Returns the faults that have been found, in the order of their files.
    #[must_use]
    pub fn faults(&self) -> Vec<Fault> {
        self.faults.iter().map(|(file, flaw)| Fault { file: *file, flaw: flaw.clone() }).collect()
    }

    fn reject(&mut self, name: FileName, flaw: Flaw) {
        self.catalog.files.remove(&name);
        self.faults.entry(name).or_insert(flaw);
    }

    /// Returns the listed files of a chain, from its start up to `last`.
    fn chain_until(&self, last: FileName) -> impl DoubleEndedIterator<Item = FileName> {
        let start = FileName { chain: last.chain, number: 0, kind: Kind::Base { first: 0 } };
        self.listed.files.range(start..=last).map(|(name, _)| *name)
    }

    /// Records the store that a head names, and rejects the files that it refers to but the folder
    /// lacks.
    fn note_head(&mut self, needed_by: FileName, head: &Head) {
        self.stores.extend(head.store().map(|store| (head.chain, store)));
        // Files before the chain's oldest base are not missing: the recorder deletes everything
        // before a base.
        let kept_from = self.chain_until(needed_by).next().filter(|first| first.is_base());
        for name in head.previous.map(|link| link.name).into_iter().chain(head.base) {
            if self.listed.files.contains_key(&name) || Some(name) < kept_from {
                continue;
            }
            let before = self.chain_until(name).rfind(|it| !it.is_base());
            let earlier_count = match before {
                Some(before) if !name.is_base() => name.number.saturating_sub(before.number + 1),
                _ => 0,
            };
            self.reject(name, Flaw::Missing { needed_by, earlier_count });
        }
    }

    /// Reads a file to its end, unless that has been done. Returns whether the file is intact, and
    /// continues the checked files before it.
    pub fn check(&mut self, name: FileName) -> bool {
        if self.checked.contains_key(&name) || self.faults.contains_key(&name) {
            return !self.faults.contains_key(&name);
        }
        match FileReader::open(self.folder, name).and_then(FileReader::check) {
            Ok((head, end)) if self.continues(name, head.previous) => {
                self.note_head(name, &head);
                self.checked.insert(name, (head, end.link.checksum));
                return true;
            }
            Ok(_) => self.reject(name, Flaw::Foreign),
            Err(flaw) => self.reject(name, flaw),
        }
        false
    }

    /// Returns whether a file's link agrees with the checked file before it, which is either the
    /// previous increment or a base with the same link.
    fn continues(&self, name: FileName, previous: Option<Link>) -> bool {
        let before = self.checked.range(..name).next_back().filter(|it| it.0.chain == name.chain);
        match before {
            Some((base, (head, _))) if base.is_base() && base.number == name.number => {
                head.previous == previous
            }
            Some((before, (_, checksum)))
                if !before.is_base() && before.number + 1 == name.number =>
            {
                previous == Some(Link { name: *before, checksum: *checksum })
            }
            _ => true,
        }
    }

    /// Checks the files of a restore point. If they are intact, returns the plan for reading it.
    pub fn plan(&mut self, restore_point: RestorePoint) -> Option<Plan> {
        let files = self.catalog.files_of(restore_point);
        self.folder.prefetch(&files);
        if !files.iter().all(|name| self.check(*name)) {
            return None;
        }
        let mut heads = files.iter().filter_map(|name| Some(&self.checked.get(name)?.0));
        Some(Plan {
            restore_point,
            left_out: heads.clone().fold(0, |mask, head| mask | head.left_out),
            placements: heads.next_back()?.placements,
            len: files.iter().filter_map(|name| self.catalog.files.get(name)).sum(),
            files,
        })
    }

    /// Finds the last restore point up to `time_ms`, or the newest one if no time is given. If its
    /// base has a flaw, an older base is tried. A lost restore point is never replaced with an
    /// earlier one.
    pub fn search(&mut self, time_ms: Option<u64>) -> Search {
        // Include the missing increments, whose names are known from the files after them.
        let missing = self.faults.keys().copied().filter(|name| !name.is_base());
        let known: BTreeSet<FileName> = self.listed.increments().chain(missing).collect();
        let known = Vec::from_iter(known);
        let place = match time_ms {
            Some(time_ms) => place_of(&known, time_ms),
            None => known.last().copied().map_or(Place::Before, Place::After),
        };
        let until = match place {
            Place::After(increment) => Some(increment),
            Place::Before => None,
            Place::Doubtful(increments) => return self.doubt(&increments),
        };
        let plan = loop {
            let Some(restore_point) = self.last_restore_point_until(until) else { break None };
            if let Some(plan) = self.plan(restore_point) {
                break Some(plan);
            }
        };
        let found = plan.as_ref().map(|plan| plan.restore_point.increment);
        let next = known.iter().copied().find(|name| Some(*name) > until);
        let is_exact = until.map(FileName::time_ms) == time_ms;
        let faults = self.faults_between(found, until, next.filter(|_| !is_exact));
        match plan {
            _ if !faults.is_empty() => {
                Search::Lost { faults, last_ms: found.map(FileName::time_ms) }
            }
            Some(plan) if time_ms.is_none_or(|it| self.is_valid_for(plan.restore_point, it)) => {
                Search::Found(plan)
            }
            _ => Search::Outside,
        }
    }

    fn last_restore_point_until(&self, until: Option<FileName>) -> Option<RestorePoint> {
        self.catalog.newest_restore_points().into_iter().rfind(|it| Some(it.increment) <= until)
    }

    /// Returns the restore points that an ambiguous time may mean.
    fn doubt(&self, increments: &[FileName]) -> Search {
        let restore_points =
            increments.iter().filter_map(|it| self.last_restore_point_until(Some(*it)));
        let mut times_ms: Vec<u64> = restore_points.map(RestorePoint::time_ms).collect();
        times_ms.dedup();
        if times_ms.is_empty() { Search::Outside } else { Search::Doubtful(times_ms) }
    }

    /// Returns the faults that may hide a restore point after `found`. The wanted time lies between
    /// the increments `until` and `next`.
    fn faults_between(
        &self,
        found: Option<FileName>,
        until: Option<FileName>,
        next: Option<FileName>,
    ) -> Vec<Fault> {
        let is_wanted = |name: &FileName| {
            matches!(name.kind, Kind::RestorePoint { .. }) && Some(*name) <= until
        };
        let wanted = self.listed.increments().rfind(is_wanted);
        let mut faults = self.faults();
        faults.retain(|Fault { file, flaw }| match flaw {
            _ if file.is_base() => {
                wanted > found && wanted.is_some_and(|it| it.chain == file.chain)
            }
            _ if Some(*file) < found => false,
            // Of several missing increments, only the last has a known time. So an earlier one may
            // hold the wanted restore point.
            Flaw::Missing { earlier_count: 1.., .. } if Some(*file) == next => true,
            _ => Some(*file) <= until,
        });
        faults
    }

    /// Returns whether `restore_point` is a valid answer for the later time `time_ms`: it is recent
    /// enough, and no new chain begins after it.
    fn is_valid_for(&self, restore_point: RestorePoint, time_ms: u64) -> bool {
        let restore_points = self.catalog.newest_restore_points();
        let next = restore_points.iter().find(|it| it.increment > restore_point.increment);
        let is_chain_end =
            next.is_some_and(|next| next.increment.chain != restore_point.increment.chain);
        let age_ms = time_ms.abs_diff(restore_point.time_ms());
        age_ms == 0 || (age_ms <= GAP_MS && !is_chain_end)
    }
}
