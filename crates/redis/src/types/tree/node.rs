//! A node of the tree, in the form in which it is stored.
//!
//! ```text
//! level 1 | { key length | value length | key | value } …
//! ```
//!
//! Numbers take 7 bits of each byte, the lowest first. A leaf has level 0 and the tree's entries. An
//! inner node has one entry for each child, whose value is the child's page and its number of elements.
//! The key is above all keys of the child before, and not above any of its own. That of a first child
//! means nothing. The sweep reads inner nodes too (`names/cut.rs`).

use std::ops::Range;

/// An inner node has room for so many children, however long their keys are.
const CHILD_COUNT_MIN: usize = 4;

/// An inner node with longer entries than this still has as many children, while it is at most so
/// many times as large. Otherwise long keys, as of pending entries, would double a tree's height.
const CHILD_LEN: usize = 20;
const STRETCH_MAX: usize = 4;

/// A leaf or an inner node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(super) level: u8,
    pub(super) bytes: Vec<u8>,
}

/// An entry of a node.
#[derive(Clone, Debug)]
pub(super) struct Entry<'n> {
    /// Where it stands in the node's bytes.
    pub(super) span: Range<usize>,
    pub(super) key: &'n [u8],
    pub(super) value: &'n [u8],
}

/// The entries of a node with `len` bytes.
pub(super) struct Entries<'n> {
    rest: &'n [u8],
    len: usize,
}

/// What an inner node knows of a child.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Child {
    pub(super) page: u64,
    pub(super) count: usize,
}

/// Appends a number.
pub(crate) fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Takes a number from the front of `bytes`.
#[inline(always)]
pub(crate) fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = match **bytes {
        [low @ ..0x80, ref rest @ ..] => (low.into(), rest),
        [low, high @ ..0x80, ref rest @ ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, rest),
        _ => long_number(bytes)?,
    };
    *bytes = rest;
    Some(number)
}

/// Returns the number at the front of `bytes`, and the rest.
fn long_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut number = 0;
    for (index, byte) in bytes.iter().enumerate().take(u64::BITS.div_ceil(7) as usize) {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            return Some((number, bytes.split_at(index + 1).1));
        }
    }
    None
}

/// Appends bytes behind their length.
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Takes what [`put_bytes`] has written from the front of `bytes`.
pub(crate) fn take_bytes<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let len = take_len(bytes)?;
    bytes.split_off(..len)
}

#[inline(always)]
fn take_len(bytes: &mut &[u8]) -> Option<usize> {
    take_number(bytes)?.try_into().ok()
}

/// Returns the bytes of an entry.
pub(super) fn encode(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + value.len() + 4);
    [key, value].iter().for_each(|part| put_number(part.len() as u64, &mut out));
    [key, value].iter().for_each(|part| out.extend_from_slice(part));
    out
}

impl Child {
    /// Returns the bytes of its entry.
    pub(super) fn encode(self, key: &[u8]) -> Vec<u8> {
        let numbers = [self.page, self.count as u64];
        let value_len: u32 = numbers.iter().map(|it| (it | 1).ilog2() / 7 + 1).sum();
        let mut out = Vec::with_capacity(key.len() + value_len as usize + 4);
        [key.len() as u64, value_len.into()].into_iter().for_each(|it| put_number(it, &mut out));
        out.extend_from_slice(key);
        numbers.into_iter().for_each(|it| put_number(it, &mut out));
        out
    }
}

impl Entry<'_> {
    /// Returns the child of an inner node's entry. One that cannot be read has no page.
    #[inline(always)]
    pub(super) fn child(&self) -> Child {
        let mut rest = self.value;
        let both = take_number(&mut rest).zip(take_len(&mut rest));
        both.map_or_else(Child::default, |(page, count)| Child { page, count })
    }
}

impl<'n> Iterator for Entries<'n> {
    type Item = Entry<'n>;

    /// A search spends most of its time here, and the compiler would leave it a call.
    #[inline(always)]
    fn next(&mut self) -> Option<Entry<'n>> {
        let (start, rest) = (self.len - self.rest.len(), &mut self.rest);
        let (key_len, value_len) = (take_len(rest)?, take_len(rest)?);
        let (key, value) = (rest.split_off(..key_len)?, rest.split_off(..value_len)?);
        Some(Entry { span: start..self.len - rest.len(), key, value })
    }
}

impl Node {
    /// Returns the node of these bytes, if they are whole entries.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (level, bytes) = bytes.split_first()?;
        let node = Self { level: *level, bytes: bytes.to_vec() };
        let end = node.entries().last().map_or(0, |last| last.span.end);
        (end == bytes.len() && (end > 0 || node.level == 0)).then_some(node)
    }

    /// Returns its bytes.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&[self.level][..], &self.bytes].concat()
    }

    pub(super) fn entries(&self) -> Entries<'_> {
        Entries { rest: &self.bytes, len: self.bytes.len() }
    }

    /// Returns its children, of which a leaf has none.
    pub(super) fn children(&self) -> impl Iterator<Item = Child> {
        self.entries().take_while(|_| self.level > 0).map(|entry| entry.child())
    }

    /// Returns its entries, each with the positions of its elements among those below this node.
    pub(super) fn counted(&self) -> impl Iterator<Item = (Range<usize>, Entry<'_>)> {
        self.entries().scan(0_usize, |end, entry| {
            let start = *end;
            *end = start.saturating_add(if self.level == 0 { 1 } else { entry.child().count });
            Some((start..*end, entry))
        })
    }

    /// Returns the number of elements below it.
    pub(super) fn count(&self) -> usize {
        match self.level {
            0 => self.entries().count(),
            _ => self.entries().fold(0, |sum, entry| sum.saturating_add(entry.child().count)),
        }
    }

    pub(super) fn replace(&mut self, span: Range<usize>, bytes: &[u8]) {
        self.bytes.splice(span, bytes.iter().copied());
    }

    /// Returns whether it has more than `len_max` bytes, and can be split.
    pub(super) fn is_overfull(&self, len_max: usize) -> bool {
        let count_min = match self.level {
            0 => 1,
            _ if self.bytes.len() > STRETCH_MAX * len_max => CHILD_COUNT_MIN,
            _ => CHILD_COUNT_MIN.max(len_max / CHILD_LEN),
        };
        self.bytes.len() > len_max && self.entries().nth(count_min).is_some()
    }

    /// Moves its later entries into another node: from number `index` on, or about half of the bytes.
    /// Returns that node, and the key that separates it.
    pub(super) fn split(&mut self, index: Option<usize>) -> (Vec<u8>, Self) {
        let entries: Vec<_> = self.entries().collect();
        let half = entries.partition_point(|it| it.span.start + it.span.end < self.bytes.len());
        let index = index.unwrap_or(if self.level == 0 { half } else { entries.len() / 2 });
        let index = index.clamp(1, entries.len() - 1);
        let Some([before, first]) = entries.get(index - 1..=index) else {
            unreachable!("an overfull node has two entries")
        };
        let common_len = before.key.iter().zip(first.key).take_while(|(a, b)| a == b).count();
        let shortest = first.key.get(..=common_len).filter(|_| self.level == 0);
        let (key, offset) = (shortest.unwrap_or(first.key).to_vec(), first.span.start);
        (key, Self { level: self.level, bytes: self.bytes.split_off(offset) })
    }

    /// Appends the entries of the next node, which `key` has separated from it.
    pub(super) fn join(&mut self, key: &[u8], next: &Self) {
        let mut offset = 0;
        if let Some(first) = next.entries().next().filter(|_| self.level > 0) {
            self.bytes.append(&mut encode(key, first.value));
            offset = first.span.end;
        }
        self.bytes.extend_from_slice(next.bytes.split_at(offset).1);
    }
}
