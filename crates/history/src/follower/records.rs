//! Reads records from the follower's fetched files: the records that a step adds to the store, and
//! the extra data that a promotion needs.

use std::collections::BTreeMap;

use cluster::history::is_left_out;
use cluster::{Bytes, Lsn, Placements, Record, SlotId};

use super::interface::Step;
use crate::files::{Body, FileName, FileReader, Flaw, Folder};
use crate::reading::Fault;

/// What a restore point's increment holds besides its committed records.
#[derive(Clone, Debug, Default)]
pub struct Ending {
    /// The placements of the databases.
    pub placements: Placements,
    /// For each slot of the ring, its position: all records of later increments have higher lsns.
    pub positions: Vec<Lsn>,
    /// The changes of the committed votes, which apply to this restore point only (R129). They have
    /// no lsns.
    pub settled: BTreeMap<(SlotId, Bytes), Record>,
}

impl Ending {
    /// Reads the ending of an increment, without the keys of the databases that are `left_out`.
    ///
    /// # Errors
    /// The file is incomplete or damaged.
    pub fn read(folder: &dyn Folder, file: FileName, left_out: u64) -> Result<Self, Fault> {
        let fault = |flaw: Flaw| Fault { file, flaw };
        let mut reader = FileReader::open(folder, file).map_err(fault)?;
        let mut ending = Self { placements: reader.head.placements, ..Self::default() };
        loop {
            match reader.next(&|_| true).map_err(fault)? {
                Body::Records(..) => {}
                Body::Settled(slot, records) => {
                    let kept = records.into_iter().filter(|it| !is_left_out(&it.key, left_out));
                    ending.settled.extend(kept.map(|it| ((slot, it.key.clone()), it)));
                }
                Body::End(end) => {
                    ending.positions = end.positions.iter().map(|it| it.lsn).collect();
                    return Ok(ending);
                }
            }
        }
    }
}

/// Calls `take` with the committed records of a step. Each call gets some records of one slot.
///
/// # Errors
/// A file is incomplete or damaged, or `take` has failed.
pub fn read_records<E: From<Fault>>(
    folder: &dyn Folder,
    step: &Step,
    mut take: impl FnMut(SlotId, &[Record]) -> Result<(), E>,
) -> Result<(), E> {
    for &file in &step.files {
        let fault = |flaw: Flaw| Fault { file, flaw };
        let mut reader = FileReader::open(folder, file).map_err(fault)?;
        // Drop the keys of a former placement (R106), but check only a base for them. Only a
        // recovery brings such keys back, and a recovery begins a new chain.
        let is_wanted = |name: &[u8]| {
            !is_left_out(name, step.progress.left_out)
                && !(file.is_base() && step.placements.is_left_over(name))
        };
        loop {
            match reader.next(&|_| true).map_err(fault)? {
                Body::Records(slot, mut records) => {
                    records.retain(|record| is_wanted(&record.key));
                    take(slot, &records)?;
                }
                // Skip the changes of open votes: a later increment holds the vote's resolution, or
                // holds these changes again.
                Body::Settled(..) => {}
                Body::End(_) => break,
            }
        }
    }
    Ok(())
}
