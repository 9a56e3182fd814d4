//! Reads the records of a restore point (R131).
//!
//! A base and its increments may hold several records with the same name. As in a store, the record
//! with the highest lsn wins, and a *clearing* (the record that a flush writes) deletes the older
//! keys of its database in its slot.
//!
//! From format level 9 on, a history omits the pages of a cache as well as its keys. A page's id
//! names its database, so `MOVE` copies pages under a new id. Otherwise a collection that is moved
//! out of the cache would lack its pages.
//!
//! If any file of a restore point omits a database, the restore point has none of that database's
//! keys. So a new base begins when the database is wanted again. Otherwise a restore would have
//! some of its old keys, and lack others.

use std::collections::BTreeMap;

use bitcask::reserved::{clearing_over, is_clearing};
use cluster::history::is_left_out;
use cluster::{Bytes, Lsn, Placements, Record, SlotId};

use super::audit::Fault;
use super::catalog::RestorePoint;
use crate::files::{Body, FileName, FileReader, Flaw, Folder};

/// The lsn given to a *settled* change: a change of an open vote whose transaction has committed.
/// It is higher than the lsns of all records of the slot, so that the change wins.
const SETTLED_LSN: Lsn = Lsn(u64::MAX);

/// Everything needed to read a restore point whose files have been checked.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The restore point and its base.
    pub restore_point: RestorePoint,
    /// The base and the increments.
    pub files: Vec<FileName>,
    /// The total size of the files.
    pub len: u64,
    /// A bit mask of the databases that any of the files omits. None of their keys is read.
    pub left_out: u64,
    /// The placements of the databases at the restore point. Keys of another placement are not read
    /// (R106).
    pub placements: Placements,
}

/// An iterator over the records of a restore point, in file order. Each item holds some records of
/// one slot.
pub struct Replay<'a> {
    folder: &'a dyn Folder,
    plan: &'a Plan,
    is_wanted: &'a dyn Fn(SlotId) -> bool,
    /// The file that is being read, and those after it.
    files: &'a [FileName],
    reader: Option<FileReader<'a>>,
}

impl Plan {
    /// Returns the records of the slots that are wanted.
    #[must_use]
    pub fn replay<'a>(
        &'a self,
        folder: &'a dyn Folder,
        is_wanted: &'a dyn Fn(SlotId) -> bool,
    ) -> Replay<'a> {
        Replay { folder, plan: self, is_wanted, files: &self.files, reader: None }
    }

    /// Returns whether the restore point includes records with this name.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        !is_left_out(name, self.left_out) && !self.placements.is_left_over(name)
    }
}

impl Replay<'_> {
    /// Returns the next records of the file, or `None` at its end.
    fn read(&mut self, file: FileName) -> Result<Option<(SlotId, Vec<Record>)>, Flaw> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(FileReader::open(self.folder, file)?),
        };
        loop {
            match reader.next(self.is_wanted)? {
                Body::Records(slot, records) => return Ok(Some((slot, records))),
                Body::Settled(slot, mut records) if file == self.plan.restore_point.increment => {
                    records.iter_mut().for_each(|record| record.lsn = SETTLED_LSN);
                    return Ok(Some((slot, records)));
                }
                // Skip the changes of an earlier increment's open votes: a later increment holds
                // the vote's resolution, or holds these changes again.
                Body::Settled(..) => {}
                Body::End(_) => return Ok(None),
            }
        }
    }
}

impl Iterator for Replay<'_> {
    type Item = Result<(SlotId, Vec<Record>), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (&file, later) = self.files.split_first()?;
            match self.read(file) {
                Ok(Some((slot, mut records))) => {
                    records.retain(|record| self.plan.has(&record.key));
                    return Some(Ok((slot, records)));
                }
                Ok(None) => (self.files, self.reader) = (later, None),
                Err(flaw) => {
                    self.files = &[];
                    return Some(Err(Fault { file, flaw }));
                }
            }
        }
    }
}

/// Builds a restore point in memory, and returns the records that have a value, including expired
/// ones. This is for the small histories of tests. A restore does the same with a temporary store.
///
/// # Errors
/// A file has changed since it was checked.
pub fn live_records(
    folder: &dyn Folder,
    plan: &Plan,
) -> Result<BTreeMap<(SlotId, Bytes), Record>, Fault> {
    let mut newest: BTreeMap<(SlotId, Bytes), Record> = BTreeMap::new();
    for item in plan.replay(folder, &|_| true) {
        let (slot, records) = item?;
        for record in records {
            let place = (slot, record.key.clone());
            if newest.get(&place).is_none_or(|old| old.lsn <= record.lsn) {
                newest.insert(place, record);
            }
        }
    }
    let clearings = newest.iter().filter(|((_, name), _)| is_clearing(name));
    let clearings: BTreeMap<_, _> = clearings.map(|(place, it)| (place.clone(), it.lsn)).collect();
    newest.retain(|(slot, name), record| {
        let cleared_at = clearing_over(name).and_then(|it| clearings.get(&(*slot, it.into())));
        record.value.is_some() && cleared_at.is_none_or(|lsn| record.lsn >= *lsn)
    });
    Ok(newest)
}
