//! Divides a server's memory among keys, cache and clients, and decides when the server is full
//! (R78).
//!
//! The host periodically takes a [`Reading`], and applies the resulting [`Allowance`]. Requests do
//! no accounting for this. The *room* is the memory limit minus what the program itself needs. Keys
//! may fill a part of it, and then the server is full. A full server still accepts *drains*
//! (requests such as pops, which shrink the data), and copies of slots that it has held before:
//!
//! ```text
//! room ├── keys, and the cache in what they leave ──┤ full
//!      ├── drains ─────────────────────────────────────┤
//!      ├── copies that the server regains ────────────────┤
//!      ├── requests, replies, merges, and what the allocator wastes ─────────────────┤ limit
//! ```
//!
//! The memory of keys is counted explicitly, because the allocator seldom returns freed memory:
//! judged by the size of the process alone, an emptied server would stay full.
//!
//! The size of the process is a second guard. When it nears the limit, the cache is dropped. Keys
//! may then use as much as keys and cache used together before, because the allocator has probably
//! kept that memory. But if more keys make the process grow, no further keys are accepted.

use bitcask::MemoryPressure;

/// The percentage of the room that keys may take.
const KEYS_PERCENT: u64 = 60;

/// On a full server, drains may exceed the limit for keys by `1 / SHARE_PART` of that limit. Copies
/// may exceed it by twice as much, because a server must regain all the data that it held.
const SHARE_PART: u64 = 16;

/// A full server accepts keys again when they are `1 / RESUME_PART` below the limit, so that the
/// state does not flap.
const RESUME_PART: u64 = 64;

/// The overhead of the allocator and of the tables' spare capacity is assumed to be
/// `1 / WASTE_PART` of the size of keys and cache.
const WASTE_PART: u64 = 3;

/// From this percentage of the limit on, the size of the process restricts keys and cache too.
const TIGHT_PERCENT: u64 = 90;

/// New connections are accepted until the process reaches this percentage of the limit.
const CONNECTIONS_PERCENT: u64 = 96;

/// The percentage of the room that keys and connections together leave to requests.
const REQUESTS_PERCENT: u64 = 10;

/// The percentage of the room that connections may take, so that some is left for keys.
const ALLOWANCES_PERCENT: u64 = 50;

/// Growth of the process by less than `1 / NOISE_PART` of the limit is treated as noise.
const NOISE_PART: u64 = 128;

/// One request may use `1 / REQUEST_PART` of the spare memory, because it really needs up to three
/// times the bytes that it counts.
const REQUEST_PART: u64 = 3;

/// Requests of up to this size always run, so that keys can be listed and deleted.
const REQUEST_LEN_MIN: u64 = 4 << 20;

/// The host's measurements of memory, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The memory that the program needs without keys and requests.
    pub program_len: u64,
    /// The memory that the store has counted for its keys.
    pub keys_len: u64,
    /// The memory of the search indexes. Like the cache, they get what the keys leave free (R175).
    pub indexes_len: u64,
    /// The memory of the cache.
    pub cache_len: u64,
    /// The size of the process.
    pub process_len: u64,
    /// The memory allowed to connections, as far as the program's own memory does not cover it.
    pub connections_len: u64,
}

/// The limits that apply to the server until the next reading, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowance {
    /// Which kinds of writes may still add keys.
    pub pressure: MemoryPressure,
    /// The memory of keys at which the server is full.
    pub keys_len_max: u64,
    /// The limit for the cache of records.
    pub cache_len_max: u64,
    /// The memory that all clients together may hold.
    pub spare_len: u64,
    /// The total bytes that one request may read, change and return.
    pub request_len_max: u64,
    /// By how much the process may grow for new connections.
    pub connections_len_max: u64,
    /// The total memory that may be allowed to further connections.
    pub allowances_len_max: u64,
    /// How much the keys may grow before a new reading could give a different result.
    pub margin_len: u64,
}

/// The state machine that keeps a process within its memory.
#[derive(Clone, Debug)]
pub struct MemoryLimit {
    len_max: u64,
    /// The maximum size of the cache, however few keys there are.
    cache_len_max: u64,
    is_full: bool,
    last_keys_len: u64,
    /// The most memory that keys, indexes and cache have ever used together. That much is known to
    /// fit into the process.
    fitted_len: u64,
    /// `None` unless the process is near its limit.
    peak: Option<Peak>,
}

/// The state when a process near its limit last grew or shrank.
#[derive(Clone, Copy, Debug)]
struct Peak {
    process_len: u64,
    /// The memory of keys that is known to fit.
    keys_len: u64,
}

fn percent(len: u64, percent: u64) -> u64 {
    len / 100 * percent + len % 100 * percent / 100
}

/// Returns by how much a process may grow before it is near its limit of `len_max` bytes.
#[must_use]
pub fn headroom_len(len_max: u64, process_len: u64) -> u64 {
    percent(len_max, TIGHT_PERCENT).saturating_sub(process_len)
}

impl MemoryLimit {
    /// Returns the state machine for a process that may use `len_max` bytes.
    #[must_use]
    pub fn new(len_max: u64, cache_len_max: u64) -> Self {
        Self { len_max, cache_len_max, is_full: false, last_keys_len: 0, fitted_len: 0, peak: None }
    }

    /// Handles a reading, and returns the limits that now apply to the server.
    pub fn step(&mut self, mut reading: Reading) -> Allowance {
        if mutant!("the size of the process ignored") {
            reading.process_len = 0;
        }
        let Reading { program_len, keys_len, process_len, connections_len, .. } = reading;
        self.note_process(reading);
        let room_len = self.len_max.saturating_sub(program_len);
        // Keys get what connections leave free, and connections get what keys leave free.
        let shared_len = percent(room_len, 100 - REQUESTS_PERCENT).saturating_sub(connections_len);
        let fitting_len = shared_len / (WASTE_PART + 1) * WASTE_PART;
        let mut keys_len_max = percent(room_len, KEYS_PERCENT).min(fitting_len);
        let held_len = keys_len + reading.indexes_len;
        let allowances_len_max = (shared_len.saturating_sub(held_len + held_len / WASTE_PART))
            .min(percent(room_len, ALLOWANCES_PERCENT).saturating_sub(connections_len));
        let mut cache_len_max = keys_len_max.saturating_sub(held_len).min(self.cache_len_max);
        let taken_len = held_len + cache_len_max;
        let mut spare_len =
            room_len.saturating_sub(taken_len + taken_len / WASTE_PART + connections_len);
        if let Some(peak) = self.peak {
            keys_len_max = keys_len_max.min(peak.keys_len);
            cache_len_max = 0;
            spare_len = spare_len.min(self.len_max.saturating_sub(process_len));
        }
        if mutant!("the cache keeps its memory") {
            cache_len_max = self.cache_len_max;
        }
        let spare_len = spare_len.max(REQUEST_PART * REQUEST_LEN_MIN);

        let pressure = self.pressure(reading, keys_len_max);
        self.is_full = pressure != MemoryPressure::None;
        Allowance {
            pressure,
            keys_len_max,
            cache_len_max,
            spare_len,
            request_len_max: spare_len / REQUEST_PART,
            connections_len_max: percent(self.len_max, CONNECTIONS_PERCENT)
                .saturating_sub(process_len),
            allowances_len_max,
            margin_len: (keys_len_max.saturating_sub(taken_len))
                .min(headroom_len(self.len_max, process_len))
                .max(self.len_max / NOISE_PART),
        }
    }

    fn note_process(&mut self, reading: Reading) {
        let Reading { keys_len, indexes_len, cache_len, process_len, .. } = reading;
        let have_keys_grown = keys_len > std::mem::replace(&mut self.last_keys_len, keys_len);
        self.fitted_len = self.fitted_len.max(keys_len + indexes_len + cache_len);
        let noise_len = self.len_max / NOISE_PART;
        let is_tight = process_len >= percent(self.len_max, TIGHT_PERCENT);
        self.peak = match self.peak {
            _ if !is_tight => None,
            Some(peak) if process_len > peak.process_len + noise_len => {
                let fitting_len = if have_keys_grown { keys_len } else { u64::MAX };
                Some(Peak { process_len, keys_len: fitting_len.min(peak.keys_len) })
            }
            Some(peak) if process_len + noise_len >= peak.process_len => Some(peak),
            None | Some(_) => Some(Peak { process_len, keys_len: self.fitted_len }),
        };
    }

    fn pressure(&self, reading: Reading, keys_len_max: u64) -> MemoryPressure {
        let share_len = keys_len_max / SHARE_PART;
        let resume_len = if self.is_full { keys_len_max / RESUME_PART } else { 0 };
        // A process at its limit does not count as full if most of its keys were deleted, because
        // it can reuse their memory.
        let is_at_limit =
            reading.process_len >= self.len_max && reading.keys_len >= self.fitted_len / 2;
        if is_at_limit || reading.keys_len > keys_len_max + 2 * share_len {
            MemoryPressure::NoCopies
        } else if reading.keys_len > keys_len_max + share_len {
            MemoryPressure::NoDrains
        } else if reading.keys_len + resume_len >= keys_len_max {
            MemoryPressure::Full
        } else {
            MemoryPressure::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A limit whose room is 1,000 MiB.
    fn limit() -> MemoryLimit {
        MemoryLimit::new(1024 * MIB, 100 * MIB)
    }

    fn step(limit: &mut MemoryLimit, keys_mib: u64, process_mib: u64) -> Allowance {
        let keys_len = keys_mib * MIB;
        limit.step(Reading {
            program_len: 24 * MIB,
            keys_len,
            process_len: process_mib * MIB,
            ..Reading::default()
        })
    }

    #[test]
    fn indexes_take_the_place_of_the_cache_and_never_make_a_server_full_r175() {
        let allowance_with = |indexes_mib: u64| {
            let program_len = 24 * MIB;
            let keys_len = 500 * MIB;
            let indexes_len = indexes_mib * MIB;
            limit().step(Reading { program_len, keys_len, indexes_len, ..Reading::default() })
        };
        let [without, with] = [0, 200].map(allowance_with);
        assert_eq!((with.pressure, with.keys_len_max), (without.pressure, without.keys_len_max));
        assert!(with.cache_len_max == 0 && without.cache_len_max > 0);
        assert!(with.spare_len < without.spare_len);
    }

    #[test]
    fn keys_may_reuse_the_memory_of_an_unloaded_index_r175() {
        let mut limit = limit();
        let before = Reading { program_len: 24 * MIB, keys_len: 10 * MIB, ..Reading::default() };
        limit.step(Reading { indexes_len: 500 * MIB, process_len: 800 * MIB, ..before });
        let after = limit.step(Reading { keys_len: 20 * MIB, process_len: 950 * MIB, ..before });
        assert_eq!(after.pressure, MemoryPressure::None);
    }

    #[test]
    fn the_cache_and_requests_shrink_before_keys_drains_and_copies_are_refused_r78() {
        use MemoryPressure::{Full, NoCopies, NoDrains, None};
        let mut limit = limit();
        for (keys_mib, pressure, cache_mib, request_mib) in [
            (0, None, 100, 288),
            (500, None, 100, 66),
            (599, None, 1, 66),
            (600, Full, 0, 66),
            (637, Full, 0, 50),
            (638, NoDrains, 0, 49),
            (675, NoDrains, 0, 33),
            (676, NoCopies, 0, 32),
            (591, Full, 9, 66),
            (590, None, 10, 66),
        ] {
            let it = step(&mut limit, keys_mib, 800);
            let found = (it.pressure, it.cache_len_max / MIB, it.request_len_max / MIB);
            assert_eq!(found, (pressure, cache_mib, request_mib), "{keys_mib}");
        }
    }

    #[test]
    fn keys_and_connections_each_get_what_the_other_leaves_r78() {
        for (keys_mib, connections_mib, keys_max_mib, allowances_mib) in
            [(0, 0, 600, 500), (600, 0, 600, 100), (600, 100, 600, 0), (0, 500, 300, 0)]
        {
            let it = limit().step(Reading {
                program_len: 24 * MIB,
                keys_len: keys_mib * MIB,
                connections_len: connections_mib * MIB,
                ..Reading::default()
            });
            let found = (it.keys_len_max / MIB, it.allowances_len_max / MIB);
            assert_eq!(found, (keys_max_mib, allowances_mib), "{keys_mib} {connections_mib}");
        }
    }

    #[test]
    fn near_its_limit_a_process_accepts_keys_only_while_it_does_not_grow_r78() {
        let mut limit = limit();
        for (what, keys_mib, process_mib, is_full) in [
            ("below", 400, 921, false),
            ("near", 400, 922, true),
            ("emptied, and the allocator keeps all", 0, 922, false),
            ("its memory is used again", 390, 925, false),
            ("up to what has fitted", 400, 925, true),
            ("emptied", 0, 925, false),
            ("it grows all the same", 300, 940, true),
            ("that was a request, which has ended", 300, 925, false),
            ("it grows without keys", 300, 940, false),
            ("memory is given back", 300, 500, false),
            ("at the limit", 300, 1024, true),
            ("emptied at the limit", 0, 1024, false),
            ("it grows beyond the limit", 10, 1033, true),
        ] {
            let it = step(&mut limit, keys_mib, process_mib);
            assert_eq!(it.pressure != MemoryPressure::None, is_full, "{what}");
            assert_eq!(it.cache_len_max == 0, process_mib >= 922, "{what}");
        }
    }
}
