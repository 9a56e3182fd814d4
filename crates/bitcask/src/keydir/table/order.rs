//! Lists a slot's entries in lsn order, for readers that copy or compare the slot (R55, R108).
//!
//! One walk over a part of the table sorts the places (arena offsets) of its next entries into a
//! list, called an *order*. A page of results is a k-way merge of the parts' orders, and a part is
//! walked again only when its order is used up. An entry that has changed since the walk is
//! skipped, because its new lsn comes later. An order is dropped when a record arrives out of
//! order, and when entries move.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Table;
use super::layout::read_entry;
use super::part::Part;
use crate::format::codec::to_u32;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;

/// The approximate limit on the entries in one reader's orders, over all parts. That many take 8
/// MiB.
const ORDERED_COUNT_MAX: usize = 1 << 19;

/// The lower bound on the length limit of orders, however many parts there are. It ensures that a
/// reader walks a part at most 16 times.
const ORDER_COUNT_MIN: usize = 2048;

/// The most orders per part. Replicas and learners read at different lsns, and each needs its own
/// order.
const READER_COUNT_MAX: usize = 8;

/// The `upto` of an order that also includes all later entries.
const OPEN_END: Lsn = Lsn(u64::MAX);

/// The entries of a part whose lsns are above `above` and up to `upto`.
#[derive(Debug)]
struct Order {
    above: Lsn,
    upto: Lsn,
    /// The entries' lsns and places, sorted.
    places: Vec<(Lsn, u32)>,
    /// New records are appended until `places` has this many.
    count_max: usize,
    /// Whether the order was read since the last trim.
    was_used: bool,
}

/// The orders of a part. The most recently read one is last.
#[derive(Debug, Default)]
pub(super) struct Orders(Vec<Order>);

impl Order {
    /// Sorts about `count_max` entries of a part: those with the lowest lsns above `above`.
    fn new(part: &Part, above: Lsn, count_max: usize) -> Self {
        let all = part.stored().map(|(at, placed)| (placed.entry.lsn, to_u32(at)));
        let mut places: Vec<(Lsn, u32)> = all.filter(|(lsn, _)| *lsn > above).collect();
        let mut upto = OPEN_END;
        if places.len() > count_max {
            // Keep all entries that share the last lsn, even beyond `count_max`.
            let (_, (last, _), _) = places.select_nth_unstable(count_max - 1);
            upto = *last;
            places.retain(|(lsn, _)| *lsn <= upto);
        }
        places.sort_unstable();
        places.shrink_to_fit();
        let count_max = 2 * places.len().max(ORDER_COUNT_MIN);
        Self { above, upto, places, count_max, was_used: true }
    }

    fn covers(&self, above: Lsn) -> bool {
        (self.above..self.upto).contains(&above)
    }

    /// Adds a new record, if it is in this order's range. Returns `false` if the record is out of
    /// order, which invalidates the order.
    fn note(&mut self, lsn: Lsn, place: u32) -> bool {
        if lsn <= self.above || lsn > self.upto {
            return true;
        }
        let last = self.places.last().map_or(self.above, |(last, _)| *last);
        if lsn > last && self.places.len() >= self.count_max {
            self.upto = last;
        } else {
            self.places.push((lsn, place));
        }
        lsn >= last
    }
}

impl Orders {
    /// Adds the entry at `place`, which has a new record, to every order that covers `lsn`.
    #[inline]
    pub(super) fn note(&mut self, lsn: Lsn, place: u32) {
        if !self.0.is_empty() {
            self.note_in_all(lsn, place);
        }
    }

    #[cold]
    fn note_in_all(&mut self, lsn: Lsn, place: u32) {
        self.0.retain_mut(|order| order.note(lsn, place));
    }

    /// Drops the orders that were not read since the last call.
    pub(super) fn drop_unused(&mut self) {
        self.0.retain_mut(|order| std::mem::take(&mut order.was_used));
        self.0.shrink_to_fit();
    }
}

impl Part {
    /// Finds or builds an order that continues above `above`, and makes it the last order. Returns
    /// whether that took a walk.
    fn order_above(&mut self, above: Lsn, count_max: usize) -> bool {
        let orders = &mut self.orders.0;
        if let Some(index) = orders.iter().rposition(|order| order.covers(above)) {
            let order = orders.remove(index);
            orders.push(Order { was_used: true, ..order });
            return false;
        }
        if orders.len() == READER_COUNT_MAX {
            orders.remove(0);
        }
        let order = Order::new(self, above, count_max);
        self.orders.0.push(order);
        true
    }

    /// Returns the lsn of the last order's next entry above `above`. If that order is used up,
    /// returns the lowest lsn that the following order can have.
    fn next_lsn(&self, above: Lsn) -> Option<Lsn> {
        let order = self.orders.0.last()?;
        match order.places.get(order.places.partition_point(|(lsn, _)| *lsn <= above)) {
            Some((lsn, _)) => Some(*lsn),
            None if order.upto < self.highest => Some(Lsn(order.upto.0 + 1)),
            None => None,
        }
    }
}

/// Returns how many entries an order of the part `index` may have. The limit differs between parts,
/// so that their orders are not all used up within a few pages.
fn order_count_max(index: usize, part_count: usize) -> usize {
    let half = (ORDERED_COUNT_MAX / part_count).max(ORDER_COUNT_MIN) / 2;
    half + half * index / part_count
}

impl Table {
    /// Builds the orders that [`lowest_above`](Self::lowest_above) needs, by walking at most
    /// `part_count_max` parts. Returns whether all orders are ready.
    pub(crate) fn prepare_order(&mut self, above: Lsn, part_count_max: usize) -> bool {
        let parts = self.parts.all_mut();
        let part_count = parts.len();
        let mut walked_count = 0;
        for (index, part) in parts.iter_mut().enumerate().filter(|(_, part)| part.highest > above) {
            let is_ordered = part.orders.0.iter().any(|order| order.covers(above));
            if !is_ordered && walked_count == part_count_max {
                return false;
            }
            walked_count +=
                usize::from(part.order_above(above, order_count_max(index, part_count)));
        }
        true
    }

    /// Returns the entries with the lowest lsns above `above`, in lsn order. `limits` holds the
    /// approximate maximum of entries, and of bytes in their records. Entries with the same lsn
    /// stay together.
    pub(crate) fn lowest_above(
        &mut self,
        above: Lsn,
        limits: (usize, usize),
    ) -> Vec<(Vec<u8>, Entry)> {
        self.lowest_above_within(above, limits, usize::MAX)
    }

    /// Like `lowest_above`, but may return fewer entries once it has walked `part_count_max` parts.
    pub(crate) fn lowest_above_within(
        &mut self,
        above: Lsn,
        (count_max, len_max): (usize, usize),
        part_count_max: usize,
    ) -> Vec<(Vec<u8>, Entry)> {
        let parts = self.parts.all_mut();
        let part_count = parts.len();
        let mut heads = BinaryHeap::new();
        for (index, part) in parts.iter_mut().enumerate().filter(|(_, part)| part.highest > above) {
            part.order_above(above, order_count_max(index, part_count));
            heads.extend(part.next_lsn(above).map(|lsn| Reverse((lsn, index))));
        }

        let mut found: Vec<(Vec<u8>, Entry)> = Vec::new();
        let (mut len, mut walked_count) = (0, 0);
        while let Some(Reverse((lsn, index))) = heads.pop() {
            let is_enough =
                found.len() >= count_max || len >= len_max || walked_count >= part_count_max;
            if is_enough && found.last().is_some_and(|(_, last)| last.lsn < lsn) {
                return found;
            }
            let Some(part) = parts.get_mut(index) else { continue };

            // Replace an order that is used up.
            if let Some(used) = part.orders.0.pop_if(|order| order.upto < lsn) {
                let count_max = order_count_max(index, part_count);
                walked_count += usize::from(part.order_above(used.upto, count_max));
            }

            // Take the part's entries of this lsn that have not changed.
            let places = part.orders.0.last().map_or(&[][..], |order| &order.places);
            let later =
                places.get(places.partition_point(|(it, _)| *it < lsn)..).unwrap_or_default();
            for (_, place) in later.iter().take_while(|(it, _)| *it == lsn) {
                let Some(placed) = read_entry(&part.arena, *place as usize) else { continue };
                let is_current = !placed.is_vacant && placed.entry.lsn == lsn;
                if is_current && !part.is_cleared(&placed.entry, &self.clearings) {
                    len += placed.entry.record_len as usize;
                    found.push((placed.key.to_vec(), placed.entry));
                }
            }
            heads.extend(part.next_lsn(lsn).map(|next| Reverse((next, index))));
        }

        // The reader has reached the end, so free its orders.
        for part in parts.iter_mut().filter(|part| part.highest > above) {
            part.orders.0.pop();
            part.orders.0.shrink_to_fit();
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use foldhash::fast::SeedableRandomState;

    use super::super::tests::{all_entries, entry, publish, publish_in_parts, sweep};
    use super::*;

    #[test]
    fn a_slot_that_is_written_while_it_is_copied_is_walked_once_for_many_pages_r55() {
        let (mut table, hasher, count) =
            (Table::default(), SeedableRandomState::default(), 20_000_u64);
        for lsn in 1..=count {
            publish(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, false));
        }
        let (mut above, mut page_count) = (Lsn(0), 0);
        while let Some((_, last)) = table.lowest_above(above, (4096, 6400)).pop() {
            (above, page_count) = (last.lsn, page_count + 1);
            if above.0 < count {
                publish(&mut table, &hasher, b"head", &entry(count + page_count, false));
                assert!(table.prepare_order(above, 0), "page {page_count} needs a walk");
            }
        }
        assert_eq!(page_count, 313);
        assert!(table.parts.all()[0].orders.0.is_empty());
    }

    #[test]
    fn an_order_at_its_limit_keeps_all_entries_of_its_last_lsn() {
        let (mut table, hasher) = (Table::default(), SeedableRandomState::default());
        for index in (0..90_u64).rev() {
            publish(&mut table, &hasher, &index.to_le_bytes(), &entry(1 + index / 3, false));
        }
        for (count_max, expected) in [(6, (6, 3)), (7, (9, 4)), (87, (87, u64::MAX))] {
            let order = Order::new(&table.parts.all()[0], Lsn(1), count_max);
            assert_eq!((order.places.len(), order.upto.0), expected);
        }
    }

    #[test]
    fn readers_at_different_lsns_sort_few_parts_at_a_time_and_keep_their_own_orders_r108() {
        let (mut table, hasher) = (Table::default(), SeedableRandomState::default());
        for lsn in 1..=600_000_u64 {
            publish_in_parts(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, false), 16_384);
        }
        assert_eq!(table.parts.all().len(), 64);
        for round in 1..=8 {
            for above in [Lsn(590_000), Lsn(0)] {
                assert_eq!(table.prepare_order(above, 8), round == 8);
            }
        }

        // A page ends early where many orders are used up.
        let page = table.lowest_above_within(Lsn(0), (600_000, usize::MAX), 4);
        assert!((240_000..300_000).contains(&page.len()), "{}", page.len());
        assert!(page.iter().map(|(_, entry)| entry.lsn.0).eq(1..=page.len() as u64));

        // Without a limit on walks, the orders that are used up are replaced during the read.
        let mut above = Lsn(0);
        while let page @ [_, ..] = &table.lowest_above(above, (5_000, usize::MAX))[..] {
            assert!(page.iter().map(|(_, entry)| entry.lsn.0).eq(above.0 + 1..=above.0 + 5_000));
            above.0 += 5_000;
            assert!(above.0 == 600_000 || table.prepare_order(above, 1));
        }
        assert_eq!(above.0, 600_000);
    }

    #[test]
    fn pages_miss_no_entry_through_late_records_sweeps_compactions_and_splits_r55() {
        for part_count_max in [usize::MAX, 8] {
            let (hasher, mut random) =
                (SeedableRandomState::default(), fastrand::Rng::with_seed(3));
            let (mut table, mut above) = (Table::default(), Lsn(0));
            for step in 1..3_000_u64 {
                for _ in 0..random.u8(..4) {
                    let lsn = if random.u8(..20) == 0 { random.u64(1..=step) } else { step };
                    let new = entry(lsn, random.bool());
                    publish_in_parts(
                        &mut table,
                        &hasher,
                        &[random.u8(..100)],
                        &new,
                        part_count_max,
                    );
                }
                let key = [random.u8(..100)];
                table.remove_older_value(std::hash::BuildHasher::hash_one(&hasher, &key[..]), &key);
                if random.u8(..30) == 0 {
                    sweep(&mut table, &hasher, u64::MAX);
                }
                let page: BTreeMap<_, _> =
                    table.lowest_above(above, (4, 1000)).into_iter().collect();
                let upto = page.values().map(|entry| entry.lsn).max();
                let mut expected = all_entries(&table);
                expected.retain(|_, it| above < it.lsn && upto.is_none_or(|upto| it.lsn <= upto));
                assert_eq!(page, expected);
                above = upto.unwrap_or_default();
            }
        }
    }
}
