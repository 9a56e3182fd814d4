//! An open stream: its entries, and the ids and counts in its head.

use std::ops::{Range, RangeInclusive};

use record_names::varint::{number_len, put_bytes, put_number, take_bytes, take_number};
use resp::Writer;

use super::group::Group;
use super::id::Id;
use crate::collection::{Collection, Database, Kind};
use crate::failure::{Failure, Outcome};
use crate::spares::ReusedBytes;
use crate::tree::{Meta, Order, Tree};

/// A stream.
pub struct Stream<'d> {
    /// The trees with the stream's entries and its consumer groups.
    pub trees: Collection<'d>,
    /// Whether the stream's key has a value, or gets one when the stream is saved.
    pub exists: bool,
    /// The highest id that an entry has had.
    pub last_id: Id,
    /// The highest id that `XDEL` has deleted.
    pub deleted_id: Id,
    /// How many entries were ever added.
    pub added_count: u64,
    /// A counter that rises when a group changes in a way that its blocked readers must notice.
    pub wake_count: u64,
}

/// The numbers from which a group's progress is estimated.
#[derive(Clone, Copy)]
pub struct Extent {
    /// The id of the first entry; the lowest id if there is none.
    pub first_id: Id,
    last_id: Id,
    deleted_id: Id,
    count: u64,
    added_count: u64,
}

impl<'d> Stream<'d> {
    /// Opens a key's stream, which is empty if the key has no value.
    pub fn open(db: &'d Database<'_>, key: &[u8]) -> Outcome<Self> {
        let trees = db.open(key, Kind::Stream)?;
        let meta = &mut trees.meta();
        let [last_id, deleted_id] = [(); 2].map(|()| Id::take(meta));
        let [added_count, wake_count] = [(); 2].map(|()| take_number(meta).unwrap_or(0));
        Ok(Self { exists: trees.exists(), trees, last_id, deleted_id, added_count, wake_count })
    }

    /// Opens a key's stream, and fails if there is none.
    #[inline]
    pub fn open_existing(db: &'d Database<'_>, key: &[u8]) -> Outcome<Self> {
        Some(Self::open(db, key)?).filter(|it| it.exists).ok_or(Failure::from("ERR no such key"))
    }

    /// Stores the stream's changes, if there are any.
    pub fn save(mut self, db: &Database<'_>) -> Outcome<()> {
        if self.exists {
            let mut meta = ReusedBytes::default();
            meta.reserve(size_of::<Meta>());
            meta.extend_from_slice(&self.last_id.to_bytes());
            meta.extend_from_slice(&self.deleted_id.to_bytes());
            put_number(self.added_count, &mut meta);
            put_number(self.wake_count, &mut meta);
            self.trees.set_meta(&meta);
        }
        db.save_in_place(&mut self.trees)
    }

    /// Adds an entry with these fields and values. `id` must be above the stream's last id.
    ///
    /// # Errors
    /// The entry has over `len_max` bytes.
    pub fn add(&mut self, id: Id, words: &[impl AsRef<[u8]>], len_max: usize) -> Outcome<()> {
        let words = words.iter().map(AsRef::as_ref);
        let len = words.clone().map(|word| number_len(word.len() as u64) + word.len()).sum();
        if len > len_max {
            return Err(format!("ERR an entry has at most {len_max} bytes").into());
        }
        let mut value = ReusedBytes::default();
        value.reserve(len);
        words.for_each(|word| put_bytes(word, &mut value));
        self.trees.main.put(&id.to_bytes(), &value);
        self.exists = true;
        self.last_id = id;
        self.added_count += 1;
        Ok(())
    }

    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.trees.len()
    }

    /// Returns the id of the entry at a position.
    #[inline]
    pub fn id_at(&self, index: usize) -> Option<Id> {
        self.trees.main.at(index).map(|(key, _)| Id::ending(&key))
    }

    /// Returns the stored fields and values of an entry.
    #[inline]
    pub fn fields_of(&self, id: Id) -> Option<Vec<u8>> {
        self.trees.main.find(&id.to_bytes()).1
    }

    /// Returns the positions of the first `count` entries after an id.
    #[inline]
    pub fn after(&self, id: Id, count: usize) -> Range<usize> {
        let start = id.next().filter(|_| id < self.last_id);
        start.map_or(0..0, |start| first(between(&self.trees.main, &[], start..=Id::MAX), count))
    }

    /// Writes an array of entries.
    #[inline]
    pub fn write_entries(&self, range: Range<usize>, order: Order, out: &mut Writer<'_>) {
        out.array(range.len());
        self.trees.main.each(range, order, |key, it| write_entry(Id::ending(key), Some(it), out));
    }

    /// Returns the stream's ids and counts.
    #[inline]
    pub fn extent(&self) -> Extent {
        let Self { last_id, deleted_id, added_count, .. } = *self;
        let first_id = self.id_at(0).unwrap_or_default();
        Extent { first_id, last_id, deleted_id, count: self.len() as u64, added_count }
    }
}

impl Extent {
    /// Returns whether an entry from this id on may have been deleted from the middle of the stream.
    fn has_gap_from(self, id: Id) -> bool {
        self.count > 0 && self.deleted_id > Id::MIN && self.deleted_id >= id
    }

    /// Returns how many entries a group will have read once it gets the entry `id`, if that is
    /// known.
    pub fn read_count_with(self, group: &Group, id: Id) -> Option<u64> {
        let is_exact = group.last_id >= self.first_id && !self.has_gap_from(group.last_id);
        let counted = group.read_count.filter(|_| is_exact).map(|count| count + 1);
        counted.or_else(|| self.added_up_to(id))
    }

    /// Returns how many entries a group has yet to get, if that is known.
    pub fn lag(self, group: &Group) -> Option<u64> {
        let is_all_new = self.count == 0 || group.last_id.max(self.deleted_id) < self.first_id;
        if is_all_new {
            return Some(self.count);
        }
        let is_exact = self.added_count > 0 && !self.has_gap_from(group.last_id);
        let counted = group.read_count.filter(|_| is_exact);
        // `ENTRIESREAD` can make the lag negative.
        let read_count = counted.or_else(|| self.added_up_to(group.last_id))?;
        Some(self.added_count.wrapping_sub(read_count))
    }

    /// Returns how many entries were ever added up to an id, if that is known.
    fn added_up_to(self, id: Id) -> Option<u64> {
        if self.added_count == 0 || id == self.last_id || self.count == 0 && id < self.last_id {
            return Some(self.added_count);
        }
        let is_before_gap = id > Id::MIN && id < self.deleted_id;
        let has_gap = is_before_gap || self.has_gap_from(self.first_id);
        let is_known = id < self.last_id && id <= self.first_id && !has_gap;
        is_known
            .then(|| self.added_count.saturating_sub(self.count) + u64::from(id == self.first_id))
    }
}

/// Returns the positions of the keys that consist of `prefix` and one of these ids.
#[inline]
pub fn between(tree: &Tree<'_>, prefix: &[u8], ids: RangeInclusive<Id>) -> Range<usize> {
    let find = |id: &Id| tree.find(&[prefix, &id.to_bytes()].concat());
    let (start, (end, last)) = (find(ids.start()).0, find(ids.end()));
    start..(end + usize::from(last.is_some())).max(start)
}

/// Returns the first `count` positions of a range.
#[inline]
pub fn first(range: Range<usize>, count: usize) -> Range<usize> {
    range.start..range.start + range.len().min(count)
}

/// Writes an entry as a reply. A deleted entry has no fields.
pub fn write_entry(id: Id, fields: Option<&[u8]>, out: &mut Writer<'_>) {
    out.array(2);
    id.write(out);
    let Some(fields) = fields else { return out.null_array() };
    let items = || {
        let mut rest = fields;
        std::iter::from_fn(move || take_bytes(&mut rest))
    };
    out.array(items().count());
    items().for_each(|item| out.bulk(item));
}
