//! Tracks when each key was last used (LRU) or how often (LFU), for eviction. The data is a
//! two-byte *stamp* in the key's entry (R94).
//!
//! | a stamp | high bit or byte | the rest |
//! |---|---|---|
//! | recent | 0 | the second of the last use |
//! | old | 1 | its half hour |
//! | counted | a logarithmic count of uses | the minute of the last use |
//!
//! Times count from the opening of the store, and wrap around. [`Table::age_stamps`] rewrites a
//! stamp before wrapping would make it look new. Only an *old* stamp can wrap, after 22 months
//! without a use.
//!
//! A count rises and falls as in Redis with its default settings.
//!
//! Merges, copies, scrubs and backups do not count as uses.

use std::hash::BuildHasher as _;
use std::hint::black_box;

use foldhash::fast::SeedableRandomState;
use smallvec::SmallVec;

use super::layout::{Placed, STAMP_AT, read_entry};
use super::part::Part;
use super::{ScanHash, Table};
use crate::format::codec::{put_at, to_usize};
use crate::keydir::PREFETCH_COUNT;
use crate::lsn::Lsn;
use crate::reserved::Space;

const OLD: u16 = 1 << 15;

/// The unit of an old stamp's time, in seconds.
const OLD_UNIT_S: u32 = 1800;

/// A recent stamp becomes old after this many seconds, long before it wraps around.
const RECENT_MAX_S: u32 = 4 * 3600;

/// The use count of a new key, so that it is not the first to be evicted.
const FIRST_COUNT: u8 = 5;

/// Raising the count by one takes this many more uses, on average, with each step above
/// `FIRST_COUNT`.
const COUNT_FACTOR: u32 = 10;

/// Sampling examines up to this many entries per requested key, because many entries are
/// tombstones, pages or keys of other databases.
const PROBES_PER_KEY: usize = 256;

/// The most entries that one sample examines, which takes a few milliseconds.
const CHECK_COUNT_MAX: usize = 1 << 16;

/// A key of a random sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sampled {
    /// The key, with the prefix of its database. Most keys fit inline.
    pub key: SmallVec<u8, 64>,
    /// The lsn of the key's record.
    pub lsn: Lsn,
    /// The bytes of the key's record, and of its pages if the table has a ledger.
    pub len: u64,
    /// When the key's value expires, or `u64::MAX` for never.
    pub lives_until_ms: u64,
    /// As in [`Store::coldness`](crate::Store::coldness).
    pub coldness: u32,
}

fn time_bits(time: u32) -> u16 {
    let [low, high, ..] = time.to_le_bytes();
    u16::from_le_bytes([low, high]) & !OLD
}

fn minute_of(now_s: u32) -> u8 {
    let [low, ..] = (now_s / 60).to_le_bytes();
    low
}

fn idle_s(stamp: u16, now_s: u32) -> u32 {
    let since = |now: u32| u32::from(time_bits(now).wrapping_sub(stamp) & !OLD);
    if stamp & OLD == 0 { since(now_s) } else { since(now_s / OLD_UNIT_S) * OLD_UNIT_S }
}

/// Returns the count in a stamp, minus one for each minute without a use.
fn count_in(stamp: u16, now_s: u32) -> u8 {
    let [count, minute] = stamp.to_be_bytes();
    count.saturating_sub(minute_of(now_s).wrapping_sub(minute))
}

fn counted_stamp(count: u8, now_s: u32) -> u16 {
    u16::from_be_bytes([count, minute_of(now_s)])
}

fn has_bit(databases: u64, space: Space) -> bool {
    matches!(space, Space::Database(number) if databases.checked_shr(number.into()).unwrap_or(0) & 1 == 1)
}

impl Part {
    pub(super) fn set_stamp(&mut self, at: usize, stamp: u16) {
        put_at(&mut self.arena, at + STAMP_AT, &stamp.to_le_bytes());
    }

    fn count_use(&mut self, at: usize, now_s: u32, count_min: u8, dice: &mut u32) {
        let Some(Placed { entry, stamp, .. }) = read_entry(&self.arena, at) else { return };
        let count = count_in(stamp, now_s);
        // A linear congruential generator with the constants from Numerical Recipes. Its high bits
        // are the most random.
        *dice = dice.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let odds = u32::from(count.saturating_sub(FIRST_COUNT)) * COUNT_FACTOR + 1;
        let count = if entry.is_tombstone {
            0
        } else if count < count_min {
            count_min
        } else {
            count.saturating_add(u8::from(*dice <= u32::MAX / odds))
        };
        self.set_stamp(at, counted_stamp(count, now_s));
    }

    fn coldness_of(&self, placed: &Placed<'_>, now_s: u32) -> u32 {
        if has_bit(self.progress.counted_databases, placed.entry.space) {
            (u8::MAX - count_in(placed.stamp, now_s)).into()
        } else {
            idle_s(placed.stamp, now_s)
        }
    }

    fn restamp(&mut self, new_stamp: impl Fn(&Placed<'_>) -> u16) {
        let mut at = 0;
        while let Some(placed) = read_entry(&self.arena, at) {
            let next = at + placed.len();
            self.set_stamp(at, new_stamp(&placed));
            at = next;
        }
    }
}

impl Table {
    /// Records that a user's key is read.
    #[inline]
    pub(crate) fn note_read(&mut self, hash: u64, key: &[u8], now_s: u32) {
        self.note_use(hash, key, now_s, 0);
    }

    /// Records that a user's key is written. Writes at time 0 are skipped: they come from recovery,
    /// and a new stamp is already 0.
    #[inline]
    pub(crate) fn note_write(&mut self, hash: u64, key: &[u8], now_s: u32) {
        if now_s > 0 {
            self.note_use(hash, key, now_s, FIRST_COUNT);
        }
    }

    #[inline]
    fn note_use(&mut self, hash: u64, key: &[u8], now_s: u32, count_min: u8) {
        let part = self.parts.of_mut(key);
        let Some(at) = part.place(hash, key) else { return };
        let counted_databases = part.progress.counted_databases;
        if counted_databases != 0 && has_bit(counted_databases, Space::of(key)) {
            part.count_use(at, now_s, count_min, &mut self.dice);
        } else {
            part.set_stamp(at, time_bits(now_s));
        }
    }

    /// Returns a key's coldness, which is higher the less the key is used. Returns `None` if the
    /// key has no value.
    pub(crate) fn coldness(&self, hash: u64, key: &[u8], now_s: u32) -> Option<u32> {
        let placed = self.placed(hash, key)?;
        placed.lives_until_ms().map(|_| self.parts.of(key).coldness_of(&placed, now_s))
    }

    /// Sets the mode of a part's stamps. For the databases in the bit set `databases`, stamps count
    /// uses (LFU). For all others, they record the last use (LRU). The keys of a database whose
    /// mode changes are stamped as new.
    pub(crate) fn count_uses_of(&mut self, at: ScanHash, databases: u64, now_s: u32) {
        let part = self.parts.at_mut(at);
        let changed =
            std::mem::replace(&mut part.progress.counted_databases, databases) ^ databases;
        if changed == 0 {
            return;
        }
        part.restamp(|&Placed { entry, stamp, .. }| {
            match (has_bit(changed, entry.space), has_bit(databases, entry.space)) {
                (false, _) => stamp,
                (true, true) if entry.is_tombstone => counted_stamp(0, now_s),
                (true, true) => counted_stamp(FIRST_COUNT, now_s),
                (true, false) => time_bits(now_s),
            }
        });
    }

    /// Rewrites a part's stamps whose times would wrap around in the next hours.
    pub(crate) fn age_stamps(&mut self, at: ScanHash, now_s: u32) {
        let part = self.parts.at_mut(at);
        let counted_databases = part.progress.counted_databases;
        part.restamp(|&Placed { entry, stamp, .. }| {
            if has_bit(counted_databases, entry.space) {
                return counted_stamp(count_in(stamp, now_s), now_s);
            }
            match idle_s(stamp, now_s) {
                idle_s if stamp & OLD == 0 && idle_s >= RECENT_MAX_S => {
                    OLD | time_bits(now_s.saturating_sub(idle_s) / OLD_UNIT_S)
                }
                _ => stamp,
            }
        });
    }

    /// Returns up to `count` random keys that have a value and that `is_wanted` accepts.
    /// `is_wanted` receives the key's database, and whether the key has a time to live.
    pub(crate) fn sample(
        &self,
        count: usize,
        random: u64,
        now_s: u32,
        hasher: &SeedableRandomState,
        is_wanted: impl Fn(u8, bool) -> bool,
    ) -> Vec<Sampled> {
        // Begin at a random bucket of a random part.
        let parts = self.parts.all();
        let probe_count = count.saturating_mul(PROBES_PER_KEY).min(CHECK_COUNT_MAX);
        let first = to_usize((random >> u32::BITS) % parts.len() as u64);
        let turned = parts.iter().cycle().skip(first).take(parts.len());
        let places =
            turned.flat_map(|part| part.shuffled(random).map(move |at| (part, at as usize)));
        let mut places = places.take(probe_count);

        // Each entry is a CPU cache miss, so prefetch several together.
        let fetched = std::iter::from_fn(move || {
            let next: SmallVec<(&Part, usize), PREFETCH_COUNT> =
                places.by_ref().take(PREFETCH_COUNT).collect();
            for (part, at) in &next {
                black_box([*at, at + STAMP_AT].map(|offset| part.arena.get(offset).copied()));
            }
            if next.is_empty() { None } else { Some(next) }
        });
        let sampled_at = |(part, at)| self.sampled_at(part, at, now_s, &is_wanted);
        let mut sample = Vec::with_capacity(count.min(self.key_count()));
        sample.extend(fetched.flatten().filter_map(sampled_at).take(count));

        // The pages of a large collection can outnumber the slot's few keys, so that sampling
        // misses them. Add the collections' owners from the ledger.
        if sample.len() < count && probe_count < self.value_count() + self.sums.tombstone_count {
            let keys = self.sums.ledger.iter().flat_map(|it| it.owner_keys()).take(probe_count);
            let owners = keys.filter_map(|key| {
                let part = self.parts.of(key);
                sampled_at((part, part.place(hasher.hash_one(key), key)?))
            });
            sample.extend(owners.take(count - sample.len()));
            sample.sort_unstable_by(|one, other| one.key.cmp(&other.key));
            sample.dedup();
        }
        sample
    }

    fn sampled_at(
        &self,
        part: &Part,
        at: usize,
        now_s: u32,
        is_wanted: impl Fn(u8, bool) -> bool,
    ) -> Option<Sampled> {
        let placed @ Placed { entry, key, .. } = read_entry(&part.arena, at)?;
        let Space::Database(database) = entry.space else { return None };
        let lives_until_ms = placed.lives_until_ms()?;
        let ledger = self.sums.ledger.as_deref();
        let expires = ledger.is_some_and(|ledger| ledger.is_known_to_expire(&entry, key));
        if part.is_cleared(&entry, &self.clearings) || !is_wanted(database, expires) {
            return None;
        }
        Some(Sampled {
            key: SmallVec::from(key),
            lsn: entry.lsn,
            len: entry.live_len() + ledger.map_or(0, |ledger| ledger.pages_len(key)),
            lives_until_ms,
            coldness: part.coldness_of(&placed, now_s),
        })
    }
}
