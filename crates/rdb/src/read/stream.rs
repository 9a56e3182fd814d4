//! Reads a stream. In the layout below, `[…]` is a list that is preceded by its count, and `19:`
//! marks a part that exists from encoding 19 on.
//!
//! ```text
//!   stream     [node] │ length │ last id │ 19: first id, deleted id, added │ [group] │ 26: producers
//!   group      name │ last id │ 19: read │ [id, time, deliveries] │ [consumer] │ 27: [released id]
//!   consumer   name │ seen │ 21: active │ [id]
//!   producers  two settings │ [name, [message, id]] │ two counters
//! ```

use super::deliveries::Deliveries;
use super::input::Input;
use super::stream_node::Node;
use crate::codes::encoding;
use crate::element::{Counters, Element, Group, Id, Pending};
use crate::error::{Result, ensure};
use crate::spool::Storage;

/// The section of the stream that is being read.
#[derive(Clone, Copy, Default)]
enum Section {
    #[default]
    Entries,
    Groups,
    Consumers,
    Released,
    End,
}

/// How many of each list's items are still to be read.
#[derive(Default)]
struct Left {
    nodes: u64,
    groups: u64,
    consumers: u64,
    ids: u64,
}

#[derive(Default)]
pub(super) struct StreamReader {
    code: u8,
    storage: Storage,
    section: Section,
    left: Left,
    node: Option<Node>,
    entry_count: u64,
    highest_id: Id,
    group: Vec<u8>,
    consumer: Vec<u8>,
    deliveries: Deliveries,
}

impl StreamReader {
    pub(super) fn open(code: u8, storage: Storage, input: &mut Input<'_>) -> Result<Self> {
        let left = Left { nodes: input.number()?, ..Left::default() };
        Ok(Self { code, storage, left, ..Self::default() })
    }

    pub(super) fn next(&mut self, input: &mut Input<'_>) -> Result<Option<Element>> {
        loop {
            match self.section {
                Section::Entries => return self.entry_or_counters(input).map(Some),
                Section::Groups if self.left.groups > 0 => return self.group(input).map(Some),
                Section::Groups => {
                    self.section = Section::End;
                    if self.code >= encoding::STREAM_PRODUCERS && skip_producers(input)? > 0 {
                        return Ok(Some(Element::ProducerIds));
                    }
                }
                Section::Consumers | Section::Released if self.left.ids > 0 => {
                    return self.pending(input).map(Some);
                }
                Section::Consumers if self.left.consumers > 0 => {
                    return self.consumer(input).map(Some);
                }
                Section::Consumers => {
                    self.section = Section::Released;
                    self.consumer.clear();
                    if self.code >= encoding::STREAM_RELEASED {
                        self.left.ids = input.number()?;
                    }
                }
                Section::Released => {
                    ensure(self.deliveries.are_all_taken(), "a consumer for each pending entry")?;
                    self.section = Section::Groups;
                }
                Section::End => return Ok(None),
            }
        }
    }

    fn entry_or_counters(&mut self, input: &mut Input<'_>) -> Result<Element> {
        loop {
            if let Some(node) = &mut self.node
                && let Some((id, words)) = node.next()?
            {
                ensure(id > self.highest_id, "entries with rising ids")?;
                self.highest_id = id;
                self.entry_count += 1;
                return Ok(Element::Entry { id, words });
            }
            if self.left.nodes == 0 {
                return self.counters(input);
            }
            self.left.nodes -= 1;
            self.node = Some(Node::read(input)?);
        }
    }

    fn counters(&mut self, input: &mut Input<'_>) -> Result<Element> {
        ensure(input.number()? == self.entry_count, "the length of the stream")?;
        let mut counters = Counters { last_id: input.id()?, ..Counters::default() };
        ensure(counters.last_id >= self.highest_id, "a last id behind all entries")?;
        if self.code >= encoding::STREAM_COUNTERS {
            // Skip the first id, which follows from the entries.
            input.id()?;
            counters.deleted_id = input.id()?;
            let count = input.number()?;
            let is_possible = count >= self.entry_count && i64::try_from(count).is_ok();
            ensure(is_possible, "the number of added entries")?;
            counters.added_count = Some(count);
        }
        self.left.groups = input.number()?;
        self.section = Section::Groups;
        Ok(Element::Counters(counters))
    }

    fn group(&mut self, input: &mut Input<'_>) -> Result<Element> {
        self.left.groups -= 1;
        self.group = input.string()?;
        let last_id = input.id()?;
        let mut read_count = None;
        if self.code >= encoding::STREAM_COUNTERS {
            // -1 means that the read count is not known.
            read_count = input.number()?.cast_signed().try_into().ok();
        }
        self.deliveries = Deliveries::read(self.storage, input)?;
        self.left.consumers = input.number()?;
        self.section = Section::Consumers;
        Ok(Element::Group(Group { name: self.group.clone(), last_id, read_count }))
    }

    fn consumer(&mut self, input: &mut Input<'_>) -> Result<Element> {
        self.left.consumers -= 1;
        self.consumer = input.string()?;
        let seen_at_ms = input.time_ms()?;
        if self.code >= encoding::STREAM_ACTIVE_TIMES {
            input.time_ms()?;
        }
        self.left.ids = input.number()?;
        Ok(Element::Consumer { group: self.group.clone(), name: self.consumer.clone(), seen_at_ms })
    }

    fn pending(&mut self, input: &mut Input<'_>) -> Result<Element> {
        self.left.ids -= 1;
        let id = Id::from_bytes(input.array()?);
        let delivery = self.deliveries.take(id)?;
        Ok(Element::Pending(Pending {
            group: self.group.clone(),
            id,
            consumer: self.consumer.clone(),
            delivered_at_ms: delivery.at_ms,
            delivery_count: delivery.count,
        }))
    }
}

/// Skips the deduplication state of `XADD IDMP`, and returns the number of producers.
fn skip_producers(input: &mut Input<'_>) -> Result<u64> {
    input.skip_numbers(2)?;
    let count = input.number()?;
    for _ in 0..count {
        input.string()?;
        for _ in 0..input.number()? {
            input.string()?;
            input.id()?;
        }
    }
    input.skip_numbers(2)?;
    Ok(count)
}
