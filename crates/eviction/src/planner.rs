//! Decides how much a server evicts, and what becomes of writes.
//!
//! All primaries see about the same totals, and each takes the share of a pool's excess that its
//! keys have. A report may lack the evictions of the last moment, but then so does the share that
//! the others leave to its server. So together they never take more than the excess.

use std::collections::BTreeMap;

use crate::policy::Policy;
use crate::report::{Amount, Amounts, MILLION, Report, Tightness, share};
use crate::settings::{Databases, Pool, Settings};

/// Writes are slowed down when a pool exceeds its limit by this part, and by [`LAG_LEN_MIN`].
const LAG_PART: u64 = 10;

/// What the fastest writers store in a few rounds. A smaller excess is no sign of a backlog.
const LAG_LEN_MIN: u64 = 64 << 20;

/// Until their next rounds, all servers together let caches have this part of the fullest disk's free space.
const CREDIT_PART: u64 = 4;

/// What becomes of writes that add data, by their databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Admissions {
    /// They are refused, because the limit is reached and nothing can be evicted.
    pub refused: Databases,
    /// They wait for a moment, because eviction is behind.
    pub slowed: Databases,
    /// They wait until a server has won space back, or for some seconds.
    pub stopped: Databases,
    /// They wait likewise while this server is full, or its keys take more than `crowded_memory_len`. A fast
    /// writer can fill a small memory between two rounds.
    pub watched: Databases,
    /// That limit, in bytes.
    pub crowded_memory_len: u64,
    /// After so many bytes of writes to the watched databases, further ones wait for the next round.
    /// Otherwise a fast writer fills a small disk while a round is late.
    pub credit_len: u64,
}

/// What this server must evict from one pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Task {
    /// The pool.
    pub pool: Pool,
    /// The bytes to free.
    pub len: u64,
    /// What the policy may evict from this server's slots.
    pub evictable: Amount,
}

/// The outcome of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// What this server must evict.
    pub tasks: Vec<Task>,
    /// What becomes of writes.
    pub admissions: Admissions,
    /// Whether any server needs the memory of deleted keys soon.
    pub is_memory_short: bool,
    /// The data of the whole cluster.
    pub totals: Amounts,
    /// The keys that all servers have evicted since their starts.
    pub evicted_count: u64,
    /// Whether all primaries have reported, and know these settings.
    pub is_complete: bool,
}

impl Plan {
    /// Returns whether the plan evicts, or holds writes up for an eviction.
    #[must_use]
    pub fn needs_eviction(&self) -> bool {
        let Admissions { slowed, stopped, .. } = self.admissions;
        !self.tasks.is_empty() || slowed.0 | stopped.0 != 0
    }

    /// Drops all of that, because data is being moved in or restored.
    pub fn pause(&mut self) {
        self.tasks.clear();
        self.admissions = Admissions { refused: self.admissions.refused, ..Admissions::default() };
    }
}

/// The state machine of one server's rounds. It keeps the last report of each server.
#[derive(Debug, Default)]
pub struct Planner {
    reports: BTreeMap<u128, Report>,
}

impl Planner {
    /// Returns the plan of a round, in which this server has made the report `own`, and has got
    /// those of `others`. `primaries` are the servers that lead any slot now.
    pub fn step(
        &mut self,
        now_ms: u64,
        settings: &Settings,
        own: Report,
        others: Vec<Report>,
        primaries: &[u128],
    ) -> Plan {
        // A silent primary still has its data. But the others cannot learn that it has space again.
        self.reports.retain(|server, _| primaries.contains(server));
        for old in self.reports.values_mut() {
            *old =
                Report { surplus_ppm: 0, disk: Tightness::Roomy, memory: Tightness::Roomy, ..*old };
        }
        self.reports.extend(others.into_iter().chain([own]).map(|report| (report.server, report)));

        let is_known = |id| self.reports.get(id).is_some_and(|it| it.revision >= settings.revision);
        let mut plan = Plan {
            is_memory_short: self.reports.values().any(|it| it.memory >= Tightness::Hurried),
            totals: self.totals(),
            evicted_count: self.reports.values().map(|report| report.evicted_count).sum(),
            is_complete: primaries.iter().all(is_known),
            ..Plan::default()
        };
        plan.admissions.crowded_memory_len = own.crowded_memory_len;
        let free_len = self.reports.values().filter_map(|report| report.disk_free_len).min();
        let part_count = CREDIT_PART * self.reports.len() as u64;
        plan.admissions.credit_len = free_len.unwrap_or(u64::MAX) / part_count;
        for pool in settings.pools() {
            self.plan_pool(pool, &own, &mut plan);
        }
        if now_ms < settings.paused_until_ms {
            plan.pause();
        }
        plan
    }

    fn totals(&self) -> Amounts {
        Amounts(std::array::from_fn(|database| {
            self.reports.values().filter_map(|report| report.primary.0.get(database)).copied().sum()
        }))
    }

    fn plan_pool(&self, pool: Pool, own: &Report, plan: &mut Plan) {
        let len_max = pool.rule.len_max;
        let len = plan.totals.of(pool.databases).len;
        let excess_len = if len_max == 0 { 0 } else { len.saturating_sub(len_max) };
        let all = plan.totals.evictable(pool);
        let admissions = &mut plan.admissions;
        if all.key_count == 0 {
            if excess_len > 0 {
                admissions.refused.0 |= pool.databases.0;
            }
            // An empty cache can fill a small memory before the next round sees its keys.
            if pool.rule.policy != Policy::Noeviction && own.memory == Tightness::Roomy {
                admissions.watched.0 |= pool.databases.0;
            }
            return;
        }
        admissions.watched.0 |= pool.databases.0;
        if excess_len > (len_max / LAG_PART).max(LAG_LEN_MIN) {
            admissions.slowed.0 |= pool.databases.0;
        }
        if self.reports.values().any(|it| it.disk.max(it.memory) == Tightness::Crowded) {
            admissions.stopped.0 |= pool.databases.0;
        }

        // By keys and not by bytes, so that one large collection does not cost its neighbours.
        let evictable = own.primary.evictable(pool);
        let for_limit_len = share(excess_len, evictable.key_count, all.key_count);
        let surplus_ppm = self.reports.values().map(|it| it.surplus_ppm).max().unwrap_or(0);
        let len = for_limit_len.max(share(evictable.len, surplus_ppm, MILLION));
        if len > 0 {
            plan.tasks.push(Task { pool, len, evictable });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Holdings, Rule, Space};

    /// Database 0 is protected, and all others have this rule.
    fn settings(len_max: u64, policy: Policy) -> Settings {
        let databases = [(0, Rule::default())].into();
        Settings { cluster: Rule { len_max, policy }, databases, ..Settings::default() }
    }

    /// Returns keys of 100 bytes in databases 0 and 1. None expires.
    fn amounts(key_counts: [u64; 2]) -> Amounts {
        let mut amounts = Amounts::default();
        for (amount, count) in amounts.0.iter_mut().zip(key_counts) {
            *amount = [count, 0, 100 * count, 0].into();
        }
        amounts
    }

    fn report(server: u128, key_counts: [u64; 2]) -> Report {
        Report { server, primary: amounts(key_counts), ..Report::default() }
    }

    fn lens(plan: &Plan) -> Vec<u64> {
        plan.tasks.iter().map(|task| task.len).collect()
    }

    #[test]
    fn each_primary_takes_its_share_of_the_excess_and_a_pool_without_victims_is_refused_r93() {
        for (len_max, policy, evicted, refused) in [
            (4000, Policy::AllkeysLru, &[][..], 0),
            (0, Policy::AllkeysLru, &[], 0),
            (3600, Policy::AllkeysLru, &[100], 0),
            (3600, Policy::VolatileLru, &[], 0xfffe),
            (3600, Policy::Noeviction, &[], 0xfffe),
        ] {
            let (own, other) = (report(1, [500, 10]), report(2, [500, 30]));
            let settings = settings(len_max, policy);
            let plan = Planner::default().step(0, &settings, own, vec![other], &[1, 2]);
            assert_eq!(
                (&*lens(&plan), plan.admissions.refused.0),
                (evicted, refused),
                "{policy:?}"
            );
        }
    }

    #[test]
    fn an_empty_cache_is_watched_and_a_protected_database_is_not_r93() {
        let settings = settings(0, Policy::AllkeysLru);
        let plan = Planner::default().step(0, &settings, report(1, [5, 0]), vec![], &[1]);
        assert_eq!(plan.admissions.watched.0, 0xfffe);
    }

    #[test]
    fn a_silent_server_counts_while_it_is_a_primary_and_a_pause_evicts_nothing_r93() {
        let mut settings = settings(3600, Policy::AllkeysLru);
        let own = report(1, [0, 10]);
        let other = Report { surplus_ppm: MILLION / 2, ..report(2, [0, 30]) };
        let mut planner = Planner::default();
        assert!(!planner.step(0, &settings, own, vec![], &[1, 2]).is_complete);
        assert_eq!(lens(&planner.step(0, &settings, own, vec![other], &[1, 2])), [500]);
        assert_eq!(lens(&planner.step(0, &settings, own, vec![], &[1, 2])), [100]);
        settings.paused_until_ms = 1;
        assert_eq!(lens(&planner.step(0, &settings, own, vec![], &[1, 2])), [0_u64; 0]);
        assert_eq!(lens(&planner.step(1, &settings, own, vec![], &[1, 2])), [100]);
        assert_eq!(lens(&planner.step(1, &settings, own, vec![], &[1])), [0_u64; 0]);
    }

    #[test]
    fn caches_get_a_part_of_the_disk_that_other_data_leaves_r93() {
        let settings = settings(0, Policy::AllkeysLru);
        for (key_counts, used_len, evicted, disk) in [
            ([0, 60], 6000, &[][..], Tightness::Roomy),
            ([0, 80], 8000, &[2000], Tightness::Hurried),
            ([50, 40], 9400, &[1000], Tightness::Crowded),
        ] {
            let held = amounts(key_counts);
            let disk_space = Some(Space { len_max: 10_000, used_len });
            let holdings =
                Holdings { primary: held, held, disk: disk_space, ..Holdings::default() };
            let own = Report::new(1, &settings, &holdings);
            assert_eq!(Report::from_bytes(&own.to_bytes()), Some(own));
            let plan = Planner::default().step(0, &settings, own, vec![], &[1]);
            assert_eq!((&*lens(&plan), own.disk), (evicted, disk));
            assert_eq!(plan.admissions.stopped.has(1), disk == Tightness::Crowded);
            assert!(!plan.admissions.stopped.has(0));
            assert_eq!(plan.admissions.credit_len, (10_000 - used_len) / CREDIT_PART);
        }
    }
}
