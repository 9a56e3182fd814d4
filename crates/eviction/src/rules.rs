//! The limits and policies that a round applies, and the databases to which each applies.

use record_names::{DATABASE_COUNT, STORED_DATABASE_COUNT};
use serde::{Deserialize, Serialize};

use crate::policy::Policy;

/// A set of databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Databases(pub u64);

impl Databases {
    /// All databases that servers store.
    pub const ALL: Self = Self(u64::MAX);

    /// The shared databases, which clients without an application can select.
    pub const PLAIN: Self = Self((1 << DATABASE_COUNT) - 1);

    /// Returns whether a database is in the set.
    #[must_use]
    #[inline]
    pub fn has(self, database: u8) -> bool {
        self.0.checked_shr(database.into()).unwrap_or(0) & 1 == 1
    }

    /// Returns the databases in ascending order.
    pub fn iter(self) -> impl Iterator<Item = u8> {
        record_names::databases_in(self.0)
    }

    /// Returns the databases for which `is_member` holds.
    pub fn of(is_member: impl Fn(u8) -> bool) -> Self {
        Self((0..STORED_DATABASE_COUNT).filter(|it| is_member(*it)).map(|it| 1 << it).sum())
    }
}

/// A data limit, and the policy that applies when it is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The maximum live bytes of one copy of the data, or zero for no limit.
    pub len_max: u64,
    /// Which keys are evicted at the limit, or when a disk or memory is nearly full.
    pub policy: Policy,
}

/// Databases that share a rule. The rule's limit applies to their total data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    /// The databases.
    pub databases: Databases,
    /// The rule of these databases.
    pub rule: Rule,
}

impl Pool {
    /// Returns the part of the pool that lies in these databases, if any does.
    #[must_use]
    pub fn within(self, databases: Databases) -> Option<Self> {
        let databases = Databases(self.databases.0 & databases.0);
        (databases.0 != 0).then_some(Self { databases, ..self })
    }
}

impl FromIterator<u8> for Databases {
    /// Leaves out the numbers of databases that no server stores.
    fn from_iter<I: IntoIterator<Item = u8>>(numbers: I) -> Self {
        let bits = numbers.into_iter().filter_map(|number| 1_u64.checked_shl(number.into()));
        Self(bits.fold(0, |all, bit| all | bit))
    }
}

/// The settings that decide what is evicted or refused at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The revision of the settings from which these rules come.
    pub revision: u64,
    /// The pools. No database is in two pools. A database that is in none has no limit, and keeps
    /// its keys.
    pub pools: Vec<Pool>,
    /// The databases for which eviction is paused. Nothing is evicted from their pools.
    pub paused: Databases,
}

impl Rules {
    /// Returns whether any policy evicts.
    #[must_use]
    pub fn evicts(&self) -> bool {
        self.pools.iter().any(|pool| pool.rule.policy.evicts())
    }
}

/// Parses a number of bytes as Redis does: `1k` is 1,000 and `1kb` is 1,024. Also accepts `KiB`,
/// `MiB`, `GiB` and `TiB`, as the servers' flags do.
#[must_use]
pub fn parse_len(text: &[u8]) -> Option<u64> {
    let digit_count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, unit) = text.split_at(digit_count);
    let factor: u64 = match &*unit.to_ascii_lowercase() {
        b"" | b"b" => 1,
        b"k" => 1_000,
        b"m" => 1_000_000,
        b"g" => 1_000_000_000,
        b"kb" | b"kib" => 1 << 10,
        b"mb" | b"mib" => 1 << 20,
        b"gb" | b"gib" => 1 << 30,
        b"tib" => 1 << 40,
        _ => return None,
    };
    str::from_utf8(digits).ok()?.parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_have_the_units_of_redis_and_of_the_flags() {
        for (text, len) in [
            ("0", Some(0)),
            ("2k", Some(2000)),
            ("2KB", Some(2048)),
            ("1GiB", Some(1 << 30)),
            ("", None),
            ("-1", None),
            ("1.5gb", None),
            ("99999999999gb", None),
        ] {
            assert_eq!(parse_len(text.as_bytes()), len, "{text}");
        }
    }
}
