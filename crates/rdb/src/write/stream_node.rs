//! Packs entries into one node of a stream. `read/stream_node.rs` describes the format.

use std::io::{self, Write};

use super::length_form::LengthForm;
use super::output::Output as _;
use crate::codes::entry_flag;
use crate::element::Id;

/// A node is full at `ENTRY_COUNT_MAX` entries or `LEN_GOAL` bytes, as with Redis's default
/// settings.
const ENTRY_COUNT_MAX: usize = 100;
const LEN_GOAL: usize = 4096;

/// The total size of a listpack's length, count and end mark.
const FRAME_LEN: usize = 7;

pub(super) struct Node {
    base: Id,
    fields: Vec<Vec<u8>>,
    entry_count: usize,
    entries: Words,
}

/// The encoded words of a listpack.
#[derive(Default)]
struct Words {
    bytes: Vec<u8>,
    count: usize,
    form: LengthForm,
}

impl Node {
    /// Returns an empty node whose base id and field names are those of this entry.
    pub(super) fn new(base: Id, words: &[Vec<u8>], form: LengthForm) -> Self {
        let fields = words.iter().step_by(2).cloned().collect();
        Self { base, fields, entry_count: 0, entries: Words { form, ..Words::default() } }
    }

    pub(super) fn is_full(&self) -> bool {
        self.entry_count >= ENTRY_COUNT_MAX || self.entries.bytes.len() >= LEN_GOAL
    }

    pub(super) fn add(&mut self, id: Id, words: &[Vec<u8>]) {
        let has_same_fields = words.iter().step_by(2).eq(&self.fields);
        let out = &mut self.entries;
        let count_before = out.count;
        out.integer(if has_same_fields { entry_flag::SAME_FIELDS } else { 0 });
        out.integer(id.ms.wrapping_sub(self.base.ms).cast_signed());
        out.integer(id.sequence.wrapping_sub(self.base.sequence).cast_signed());
        if has_same_fields {
            words.iter().skip(1).step_by(2).for_each(|value| out.string(value));
        } else {
            out.size(words.len() / 2);
            words.iter().for_each(|word| out.string(word));
        }
        out.size(out.count - count_before);
        self.entry_count += 1;
    }

    pub(super) fn finish(self, out: &mut dyn Write) -> io::Result<()> {
        let mut head = Words { form: self.entries.form, ..Words::default() };
        head.size(self.entry_count);
        head.size(0);
        head.size(self.fields.len());
        self.fields.iter().for_each(|field| head.string(field));
        head.size(0);
        let len = FRAME_LEN + head.bytes.len() + self.entries.bytes.len();
        let len = u32::try_from(len).map_err(io::Error::other)?;
        let count = u16::try_from(head.count + self.entries.count).unwrap_or(u16::MAX);
        out.string(&self.base.to_bytes())?;
        out.number(len.into())?;
        out.write_all(&len.to_le_bytes())?;
        out.write_all(&count.to_le_bytes())?;
        out.write_all(&head.bytes)?;
        out.write_all(&self.entries.bytes)?;
        out.write_all(&[0xff])
    }
}

impl Words {
    fn size(&mut self, size: usize) {
        self.integer((size as u64).cast_signed());
    }

    fn integer(&mut self, number: i64) {
        if let Ok(small @ ..0x80) = u8::try_from(number) {
            self.push(&[small], &[]);
        } else if let Ok(short) = i16::try_from(number) {
            self.push(&[0xf1], &short.to_le_bytes());
        } else {
            self.push(&[0xf4], &number.to_le_bytes());
        }
    }

    fn string(&mut self, bytes: &[u8]) {
        // Capping the length is safe, because `Node::finish` refuses a node whose length exceeds 32
        // bits.
        match u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes() {
            [low @ ..0x40, 0, 0, 0] => self.push(&[0x80 | low], bytes),
            [low, high @ ..0x10, 0, 0] => self.push(&[0xe0 | high, low], bytes),
            len => self.push(&[&[0xf0], &len[..]].concat(), bytes),
        }
    }

    fn push(&mut self, tag: &[u8], bytes: &[u8]) {
        self.count += 1;
        self.bytes.extend_from_slice(tag);
        self.bytes.extend_from_slice(bytes);
        self.form.write(tag.len() + bytes.len(), &mut self.bytes);
    }
}
