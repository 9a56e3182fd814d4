//! A node of the tree, in the form in which it is stored.
//!
//! ```text
//! level 1 | { key length | value length | key | value } …
//! ```
//!
//! Numbers are LEB128 (see [`record_names::varint`]). A leaf has level 0, and holds the tree's
//! entries. An inner node has one entry for each child, whose value is the child's page and its
//! number of elements. That entry's key is above all keys of the previous child, and not above any
//! key of its own child. The key of a first child has no meaning. The sweep reads inner nodes too
//! (`record_names/cut.rs`).
//!
//! In memory a node also keeps the offsets of its entries, which allows a binary search. An inner
//! node keeps the running sums of its children's counts, and the first bytes of their keys.
//! Entries, children and counts are changed in place. A split, a join or the removal of a range
//! builds new nodes, from left to right.

use std::cmp::Ordering;
use std::ops::Range;

use record_names::varint::{number_len, overwrite_number, put_number, take_len, take_number};

use super::Key;
use super::shared_node::SharedNode;

/// An inner node can hold at least this many children, however long their keys are.
const CHILD_COUNT_MIN: usize = 4;

/// Lets an inner node with long keys exceed its maximum size. The node may hold as many children as
/// would fit at `CHILD_LEN` bytes each, but may grow by at most the factor `STRETCH_MAX`. Otherwise
/// long keys, such as those of pending entries, would double a tree's height.
const CHILD_LEN: usize = 20;
const STRETCH_MAX: usize = 4;

/// The maximum encoded size of a child's page and count, in bytes.
const CHILD_VALUE_LEN_MAX: usize = 20;

/// The size of an inner entry of a list, used to estimate how many entries a node has. Few other
/// entries are shorter.
const USUAL_ENTRY_LEN: usize = 4;

/// The maximum number of entries for which memory is allocated on the basis of that estimate.
const GUESSED_COUNT_MAX: usize = 128;

/// A leaf in memory has spare capacity for this many more bytes, so that the next edit need not
/// reallocate it.
const FREE_LEN: usize = 256;

/// The spare capacity never extends a leaf beyond this size. A full leaf fits, and glibc is slower
/// with larger blocks.
const FREE_END: usize = 1032;

/// A leaf or an inner node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(super) level: u8,
    bytes: Vec<u8>,
    /// The offset at which each entry ends. A record is far shorter than 4 GiB.
    ends: Vec<u32>,
    /// The running sum of elements up to and including each child. Empty in a leaf.
    sums: Vec<usize>,
    links: Vec<Link>,
}

/// The part of an inner node's entry that a search needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Link {
    /// The [prefix](prefix_of) of the entry's key.
    prefix: u64,
    page: u64,
}

/// An entry of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entry<'n> {
    pub(super) key: &'n [u8],
    pub(super) value: &'n [u8],
}

/// An inner node's reference to a child: its page, and its number of elements.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Child {
    pub(super) page: u64,
    pub(super) count: usize,
}

/// Takes an entry from the front of `bytes`.
#[inline(always)]
fn take_entry<'b>(bytes: &mut &'b [u8]) -> Option<Entry<'b>> {
    let key_len = take_len(bytes)?;
    let value_len = take_len(bytes)?;
    let key = bytes.split_off(..key_len)?;
    let value = bytes.split_off(..value_len)?;
    Some(Entry { key, value })
}

/// Returns how many bytes a number takes in a node.
#[inline(always)]
pub(super) fn digit_count(number: usize) -> usize {
    match number {
        ..0x80 => 1,
        0x80..0x4000 => 2,
        _ => number_len(number as u64),
    }
}

/// Writes a number over the front of `place`, which must be long enough, and returns the rest of
/// `place`.
#[inline(always)]
pub(super) fn overwrite_front(number: usize, place: &mut [u8]) -> &mut [u8] {
    let (digits, rest) = place.split_at_mut(digit_count(number));
    let [low, ..] = number.to_le_bytes();
    match digits {
        [only] => *only = low,
        [first, second] => [*first, *second] = [low | 0x80, (number >> 7).to_le_bytes()[0]],
        _ => overwrite_number(number, digits),
    }
    rest
}

#[allow(clippy::cast_possible_truncation, reason = "a node has a few records' bytes at most")]
fn to_end(offset: usize) -> u32 {
    offset as u32
}

/// Returns the first eight bytes of a key as a number, padded with zeros. `bytes` begins with the
/// key. Keys with different prefixes sort in the order of their prefixes.
#[inline(always)]
fn prefix_of(bytes: &[u8], key_len: usize) -> u64 {
    if let Some(first) = bytes.first_chunk() {
        let behind_key = if key_len < first.len() { u64::MAX >> (8 * key_len) } else { 0 };
        return u64::from_be_bytes(*first) & !behind_key;
    }
    let key = bytes.iter().take(key_len).enumerate();
    key.map(|(index, byte)| u64::from(*byte) << (56 - 8 * index)).sum()
}

fn guessed_count(entries: &[u8]) -> usize {
    entries.len().div_ceil(USUAL_ENTRY_LEN).min(GUESSED_COUNT_MAX)
}

/// Returns the capacity to allocate for a leaf whose entries take `len` bytes. It includes the byte
/// for the level.
pub(super) fn leaf_capacity(len: usize) -> usize {
    (len + FREE_LEN).min(FREE_END).max(len + 1)
}

/// Returns the shortest key that is above `before` and not above `first`. `first` is the key that
/// follows `before`.
pub(super) fn separator<'k>(before: &[u8], first: &'k [u8]) -> &'k [u8] {
    let common_len = before.iter().zip(first).take_while(|(a, b)| a == b).count();
    first.get(..=common_len).unwrap_or(first)
}

impl Child {
    /// Encodes the child as an entry's value, using `space` as the buffer.
    fn to_value(self, space: &mut [u8; CHILD_VALUE_LEN_MAX]) -> &[u8] {
        let page = usize::try_from(self.page).unwrap_or(usize::MAX);
        let unused_len = overwrite_front(self.count, overwrite_front(page, space)).len();
        space.split_at(CHILD_VALUE_LEN_MAX - unused_len).0
    }
}

impl Entry<'_> {
    /// Returns the entry's encoded size in a node, in bytes.
    #[inline]
    pub(super) fn stored_len(&self) -> usize {
        digit_count(self.key.len())
            + digit_count(self.value.len())
            + self.key.len()
            + self.value.len()
    }

    /// Encodes the entry into `place`, which must have the entry's [length](Self::stored_len).
    fn overwrite(&self, mut place: &mut [u8]) {
        for len in [self.key.len(), self.value.len()] {
            place = overwrite_front(len, place);
        }
        let (key, value) = place.split_at_mut(self.key.len());
        key.copy_from_slice(self.key);
        value.copy_from_slice(self.value);
    }

    /// Decodes an inner node's entry as a child. A malformed entry gives a child without a page.
    #[inline(always)]
    pub(super) fn child(&self) -> Child {
        let mut rest = self.value;
        let both = take_number(&mut rest).zip(take_len(&mut rest));
        both.map_or_else(Child::default, |(page, count)| Child { page, count })
    }
}

impl Node {
    /// A leaf without entries.
    pub(super) const EMPTY: Self =
        Self { level: 0, bytes: Vec::new(), ends: Vec::new(), sums: Vec::new(), links: Vec::new() };

    /// Removes all entries, and reserves memory for `count` entries with a total of `len` bytes.
    #[inline]
    pub(super) fn reset(&mut self, level: u8, count: usize, len: usize) {
        self.level = level;
        self.bytes.clear();
        self.ends.clear();
        self.sums.clear();
        self.links.clear();
        self.bytes.reserve_exact(len);
        self.ends.reserve_exact(count);
        if level > 0 {
            self.sums.reserve_exact(count);
            self.links.reserve_exact(count);
        }
    }

    /// Returns how many bytes the node has allocated.
    #[inline]
    pub(super) fn memory_len(&self) -> usize {
        let children_len = self.links.capacity() * (size_of::<Link>() + size_of::<usize>());
        self.bytes.capacity() + self.ends.capacity() * size_of::<u32>() + children_len
    }

    /// Parses a stored node. Returns `None` if an entry is truncated.
    pub(crate) fn parse(bytes: &[u8]) -> Option<SharedNode> {
        let (&level, entries) = bytes.split_first()?;
        if entries.is_empty() {
            return (level == 0).then(SharedNode::default);
        }
        let len = if level == 0 { leaf_capacity(entries.len()) } else { entries.len() };
        let mut noted = None;
        let node = SharedNode::build(level, guessed_count(entries), len, |node| {
            node.bytes.extend_from_slice(entries);
            noted =
                if level == 0 { node.note_entries(entries) } else { node.note_children(entries) };
        });
        noted.map(|()| node)
    }

    /// Records the offsets of a leaf's entries. Returns `None` if the last entry is truncated.
    fn note_entries(&mut self, entries: &[u8]) -> Option<()> {
        // Work on a local vector, which can stay in registers.
        let mut ends = std::mem::take(&mut self.ends);
        let mut rest = entries;
        while !rest.is_empty() {
            if let [key_len @ ..0x80, value_len @ ..0x80, ref later @ ..] = *rest {
                rest = later.get(usize::from(key_len) + usize::from(value_len)..)?;
            } else {
                take_entry(&mut rest)?;
            }
            ends.push(to_end(entries.len() - rest.len()));
        }
        self.ends = ends;
        Some(())
    }

    /// Like `note_entries`, for an inner node.
    fn note_children(&mut self, entries: &[u8]) -> Option<()> {
        let mut rest = entries;
        while !rest.is_empty() {
            let entry = take_entry(&mut rest)?;
            self.note_child(entry.key, entry.child(), entries.len() - rest.len());
        }
        Some(())
    }

    /// Calls `look` with a key's value in a stored leaf, if the leaf has that key. Returns the
    /// leaf's number of entries, or `None` if the bytes are not a leaf.
    pub(super) fn look_up(leaf: &[u8], key: &[u8], look: &mut dyn FnMut(&[u8])) -> Option<usize> {
        let mut rest = leaf.strip_prefix(&[0])?;
        let mut count = 0;
        while !rest.is_empty() {
            let entry = take_entry(&mut rest)?;
            // Compare the last byte first. Keys in one leaf often begin alike, but few end alike.
            if entry.key.last() == key.last() && entry.key == key {
                look(entry.value);
            }
            count += 1;
        }
        Some(count)
    }

    /// Returns whether `bytes` are this node's encoding.
    #[inline]
    pub(crate) fn is_stored_as(&self, bytes: &[u8]) -> bool {
        bytes.split_first() == Some((&self.level, &self.bytes))
    }

    /// Returns the node's encoding.
    #[inline]
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.stored_len());
        self.write(&mut out);
        out
    }

    /// Like `to_bytes`, but reuses the node's own memory.
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.bytes.reserve_exact(1);
        self.bytes.insert(0, self.level);
        self.bytes
    }

    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.level);
        out.extend_from_slice(&self.bytes);
    }

    #[inline]
    pub(super) fn stored_len(&self) -> usize {
        1 + self.bytes.len()
    }

    /// Returns the total size of the entries in bytes.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the keys and values of a leaf, or `None` for an inner node.
    #[inline]
    pub(crate) fn leaf_entries(&self) -> Option<impl ExactSizeIterator<Item = (&[u8], &[u8])>> {
        let entries = (0..self.entry_count()).map(|index| self.entry(index));
        (self.level == 0).then(|| entries.map(|entry| (entry.key, entry.value)))
    }

    #[inline]
    pub(super) fn entry_count(&self) -> usize {
        self.ends.len()
    }

    /// Returns the number of elements below this node.
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count_before(self.entry_count())
    }

    /// Returns the number of elements below the entries that precede `index`.
    #[inline]
    pub(super) fn count_before(&self, index: usize) -> usize {
        if self.level == 0 {
            return index;
        }
        self.sums.get(index.wrapping_sub(1)).copied().unwrap_or(0)
    }

    /// Returns the positions of an entry's elements among those below this node.
    #[inline]
    pub(super) fn positions(&self, index: usize) -> Range<usize> {
        self.count_before(index)..self.count_before(index + 1)
    }

    #[inline(always)]
    fn offset_of(&self, index: usize) -> usize {
        self.ends.get(index.wrapping_sub(1)).map_or(0, |end| *end as usize)
    }

    #[inline(always)]
    fn entry_at(&self, offset: usize) -> Entry<'_> {
        self.bytes.get(offset..).and_then(|mut rest| take_entry(&mut rest)).unwrap_or_default()
    }

    /// Returns the entry at `index`, or an empty entry if `index` is past the last.
    #[inline]
    pub(super) fn entry(&self, index: usize) -> Entry<'_> {
        self.entry_at(self.offset_of(index))
    }

    /// Returns the value of a leaf's entry, if that entry has this key.
    #[inline]
    pub(super) fn value_at(&self, index: usize, key: &[u8]) -> Option<&[u8]> {
        let entry = self.entry(index);
        if index < self.entry_count() && entry.key == key { Some(entry.value) } else { None }
    }

    /// Returns a child of an inner node, or a child without a page if `index` is past the last.
    #[inline]
    pub(super) fn child(&self, index: usize) -> Child {
        let child = |link: &Link| Child { page: link.page, count: self.positions(index).len() };
        self.links.get(index).map_or_else(Child::default, child)
    }

    /// Returns the children from `index` on. A leaf has none.
    #[inline]
    pub(super) fn children_from(&self, index: usize) -> impl Iterator<Item = Child> {
        (index..self.sums.len()).map(|index| self.child(index))
    }

    /// Returns the index of a leaf's first entry whose key is not before `key`.
    #[inline]
    pub(super) fn place_of(&self, key: &[u8]) -> usize {
        self.search(0, key).unwrap_or_else(|index| index)
    }

    /// Returns the index of the child to which a key belongs.
    pub(super) fn child_of(&self, key: &[u8]) -> usize {
        let prefix = prefix_of(key, key.len());
        let later = self.links.get(1..).unwrap_or_default();
        let low = 1 + later.partition_point(|link| link.prefix < prefix);
        if self.links.get(low).is_none_or(|link| link.prefix != prefix) {
            return low - 1;
        }
        self.search(low, key).unwrap_or_else(|index| index - 1)
    }

    /// Binary-searches the entries from index `low` on. The result is like that of
    /// [`slice::binary_search`].
    #[inline(always)]
    fn search(&self, mut low: usize, key: &[u8]) -> Result<usize, usize> {
        let prefix = prefix_of(key, key.len());
        let mut high = self.entry_count();
        while low < high {
            let middle = (low + high) / 2;
            match self.compare(middle, prefix, key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Like `search`, but linear, which is quicker if the key is near.
    pub(super) fn search_forward(&self, low: usize, key: &[u8]) -> Result<usize, usize> {
        let prefix = prefix_of(key, key.len());
        for index in low..self.entry_count() {
            match self.compare(index, prefix, key) {
                Ordering::Less => {}
                Ordering::Equal => return Ok(index),
                Ordering::Greater => return Err(index),
            }
        }
        Err(self.entry_count())
    }

    /// Compares an entry's key with a key that has this [prefix](prefix_of).
    #[inline(always)]
    fn compare(&self, index: usize, prefix: u64, key: &[u8]) -> Ordering {
        let mut rest = self.bytes.get(self.offset_of(index)..).unwrap_or_default();
        let key_len = take_len(&mut rest).unwrap_or(0);
        let _value_len = take_len(&mut rest);
        // Compare the prefixes first. Most keys differ there, and comparing two numbers is cheaper
        // than calling `memcmp`.
        let by_prefix = prefix_of(rest, key_len).cmp(&prefix);
        by_prefix.then_with(|| rest.get(..key_len).unwrap_or_default().cmp(key))
    }

    /// Returns the index of the child that contains the element at a position, or of the last child
    /// if the position is beyond the end.
    #[inline]
    pub(super) fn child_at(&self, position: usize) -> usize {
        self.sums.partition_point(|sum| *sum <= position).min(self.sums.len().saturating_sub(1))
    }

    /// Returns the indexes of the entries that have elements at these positions.
    #[inline]
    pub(super) fn indexes_of(&self, positions: &Range<usize>) -> Range<usize> {
        let end = positions.end.min(self.count());
        if positions.start >= end {
            0..0
        } else if self.level == 0 {
            positions.start..end
        } else {
            self.child_at(positions.start)..self.child_at(end - 1) + 1
        }
    }

    /// Returns the encoded size of an entry in bytes.
    #[inline]
    pub(super) fn len_of(&self, index: usize) -> usize {
        self.offset_of(index + 1) - self.offset_of(index)
    }

    /// Replaces at most one entry of a leaf with `new`. An empty range inserts, and `None` removes.
    pub(super) fn splice(&mut self, indexes: Range<usize>, new: Option<Entry<'_>>) {
        assert!(indexes.len() <= 1, "a range is removed by building a new node");
        let start = self.offset_of(indexes.start);
        let old_end = self.offset_of(indexes.end);
        let new_end = start + new.map_or(0, |entry| entry.stored_len());
        if new_end != old_end {
            self.move_entries(indexes.end, new_end);
        }
        let Some(entry) = new else { return drop(self.ends.drain(indexes)) };
        if let Some(place) = self.bytes.get_mut(start..new_end) {
            entry.overwrite(place);
        }
        match self.ends.get_mut(indexes.clone()) {
            Some([end]) => *end = to_end(new_end),
            _ => self.ends.insert(indexes.start, to_end(new_end)),
        }
    }

    /// Moves the entries from `index` on, so that they begin at `offset`.
    fn move_entries(&mut self, index: usize, offset: usize) {
        let moved = self.offset_of(index)..self.len();
        let len = offset + moved.len();
        if len > self.bytes.capacity() {
            self.bytes.reserve_exact(leaf_capacity(len) - moved.end);
        }
        self.bytes.resize(len.max(moved.end), 0);
        let added_len = to_end(offset).wrapping_sub(to_end(moved.start));
        self.bytes.copy_within(moved, offset);
        self.bytes.truncate(len);
        for end in self.ends.get_mut(index..).unwrap_or_default() {
            *end = end.wrapping_add(added_len);
        }
    }

    /// Appends a child to an inner node.
    pub(super) fn push_child(&mut self, key: &[u8], child: Child) {
        let numbers = [child.page, child.count as u64];
        let value_len: usize = numbers.into_iter().map(number_len).sum();
        put_number(key.len() as u64, &mut self.bytes);
        put_number(value_len as u64, &mut self.bytes);
        self.bytes.extend_from_slice(key);
        for number in numbers {
            put_number(number, &mut self.bytes);
        }
        self.note_child(key, child, self.len());
    }

    /// Inserts a child into an inner node, before the one at `index` or at the end.
    pub(super) fn insert_child(&mut self, index: usize, key: &[u8], child: Child) {
        let space = &mut [0; CHILD_VALUE_LEN_MAX];
        self.splice(index..index, Some(Entry { key, value: child.to_value(space) }));
        self.links.insert(index, Link { prefix: prefix_of(key, key.len()), page: child.page });
        self.sums.insert(index, self.count_before(index));
        self.add_to_sums(index, child.count);
    }

    /// Replaces the child at `index`, keeping its key.
    pub(super) fn set_child(&mut self, index: usize, child: Child) {
        let added_count = child.count.wrapping_sub(self.positions(index).len());
        let key = Key::from(self.entry(index).key);
        let space = &mut [0; CHILD_VALUE_LEN_MAX];
        self.splice(index..index + 1, Some(Entry { key: &key, value: child.to_value(space) }));
        if let Some(link) = self.links.get_mut(index) {
            link.page = child.page;
        }
        self.add_to_sums(index, added_count);
    }

    /// Adds to a child's count in the running sums. The addition wraps, so a wrapped negative
    /// number subtracts.
    #[inline]
    fn add_to_sums(&mut self, index: usize, added_count: usize) {
        for sum in self.sums.get_mut(index..).unwrap_or_default() {
            *sum = sum.wrapping_add(added_count);
        }
    }

    /// Records the next child, whose entry ends at the offset `end`.
    #[inline]
    fn note_child(&mut self, key: &[u8], child: Child, end: usize) {
        self.sums.push(self.count().saturating_add(child.count));
        self.links.push(Link { prefix: prefix_of(key, key.len()), page: child.page });
        self.ends.push(to_end(end));
    }

    /// Changes the number of elements below a child.
    pub(super) fn set_count(&mut self, index: usize, count: usize) {
        let old_count = self.positions(index).len();
        let len = digit_count(count);
        if len != digit_count(old_count) {
            return self.set_child(index, Child { count, ..self.child(index) });
        }
        // The count is the last field of its entry.
        let end = self.offset_of(index + 1);
        if let Some(digits) = self.bytes.get_mut(end.saturating_sub(len)..end) {
            overwrite_front(count, digits);
        }
        self.add_to_sums(index, count.wrapping_sub(old_count));
    }

    /// Appends some entries of another node on the same level.
    pub(super) fn extend_from(&mut self, other: &Self, indexes: Range<usize>) {
        let Some(ends) = other.ends.get(indexes.clone()).filter(|ends| !ends.is_empty()) else {
            return;
        };
        let offsets = other.offset_of(indexes.start)..other.offset_of(indexes.end);
        let added_count = self.count().wrapping_sub(other.count_before(indexes.start));
        let added_len = to_end(self.bytes.len()).wrapping_sub(to_end(offsets.start));
        self.bytes.extend_from_slice(other.bytes.get(offsets).unwrap_or_default());
        self.ends.extend(ends.iter().map(|end| end.wrapping_add(added_len)));
        if self.level == 0 {
            return;
        }
        self.links.extend_from_slice(other.links.get(indexes.clone()).unwrap_or_default());
        let sums = other.sums.get(indexes).unwrap_or_default();
        self.sums.extend(sums.iter().map(|sum| sum.wrapping_add(added_count)));
    }

    /// Returns a copy in which the entries at `indexes` are replaced with those that `fill`
    /// appends. `added_len` estimates how many bytes `fill` adds.
    pub(super) fn spliced(
        &self,
        indexes: Range<usize>,
        added_len: usize,
        fill: impl FnOnce(&mut Self),
    ) -> SharedNode {
        let len = self.len() + added_len + CHILD_LEN;
        SharedNode::build(self.level, self.entry_count() + 1, len, |node| {
            node.extend_from(self, 0..indexes.start);
            fill(node);
            node.extend_from(self, indexes.end..self.entry_count());
        })
    }

    /// Returns a new node with the entries at `indexes`.
    pub(super) fn part(&self, indexes: Range<usize>) -> SharedNode {
        let len = self.offset_of(indexes.end) - self.offset_of(indexes.start);
        SharedNode::build(self.level, indexes.len(), len, |node| node.extend_from(self, indexes))
    }

    /// Returns whether the node has more than `len_max` bytes, and can be split.
    #[inline]
    pub(super) fn is_overfull(&self, len_max: usize) -> bool {
        if self.len() <= len_max {
            return false;
        }
        let count_min = match self.level {
            0 => 1,
            _ if self.len() > STRETCH_MAX * len_max => CHILD_COUNT_MIN,
            _ => CHILD_COUNT_MIN.max(len_max / CHILD_LEN),
        };
        self.entry_count() > count_min
    }

    /// Splits the entries into two nodes, and returns them with the key that separates them. The
    /// second node begins at `index`, or by default has about half of the bytes.
    pub(super) fn split(&self, index: Option<usize>) -> (SharedNode, Key, SharedNode) {
        let count = self.entry_count();
        assert!(count > 1, "an overfull node has two entries");
        let is_in_first_half =
            |index: &usize| self.offset_of(*index) + self.offset_of(index + 1) < self.len();
        let half = || match self.level {
            0 => (0..count).take_while(is_in_first_half).count(),
            _ => count / 2,
        };
        let index = index.unwrap_or_else(half).clamp(1, count - 1);
        let first = self.entry(index).key;
        let key = if self.level == 0 { separator(self.entry(index - 1).key, first) } else { first };
        (self.part(0..index), Key::from(key), self.part(index..count))
    }

    /// Returns a new node with the entries of this node and of `next`. `key` is the separator
    /// between the two.
    pub(super) fn joined(&self, key: &[u8], next: &Self) -> SharedNode {
        let end = self.entry_count();
        self.spliced(end..end, key.len() + next.len(), |node| {
            if self.level > 0 {
                node.push_child(key, next.entry(0).child());
            }
            node.extend_from(next, usize::from(self.level > 0)..next.entry_count());
        })
    }
}
