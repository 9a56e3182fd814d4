//! Finds a slot's entries in the order of their lsns, for those who copy the slot part by part (R55).
//!
//! One walk sorts the places of many entries, and the following parts are taken from that *order*. An
//! entry that has changed since then is left out: its lsn is above the order's end, so a later walk
//! finds it. The order is dropped if a record arrives below its end, and when entries move.

use super::{Table, read_entry};
use crate::format::codec::to_u32;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;

/// About the most entries in an order. They take 8 MiB, and some tens of milliseconds to sort.
const COUNT_MAX: usize = 1 << 19;

/// The entries whose lsns were above `above` and up to `upto` at a walk.
#[derive(Debug)]
pub(super) struct Order {
    above: Lsn,
    upto: Lsn,
    /// Their lsns and places, sorted.
    places: Vec<(Lsn, u32)>,
}

impl Order {
    /// Returns whether a new record would belong into it.
    pub(super) fn would_miss(&self, lsn: Lsn) -> bool {
        lsn <= self.upto
    }

    /// Keeps the `count` lowest entries, and all others of the last lsn among them.
    fn cut(&mut self, count: usize) {
        if self.places.len() > count {
            let (_, &mut (upto, _), _) = self.places.select_nth_unstable(count - 1);
            self.places.retain(|(lsn, _)| *lsn <= upto);
            self.upto = upto;
        }
    }
}

impl Table {
    /// Returns the entries with the lowest lsns above `above`, in their order: about `count_max`, and
    /// no more once their records have `len_max` bytes. Entries of one lsn stay together.
    pub(crate) fn lowest_above(
        &mut self,
        above: Lsn,
        limits: (usize, usize),
    ) -> Vec<(Vec<u8>, Entry)> {
        let known = self.order.take().filter(|order| order.above <= above);
        let found = known.map(|order| self.take_from(order, above, limits));
        found
            .filter(|found| !found.is_empty())
            .unwrap_or_else(|| self.take_from(self.sort_above(above, COUNT_MAX), above, limits))
    }

    fn sort_above(&self, above: Lsn, count_max: usize) -> Box<Order> {
        let mut order = Box::new(Order { above, upto: self.highest, places: Vec::new() });
        let mut cut_count = 2 * count_max;
        for (at, placed) in self.entries() {
            if above < placed.entry.lsn && placed.entry.lsn <= order.upto {
                order.places.push((placed.entry.lsn, to_u32(at)));
            }
            if order.places.len() >= cut_count {
                order.cut(count_max);
                cut_count = 2 * order.places.len();
            }
        }
        order.cut(count_max);
        order.places.sort_unstable();
        order.places.shrink_to_fit();
        order
    }

    /// Returns the next entries of an order, and keeps it if it has more.
    fn take_from(
        &mut self,
        order: Box<Order>,
        above: Lsn,
        (count_max, len_max): (usize, usize),
    ) -> Vec<(Vec<u8>, Entry)> {
        let (mut found, mut len) = (Vec::<(_, Entry)>::new(), 0);
        let first = order.places.partition_point(|(lsn, _)| *lsn <= above);
        for (lsn, place) in order.places.iter().skip(first) {
            let is_enough = found.len() >= count_max || len >= len_max;
            if is_enough && found.last().is_some_and(|(_, last)| last.lsn < *lsn) {
                self.order = Some(order);
                break;
            }
            let placed = read_entry(&self.arena, *place as usize);
            if let Some(placed) = placed.filter(|it| !it.is_vacant && it.entry.lsn == *lsn) {
                len += placed.entry.record_len as usize;
                found.push((placed.key.to_vec(), placed.entry));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use foldhash::fast::RandomState;

    use super::super::tests::{entry, publish, sweep};
    use super::*;

    #[test]
    fn a_slot_that_is_written_while_it_is_copied_is_walked_once_for_many_parts_r55() {
        let (mut table, hasher, count) = (Table::default(), RandomState::default(), 20_000_u64);
        for lsn in 1..=count {
            publish(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, false));
        }
        let (mut above, mut walks, mut part_count) = (Lsn(0), BTreeSet::new(), 0);
        while let Some((_, last)) = table.lowest_above(above, (4096, 6400)).pop() {
            walks.insert(table.order.as_ref().map_or(above, |order| order.above));
            (above, part_count) = (last.lsn, part_count + 1);
            if above.0 < count {
                publish(&mut table, &hasher, b"head", &entry(count + part_count, false));
            }
        }
        assert_eq!((part_count, walks.len()), (314, 3));
        assert!(table.order.is_none());
    }

    #[test]
    fn an_order_at_its_limit_ends_with_a_whole_lsn() {
        let (mut table, hasher) = (Table::default(), RandomState::default());
        for index in (0..90_u64).rev() {
            publish(&mut table, &hasher, &index.to_le_bytes(), &entry(1 + index / 3, false));
        }
        for (count_max, expected) in [(6, (6, 3)), (7, (9, 4)), (87, (87, 30))] {
            let order = table.sort_above(Lsn(1), count_max);
            assert_eq!((order.places.len(), order.upto.0), expected);
        }
    }

    #[test]
    fn parts_miss_no_entry_through_late_records_sweeps_and_compactions_r55() {
        let (hasher, mut random) = (RandomState::default(), fastrand::Rng::with_seed(3));
        let (mut table, mut above) = (Table::default(), Lsn(0));
        for step in 1..3_000_u64 {
            let lsn = if random.u8(..20) == 0 { random.u64(1..=step) } else { step / 2 + 1 };
            publish(&mut table, &hasher, &[random.u8(..100)], &entry(lsn, random.bool()));
            let key = [random.u8(..100)];
            table.remove_older_value(std::hash::BuildHasher::hash_one(&hasher, &key[..]), &key);
            if random.u8(..30) == 0 {
                sweep(&mut table, &hasher, u64::MAX);
            }
            let part: BTreeMap<_, _> = table.lowest_above(above, (4, 1000)).into_iter().collect();
            let upto = part.values().map(|entry| entry.lsn).max();
            let mut expected = BTreeMap::new();
            table.walk(0, usize::MAX, |key, entry| {
                if above < entry.lsn && upto.is_none_or(|upto| entry.lsn <= upto) {
                    expected.insert(key.to_vec(), *entry);
                }
            });
            assert_eq!(part, expected);
            above = upto.unwrap_or_default();
        }
    }
}
