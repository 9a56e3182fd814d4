//! An eviction policy, as a value of `maxmemory-policy`. It may be a policy that only a later Redis
//! knows.

use std::fmt;

/// The suffixes of Ringcask's evicting policies, which follow `allkeys` or `volatile`.
const ORDERS: [&str; 4] = ["-lru", "-lfu", "-random", "-ttl"];

/// The keys that a policy may evict. Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    None,
    Expiring,
    All,
}

/// A policy, by its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Policy(pub(super) String);

impl Policy {
    pub(super) fn reach(&self) -> Reach {
        match self.0.split('-').next() {
            Some("allkeys") => Reach::All,
            Some("volatile") => Reach::Expiring,
            _ => Reach::None,
        }
    }

    pub(super) fn evicts(&self) -> bool {
        self.reach() != Reach::None
    }

    /// Returns the name of the most similar policy that Ringcask supports.
    pub(super) fn nearest(&self) -> &str {
        match self.reach() {
            Reach::None => "noeviction",
            _ if ORDERS.iter().any(|order| self.0.ends_with(order)) => &self.0,
            Reach::Expiring => "volatile-lru",
            Reach::All => "allkeys-lru",
        }
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.escape_debug().fmt(f)
    }
}
