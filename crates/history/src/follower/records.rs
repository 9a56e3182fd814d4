//! Reads the records that a step adds to a store, and what a promotion adds to them.

use std::collections::BTreeMap;

use cluster::history::is_left_out;
use cluster::{Bytes, Forms, Lsn, Record, SlotId};

use super::interface::Step;
use crate::files::{Body, FileName, FileReader, Flaw, Folder};
use crate::reading::Fault;

/// What the increment of a moment has besides its records.
#[derive(Clone, Debug, Default)]
pub struct Ending {
    /// The forms of the databases.
    pub forms: Forms,
    /// For each slot of the ring, the lsn above which all records of later increments lie.
    pub positions: Vec<Lsn>,
    /// The changes of the committed votes, which count for this moment only (R129). They have no
    /// lsns.
    pub settled: BTreeMap<(SlotId, Bytes), Record>,
}

impl Ending {
    /// Reads the ending of an increment, without the keys of the databases that are `left_out`.
    ///
    /// # Errors
    /// The file is not whole.
    pub fn read(folder: &dyn Folder, file: FileName, left_out: u64) -> Result<Self, Fault> {
        let fault = |flaw: Flaw| Fault { file, flaw };
        let mut reader = FileReader::open(folder, file).map_err(fault)?;
        let mut ending = Self { forms: reader.head.forms, ..Self::default() };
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

/// Gives `take` the committed records of a step, some of one slot at a time.
///
/// # Errors
/// A file is not whole, or `take` has failed.
pub fn read_records<E: From<Fault>>(
    folder: &dyn Folder,
    step: &Step,
    mut take: impl FnMut(SlotId, &[Record]) -> Result<(), E>,
) -> Result<(), E> {
    for &file in &step.files {
        let fault = |flaw: Flaw| Fault { file, flaw };
        let mut reader = FileReader::open(folder, file).map_err(fault)?;
        // Only a recovery brings back keys of a former form (R106), and it begins a new chain.
        let is_wanted = |name: &[u8]| {
            !is_left_out(name, step.progress.left_out)
                && !(file.is_base() && step.forms.is_left_over(name))
        };
        loop {
            match reader.next(&|_| true).map_err(fault)? {
                Body::Records(slot, mut records) => {
                    records.retain(|record| is_wanted(&record.key));
                    take(slot, &records)?;
                }
                // A later increment has the vote's resolution, or settles it again.
                Body::Settled(..) => {}
                Body::End(_) => break,
            }
        }
    }
    Ok(())
}
