//! Chooses the next request of a connection: its kind and its key.
//!
//! `--load` fills the keys `0..keys`. Inserts (YCSB D) use higher indexes: connection *w* of *c*
//! inserts `keys + w`, `keys + w + c`, …. So connections need no coordination, and none reads a key
//! that does not exist yet. YCSB itself uses one counter for all threads instead.
//!
//! The *latest* distribution draws a key's age from a Zipf distribution. The connection's own
//! inserts count as youngest, newest first, followed by the loaded keys from the top down.

use std::sync::Arc;

use crate::plan::{Choice, Workload};
use crate::proto::Kind;
use crate::zipf::Zipf;

/// Maximum number of entries in a scan, as in YCSB E.
pub(crate) const SCAN_COUNT_MAX: u32 = 100;

/// A request to be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Op {
    pub(crate) kind: Kind,
    /// The index of the request's key, or for a scan the number of entries.
    pub(crate) key: u32,
    /// Whether the same key is set after this get: a read-modify-write.
    pub(crate) is_modify: bool,
}

/// The requests of one connection.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// One request of this kind for every `stride`th key of the key space.
    Sweep { kind: Kind, next: u64, stride: u64, keys: u64 },
    /// An endless mix.
    Mix(RequestGenerator),
}

impl Source {
    /// Returns the next request, or `None` at the end.
    pub(crate) fn next(&mut self) -> Option<Op> {
        match self {
            Self::Sweep { kind, next, stride, keys } => {
                let key = u32::try_from(*next).ok().filter(|_| *next < *keys)?;
                *next += *stride;
                Some(Op { kind: *kind, key, is_modify: false })
            }
            Self::Mix(generator) => Some(generator.next()),
        }
    }

    /// Returns the number of inserted keys.
    pub(crate) fn inserted(&self) -> u64 {
        match self {
            Self::Sweep { .. } => 0,
            Self::Mix(generator) => generator.inserted,
        }
    }
}

/// Draws requests from the workload's mix and choice of keys.
#[derive(Clone, Debug)]
pub(crate) struct RequestGenerator {
    rng: fastrand::Rng,
    /// Cumulative percentages of gets, read-modify-writes and inserts.
    gets_below: u8,
    modifies_below: u8,
    inserts_below: u8,
    /// Whether reads are scans.
    has_scans: bool,
    choice: Choice,
    zipf: Option<Arc<Zipf>>,
    keys: u32,
    /// This connection's index and the number of connections. They give the offset and the stride
    /// of its inserts.
    index: u64,
    stride: u64,
    inserted: u64,
}

impl RequestGenerator {
    /// Returns the generator for connection `index`, which has already inserted `inserted` keys.
    pub(crate) fn new(
        load: &Workload,
        zipf: Option<Arc<Zipf>>,
        index: usize,
        inserted: u64,
        seed: u64,
    ) -> Self {
        let mix = load.mix;
        Self {
            rng: fastrand::Rng::with_seed(seed),
            gets_below: mix.gets,
            modifies_below: mix.gets + mix.modifies,
            inserts_below: mix.gets + mix.modifies + mix.inserts,
            has_scans: mix.has_scans(),
            choice: load.choice,
            zipf,
            keys: load.keys,
            index: index as u64,
            stride: load.connections as u64,
            inserted,
        }
    }

    fn next(&mut self) -> Op {
        let (kind, is_modify) = match self.gets_below {
            100 => (Kind::Get, false),
            _ => match self.rng.u8(..100) {
                draw if draw < self.gets_below && self.has_scans => {
                    let count = self.rng.u32(1..=SCAN_COUNT_MAX);
                    return Op { kind: Kind::Scan, key: count, is_modify: false };
                }
                draw if draw < self.gets_below => (Kind::Get, false),
                draw if draw < self.modifies_below => (Kind::Get, true),
                draw if draw < self.inserts_below => return self.insert(),
                _ => (Kind::Set, false),
            },
        };
        Op { kind, key: self.key(), is_modify }
    }

    fn insert(&mut self) -> Op {
        let key = self.insert_key(self.inserted);
        self.inserted += 1;
        Op { kind: Kind::Set, key, is_modify: false }
    }

    /// Returns the key of this connection's insert `number`. The index saturates at `u32::MAX`, so
    /// further inserts would overwrite the last key. No real run makes the 2³¹ inserts that this
    /// takes.
    fn insert_key(&self, number: u64) -> u32 {
        let index = u64::from(self.keys) + self.index + number * self.stride;
        u32::try_from(index).unwrap_or(u32::MAX)
    }

    fn key(&mut self) -> u32 {
        let Some(zipf) = &self.zipf else { return self.rng.u32(..self.keys) };
        let rank = zipf.rank(&mut self.rng);
        match self.choice {
            Choice::Latest if rank < self.inserted => self.insert_key(self.inserted - 1 - rank),
            Choice::Latest => {
                let older = u32::try_from(rank - self.inserted).unwrap_or(u32::MAX);
                self.keys.saturating_sub(1).saturating_sub(older)
            }
            Choice::Uniform | Choice::Zipf => u32::try_from(zipf.scramble(rank)).unwrap_or(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::plan;

    fn generator(mix: &str, choice: Choice, keys: u32) -> RequestGenerator {
        let planned = plan(&format!("--mix {mix}")).unwrap().workload;
        let load = Workload { connections: 3, choice, keys, ..planned };
        let zipf = (choice != Choice::Uniform).then(|| Arc::new(Zipf::new(keys)));
        RequestGenerator::new(&load, zipf, 1, 0, 42)
    }

    #[test]
    fn loading_connections_cover_every_key_once() {
        let mut keys: Vec<u32> = (0..7)
            .flat_map(|index| {
                let mut source =
                    Source::Sweep { kind: Kind::Set, next: index, stride: 7, keys: 100 };
                std::iter::from_fn(move || source.next().map(|op| op.key)).collect::<Vec<_>>()
            })
            .collect();
        keys.sort_unstable();
        assert!(keys.into_iter().eq(0..100));
    }

    #[test]
    fn request_kinds_occur_in_the_proportions_of_the_mix() {
        for (mix, gets, modifies, sets) in [
            ("get", 100, 0, 0),
            ("set", 0, 0, 100),
            ("mixed=80", 80, 0, 20),
            ("b", 95, 0, 5),
            ("d", 95, 0, 5),
            ("f", 50, 50, 0),
        ] {
            let mut generator = generator(mix, Choice::Uniform, 1000);
            let ops: Vec<Op> = (0..100_000).map(|_| generator.next()).collect();
            let share =
                |is: &dyn Fn(&Op) -> bool| (ops.iter().filter(|op| is(op)).count() + 500) / 1000;
            assert_eq!(share(&|op| op.kind == Kind::Get && !op.is_modify), gets, "{mix}");
            assert_eq!(share(&|op| op.is_modify), modifies, "{mix}");
            assert_eq!(share(&|op| op.kind == Kind::Set), sets, "{mix}");
        }
    }

    #[test]
    fn ycsb_e_scans_1_to_100_entries_and_inserts() {
        let mut generator = generator("e", Choice::Uniform, 1000);
        let (scans, inserts): (Vec<Op>, Vec<Op>) =
            (0..100_000).map(|_| generator.next()).partition(|op| op.kind == Kind::Scan);
        assert_eq!((inserts.len() + 500) / 1000, 5);
        assert!(inserts.iter().all(|op| op.kind == Kind::Set && op.key > 1000));
        let counts = || scans.iter().map(|op| op.key);
        assert_eq!((counts().min(), counts().max()), (Some(1), Some(SCAN_COUNT_MAX)));
    }

    #[test]
    fn the_uniform_distribution_chooses_all_keys_equally_often() {
        let mut generator = generator("get", Choice::Uniform, 100);
        let mut hits = [0_u32; 100];
        (0..100_000).for_each(|_| hits[generator.next().key as usize] += 1);
        assert!(hits.into_iter().all(|count| (850..1150).contains(&count)), "{hits:?}");
    }

    #[test]
    fn the_latest_distribution_reads_only_existing_keys_and_prefers_the_newest() {
        let mut generator = generator("d", Choice::Latest, 1000);
        let mut newest = None;
        let (mut gets, mut newest_hits) = (0_u32, 0_u32);
        for _ in 0..50_000 {
            let op = generator.next();
            if op.kind == Kind::Set {
                assert_eq!(u64::from(op.key), 1000 + 1 + 3 * (generator.inserted - 1));
                newest = Some(op.key);
                continue;
            }
            let is_inserted =
                op.key > 1000 && (op.key - 1001).is_multiple_of(3) && Some(op.key) <= newest;
            assert!(op.key < 1000 || is_inserted, "{op:?}");
            gets += 1;
            newest_hits += u32::from(Some(op.key) == newest);
        }
        let share = f64::from(newest_hits) / f64::from(gets);
        assert!((0.10..0.16).contains(&share), "rank 0 of 1,000 should take 13 %: {share}");
    }
}
