//! Redis's values of `maxmemory-policy`.

use serde::{Deserialize, Serialize};

/// Which keys are evicted. A *volatile* policy takes only keys with a time to live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Policy {
    /// Evicts the least recently used keys that have a time to live.
    VolatileLru,
    /// Evicts the least frequently used keys that have a time to live.
    VolatileLfu,
    /// Evicts random keys that have a time to live.
    VolatileRandom,
    /// Evicts the keys that expire soonest.
    VolatileTtl,
    /// Evicts the least recently used keys.
    AllkeysLru,
    /// Evicts the least frequently used keys.
    AllkeysLfu,
    /// Evicts random keys.
    AllkeysRandom,
    /// Evicts nothing: writes are refused at the limit.
    #[default]
    Noeviction,
}

/// The keys that a policy may evict. Each variant includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    None,
    Expiring,
    All,
}

impl Policy {
    /// All policies, in Redis's order.
    pub const ALL: [Self; 8] = [
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::AllkeysLru,
        Self::AllkeysLfu,
        Self::AllkeysRandom,
        Self::Noeviction,
    ];

    /// Returns the policy's name in Redis.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::VolatileLru => "volatile-lru",
            Self::VolatileLfu => "volatile-lfu",
            Self::VolatileRandom => "volatile-random",
            Self::VolatileTtl => "volatile-ttl",
            Self::AllkeysLru => "allkeys-lru",
            Self::AllkeysLfu => "allkeys-lfu",
            Self::AllkeysRandom => "allkeys-random",
            Self::Noeviction => "noeviction",
        }
    }

    /// Parses a policy's name, ignoring case.
    ///
    /// # Errors
    /// A message that lists all valid names.
    pub fn parse(name: &[u8]) -> Result<Self, String> {
        let found =
            Self::ALL.into_iter().find(|it| it.name().as_bytes().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("argument(s) must be one of the following: {names}")
        })
    }

    /// Returns whichever of two policies may evict fewer keys, or `self` if both may evict the same
    /// keys.
    #[must_use]
    pub fn safer(self, other: Self) -> Self {
        if other.reach() < self.reach() { other } else { self }
    }

    pub(crate) fn reach(self) -> Reach {
        match self {
            Self::Noeviction => Reach::None,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl => {
                Reach::Expiring
            }
            Self::AllkeysLru | Self::AllkeysLfu | Self::AllkeysRandom => Reach::All,
        }
    }

    /// Returns whether the policy evicts any keys.
    #[must_use]
    pub fn evicts(self) -> bool {
        self.reach() != Reach::None
    }

    /// Returns whether the policy may evict keys that never expire.
    #[must_use]
    pub fn evicts_any_key(self) -> bool {
        self.reach() == Reach::All
    }

    /// Returns whether the policy keeps keys that `other` may evict.
    #[must_use]
    pub fn protects_more_than(self, other: Self) -> bool {
        self.reach() < other.reach()
    }

    /// Returns whether the policy ranks keys by how often they are used.
    #[must_use]
    pub fn counts_uses(self) -> bool {
        matches!(self, Self::VolatileLfu | Self::AllkeysLfu)
    }

    /// Returns whether the policy ranks keys by how often or how recently they are used.
    #[must_use]
    pub fn ranks_by_use(self) -> bool {
        self.counts_uses() || matches!(self, Self::VolatileLru | Self::AllkeysLru)
    }
}
