//! Collects the elements of a stream, and writes them. `read/stream.rs` describes the format.

use std::io::{self, Write};

use super::groups::Groups;
use super::length_form::LengthForm;
use super::output::Output as _;
use super::stream_node::Node;
use crate::element::{Counters, Element, Id};
use crate::error::{Error, Result};
use crate::spool::{Spool, Storage};

#[derive(Default)]
pub(super) struct StreamWriter {
    form: LengthForm,
    full_nodes: Spool,
    node_count: u64,
    node: Option<Node>,
    entry_count: u64,
    first_id: Option<Id>,
    highest_id: Id,
    counters: Counters,
    groups: Groups,
}

impl StreamWriter {
    pub(super) fn new(storage: Storage, form: LengthForm) -> Self {
        Self {
            form,
            full_nodes: Spool::new(storage),
            groups: Groups::new(storage),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, element: &Element) -> Result<()> {
        match element {
            Element::Entry { id, words } => self.add_entry(*id, words)?,
            Element::Counters(counters) => self.counters = *counters,
            Element::Group(group) => self.groups.add_group(group),
            Element::Consumer { group, name, seen_at_ms } => {
                self.groups.add_consumer(group, name, *seen_at_ms)?;
            }
            Element::Pending(pending) => self.groups.add_pending(pending)?,
            _ => return Err(Error::Unwritable { expected: "an element of a stream" }),
        }
        Ok(())
    }

    fn add_entry(&mut self, id: Id, words: &[Vec<u8>]) -> Result<()> {
        if id <= self.highest_id || words.is_empty() || !words.len().is_multiple_of(2) {
            return Err(Error::Unwritable { expected: "entries with fields and rising ids" });
        }
        self.first_id.get_or_insert(id);
        self.highest_id = id;
        self.entry_count += 1;
        if let Some(full) = self.node.take_if(|node| node.is_full()) {
            full.finish(&mut self.full_nodes)?;
        }
        if self.node.is_none() {
            self.node_count += 1;
        }
        self.node.get_or_insert_with(|| Node::new(id, words, self.form)).add(id, words);
        Ok(())
    }

    /// Returns whether the stream has counters that cannot be derived from its entries. Without
    /// counters, Redis estimates how many entries a group has read.
    pub(super) fn needs_counters(&self) -> bool {
        let Counters { added_count, deleted_id, .. } = self.counters;
        added_count.is_some_and(|count| count != self.entry_count || !self.groups.is_empty())
            || deleted_id != Id::default()
            || self.groups.has_read_counts()
    }

    pub(super) fn finish(mut self, out: &mut dyn Write) -> Result<()> {
        out.number(self.node_count)?;
        io::copy(&mut self.full_nodes, out)?;
        if let Some(node) = self.node.take() {
            node.finish(out)?;
        }
        out.number(self.entry_count)?;
        out.id(self.counters.last_id.max(self.highest_id))?;
        let has_counters = self.needs_counters();
        if has_counters {
            out.id(self.first_id.unwrap_or_default())?;
            out.id(self.counters.deleted_id)?;
            out.number(self.counters.added_count.unwrap_or(self.entry_count))?;
        }
        Ok(self.groups.finish(has_counters, out)?)
    }
}
