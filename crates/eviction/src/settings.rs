//! The limit and the policy of the cluster, those of single databases, and the applications. They are
//! stored as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use names::{DATABASE_COUNT, STORED_DATABASE_COUNT};
use serde::{Deserialize, Serialize};

use crate::application::Application;
use crate::durability::Durability;
use crate::policy::Policy;

/// How long a server may evict by the settings that it has read, from before that read. A change
/// that [protects](Settings::protects_more_than) keys is acknowledged only after this time (R93).
pub const LEASE: Duration = Duration::from_secs(1);

/// A set of databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Databases(pub u64);

impl Databases {
    /// All that servers store.
    pub const ALL: Self = Self(u64::MAX);

    /// Those that plain connections can select.
    pub const PLAIN: Self = Self((1 << DATABASE_COUNT) - 1);

    /// Returns whether a database is in the set.
    #[must_use]
    #[inline]
    pub fn has(self, database: u8) -> bool {
        self.0.checked_shr(database.into()).unwrap_or(0) & 1 == 1
    }

    /// Returns the databases in rising order.
    pub fn iter(self) -> impl Iterator<Item = u8> {
        names::databases_in(self.0)
    }

    /// Returns the databases for which `is_member` holds.
    pub fn of(is_member: impl Fn(u8) -> bool) -> Self {
        Self((0..STORED_DATABASE_COUNT).filter(|it| is_member(*it)).map(|it| 1 << it).sum())
    }
}

/// A limit, and what happens there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The most live bytes of one copy of the data; zero for no limit.
    pub len_max: u64,
    /// Which keys go at that limit, or when a disk or memory is nearly full.
    pub policy: Policy,
}

/// Databases that share a rule: those of an application, one that has its own, or all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    /// The databases.
    pub databases: Databases,
    /// Their rule.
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

/// The settings of a cluster's databases: all that decides about eviction, their channels, and the
/// applications that they belong to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Rises with each change.
    pub revision: u64,
    /// The rule of `CONFIG SET`, for all databases without their own.
    pub cluster: Rule,
    /// The databases that have their own. The cluster's limit does not count their data.
    pub databases: BTreeMap<u8, Rule>,
    /// Nothing is evicted from databases 0 to 15 before this time, in milliseconds since 1970.
    pub paused_until_ms: u64,
    /// Such times for single stored databases.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pauses: BTreeMap<u8, u64>,
    /// Whether a change has protected keys, and nobody has waited out the [`LEASE`] since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lease_open: bool,
    /// The databases whose clients' messages reach only each other (R104).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub own_channels: BTreeSet<u8>,
    /// The databases of no application whose writes are answered before their syncs (R137).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub relaxed: BTreeSet<u8>,
    /// The applications by their names (R116).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub applications: BTreeMap<String, Application>,
    /// The stored database at which the search for a new application's databases begins.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_database: u8,
}

fn is_zero(number: &u8) -> bool {
    *number == 0
}

impl Settings {
    /// Returns the settings in a stored value, or the default ones if there is none.
    ///
    /// # Errors
    /// The value is damaged, or of a later version.
    pub fn from_stored(value: Option<&[u8]>) -> serde_json::Result<Self> {
        value.map_or_else(|| Ok(Self::default()), serde_json::from_slice)
    }

    /// Returns the value that is stored.
    #[must_use]
    pub fn to_stored(&self) -> Vec<u8> {
        // Numbers and names can always be written as JSON.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns the application that has a stored database, with its name.
    #[must_use]
    pub fn application_of(&self, database: u8) -> Option<(&str, &Application)> {
        let found = self.applications.iter().find(|(_, entry)| entry.databases.contains(&database));
        found.map(|(name, entry)| (name.as_str(), entry))
    }

    /// Returns the rule that holds for a database.
    #[must_use]
    pub fn rule_of(&self, database: u8) -> Rule {
        self.own_pool_of(database).map_or(self.cluster, |pool| pool.rule)
    }

    /// Returns whether a database has another rule than the cluster's: its own, or its application's.
    #[must_use]
    pub fn has_own_rule(&self, database: u8) -> bool {
        self.own_pool_of(database).is_some()
    }

    /// Returns the pool of a database, unless that is the cluster's.
    fn own_pool_of(&self, database: u8) -> Option<Pool> {
        if let Some((_, entry)) = self.application_of(database)
            && let Some(rule) = entry.rule
        {
            return Some(Pool { databases: entry.mask(), rule });
        }
        let rule = *self.databases.get(&database)?;
        let rule = if mutant!("a database's own policy ignored") { self.cluster } else { rule };
        Some(Pool { databases: Databases(1_u64.checked_shl(database.into())?), rule })
    }

    /// Returns the settings under which nothing is evicted from these databases, because a move fills
    /// them. Their keys then count for no limit of a cache, so no other key is evicted for them.
    #[must_use]
    pub fn sparing(&self, spared: Databases) -> Self {
        let mut settings = self.clone();
        for database in spared.iter().filter(|database| self.rule_of(*database).policy.evicts()) {
            let mut entries = settings.applications.values_mut();
            match entries.find(|entry| entry.rule.is_some() && entry.mask().has(database)) {
                Some(entry) => entry.rule = Some(Rule::default()),
                None => _ = settings.databases.insert(database, Rule::default()),
            }
        }
        settings
    }

    /// Keeps these databases from being evicted before `until_ms`, and forgets the pauses that are over.
    pub fn pause(&mut self, databases: Databases, now_ms: u64, until_ms: u64) {
        self.pauses.retain(|_, end_ms| *end_ms > now_ms);
        if databases == Databases::PLAIN {
            self.paused_until_ms = self.paused_until_ms.max(until_ms);
            return;
        }
        for database in databases.iter() {
            let end_ms = self.pauses.entry(database).or_default();
            *end_ms = until_ms.max(*end_ms);
        }
    }

    /// Returns the databases that have a pause. Nothing is evicted from their pools.
    #[must_use]
    pub fn paused_databases(&self, now_ms: u64) -> Databases {
        let plain = if now_ms < self.paused_until_ms { Databases::PLAIN.0 } else { 0 };
        let paused = self.pauses.iter().filter(|(_, end_ms)| now_ms < **end_ms);
        let bit = |database: u8| 1_u64.checked_shl(database.into()).unwrap_or(0);
        Databases(paused.fold(plain, |bits, (database, _)| bits | bit(*database)))
    }

    /// Returns the databases of the applications that have their own rule.
    fn ruled_by_applications(&self) -> Databases {
        let ruled = self.applications.values().filter(|entry| entry.rule.is_some());
        Databases(ruled.fold(0, |bits, entry| bits | entry.mask().0))
    }

    /// Returns the pool of all databases without a rule of their own.
    fn cluster_pool(&self) -> Pool {
        let single = Databases::of(|database| self.databases.contains_key(&database));
        let databases = Databases(!(single.0 | self.ruled_by_applications().0));
        Pool { databases, rule: self.cluster }
    }

    /// Returns the pool of a database.
    #[must_use]
    pub fn pool_of(&self, database: u8) -> Pool {
        self.own_pool_of(database).unwrap_or_else(|| self.cluster_pool())
    }

    /// Returns all pools: those of single databases, those of applications, and the cluster's.
    pub fn pools(&self) -> impl Iterator<Item = Pool> {
        let ruled = self.ruled_by_applications();
        let single = self.databases.keys().filter(move |database| !ruled.has(**database));
        let of_applications = self
            .applications
            .values()
            .filter_map(|entry| Some(Pool { databases: entry.mask(), rule: entry.rule? }));
        let of_cluster = Some(self.cluster_pool()).filter(|pool| pool.databases.0 != 0);
        single.map(|database| self.pool_of(*database)).chain(of_applications).chain(of_cluster)
    }

    /// Returns whether any limit or policy is set, or space is divided, so that servers must make rounds.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.has_shares() || self.pools().any(|pool| pool.rule != Rule::default())
    }

    /// Returns whether disks and the memory for keys are divided. The only application starves no
    /// other, so it may fill them (R123).
    #[must_use]
    pub fn has_shares(&self) -> bool {
        self.applications.len() > 1
    }

    /// Returns whether any policy evicts.
    #[must_use]
    pub fn evicts(&self) -> bool {
        self.pools().any(|pool| pool.rule.policy.evicts())
    }

    /// Returns the databases whose policies go by how often keys are used.
    #[must_use]
    pub fn counted_databases(&self) -> Databases {
        let counted = self.pools().filter(|pool| pool.rule.policy.counts_uses());
        Databases(counted.fold(0, |bits, pool| bits | pool.databases.0))
    }

    /// Returns the databases that have their own channels.
    #[must_use]
    pub fn with_own_channels(&self) -> Databases {
        Databases::of(|database| self.own_channels.contains(&database))
    }

    /// Returns the relaxed databases, those of applications included.
    #[must_use]
    pub fn relaxed_databases(&self) -> Databases {
        let plain = Databases::of(|database| self.relaxed.contains(&database));
        let entries = self.applications.values();
        let relaxed = entries.filter(|entry| entry.durability == Durability::Relaxed);
        Databases(relaxed.fold(plain.0, |bits, entry| bits | entry.mask().0))
    }

    /// Returns whether these settings keep any key that `earlier` ones may evict at `now_ms`.
    #[must_use]
    pub fn protects_more_than(&self, earlier: &Self, now_ms: u64) -> bool {
        let newly_paused =
            Databases(self.paused_databases(now_ms).0 & !earlier.paused_databases(now_ms).0);
        (0..STORED_DATABASE_COUNT).any(|database| {
            let reach = |settings: &Self| settings.rule_of(database).policy.reach();
            reach(self) < reach(earlier)
                || newly_paused.has(database) && earlier.rule_of(database).policy.evicts()
        })
    }
}

/// Parses a number of bytes as Redis does: `1k` is 1,000 and `1kb` is 1,024. It also takes `KiB`,
/// `MiB`, `GiB` and `TiB`, as the flags of the servers do.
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

    fn with_policy(policy: Policy) -> Settings {
        Settings { cluster: Rule { len_max: 0, policy }, ..Settings::default() }
    }

    #[test]
    fn the_stored_form_stays_readable() {
        let stored = br#"{"revision":2,"cluster":{"len_max":9,"policy":"allkeys-lru"},"databases":{"0":{"len_max":0,"policy":"noeviction"}},"paused_until_ms":0}"#;
        let settings = Settings::from_stored(Some(stored)).unwrap();
        assert_eq!(settings.to_stored(), stored);
        let pools: Vec<_> = settings.pools().map(|it| (it.databases.0, it.rule.len_max)).collect();
        assert_eq!(pools, [(1, 0), (!1, 9)]);
    }

    #[test]
    fn a_change_waits_only_if_it_protects_keys_r93() {
        use Policy::{AllkeysLfu, AllkeysLru, Noeviction, VolatileTtl};
        for (before, after, protects) in [
            (Noeviction, AllkeysLru, false),
            (AllkeysLru, AllkeysLfu, false),
            (AllkeysLru, VolatileTtl, true),
            (VolatileTtl, Noeviction, true),
        ] {
            assert_eq!(with_policy(after).protects_more_than(&with_policy(before), 0), protects);
        }
        let paused = |policy, paused_until_ms| Settings { paused_until_ms, ..with_policy(policy) };
        assert!(paused(AllkeysLru, 9).protects_more_than(&paused(AllkeysLru, 5), 5));
        assert!(!paused(AllkeysLru, 9).protects_more_than(&paused(AllkeysLru, 6), 5));
        assert!(!paused(Noeviction, 9).protects_more_than(&paused(Noeviction, 0), 5));
    }

    #[test]
    fn a_pause_covers_only_its_databases_and_is_never_shortened_r93() {
        let earlier = with_policy(Policy::AllkeysLru);
        let mut settings = earlier.clone();
        settings.pause(Databases(1 << 63 | 1 << 3), 0, 9);
        settings.pause(Databases(1 << 63), 0, 5);
        assert!(settings.protects_more_than(&earlier, 0));
        assert_eq!([8, 9].map(|now_ms| settings.paused_databases(now_ms).0), [1 << 63 | 1 << 3, 0]);
        settings.pause(Databases::PLAIN, 9, 12);
        assert_eq!(settings, Settings { paused_until_ms: 12, ..earlier });
    }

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
