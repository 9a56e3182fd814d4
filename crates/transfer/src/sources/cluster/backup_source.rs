//! Reads the keys of a cluster's backup from the servers' *copies*: the backup folders that the
//! servers have made of their data. Each slot is read from one copy.
//!
//! Nothing is written, in the backup or elsewhere. Only one copy's keys are in memory at a time.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use bitcask::{Lsn, Record, Records, SlotId, Store};
use cluster::Placements;
use cluster::txn::{FIRST_VOTE, Name};
use node::copies::publish_pending;
use redis::indexes::{SavedIndex, definitions_key};

use super::stored::{Collection, committed_in, open, paged_string, settle};
use crate::keys::entry::{End, Entry, Found, Place};
use crate::keys::piece::{Part, Piece};
use crate::sources::source::Source;

use crate::formats::backup_manifest::{Slots, label_of, slot_of};

/// A server's copy, and which slots to read from it.
#[derive(Debug)]
pub struct Chosen {
    /// The copy's position among all copies of the backup.
    pub index: usize,
    /// The folder that holds the copy.
    pub folder: PathBuf,
    /// The slots that are read from the copy.
    pub slots: Slots,
}

/// A source that reads the keys of several copies, one copy after the other.
pub struct BackupSource {
    copies: VecDeque<Chosen>,
    current: Option<Current>,
    first_part: u64,
    part: u64,
    position: u64,
    /// A message for each collection that could not be read.
    left_out: Vec<String>,
    libraries: Vec<Vec<u8>>,
    /// The indexes of databases 0 to 15, each encoded as a library source.
    indexes: Vec<Vec<u8>>,
}

/// The copy that is being read.
struct Current {
    store: Store,
    slots: Slots,
    /// The placements of the copy's databases, if the copy's label (its description file) records
    /// them.
    placements: Option<Placements>,
    /// The transaction attempts that had committed at the copy's snapshot, if it belongs to one.
    committed: Option<Vec<Name>>,
    first_part: u64,
    /// The store's slots that have not been read.
    left: VecDeque<SlotId>,
    /// The slot that is being read.
    records: Option<(SlotId, Records)>,
    collection: Option<Collection>,
}

impl BackupSource {
    /// Returns a source whose parts have numbers above `first_part`. A *part*, the unit at which a
    /// restore can resume, is one slot of one copy.
    pub fn new(copies: Vec<Chosen>, first_part: u64) -> Self {
        Self {
            copies: copies.into(),
            current: None,
            first_part,
            part: first_part + 1,
            position: 0,
            left_out: Vec::new(),
            libraries: Vec::new(),
            indexes: Vec::new(),
        }
    }

    /// Opens the next copy. Returns `false` after the last.
    fn open_next(&mut self) -> io::Result<bool> {
        let Some(Chosen { index, folder, slots }) = self.copies.pop_front() else {
            return Ok(false);
        };
        let store = open(&folder)?;
        let slot_count = u64::from(bitcask::SLOT_COUNT);
        let first_part = u64::try_from(index).unwrap_or(u64::MAX).saturating_mul(slot_count);
        let first_part = first_part.saturating_add(self.first_part);
        let left = SlotId::all().filter(|slot| store.has_slot(*slot)).collect();
        let placements = label_of(&folder).and_then(|label| label.placements);
        self.current = Some(Current {
            store,
            slots,
            placements,
            committed: committed_in(&folder),
            first_part,
            left,
            records: None,
            collection: None,
        });
        Ok(true)
    }
}

/// Returns whether a copy holds an open vote: one that is pending or published, and has no outcome.
pub fn has_open_vote(folder: &Path) -> io::Result<bool> {
    let store = open(folder)?;
    Ok(SlotId::all().filter(|slot| store.has_slot(*slot)).any(|slot| {
        publish_pending(&store, slot);
        store.entry(slot, &FIRST_VOTE).is_some_and(|entry| !entry.is_tombstone)
    }))
}

impl Current {
    /// Starts reading the next slot. Returns its part number, or `None` after the last slot.
    fn begin_next(&mut self) -> io::Result<Option<u64>> {
        let Some(slot) = self.left.pop_front() else { return Ok(None) };
        settle(&self.store, slot, self.committed.as_deref())?;
        let records = self.store.records(slot, Lsn::default()).map_err(io::Error::other)?;
        self.records = Some((slot, records));
        Ok(Some(self.first_part.saturating_add(u64::from(slot.index())).saturating_add(1)))
    }

    /// Returns the source code of all function libraries, if this is the record that holds them.
    fn libraries_in(&self, record: &Record) -> Option<Vec<Vec<u8>>> {
        let sources = redis::functions::sources_in(&record.key, record.value.as_deref()?)?;
        self.slots.contains(&slot_of(&record.key)).then_some(sources)
    }

    /// Returns the indexes of one of the databases 0 to 15, if this is the record that holds them.
    fn indexes_in(&self, record: &Record) -> Option<Vec<SavedIndex>> {
        let (record_names::SYSTEM_DATABASE, key) = record_names::key_in(&record.key)? else {
            return None;
        };
        let database = (0..record_names::DATABASE_COUNT).find(|it| definitions_key(*it) == key)?;
        let value =
            record.value.as_deref().filter(|_| self.slots.contains(&slot_of(&record.key)))?;
        SavedIndex::all_in(value, database)
    }

    /// Handles one record. Returns a string key directly, starts reading a collection, and skips
    /// all other records. If a string's pages cannot be read, the reason is added to `left_out`.
    fn found(&mut self, slot: SlotId, record: Record, left_out: &mut Vec<String>) -> Option<Found> {
        if self.placements.is_some_and(|placements| placements.is_left_over(&record.key)) {
            return None;
        }
        let mut value = record.value.filter(|_| self.slots.contains(&slot_of(&record.key)))?;
        let (database, key) = record_names::users_key_in(&record.key)?;
        let (key, end) = (key.to_vec(), record.expires_at_ms.map(End));
        if record_names::is_paged_string(&value) {
            let whole = paged_string(&self.store, slot, database, &key, &value);
            value = whole.map_err(|why| left_out.push(why)).ok()?;
        } else if record_names::is_head(&value) {
            self.collection = Some(Collection::new(&self.store, slot, &record.key, &value, end));
            return None;
        }
        Some(match database {
            0 => Found::Entry(Entry { key, value, end, version: None }),
            _ => Found::Piece(Piece {
                rows: vec![vec![value]],
                ..Piece::new(database, key, end, Part::String)
            }),
        })
    }
}

impl Source for BackupSource {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            let Some(current) = &mut self.current else {
                match self.open_next()? {
                    true => continue,
                    false => return Ok(Found::End),
                }
            };
            match current.collection.as_mut().and_then(|it| it.next(&current.store)) {
                Some(Ok(piece)) => {
                    self.position = self.position.saturating_add(piece.is_last.into());
                    return Ok(Found::Piece(piece));
                }
                Some(Err(why)) => self.left_out.push(why),
                None => {}
            }
            current.collection = None;
            match current.records.as_mut().and_then(|(slot, all)| Some((*slot, all.next()?))) {
                Some((slot, Ok(record))) => {
                    if let Some(libraries) = current.libraries_in(&record) {
                        self.libraries = libraries;
                    }
                    let indexes = current.indexes_in(&record).unwrap_or_default();
                    self.indexes.extend(indexes.iter().map(SavedIndex::to_source));
                    if let Some(found) = current.found(slot, record, &mut self.left_out) {
                        self.position = self.position.saturating_add(1);
                        return Ok(found);
                    }
                }
                Some((_, Err(error))) => return Ok(Found::Bad(error.to_string())),
                None => match current.begin_next()? {
                    Some(part) => self.part = part,
                    None => self.current = None,
                },
            }
        }
    }

    fn place(&self) -> Place {
        Place::Part(self.part)
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        [&*self.libraries, &self.indexes].concat()
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn left_out(&self) -> Vec<String> {
        self.left_out.clone()
    }
}
