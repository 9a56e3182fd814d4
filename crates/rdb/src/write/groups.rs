//! Collects the consumer groups of a stream, and writes them.
//!
//! A pending entry is written twice: in its group's list, and in its consumer's list. These lists
//! grow concurrently, so each is a chain of blocks in one shared spool. Groups and consumers stay
//! in memory.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write};
use std::ops::Range;

use super::output::Output as _;
use crate::element::{Group, Id, Pending};
use crate::error::{Error, Result};
use crate::spool::{Spool, Storage};

/// A list's buffered bytes are moved to the spool when they reach this size.
const BLOCK_LEN: usize = 4096;

const NO_GROUP: Error = Error::Unwritable { expected: "a group before its consumers" };

#[derive(Default)]
pub(super) struct Groups {
    all: BTreeMap<Vec<u8>, GroupLists>,
    blocks: Spool,
}

#[derive(Default)]
struct GroupLists {
    last_id: Id,
    read_count: Option<u64>,
    highest_pending_id: Option<Id>,
    deliveries: List,
    consumers: BTreeMap<Vec<u8>, Consumer>,
}

#[derive(Default)]
struct Consumer {
    seen_at_ms: u64,
    ids: List,
}

#[derive(Default)]
struct List {
    count: u64,
    spooled: Vec<Range<u64>>,
    tail: Vec<u8>,
}

impl Groups {
    pub(super) fn new(storage: Storage) -> Self {
        Self { all: BTreeMap::new(), blocks: Spool::new(storage) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn has_read_counts(&self) -> bool {
        self.all.values().any(|group| group.read_count.is_some())
    }

    pub(super) fn add_group(&mut self, group: &Group) {
        let lists = self.all.entry(group.name.clone()).or_default();
        lists.last_id = group.last_id;
        lists.read_count = group.read_count;
    }

    pub(super) fn add_consumer(
        &mut self,
        group: &[u8],
        name: &[u8],
        seen_at_ms: u64,
    ) -> Result<()> {
        let group = self.all.get_mut(group).ok_or(NO_GROUP)?;
        group.consumers.entry(name.to_vec()).or_default().seen_at_ms = seen_at_ms;
        Ok(())
    }

    pub(super) fn add_pending(&mut self, pending: &Pending) -> Result<()> {
        let group = self.all.get_mut(&pending.group).ok_or(NO_GROUP)?;
        if group.highest_pending_id.replace(pending.id) >= Some(pending.id) {
            return Err(Error::Unwritable { expected: "pending entries with rising ids" });
        }
        let mut item = pending.id.to_bytes().to_vec();
        let consumer = group.consumers.entry(pending.consumer.clone()).or_default();
        consumer.ids.push(&item, &mut self.blocks)?;
        item.time_ms(pending.delivered_at_ms)?;
        item.number(pending.delivery_count)?;
        Ok(group.deliveries.push(&item, &mut self.blocks)?)
    }

    pub(super) fn finish(mut self, has_counters: bool, out: &mut dyn Write) -> io::Result<()> {
        out.number(self.all.len() as u64)?;
        for (name, group) in self.all {
            out.string(&name)?;
            out.id(group.last_id)?;
            if has_counters {
                out.number(group.read_count.unwrap_or(u64::MAX))?;
            }
            group.deliveries.finish(&mut self.blocks, out)?;
            out.number(group.consumers.len() as u64)?;
            for (name, consumer) in group.consumers {
                out.string(&name)?;
                out.time_ms(consumer.seen_at_ms)?;
                consumer.ids.finish(&mut self.blocks, out)?;
            }
        }
        Ok(())
    }
}

impl List {
    fn push(&mut self, item: &[u8], blocks: &mut Spool) -> io::Result<()> {
        self.count += 1;
        self.tail.extend_from_slice(item);
        if self.tail.len() >= BLOCK_LEN {
            let start = blocks.written_len();
            blocks.write_all(&std::mem::take(&mut self.tail))?;
            self.spooled.push(start..blocks.written_len());
        }
        Ok(())
    }

    fn finish(self, blocks: &mut Spool, out: &mut dyn Write) -> io::Result<()> {
        out.number(self.count)?;
        for Range { start, end } in self.spooled {
            blocks.read_from(start);
            io::copy(&mut (&mut *blocks).take(end - start), out)?;
        }
        out.write_all(&self.tail)
    }
}
