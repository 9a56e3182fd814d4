//! Caches the keys that a request has fetched for `SCAN`. The range of cursors is cut into *parts*,
//! and each step of the scan consists of whole parts.
//!
//! The cursors are the same as for a `SCAN` outside a request, so a client can pass them from one
//! request to the next.

use std::collections::{BTreeMap, BTreeSet};

use bitcask::{SLOT_COUNT, ScanHash};
use record_names::Pinned;
use record_names::cursors::{
    PAGE_KEY_COUNT_MIN, SLOT_KEY_COUNT_MAX, ScanOrder, at_scan_hash, scan_hash_in,
};

use super::answers::{AnswerCost, ITEM_HEAD_LEN};
use super::inquiry::Inquiry;
use crate::base::failure::Outcome;
use crate::base::glob;
use crate::call::{Call, CallContext};
use crate::host::{CURSOR_END, KeySearch};
use crate::queries::keys::{PAGE_COUNT, keep_type};

/// When a scan passes the end of its listing, the listing grows by this factor. So a scan of a
/// million keys waits for the servers about twenty times, and a scan that stops early has fetched
/// little more than it used.
const GROWTH: usize = 2;

/// The number of cursor values in one slot.
const SLOT_SPAN: u64 = CURSOR_END / SLOT_COUNT as u64;

/// Which keys a call wants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Filter {
    pub(super) database: u8,
    /// The pinned databases and the scan order, which together determine each key's cursor.
    pub(super) pinned: Pinned,
    pub(super) order: ScanOrder,
    pub(super) pattern: Option<Vec<u8>>,
    pub(super) kind: Option<Vec<u8>>,
}

impl Filter {
    /// Returns the filter that passes all keys of a call's database.
    pub(super) fn all(cx: CallContext) -> Self {
        let CallContext { database, pinned, scan_order: order, .. } = cx;
        Self { database, pinned, order, pattern: None, kind: None }
    }

    /// Returns a substring that occurs in every key that passes the filter.
    pub(super) fn needle(&self) -> &[u8] {
        glob::needle_of(self.pattern.as_deref().unwrap_or_default())
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
    }
}

/// A key with its cursor, in the order of a scan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placed {
    pub(super) cursor: u64,
    pub(super) key: Vec<u8>,
}

impl Placed {
    pub(super) fn new(order: ScanOrder, name: &[u8]) -> Self {
        Self { cursor: order.cursor_of(name), key: record_names::key_of(name).to_vec() }
    }

    /// Returns a bound that sorts before all keys with this cursor.
    pub(super) fn before(cursor: u64) -> Self {
        Self { cursor, key: Vec::new() }
    }
}

/// Rounds a cursor down to the start of its slot. The slots of a smaller ring are subdivided, so
/// that its steps are as fine as those of a full ring.
fn rounded_down(cursor: u64, order: ScanOrder) -> u64 {
    let Some(hash) = scan_hash_in(cursor) else { return cursor / SLOT_SPAN * SLOT_SPAN };
    let kept_bits = SLOT_COUNT.ilog2().saturating_sub(order.slot_bits.into());
    match hash.0 & !(u32::MAX >> kept_bits) {
        0 => order.slot_start(cursor),
        start => at_scan_hash(cursor, ScanHash(start)),
    }
}

/// Returns, for each key of a page, whether a part may begin at that key: the key's slot is large,
/// and enough keys follow. The page spans the cursors from `start` to `end`.
fn possible_cuts(keys: &[Placed], start: u64, end: u64, order: ScanOrder) -> Vec<bool> {
    let slot_of = |placed: &Placed| order.slot_start(placed.cursor);
    let mut cuts = Vec::with_capacity(keys.len());
    for slot in keys.chunk_by(|a, b| slot_of(a) == slot_of(b)) {
        let slot_start = slot.first().map_or(0, slot_of);
        // A slot that extends beyond this page must be large, because only large slots are divided
        // among pages.
        let is_divided = start > slot_start || order.slot_start(end) == slot_start;
        let is_large = is_divided || slot.len() > SLOT_KEY_COUNT_MAX;
        let left_counts = (1..=slot.len()).rev();
        cuts.extend(left_counts.map(|left_count| is_large && left_count >= PAGE_KEY_COUNT_MIN));
    }
    cuts
}

/// A range of cursors whose keys have been fetched.
#[derive(Clone, Copy, Debug)]
struct Part {
    end: u64,
    /// The number of keys in the range, whether or not they pass the filter.
    seen_count: usize,
}

/// The fetched keys that pass a filter.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    filter: Filter,
    pub(super) keys: BTreeSet<Placed>,
    /// The parts, by their first cursor. They do not overlap.
    parts: BTreeMap<u64, Part>,
    seen_count: usize,
}

impl Listing {
    pub(super) fn new(filter: Filter) -> Self {
        Self { filter, keys: BTreeSet::new(), parts: BTreeMap::new(), seen_count: 0 }
    }

    fn part_at(&self, cursor: u64) -> Option<Part> {
        let (_, part) = self.parts.range(..=cursor).next_back()?;
        (cursor < part.end).then_some(*part)
    }

    /// Returns the end cursor of a step that examines `count` keys; `None` if those keys have not
    /// been fetched.
    pub(super) fn end_of_step(&self, mut cursor: u64, count: usize) -> Option<u64> {
        let mut seen_count = 0;
        while cursor < CURSOR_END && seen_count < count {
            let part = self.part_at(cursor)?;
            seen_count += part.seen_count;
            cursor = part.end;
        }
        Some(cursor)
    }

    /// Fetches at least the keys of a step.
    pub(super) fn extend(
        &mut self,
        mut cursor: u64,
        count: usize,
        call: &Call<'_>,
        cx: &mut Inquiry<'_>,
        footprint: &mut AnswerCost,
    ) -> Outcome<()> {
        let Filter { database, pinned, order, .. } = self.filter;
        cx.check_database(database)?;

        let goal = self.seen_count.saturating_add(count).max(self.seen_count * GROWTH);
        while cursor < CURSOR_END && self.seen_count < goal {
            // Skip what has been listed already.
            if let Some(part) = self.part_at(cursor) {
                cursor = part.end;
                continue;
            }

            // List one page, up to the next known part.
            let count = PAGE_COUNT.min(goal - self.seen_count);
            let page = cx.servers.keys_from(KeySearch { database, cursor, count, needle: b"" })?;
            let known = self.parts.range(cursor..).next().map_or(CURSOR_END, |(start, _)| *start);
            let end = if page.next == 0 { known } else { page.next.min(known) };
            let mut seen: Vec<_> = page
                .keys
                .iter()
                .map(|key| Placed::new(order, &pinned.name(database, key)))
                .collect();
            seen.retain(|placed| placed.cursor < end);
            seen.sort_unstable();

            // Keep the keys that pass the filter, and count their memory.
            let wanted = self.wanted_among(&seen, call, cx)?;
            let keys_len: usize = wanted.iter().map(|key| ITEM_HEAD_LEN + key.len()).sum();
            let old_part_count = self.parts.len();
            self.add(cursor, end, seen, &wanted);
            footprint.take(keys_len + ITEM_HEAD_LEN * (self.parts.len() - old_part_count))?;
        }
        Ok(())
    }

    /// Returns the keys that pass the filter and that the user may read, in the same order.
    fn wanted_among(
        &self,
        seen: &[Placed],
        call: &Call<'_>,
        cx: &mut Inquiry<'_>,
    ) -> Outcome<Vec<Vec<u8>>> {
        let is_wanted = |key: &&Vec<u8>| self.filter.matches(key) && cx.may_read(key);
        let mut keys = seen.iter().map(|placed| &placed.key).filter(is_wanted).cloned().collect();
        if let Some(kind) = &self.filter.kind {
            keep_type(&mut keys, kind, call, |reads| cx.servers.read(reads))?;
        }
        Ok(keys)
    }

    /// Adds the keys between two cursors. A part begins at a slot's start or at a wanted key, so no
    /// cursor reveals the hash of a key that the user may not read.
    fn add(&mut self, mut start: u64, end: u64, seen: Vec<Placed>, wanted: &[Vec<u8>]) {
        let order = self.filter.order;
        self.seen_count += seen.len();
        let mut wanted = wanted.iter().peekable();
        let mut seen_count = 0;
        let mut previous = start;
        let cuts = possible_cuts(&seen, start, end, order);
        for (placed, may_cut) in seen.into_iter().zip(cuts) {
            let is_wanted = wanted.next_if_eq(&&placed.key).is_some();
            let is_full = is_wanted && may_cut && seen_count >= PAGE_KEY_COUNT_MIN;
            let cut = if is_full { placed.cursor } else { rounded_down(placed.cursor, order) };
            if cut > previous && seen_count > 0 {
                self.parts.insert(start, Part { end: cut, seen_count });
                start = cut;
                seen_count = 0;
            }
            previous = placed.cursor;
            seen_count += 1;
            if is_wanted {
                self.keys.insert(placed);
            }
        }
        self.parts.insert(start, Part { end, seen_count });
    }
}
