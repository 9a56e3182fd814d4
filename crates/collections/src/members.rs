//! The map from members to values that hashes, sets and sorted sets have in common.
//!
//! An entry's key consists of an *order*, a prefix that determines how entries sort, and then the
//! member. Numbers are big-endian.
//!
//! | tree | meta | order | value |
//! |---|---|---|---|
//! | `main` of a compact hash | none | 6 bytes: one more than the last field had, or 0 | the field's |
//! | `main` of a compact set | none | 8 bytes: the member as an integer, plus 2^63 | none |
//! | `main` of another hash or set | 1 | the first 6 bytes of the member's MD5 | as above |
//! | `second` of a sorted set | none if compact, or 1 | the first 6 bytes of the member's MD5 | the score |
//! | `main` of a sorted set | | 8 bytes: the score (see `scores`) | none |
//!
//! A collection is *compact* until it first exceeds Redis's default limits for small encodings. So
//! a small hash keeps its fields in insertion order, and a small set of integers is sorted.

use std::ops::{ControlFlow, Range};

use resp::parse_integer;

use super::collection::{Collection, Kind};
use super::member_hashes::{cached_hash_of, hash_of};
use super::scores::{decode, stored};
use super::tree::{End, Key, Order, Seeker, Tree};

/// The length in bytes of an order that is a hash or a sequence number. The order also serves as a
/// scan cursor, so it must fit into a float.
pub const ORDER_LEN: usize = 6;

/// The maximum number of members in a compact hash or set.
const COMPACT_COUNT_MAX: usize = 512;

/// The maximum length of a member or value in a compact hash or sorted set.
pub(crate) const COMPACT_ITEM_LEN_MAX: usize = 64;

/// The maximum total size of the fields and values in a compact hash, which is searched linearly.
pub const COMPACT_LEN_MAX: usize = 8 << 10;

/// The meta bytes of a collection that is not compact.
pub(crate) const LARGE: [u8; 1] = [1];

/// The range that covers every position.
pub const ALL: Range<usize> = 0..usize::MAX;

/// A member and its score, paired with the member's order as a number.
type Ordered<'m> = (u64, &'m (Vec<u8>, f64));

/// The member that a scan of a set or a sorted set is visiting.
#[derive(Clone, Copy)]
pub struct Scanned<'e> {
    /// The member.
    pub member: &'e [u8],
    /// The member's value.
    pub value: &'e [u8],
    /// The member's key, if it is [`hashed`]. Such keys ascend during a scan.
    hashed_key: Option<&'e [u8]>,
}

/// Looks up the members of one scan in another set or sorted set. If both are ordered by hashes,
/// this is a merge join.
pub struct Probe<'c, 'd> {
    collection: &'c Collection<'d>,
    seeker: Seeker<'c, 'd>,
}

/// Returns the key of a member with this order.
#[inline]
pub(crate) fn key_with(order: &[u8], member: &[u8]) -> Key {
    let mut key = Key::new();
    key.resize(order.len() + member.len(), 0);
    let (first, rest) = key.split_at_mut(order.len());
    first.copy_from_slice(order);
    rest.copy_from_slice(member);
    key
}

/// Returns the key of a member that is ordered by its hash.
#[inline]
pub fn hashed(member: &[u8]) -> Key {
    key_with(&hash_of(member), member)
}

/// Decodes an order as a number.
#[inline]
pub fn number_in(order: &[u8]) -> u64 {
    order.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Encodes a number below 2^48 as an order.
#[inline]
pub fn order_of(number: u64) -> [u8; ORDER_LEN] {
    let [_, _, order @ ..] = number.to_be_bytes();
    order
}

/// Splits a key into its order and its member.
#[inline]
pub fn parts(key: &[u8], order_len: usize) -> (&[u8], &[u8]) {
    key.split_at(order_len.min(key.len()))
}

impl Probe<'_, '_> {
    /// Returns a member's score, which is 1 in a set.
    #[inline]
    pub fn score_of(&mut self, scanned: Scanned<'_>) -> Option<f64> {
        match scanned.hashed_key {
            Some(key) if self.collection.has_hashed_keys() => self.seeker.seek(key).map(decode),
            _ => self.collection.score_of(scanned.member),
        }
    }
}

impl<'d> Collection<'d> {
    /// Returns whether the collection has never exceeded the limits of the compact encoding.
    #[inline]
    pub fn is_compact(&self) -> bool {
        self.meta().is_empty()
    }

    /// Returns the tree in which members are found by their names.
    #[inline]
    pub fn map(&self) -> &Tree<'d> {
        if self.kind == Kind::SortedSet { &self.second } else { &self.main }
    }

    /// Returns a member's key in the map. `None` means that it is not a member.
    pub(crate) fn key_of(&self, member: &[u8]) -> Option<Key> {
        match (self.kind, self.is_compact()) {
            (Kind::Hash, true) => {
                let mut found = None;
                self.main.scan(ALL, Order::Ascending, |key, _| {
                    found = (parts(key, ORDER_LEN).1 == member).then(|| Key::from(key));
                    if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                });
                found
            }
            (Kind::Set, true) => {
                Some(key_with(&(parse_integer(member)? ^ i64::MIN).to_be_bytes(), member))
            }
            _ => Some(self.hashed_key_of(member)),
        }
    }

    /// Like [`hashed`], but caches the hash if the collection is small.
    #[inline]
    fn hashed_key_of(&self, member: &[u8]) -> Key {
        // The members of a large collection or of a sorted set are seldom used again, so their
        // hashes are not cached.
        if self.main.has_pages() || self.kind == Kind::SortedSet {
            return hashed(member);
        }
        key_with(&cached_hash_of(member), member)
    }

    /// Returns whether the keys of the map are [`hashed`].
    #[inline]
    fn has_hashed_keys(&self) -> bool {
        self.kind == Kind::SortedSet || !self.is_compact()
    }

    /// Returns a member's value, which is empty in a set and the score in a sorted set.
    pub fn value_of(&self, member: &[u8]) -> Option<Vec<u8>> {
        self.read_value(member, <[u8]>::to_vec)
    }

    /// Calls `read` with a member's value, and returns the result.
    #[inline]
    pub fn read_value<T>(&self, member: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        if self.has_expired(member) {
            return None;
        }
        self.map().read(&self.key_of(member)?, read)
    }

    /// Calls `look` with a member's value, for a command that needs nothing else from the
    /// collection. `look` must not use the database.
    pub fn look_up_once(&self, member: &[u8], look: &mut dyn FnMut(&[u8])) {
        if !self.has_expired(member)
            && let Some(key) = self.key_of(member)
        {
            self.map().look_up_once(&key, look);
        }
    }

    /// Stores a member of a hash or a set, and returns whether it is new. A field keeps its deadline.
    pub fn put_member(&mut self, member: &[u8], value: &[u8]) -> bool {
        if self.has_expired(member) {
            self.discard_expired(member);
        }
        let key = match self.kind {
            Kind::Hash if self.is_compact() => self.key_in_sequence(member, value),
            _ => self.key_of(member),
        };
        let key = key.unwrap_or_else(|| {
            self.expand();
            self.hashed_key_of(member)
        });
        let mut is_new = false;
        self.main.update(&key, |old| {
            is_new = old.is_none();
            // Adding an existing member does not change a set, so it must not abort a transaction.
            if is_new || self.kind != Kind::Set { Some(value) } else { None }
        });
        if self.is_compact() && self.main.len() > COMPACT_COUNT_MAX {
            self.expand();
        }
        is_new
    }

    /// Returns a field's key in a compact hash. Returns `None` if `value` makes the hash too large
    /// for the compact encoding.
    fn key_in_sequence(&self, field: &[u8], value: &[u8]) -> Option<Key> {
        let (mut found, mut next, mut len) = (None, 0, field.len() + value.len());
        self.main.pass(ALL, |key, other_value| {
            let (order, other) = parts(key, ORDER_LEN);
            next = number_in(order) + 1;
            match other == field {
                true => found = Some(Key::from(key)),
                false => len += other.len() + other_value.len(),
            }
        });
        let fits = len <= COMPACT_LEN_MAX && field.len().max(value.len()) <= COMPACT_ITEM_LEN_MAX;
        fits.then(|| found.unwrap_or_else(|| key_with(&order_of(next), field)))
    }

    /// Converts a compact hash or set to the large encoding, which is ordered by the hashes of the
    /// members.
    fn expand(&mut self) {
        if self.main.len() == 0 {
            return self.set_meta(&LARGE);
        }
        let mut entries = Vec::new();
        // Move expired fields too, because the second tree still lists them.
        self.main.each(ALL, Order::Ascending, |key, value| {
            let (member, value) = self.member_in(key, value);
            entries.push((self.hashed_key_of(member), value.to_vec()));
        });
        entries.sort_unstable();
        self.main.remove_range(ALL);
        self.set_meta(&LARGE);
        self.main.extend(End::Right, entries.iter().map(|(key, value)| (&key[..], &value[..])));
    }

    /// Fills a new set or sorted set with members. A plain set ignores the scores.
    pub fn fill(&mut self, members: &[(Vec<u8>, f64)]) {
        assert_eq!(self.len(), 0, "only a new collection is filled");
        if members.len() <= COMPACT_COUNT_MAX {
            for (member, score) in members {
                match self.kind {
                    Kind::SortedSet => self.put_score(member, *score),
                    _ => _ = self.put_member(member, &[]),
                }
            }
            return;
        }

        // Each tree gets its entries in sorted order, so it is built a leaf at a time.
        self.set_meta(&LARGE);
        self.pages.hold(members.len() * size_of::<Ordered<'_>>());
        let by_hash = members.iter().map(|scored| (number_in(&hash_of(&scored.0)), scored));
        let mut all: Vec<Ordered<'_>> = by_hash.collect();
        all.sort_unstable_by_key(|(order, (member, _))| (*order, member));
        all.dedup_by_key(|(order, (member, _))| (*order, member));
        let keys = all.iter().map(|(order, (member, _))| key_with(&order_of(*order), member));
        if self.kind != Kind::SortedSet {
            return self.main.extend(End::Right, keys.map(|key| (key, [])));
        }
        let scores = all.iter().map(|(_, (_, score))| stored(*score));
        self.second.extend(End::Right, keys.zip(scores));
        for (order, (_, score)) in &mut all {
            *order = u64::from_be_bytes(stored(*score));
        }
        all.sort_unstable_by_key(|(order, (member, _))| (*order, member));
        let keys = all.iter().map(|(order, (member, _))| key_with(&order.to_be_bytes(), member));
        self.main.extend(End::Right, keys.map(|key| (key, [])));
    }

    /// Removes a member, and returns whether it existed.
    pub fn remove_member(&mut self, member: &[u8]) -> bool {
        if self.has_expired(member) {
            return false;
        }
        let Some(key) = self.key_of(member) else { return false };
        self.clear_deadline(member);
        if self.kind != Kind::SortedSet {
            return self.main.remove(&key).is_some();
        }
        let Some(score) = self.second.remove(&key) else { return false };
        self.main.erase(&key_with(&score, member), score.len())
    }

    /// Calls `visit` with each member and its value in the order of the map, until `visit` breaks.
    /// That order is the same in all large collections.
    pub fn scan_members(&self, mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>) {
        self.map().scan(ALL, Order::Ascending, |key, value| match self.kind {
            Kind::SortedSet => visit(parts(key, ORDER_LEN).1, value),
            Kind::Hash if self.has_expired(parts(key, ORDER_LEN).1) => ControlFlow::Continue(()),
            _ => visit(self.member_in(key, value).0, value),
        });
    }

    /// Like `scan_members`, for a set or a sorted set whose members are then looked up by
    /// [probes](Self::probe).
    pub fn scan_for_probes(&self, mut visit: impl FnMut(Scanned<'_>) -> ControlFlow<()>) {
        let has_hashed_keys = self.has_hashed_keys();
        let order_len = if has_hashed_keys { ORDER_LEN } else { size_of::<i64>() };
        self.map().scan(ALL, Order::Ascending, |key, value| {
            let hashed_key = has_hashed_keys.then_some(key);
            visit(Scanned { member: parts(key, order_len).1, value, hashed_key })
        });
    }

    /// Returns a probe of a set or a sorted set, for the members of one scan of `scanned`.
    pub fn probe(&self, scanned: &Collection<'_>) -> Probe<'_, 'd> {
        self.map().expect_ascending(scanned.len());
        Probe { collection: self, seeker: Seeker::new(self.map()) }
    }

    /// Calls `visit` with each member and its value. `visit` must count the memory of what it
    /// collects.
    pub fn pass_members(&self, mut visit: impl FnMut(&[u8], &[u8])) {
        self.scan_members(|member, value| {
            visit(member, value);
            ControlFlow::Continue(())
        });
    }

    /// Returns the member and its value in an entry of the main tree.
    pub fn member_in<'e>(&self, key: &'e [u8], value: &'e [u8]) -> (&'e [u8], &'e [u8]) {
        let order_len = match self.kind {
            Kind::SortedSet => size_of::<f64>(),
            Kind::Set if self.is_compact() => size_of::<i64>(),
            _ => ORDER_LEN,
        };
        let (order, member) = parts(key, order_len);
        (member, if self.kind == Kind::SortedSet { order } else { value })
    }

    /// Calls `visit` with each member in `range` and its value. They count as collected for the
    /// reply. Expired fields have positions, but are skipped.
    pub fn each_member(
        &self,
        range: Range<usize>,
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) {
        if self.expired_count() > 0 {
            // Only live fields count towards the limit of a reply.
            return self.main.scan(range, order, |key, value| {
                let (_, field) = parts(key, ORDER_LEN);
                if !self.has_expired(field) {
                    self.collect(key.len() + value.len());
                    visit(field, value);
                }
                ControlFlow::Continue(())
            });
        }
        self.main.each(range, order, |key, value| {
            let (member, value) = self.member_in(key, value);
            visit(member, value);
        });
    }

    /// Returns the members at some positions, with their values.
    pub fn members(&self, range: Range<usize>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut all = Vec::new();
        self.each_member(range, Order::Ascending, |member, value| {
            self.hold_item(0);
            all.push((member.into(), value.into()));
        });
        all
    }
}
