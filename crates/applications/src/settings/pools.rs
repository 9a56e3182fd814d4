//! Determines the *rule* of each database: its data limit and eviction policy. Databases that share
//! one rule form a *pool* (R93, R156).
//!
//! | database | its rule |
//! |---|---|
//! | an application's | that application's |
//! | shared (0 to 15) | its own, or else the cluster's |
//! | any other | none: no limit, and nothing is evicted |
//!
//! Version 0.1.15 stored adopted databases without a rule. They count as shared databases until
//! [`give_own_rules`](Settings::give_own_rules) has copied their rules, which every change of the
//! settings does first.

use std::time::Duration;

use eviction::{Databases, Policy, Pool, Rule, Rules};
use record_names::STORED_DATABASE_COUNT;

use crate::settings::application::Application;
use crate::settings::stored::Settings;

/// How long a server may evict according to the settings that it has read. The time counts from
/// just before that read. So a change that [protects](Settings::protects_more_than) keys is
/// acknowledged only after this time (R93).
pub const LEASE: Duration = Duration::from_secs(1);

impl Settings {
    /// Returns the rule that applies to a database.
    #[must_use]
    pub fn rule_of(&self, database: u8) -> Rule {
        self.pool_of(database).rule
    }

    /// Returns whether a database has its own rule or its application's rule, instead of the
    /// cluster's.
    #[must_use]
    pub fn has_own_rule(&self, database: u8) -> bool {
        self.own_pool_of(database).is_some()
    }

    /// Returns the pool of a database, unless the database is in the cluster's pool.
    fn own_pool_of(&self, database: u8) -> Option<Pool> {
        if let Some((_, entry)) = self.application_of(database)
            && let Some(rule) = entry.rule
            && !(entry.has_adopted() && mutant!("an adopted database with the cluster's policy"))
        {
            return Some(Pool { databases: entry.mask(), rule });
        }
        let rule = *self.databases.get(&database)?;
        let rule = if mutant!("a database's own policy ignored") { self.cluster } else { rule };
        Some(Pool { databases: Databases(1_u64.checked_shl(database.into())?), rule })
    }

    /// Returns the pool of the databases that use the cluster's rule.
    fn cluster_pool(&self) -> Pool {
        let may_inherit = |it: u8| Databases::PLAIN.has(it) || self.application_of(it).is_some();
        let databases = Databases::of(|it| may_inherit(it) && !self.has_own_rule(it));
        Pool { databases, rule: self.cluster }
    }

    /// Returns the pool of a database.
    #[must_use]
    pub fn pool_of(&self, database: u8) -> Pool {
        let unowned = Pool { databases: Databases::from_iter([database]), rule: Rule::default() };
        let shared = || Some(self.cluster_pool()).filter(|pool| pool.databases.has(database));
        self.own_pool_of(database).or_else(shared).unwrap_or(unowned)
    }

    /// Returns all pools: those of single databases, those of applications, and the cluster's.
    #[must_use]
    pub fn pools(&self) -> Vec<Pool> {
        let homes = self.applications.values().map(|entry| entry.home());
        let own = self.databases.keys().copied().chain(homes).filter_map(|it| self.own_pool_of(it));
        let mut pools: Vec<Pool> = Vec::new();
        for pool in own.chain([self.cluster_pool()]) {
            if pool.databases.0 != 0 && !pools.contains(&pool) {
                pools.push(pool);
            }
        }
        pools
    }

    /// Returns the rules by which servers evict keys and refuse writes at `now_ms`. A closed
    /// application has no limit and loses no key, so that all its data can be restored or copied
    /// (R157). Clients without an application keep writing to adopted databases, so those keep
    /// their rule, except during a task.
    #[must_use]
    pub fn rules(&self, now_ms: u64) -> Rules {
        let is_at_rest = |(name, entry): &(&String, &Application)| {
            entry.is_closed && (!entry.has_adopted() || self.work_with(name).is_some())
        };
        let closed = self.applications.iter().filter(is_at_rest);
        let closed: Databases = closed.flat_map(|(_, entry)| entry.mask().iter()).collect();
        let mut pools = self.pools();
        for pool in pools.iter_mut().filter(|pool| pool.within(closed).is_some()) {
            pool.rule = Rule::default();
        }
        Rules { revision: self.revision, pools, paused: self.paused_databases(now_ms) }
    }

    /// Returns one rule for several databases: the policy that evicts least, and a limit that
    /// covers all their limits.
    #[must_use]
    pub fn merged_rule(&self, databases: &[u8]) -> Rule {
        let mut pools: Vec<Pool> = databases.iter().map(|it| self.pool_of(*it)).collect();
        pools.sort_by_key(|pool| pool.databases);
        pools.dedup();
        let limits = || pools.iter().map(|pool| pool.rule.len_max);
        let has_limit = limits().all(|len_max| len_max > 0);
        let policies = pools.iter().map(|pool| pool.rule.policy);
        Rule {
            len_max: if has_limit { limits().fold(0, u64::saturating_add) } else { 0 },
            policy: policies.reduce(Policy::safer).unwrap_or_default(),
        }
    }

    /// Returns whether these databases all have the same policy.
    #[must_use]
    pub fn have_one_policy(&self, databases: &[u8]) -> bool {
        let merged = self.merged_rule(databases);
        databases.iter().all(|database| self.rule_of(*database).policy == merged.policy)
    }

    /// Gives each entry without a rule a copy of the rule that currently applies to it. If its
    /// databases have different policies, each database gets a copy of its own rule instead.
    pub fn give_own_rules(&mut self) {
        let lacking = self.applications.iter().filter(|(_, entry)| entry.rule.is_none());
        let lacking: Vec<_> =
            lacking.map(|(name, entry)| (name.clone(), entry.databases.clone())).collect();
        for (name, databases) in lacking {
            if self.have_one_policy(&databases) {
                let rule = self.merged_rule(&databases);
                self.applications.entry(name).and_modify(|entry| entry.rule = Some(rule));
                self.forget_rules_of(&databases);
            } else {
                for database in databases {
                    self.databases.insert(database, self.rule_of(database));
                }
            }
        }
    }

    /// Drops the individual rules of an application's databases. A shared database keeps its own
    /// rule, which applies again after the application is removed.
    pub fn forget_rules_of(&mut self, databases: &[u8]) {
        self.databases.retain(|it, _| Databases::PLAIN.has(*it) || !databases.contains(it));
    }

    /// Returns settings under which nothing is evicted from the `spared` databases, because a
    /// migration is filling them. Their keys then count towards no cache's limit, so no other key
    /// is evicted to make space for them.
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

    /// Pauses eviction from these databases until `until_ms`, and forgets the pauses that have
    /// ended.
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

    /// Returns the databases whose eviction is paused. Nothing is evicted from their pools.
    #[must_use]
    pub fn paused_databases(&self, now_ms: u64) -> Databases {
        let plain = if now_ms < self.paused_until_ms { Databases::PLAIN.0 } else { 0 };
        let paused = self.pauses.iter().filter(|(_, end_ms)| now_ms < **end_ms);
        let bit = |database: u8| 1_u64.checked_shl(database.into()).unwrap_or(0);
        Databases(paused.fold(plain, |bits, (database, _)| bits | bit(*database)))
    }

    /// Returns whether servers must run eviction rounds: some limit or policy is set, or space is
    /// divided into quotas.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.applications.len() > 1 || self.pools().iter().any(|pool| pool.rule != Rule::default())
    }

    /// Returns the databases whose policies depend on how often keys are used.
    #[must_use]
    pub fn counted_databases(&self) -> Databases {
        let counted = self.pools().into_iter().filter(|pool| pool.rule.policy.counts_uses());
        Databases(counted.fold(0, |bits, pool| bits | pool.databases.0))
    }

    /// Returns whether these settings protect any key that the `earlier` settings may evict at
    /// `now_ms`.
    #[must_use]
    pub fn protects_more_than(&self, earlier: &Self, now_ms: u64) -> bool {
        let newly_paused =
            Databases(self.paused_databases(now_ms).0 & !earlier.paused_databases(now_ms).0);
        (0..STORED_DATABASE_COUNT).any(|database| {
            let earlier_policy = earlier.rule_of(database).policy;
            self.rule_of(database).policy.protects_more_than(earlier_policy)
                || newly_paused.has(database) && earlier_policy.evicts()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Kind;

    fn with_policy(policy: Policy) -> Settings {
        Settings { cluster: Rule { len_max: 0, policy }, ..Settings::default() }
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
    fn an_entry_without_a_rule_copies_the_current_one_and_ignores_later_changes_r156() {
        let cache = Rule { len_max: 7, policy: Policy::AllkeysLru };
        let mut settings = Settings::default();
        settings.databases.insert(3, cache);
        for (name, databases) in [("queue", vec![4, 16]), ("mixed", vec![3, 5])] {
            settings.applications.insert(name.into(), Application::new(1, Kind::Queue, databases));
        }
        settings.give_own_rules();
        settings.cluster = Rule { len_max: 1, policy: Policy::AllkeysRandom };
        settings.give_own_rules();

        let none = Rule::default();
        assert_eq!([4, 16, 3, 5].map(|it| settings.rule_of(it)), [none, none, cache, none]);
        assert_eq!(settings.applications["queue"].rule, Some(none));
        assert_eq!(settings.applications["mixed"].rule, None);
    }

    #[test]
    fn a_database_without_an_owner_and_a_closed_application_keep_their_keys_r156() {
        let mut settings = with_policy(Policy::AllkeysLru);
        let rule = Some(settings.cluster);
        let entry = Application { rule, ..Application::new(1, Kind::Cache, vec![16]) };
        settings.applications.insert("pages".into(), entry.clone());
        let evicting = |settings: &Settings| {
            let pools = settings.rules(0).pools.into_iter().filter(|it| it.rule.policy.evicts());
            pools.fold(0, |bits, pool| bits | pool.databases.0)
        };
        assert_eq!(evicting(&settings), 0x1_ffff);
        settings.applications.insert("pages".into(), Application { is_closed: true, ..entry });
        assert_eq!(evicting(&settings), 0xffff);
        assert_eq!(settings.rule_of(17), Rule::default());
        settings.applications.get_mut("pages").unwrap().databases = vec![3];
        assert_eq!(evicting(&settings), 0xffff);
    }
}
