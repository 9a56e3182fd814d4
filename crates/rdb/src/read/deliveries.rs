//! Buffers the delivery times and counts of a group's pending entries, until the consumers that own
//! those entries are read.
//!
//! The deliveries arrive sorted by id, and are spooled in blocks. Memory holds only the first id of
//! each block and one bit for each entry: 250 KB for a million entries.

use std::io::{Read as _, Write as _};

use super::input::Input;
use crate::element::Id;
use crate::error::{Error, Result, ensure};
use crate::spool::{Spool, Storage};

/// A spooled delivery: the two halves of an id, a time and a count.
type Record = [[u8; 8]; 4];

const RECORDS_PER_BLOCK: usize = u128::BITS as usize;

const BLOCK_LEN: u64 = (RECORDS_PER_BLOCK * size_of::<Record>()) as u64;

#[derive(Default)]
pub(super) struct Deliveries {
    records: Spool,
    blocks: Vec<Block>,
    /// The index of the block that was read last, and its records.
    loaded: Option<(usize, Vec<Record>)>,
}

struct Block {
    first_id: Id,
    count: usize,
    /// A bit mask of the records that have not been taken.
    untaken: u128,
}

pub(super) struct Delivery {
    pub(super) at_ms: u64,
    pub(super) count: u64,
}

impl Deliveries {
    pub(super) fn read(storage: Storage, input: &mut Input<'_>) -> Result<Self> {
        let mut all = Self { records: Spool::new(storage), ..Self::default() };
        let mut previous_id = None;
        for _ in 0..input.number()? {
            let id = Id::from_bytes(input.array()?);
            ensure(previous_id.replace(id) < Some(id), "pending entries with rising ids")?;
            let at_ms = input.time_ms()?;
            // Cap the count, because Redis shows it as a signed number.
            let count = input.number()?.min(i64::MAX.cast_unsigned());
            let numbers = [id.ms, id.sequence, at_ms, count];
            all.records.write_all(numbers.map(u64::to_be_bytes).as_flattened())?;
            match all.blocks.last_mut() {
                Some(block) if block.count < RECORDS_PER_BLOCK => {
                    block.untaken |= 1 << block.count;
                    block.count += 1;
                }
                _ => all.blocks.push(Block { first_id: id, count: 1, untaken: 1 }),
            }
        }
        Ok(all)
    }

    /// Returns the delivery of the entry `id`. Each delivery can be taken only once.
    pub(super) fn take(&mut self, id: Id) -> Result<Delivery> {
        let missing = || Error::Damaged { expected: "the id of a pending entry" };
        let index = self.blocks.partition_point(|block| block.first_id <= id).saturating_sub(1);
        let block = self.blocks.get_mut(index).ok_or_else(missing)?;
        let records = match &mut self.loaded {
            Some((loaded, records)) if *loaded == index => records,
            other => {
                let mut records = vec![Record::default(); block.count];
                self.records.read_from(index as u64 * BLOCK_LEN);
                self.records.read_exact(records.as_flattened_mut().as_flattened_mut())?;
                &mut other.insert((index, records)).1
            }
        };
        let wanted = [id.ms, id.sequence].map(u64::to_be_bytes);
        let position = records.partition_point(|[ms, sequence, ..]| [*ms, *sequence] < wanted);
        let record = records.get(position).filter(|record| record.starts_with(&wanted));
        let [_, _, at_ms, count] = record.ok_or_else(missing)?.map(u64::from_be_bytes);
        ensure(block.untaken & 1 << position != 0, "one consumer for a pending entry")?;
        block.untaken ^= 1 << position;
        Ok(Delivery { at_ms, count })
    }

    pub(super) fn are_all_taken(&self) -> bool {
        self.blocks.iter().all(|block| block.untaken == 0)
    }
}
