//! The report on data, disk and memory that a server sends to the others in each round.
//!
//! A deleted key does not free its space at once: merges and sweeps reclaim it later. So caches may
//! use only a part of the *room*, the space that other data leaves on a disk or in memory:
//!
//! ```text
//! ├─ kept data ─┼─ caches: 60 % ──────────┼─ dead ─┤ hurried: 75 %
//!               ├─ room ───────────────────────────────┤ crowded: 87.5 %
//! ```

use bitcask::Usage;
use record_names::STORED_DATABASE_COUNT;
use serde::{Deserialize, Serialize};

use crate::coldest::ColdKeys;
use crate::policy::{Policy, Reach};
use crate::rules::{Databases, Pool, Rules};

/// The percentage of the room that caches may use.
const CACHE_PERCENT: u64 = 60;

/// When the free space is less than the room divided by this, space is reclaimed sooner than usual.
const HURRIED_PART: u64 = 4;

/// When the free space is less than the room divided by this, writes to caches wait until space is
/// reclaimed.
const CROWDED_PART: u64 = 8;

/// The unit of [`Report::surplus_ppm`].
pub(crate) const MILLION: u64 = 1_000_000;

/// The number and the size of some keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[u64; 4]", into = "[u64; 4]")]
pub struct Amount {
    /// How many keys there are.
    pub key_count: u64,
    /// How many of the keys have a time to live.
    pub expiring_count: u64,
    /// The bytes of the keys' records and pages.
    pub len: u64,
    /// The bytes of memory that those records and pages take.
    pub memory_len: u64,
    /// The part of `len` that belongs to the keys with a time to live.
    pub expiring_len: u64,
    /// The part of `memory_len` that belongs to the keys with a time to live.
    pub expiring_memory_len: u64,
}

/// Leaves the sizes of the expiring keys at zero. They are sent separately, in
/// [`Report::expiring_lens`].
impl From<[u64; 4]> for Amount {
    fn from([key_count, expiring_count, len, memory_len]: [u64; 4]) -> Self {
        Self { key_count, expiring_count, len, memory_len, ..Self::default() }
    }
}

impl From<Amount> for [u64; 4] {
    fn from(Amount { key_count, expiring_count, len, memory_len, .. }: Amount) -> Self {
        [key_count, expiring_count, len, memory_len]
    }
}

impl From<Usage> for Amount {
    fn from(usage: Usage) -> Self {
        let Usage { key_count, expiring_count, len, memory_len, expiring_len, expiring_memory_len } =
            usage;
        Self { key_count, expiring_count, len, memory_len, expiring_len, expiring_memory_len }
    }
}

impl std::iter::Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, more| Self {
            key_count: sum.key_count.saturating_add(more.key_count),
            expiring_count: sum.expiring_count.saturating_add(more.expiring_count),
            len: sum.len.saturating_add(more.len),
            memory_len: sum.memory_len.saturating_add(more.memory_len),
            expiring_len: sum.expiring_len.saturating_add(more.expiring_len),
            expiring_memory_len: sum.expiring_memory_len.saturating_add(more.expiring_memory_len),
        })
    }
}

/// Returns `whole * part / all`, rounded up, or zero if `all` is zero.
pub(crate) fn share(whole: u64, part: u64, all: u64) -> u64 {
    if all == 0 {
        return 0;
    }
    (u128::from(whole) * u128::from(part)).div_ceil(all.into()).try_into().unwrap_or(u64::MAX)
}

impl Amount {
    /// Returns the part that a policy may evict.
    pub(crate) fn evictable(self, policy: Policy) -> Self {
        match policy.reach() {
            Reach::None => Self::default(),
            Reach::Expiring => Self {
                key_count: self.expiring_count,
                len: self.expiring_len,
                memory_len: self.expiring_memory_len,
                ..self
            },
            Reach::All => self,
        }
    }
}

/// Returns `part` in millionths of `all`, rounded up, or zero if `all` is zero.
#[must_use]
pub fn millionths(part: u64, all: u64) -> u64 {
    share(MILLION, part, all)
}

/// The amount of data in each database. The JSON contains only the [listed](Self::listed)
/// databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Amount>", into = "Vec<Amount>")]
pub struct Amounts(pub [Amount; STORED_DATABASE_COUNT as usize]);

impl Default for Amounts {
    fn default() -> Self {
        Self([Amount::default(); STORED_DATABASE_COUNT as usize])
    }
}

impl From<Vec<Amount>> for Amounts {
    fn from(listed: Vec<Amount>) -> Self {
        Self(std::array::from_fn(|index| listed.get(index).copied().unwrap_or_default()))
    }
}

impl From<Amounts> for Vec<Amount> {
    fn from(amounts: Amounts) -> Self {
        amounts.listed().copied().collect()
    }
}

impl Amounts {
    /// Converts the engine's usage of each database.
    #[must_use]
    pub fn of_usage(databases: &[Usage]) -> Self {
        Self(std::array::from_fn(|index| databases.get(index).copied().unwrap_or_default().into()))
    }

    /// Returns the amounts up to the highest database with data. It always returns at least one
    /// amount, because version 0.1.15 does not refuse writes over a limit if any server's list is
    /// empty.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &Amount> {
        let last = self.0.iter().rposition(|amount| *amount != Amount::default());
        self.0.iter().take(last.map_or(1, |last| last + 1))
    }

    /// Returns the total amount of some databases.
    #[must_use]
    pub fn of(&self, databases: Databases) -> Amount {
        databases.iter().filter_map(|database| self.0.get(usize::from(database))).copied().sum()
    }

    /// Returns the amount that a pool's policy may evict.
    #[must_use]
    pub fn evictable(&self, pool: Pool) -> Amount {
        self.of(pool.databases).evictable(pool.rule.policy)
    }
}

/// The size and usage of a disk, or of the memory for keys, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The usage at which the server is full.
    pub len_max: u64,
    /// The space in use, including that of deleted keys.
    pub used_len: u64,
}

/// How short of space a server with caches is. Each level of shortage also has the effects of the
/// level before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Tightness {
    /// The server has enough space.
    #[default]
    Roomy,
    /// The space of deleted keys must be reclaimed sooner than usual.
    Hurried,
    /// Writes to caches must wait until space is reclaimed.
    Crowded,
}

impl Space {
    fn room_len(self, live_len: u64, evictable_len: u64) -> u64 {
        self.len_max.saturating_sub(live_len.saturating_sub(evictable_len))
    }

    /// Returns the bytes that caches may use, if `evictable_len` of the `live_len` bytes belong to
    /// caches.
    #[must_use]
    pub fn caches_len_max(self, live_len: u64, evictable_len: u64) -> u64 {
        share(self.room_len(live_len, evictable_len), CACHE_PERCENT, 100)
    }

    /// Returns how much of the evictable data must be evicted, in millionths, and how short the
    /// space is.
    fn judge(self, live_len: u64, evictable_len: u64) -> (u64, Tightness) {
        let room_len = self.room_len(live_len, evictable_len);
        let surplus_len =
            evictable_len.saturating_sub(self.caches_len_max(live_len, evictable_len));
        let free_len = self.len_max.saturating_sub(self.used_len);
        let tightness = if free_len < room_len / CROWDED_PART {
            Tightness::Crowded
        } else if free_len < room_len / HURRIED_PART {
            Tightness::Hurried
        } else {
            Tightness::Roomy
        };
        (millionths(surplus_len, evictable_len), tightness)
    }
}

/// A server's measurements, from which it builds its report.
#[derive(Clone, Copy, Debug, Default)]
pub struct Holdings {
    /// The data in the slots that the server leads.
    pub primary: Amounts,
    /// The data in all of the server's copies.
    pub held: Amounts,
    /// The server's disk, if its free space is known.
    pub disk: Option<Space>,
    /// The server's memory for keys.
    pub memory: Option<Space>,
    /// The number of keys that the server has evicted since its start.
    pub evicted_count: u64,
}

/// The report that a server sends to the others in each round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The server's id.
    pub server: u128,
    /// The revision of the settings that the server used for this report.
    pub revision: u64,
    /// The data in the slots that the server leads.
    pub primary: Amounts,
    /// How much of the server's evictable data does not fit into its disk or memory, in millionths.
    pub surplus_ppm: u64,
    /// How short of disk space the server is.
    pub disk: Tightness,
    /// The bytes of the server's disk that puts may still use, if its free space is known.
    pub disk_free_len: Option<u64>,
    /// How short of memory the server is.
    pub memory: Tightness,
    /// The server's memory is [crowded](Tightness::Crowded) when its keys take more bytes than
    /// this.
    pub crowded_memory_len: u64,
    /// The number of keys that the server has evicted since its start.
    pub evicted_count: u64,
    /// The [digest](digest_of) of the slots in `primary`, if the planner should check them.
    pub slots_digest: Option<u64>,
    /// The coldest keys that remained after the server's last round. `None` while the server is
    /// silent.
    pub coldest: Option<ColdKeys>,
    /// The last two fields of each [`Amount`] in `primary`. The released encoding of an `Amount`
    /// has no place for them.
    pub expiring_lens: Vec<[u64; 2]>,
    /// The applications that exceed their quotas of the server's disk or memory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overruns: Vec<Overrun>,
}

/// An application that exceeds its quota of a server's disk or memory (R123).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overrun {
    /// The bits of the application's databases.
    pub databases: u64,
    /// Whether the application's writes are refused, because it has too many keys that cannot be
    /// evicted.
    pub is_refused: bool,
    /// How much of the application's evictable data must be evicted, in millionths.
    pub surplus_ppm: u64,
}

/// Returns a hash of `slots`, by which two servers can tell whether they mean the same slots. The
/// slots must be in ascending order.
pub fn digest_of(slots: impl Iterator<Item = u16>) -> u64 {
    // FNV-1a, which is the same in every build.
    slots.fold(0xcbf2_9ce4_8422_2325, |hash, slot| {
        (hash ^ u64::from(slot)).wrapping_mul(0x0100_0000_01b3)
    })
}

impl Report {
    /// Returns the report of a server.
    #[must_use]
    pub fn new(server: u128, rules: &Rules, holdings: &Holdings) -> Self {
        let Holdings { primary, held, evicted_count, .. } = *holdings;
        let live: Amount = held.0.into_iter().sum();
        let evictable: Amount = rules.pools.iter().map(|pool| held.evictable(*pool)).sum();
        let judge = |space: Option<Space>, live_len, evictable_len| match space {
            Some(space) if rules.evicts() => space.judge(live_len, evictable_len),
            _ => (0, Tightness::Roomy),
        };
        let (disk_ppm, disk) = judge(holdings.disk, live.len, evictable.len);
        let (memory_ppm, memory) = judge(holdings.memory, live.memory_len, evictable.memory_len);
        let surplus_ppm = disk_ppm.max(memory_ppm);
        let crowded_memory_len = holdings.memory.map_or(u64::MAX, |space| {
            space.len_max - space.room_len(live.memory_len, evictable.memory_len) / CROWDED_PART
        });
        Self {
            server,
            revision: rules.revision,
            primary,
            surplus_ppm,
            disk,
            disk_free_len: holdings.disk.map(|space| space.len_max.saturating_sub(space.used_len)),
            memory,
            crowded_memory_len,
            evicted_count,
            slots_digest: None,
            coldest: None,
            overruns: Vec::new(),
            expiring_lens: primary
                .listed()
                .map(|it| [it.expiring_len, it.expiring_memory_len])
                .collect(),
        }
    }

    /// Encodes the report for other servers.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        // Encoding cannot fail, because numbers and names can always be written as JSON.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes a report.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut report: Self = serde_json::from_slice(bytes).ok()?;
        for (amount, lens) in report.primary.0.iter_mut().zip(&report.expiring_lens) {
            [amount.expiring_len, amount.expiring_memory_len] = *lens;
        }
        Some(report)
    }
}
