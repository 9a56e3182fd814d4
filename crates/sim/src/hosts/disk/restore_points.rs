//! The model's snapshots for the recorder of a history (a continuous backup). They stand in for
//! `node`'s jobs, and for the engine's *kept entries*: the old index entries that it keeps while a
//! snapshot needs them (R129, R130).
//!
//! The model copies a slot's records when a snapshot begins. The engine keeps only the records that
//! are replaced later, so only those count against the limit, and only those are read from the
//! copy.

use std::collections::{BTreeMap, BTreeSet};

use cluster::history::{
    ChainEnd, Job, Kept, Page, Range, Read, Refusal, Reply, RestorePointId, Settle, SlotPage,
    is_below_floor, is_recorded, settled_edits,
};
use cluster::{Bytes, Record, SlotSet};

use super::{Disk as _, KEY_HEAD_LEN, Name, SimStorage, Slot, name};

/// The bytes of memory that a kept entry takes, as in the engine.
const KEPT_ENTRY_LEN: usize = 128;

/// A slot's state in a snapshot.
#[derive(Clone, Debug)]
pub(super) struct KeptSlot {
    id: RestorePointId,
    /// The lsns that the snapshot keeps. The lower end rises as the recorder reads.
    range: Kept,
    records: Vec<Record>,
    /// The snapshot's records that were unreadable. Repairs do not reach this copy.
    damaged: BTreeSet<Name>,
    len_max: usize,
}

impl Slot {
    fn is_replaced(&self, record: &Record) -> bool {
        self.newest.get(&record.key).is_some_and(|newest| *newest > record.lsn)
    }

    /// Returns the slot's state in a snapshot, unless the snapshot is incomplete for this slot.
    fn kept_for(&self, id: RestorePointId) -> Option<&KeptSlot> {
        let kept = self.restore_point.as_ref().filter(|kept| kept.id == id)?;
        let unread = kept.records.iter().filter(|record| record.lsn > kept.range.above);
        let len = unread.filter(|record| self.is_replaced(record)).count() * KEPT_ENTRY_LEN;
        (len <= kept.len_max).then_some(kept)
    }

    /// Returns whether a record can be read. A tombstone always can, because the engine has it in
    /// memory.
    fn is_readable(&self, record: &Record) -> bool {
        record.value.is_none() || !self.damage.fails_read(&name(record))
    }

    /// Returns the first records of a range, and subtracts their bytes from `len_left`.
    fn read_range(&mut self, range: Range, read: &Read, len_left: &mut usize) -> Option<SlotPage> {
        let Range { slot, above, mut upto, .. } = range;
        if self.commit < upto || self.pending.first().is_some_and(|(lsn, _)| *lsn <= upto) {
            return None;
        }
        let kept = read.restore_point.and_then(|id| self.kept_for(id));
        let kept = kept.filter(|kept| kept.range.above <= above && upto <= kept.range.upto);
        let is_exact = kept.is_some();

        // Read a removed expired value from the snapshot's copy too. The model's merges remove a
        // value half a second after its expiry, whereas the engine's merges wait longer than any
        // snapshot lasts.
        let is_removed = |it: &Record| {
            let current = self.newest(&it.key);
            it.expires_at_ms.is_some() && current.is_none_or(|held| held.record.value.is_none())
        };
        let is_needed = |it: &&Record| it.lsn > above && (self.is_replaced(it) || is_removed(it));
        let old = kept.iter().flat_map(|kept| &kept.records).filter(is_needed);
        if kept.is_some_and(|kept| old.clone().any(|it| kept.damaged.contains(&name(it)))) {
            return None;
        }
        let current = self.newest.keys().map(|key| &self.newest(key).unwrap().record);
        let in_range = current.chain(old).filter(|it| above < it.lsn && it.lsn <= upto);
        let by_name: BTreeMap<_, _> = in_range.map(|record| (name(record), record)).collect();

        // A page never ends between records of one lsn.
        let mut records: Vec<Record> = Vec::new();
        for record in by_name.into_values() {
            if let Some(last) = records.last().filter(|it| *len_left == 0 && it.lsn < record.lsn) {
                upto = last.lsn;
                break;
            }
            *len_left = len_left.saturating_sub(record.byte_len());
            records.push(Record { request: None, ..record.clone() });
        }
        if let Some(kept) = self.restore_point.as_mut().filter(|_| is_exact) {
            kept.range.above = upto;
        }
        records.retain(|record| is_recorded(&record.key, read.left_out));
        let is_readable = records.iter().all(|record| self.is_readable(record));
        is_readable.then_some(SlotPage { slot, records, upto, is_readable, is_exact })
    }
}

impl SimStorage {
    /// Ends the previous snapshot, and begins one of these slots.
    pub(super) fn keep_restore_point(
        &mut self,
        id: RestorePointId,
        ranges: &[Kept],
        len_max: usize,
    ) {
        self.slots.iter_mut().flatten().for_each(|slot| slot.restore_point = None);
        for &range in ranges {
            let records = self.published(range.slot);
            if let Some(slot) = &mut self.slots[usize::from(range.slot.index())] {
                let damaged = slot.damaged().cloned().collect();
                slot.restore_point = Some(KeptSlot { id, range, records, damaged, len_max });
            }
        }
    }

    pub(super) fn len_of_tombstones(&self) -> u64 {
        let len_in = |slot: &Slot| -> u64 {
            let is_tombstone = |key: &&Bytes| slot.newest(key).unwrap().record.value.is_none();
            slot.newest.keys().filter(is_tombstone).map(|key| KEY_HEAD_LEN + key.len() as u64).sum()
        };
        self.slots.iter().flatten().map(|slot| len_in(slot)).sum()
    }

    /// Does a job that the state machine has left to the host.
    pub fn do_history_job(&mut self, job: Job) -> Reply {
        let done = match job {
            Job::Read { read, unreadable, base_rate } => {
                self.read_history_page(&read, &unreadable, base_rate).map(Reply::Page)
            }
            Job::Settle(settle) => self.read_votes(&settle),
            Job::Follow(_) => Ok(Reply::Done),
        };
        done.unwrap_or_else(Reply::Refused)
    }

    fn read_history_page(
        &mut self,
        read: &Read,
        unreadable: &SlotSet,
        base_rate: u64,
    ) -> Result<Page, Refusal> {
        let mut page = Page::default();
        let mut len_left = read.len_max as usize;
        for &range in &read.ranges {
            let Range { slot, above, .. } = range;
            let held = self.slots[usize::from(slot.index())].as_mut();
            let held = held.filter(|_| !unreadable.contains(slot));
            if read.restore_point.is_some()
                && held.as_ref().is_some_and(|it| is_below_floor(above, it.floor))
            {
                return Err(Refusal::ChainEnded(ChainEnd::BelowFloor(slot)));
            }
            let part = held.and_then(|held| held.read_range(range, read, &mut len_left));
            page.slots.push(part.unwrap_or(SlotPage {
                slot,
                records: Vec::new(),
                upto: above,
                is_readable: false,
                is_exact: false,
            }));
            if len_left == 0 {
                break;
            }
        }
        if read.restore_point.is_none() {
            let len: usize =
                page.slots.iter().flat_map(|it| &it.records).map(Record::byte_len).sum();
            page.rest_ms = (len as u64 * 1000).checked_div(base_rate).unwrap_or(0);
        }
        Ok(page)
    }

    fn read_votes(&self, settle: &Settle) -> Result<Reply, Refusal> {
        let mut all = Vec::new();
        for &slot in &settle.slots {
            let held = self.get(slot).ok_or(Refusal::Incomplete)?;
            let kept = held.kept_for(settle.restore_point).filter(|kept| kept.range.has_votes);
            let KeptSlot { records, damaged, .. } = kept.ok_or(Refusal::Incomplete)?;
            let read = |key: &[u8]| match records.iter().find(|record| *record.key == *key) {
                Some(it) if !held.is_readable(it) || damaged.contains(&name(it)) => {
                    Err(Refusal::Incomplete)
                }
                found => Ok(found.and_then(|record| record.value.as_deref()).map(<[u8]>::to_vec)),
            };
            let edits = settled_edits(&settle.committed, read)?.into_iter();
            let recorded = edits.filter(|edit| is_recorded(&edit.key, settle.left_out));
            all.extend(recorded.map(|edit| (slot, edit)));
        }
        Ok(Reply::Settled(all))
    }
}
