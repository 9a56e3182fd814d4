//! Tests of the cache of records.

use super::*;
use crate::format::record::HEADER_LEN;
use crate::reserved::PREFIX;
use crate::slot_id::Generation;
use crate::{Lsn, SlotId, Write};

const LEN_MAX: usize = 1 << 16;

fn hash(index: u64) -> u64 {
    (index + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns a record that can be identified by its bytes, and that does not expire.
fn record(index: u64, len: usize) -> Vec<u8> {
    let mut record: Vec<_> = index.to_le_bytes().into_iter().cycle().take(len).collect();
    record.iter_mut().skip(HEADER_LEN - 1).take(1).for_each(|flags| *flags = 0);
    record
}

fn expiring(index: u64, len: usize, at_ms: u64) -> Vec<u8> {
    let mut record = record(index, len);
    record[HEADER_LEN - 1] = 1;
    put_at(&mut record, HEADER_LEN, &at_ms.to_le_bytes());
    record
}

/// A cache with a budget and a clock of its own.
struct Alone {
    cache: RecordCache,
    budget: Arc<CacheBudget>,
    clock: Clock,
}

impl Alone {
    fn new(len_max: usize) -> Self {
        let (budget, clock) = (CacheBudget::new(len_max), Clock::by_hand(0));
        Self { cache: RecordCache::default(), budget, clock }
    }

    fn keep(&mut self, index: u64, record: &[u8]) {
        self.cache.keep(hash(index), record, &self.budget, &self.clock);
    }

    fn find(&self, index: u64) -> Option<&[u8]> {
        self.cache.find(hash(index))
    }
}

#[test]
fn a_cache_hit_is_the_newest_record_and_the_budget_matches_the_memory_used() {
    for (len_max, found_count_min) in [(LEN_MAX, 20_000), (LEN_MAX / 8, 2_000), (1 << 20, 20_000)] {
        let (mut fixture, mut rng) = (Alone::new(len_max), fastrand::Rng::with_seed(1));
        let (mut newest, mut found_count) = (vec![Vec::new(); 400], 0);
        for step in 0..60_000 {
            fixture.clock.set(step);
            let key = rng.u64(..400);
            let newest = &mut newest[to_usize(key)];
            if let Some(found) = fixture.find(key) {
                assert_eq!(found, *newest, "step {step}");
                found_count += 1;
            }
            *newest = match rng.u8(..20) {
                0 => expiring(step, rng.usize(40..300), step + rng.u64(1..2_000)),
                _ => record(step, rng.usize(8..300)),
            };
            if rng.bool() {
                fixture.keep(key, newest);
                assert_eq!(fixture.find(key), Some(&**newest));
            } else if step % 8 == 0 {
                fixture.cache.keep_if_free(hash(key), newest);
            } else {
                fixture.cache.overwrite(hash(key), newest);
            }
            match rng.u16(..10_000) {
                0 => fixture.cache.halve(),
                1..10 => fixture.cache.trim(step),
                10..200 => fixture.cache.forget(hash(key)),
                _ => {}
            }
            assert_eq!(fixture.cache.memory_len() + fixture.budget.free_len(), len_max);
        }
        assert!(found_count > found_count_min, "{found_count} with {len_max} bytes");
    }
}

#[test]
fn the_cache_loses_no_record_when_it_grows() {
    let mut fixture = Alone::new(LEN_MAX);
    for count in 1..=200 {
        fixture.keep(count, &record(count, 50));
        assert!((1..=count).all(|index| fixture.find(index).is_some()), "{count}");
        assert!(fixture.cache.memory_len() as u64 <= 200 * count, "{count}");
    }
}

#[test]
fn the_cache_shrinks_with_its_records() {
    let mut fixture = Alone::new(1 << 20);
    (0..2_000).for_each(|index| fixture.keep(index, &record(index, 200)));
    for index in (0..2_000).rev() {
        fixture.cache.forget(hash(index));
        assert!(fixture.cache.memory_len() as u64 <= 1_200 * index + 600, "{index}");
    }
    fixture.cache.trim(0);
    assert_eq!(fixture.cache.memory_len(), 0);
}

#[test]
fn a_record_overwritten_with_an_expiry_time_is_removed_at_that_time() {
    let mut fixture = Alone::new(LEN_MAX);
    (1..=2).for_each(|index| fixture.keep(index, &record(index, 50)));
    fixture.cache.overwrite(hash(1), &expiring(1, 50, 10));
    fixture.cache.trim(9);
    assert!(fixture.find(1).is_some());
    fixture.cache.trim(10);
    assert!(fixture.find(1).is_none() && fixture.find(2).is_some());
}

#[test]
fn a_record_that_grows_stays_while_the_ring_has_unused_space() {
    let mut fixture = Alone::new(LEN_MAX);
    fixture.keep(1, &record(1, 1000));
    fixture.keep(2, &record(2, 50));
    fixture.cache.overwrite(hash(2), &record(3, 60));
    assert_eq!(fixture.find(2), Some(&*record(3, 60)));
    fixture.cache.overwrite(hash(2), &record(4, 500));
    assert_eq!((fixture.find(1), fixture.find(2)), (Some(&*record(1, 1000)), None));
}

#[test]
fn a_collection_that_is_repeatedly_deleted_and_rewritten_reuses_its_memory() {
    let head = |index: u8| {
        let value = [&PREFIX[..], &[index; 500]].concat();
        let write = Write::put(SlotId::new(0).unwrap(), Lsn(1), b"queue", &value);
        let mut record = Vec::new();
        Head::of_write(&write, Generation(1)).0.encode(&value, &mut record);
        record
    };
    let mut fixture = Alone::new(LEN_MAX);
    fixture.keep(1, &head(0));
    let memory_len = fixture.cache.memory_len();
    for index in 1..100 {
        fixture.cache.forget(hash(1));
        fixture.cache.keep_if_free(hash(1), &head(index));
        assert_eq!(fixture.find(1), Some(&*head(index)));
        fixture.cache.keep_if_free(hash(2), &head(index));
        assert_eq!((fixture.find(2), fixture.cache.memory_len()), (None, memory_len));
    }
    fixture.cache.forget(hash(1));
    fixture.cache.trim(0);
    assert_eq!(fixture.cache.memory_len(), 0);
}

#[test]
fn a_removed_or_replaced_record_is_no_longer_found() {
    let mut fixture = Alone::new(LEN_MAX);
    fixture.keep(1, b"one");
    fixture.keep(2, b"two");
    fixture.keep(1, b"three");
    assert_eq!(fixture.find(1), Some(&b"three"[..]));
    fixture.cache.forget(hash(1));
    assert_eq!((fixture.find(1), fixture.find(2)), (None, Some(&b"two"[..])));
}

#[test]
fn a_record_at_the_limit_is_kept_and_one_byte_more_is_not() {
    for (len, is_kept) in [(CACHED_LEN_MAX, true), (CACHED_LEN_MAX + 1, false)] {
        let mut fixture = Alone::new(LEN_MAX);
        fixture.keep(1, &record(1, len));
        assert_eq!(fixture.find(1).is_some(), is_kept);
    }
}

#[test]
fn a_ring_at_its_maximum_length_wraps_even_if_the_budget_has_more() {
    let mut fixture = Alone::new(4 * RING_LEN_MAX);
    let (bytes, count) = (record(1, CACHED_LEN_MAX), (RING_LEN_MAX / CACHED_LEN_MAX) as u64);
    (0..3 * count).for_each(|index| fixture.keep(index, &bytes));
    assert_eq!((fixture.cache.ring.len(), fixture.budget.take_shortage()), (RING_LEN_MAX, 0));
    assert!(fixture.find(0).is_none() && fixture.find(3 * count - 1).is_some());
}

#[test]
fn a_budget_of_zero_caches_nothing() {
    let mut fixture = Alone::new(0);
    fixture.keep(1, b"record");
    assert_eq!((fixture.find(1), fixture.cache.memory_len()), (None, 0));
}
