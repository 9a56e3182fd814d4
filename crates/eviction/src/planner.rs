//! Decides how much a server evicts, and which writes are refused or must wait. It plans for each
//! *pool*: a set of databases that share a limit and a policy.
//!
//! All primaries see about the same totals, and each evicts a portion of a pool's excess in
//! proportion to its keys. A server's report may not reflect its latest evictions, so the others
//! may see too large an excess. But they also compute that server's portion from the same report,
//! and leave that portion to it. So together the servers never evict more than the excess.
//!
//! A report counts only if it covers exactly the slots that this server's map assigns to the
//! sender. So no slot counts twice, and while primaries change, the totals can only be too low.
//!
//! Under a volatile policy, which evicts only keys with a time to live, those keys are counted by
//! their actual sizes. A hash in which only fields expire is not such a key. Writes are refused
//! while the keys without a time to live alone exceed the limit. Otherwise small expiring keys such
//! as locks would be evicted to make room for a large queue, and one busy counter would disable the
//! limit (R93).

use std::collections::BTreeMap;

use crate::coldest::ColdKeys;
use crate::policy::Policy;
use crate::report::{Amount, Amounts, MILLION, Overrun, Report, Tightness, share};
use crate::rules::{Databases, Pool, Rules};
use crate::victims::Candidate;

/// Writes are slowed down when a pool's excess is above two thresholds: the pool's limit divided by
/// this, and [`LAG_LEN_MIN`].
const LAG_PART: u64 = 10;

/// The bytes that the fastest writers store in a few rounds. A smaller excess does not indicate a
/// backlog.
const LAG_LEN_MIN: u64 = 64 << 20;

/// Limits the writes to caches between two rounds. All servers together allow at most the fullest
/// disk's free space divided by this.
const CREDIT_PART: u64 = 4;

/// The maximum number of rounds for which a server spares its keys, if the other servers have
/// colder keys but evict none.
const WAITED_COUNT_MAX: u32 = 10;

/// How long an earlier refusal of writes stays in force while the new totals lack some primary's
/// report.
const DOUBT_MAX_MS: u64 = 2000;

/// Which databases' writes are refused or must wait. This applies only to writes that add data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Admissions {
    /// Writes are refused, because the limit is reached and eviction cannot free enough space.
    pub refused: Databases,
    /// Writes wait briefly, because eviction is behind.
    pub slowed: Databases,
    /// Writes wait until a server has reclaimed space, or for some seconds at most.
    pub stopped: Databases,
    /// Writes wait as in `stopped` while this server is full, or while its keys take more than
    /// `crowded_memory_len`. A fast writer can fill a small memory between two rounds.
    pub watched: Databases,
    /// The memory of keys, in bytes, above which writes to the watched databases wait.
    pub crowded_memory_len: u64,
    /// After this many bytes of writes to the watched databases, further writes wait for the next
    /// round. Otherwise a fast writer could fill a small disk while a round is late.
    pub credit_len: u64,
}

/// What this server must evict from one pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Task {
    /// The pool.
    pub pool: Pool,
    /// The bytes to free.
    pub len: u64,
    /// The bytes that all servers together must free to meet the pool's limit. Zero if a server is
    /// short of disk space or memory, which leaves no time to compare keys between servers.
    pub excess_len: u64,
    /// The data in this server's slots that the policy may evict.
    pub evictable: Amount,
}

/// The outcome of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// What this server must evict.
    pub tasks: Vec<Task>,
    /// Which writes are refused or must wait.
    pub admissions: Admissions,
    /// Whether any database has keys to evict. Writes that meet a full disk are then tried again.
    pub can_evict: bool,
    /// Whether any server is short of memory, and so needs the memory of deleted keys to be freed
    /// soon.
    pub is_memory_short: bool,
    /// The data of the whole cluster.
    pub totals: Amounts,
    /// The number of keys that all servers have evicted since their starts.
    pub evicted_count: u64,
    /// Whether all primaries have reported, and know the current revision of the settings.
    pub is_complete: bool,
}

impl Plan {
    /// Returns whether the plan evicts, or makes writes wait for an eviction.
    #[must_use]
    pub fn needs_eviction(&self) -> bool {
        let Admissions { slowed, stopped, .. } = self.admissions;
        !self.tasks.is_empty() || slowed.0 | stopped.0 != 0
    }

    /// Returns by how many bytes a pool's data exceeds its limit.
    fn excess_len(&self, pool: Pool) -> u64 {
        match pool.rule.len_max {
            0 => 0,
            len_max => self.totals.of(pool.databases).len.saturating_sub(len_max),
        }
    }

    /// Cancels all evictions and the waits for them, because data is being migrated or restored.
    pub fn pause(&mut self) {
        self.tasks.clear();
        self.can_evict = false;
        self.admissions = Admissions { refused: self.admissions.refused, ..Admissions::default() };
    }
}

/// The state machine of one server's rounds. It keeps the last report of each server.
#[derive(Debug, Default)]
pub struct Planner {
    reports: BTreeMap<u128, Report>,
    /// The [digest](crate::digest_of) of each primary's slots, by this server's map.
    digests: BTreeMap<u128, u64>,
    own_id: u128,
    /// The coldest keys that this round has not evicted.
    coldest: ColdKeys,
    /// The number of evictions at all servers, as of the last round. It shows whether eviction
    /// makes progress: `waited_count` counts the rounds with tasks since this number last changed.
    evicted_count: u64,
    waited_count: u32,
    last_certain: CertainRefusal,
}

/// The refusals of the last round in which every primary's report was counted.
#[derive(Debug, Default)]
struct CertainRefusal {
    refused: Databases,
    at_ms: u64,
    /// The revision of the settings in that round.
    revision: u64,
}

impl Planner {
    /// Sets the [digest](crate::digest_of) of each primary's slots.
    pub fn note_slots(&mut self, digests: BTreeMap<u128, u64>) {
        self.digests = digests;
    }

    /// Returns the plan for a round, given this server's report `own` and the reports of `others`.
    /// `primaries` are the servers that lead any slot now.
    pub fn step(
        &mut self,
        now_ms: u64,
        rules: &Rules,
        own: Report,
        others: Vec<Report>,
        primaries: &[u128],
    ) -> Plan {
        // Keep the last report of a silent primary, because that primary still has its data. But
        // clear the shortages in that report, because the others could not learn when the primary
        // has space again.
        self.reports.retain(|server, _| primaries.contains(server));
        for old in self.reports.values_mut() {
            old.surplus_ppm = 0;
            old.disk = Tightness::Roomy;
            old.memory = Tightness::Roomy;
            old.coldest = None;
            old.overruns.clear();
        }
        self.own_id = own.server;
        self.reports.extend(others.into_iter().chain([own]).map(|report| (report.server, report)));
        let Some(own) = self.reports.get(&self.own_id) else { unreachable!("it was just added") };

        let is_known = |id| self.reports.get(id).is_some_and(|it| it.revision >= rules.revision);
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
        let paused = rules.paused;
        for pool in rules.pools.iter().copied() {
            self.plan_refusal(pool, &mut plan);
            if pool.databases.0 & paused.0 == 0 {
                self.plan_eviction(pool, own, &mut plan);
            }
        }
        for overrun in self.reports.values().flat_map(|report| &report.overruns) {
            plan_overrun(overrun, rules, own, &mut plan);
        }
        // A total that lacks some slots is too low, and would let writes pass at each change of the
        // map. So keep the last certain refusals for a while.
        let counts = |id: &u128| self.counted_reports().any(|report| report.server == *id);
        let revision = rules.revision;
        let last = &self.last_certain;
        if primaries.iter().all(counts) {
            let refused = plan.admissions.refused;
            self.last_certain = CertainRefusal { refused, at_ms: now_ms, revision };
        } else if last.revision == revision && now_ms.abs_diff(last.at_ms) < DOUBT_MAX_MS {
            plan.admissions.refused.0 |= last.refused.0;
        }
        // While every pool that can evict is paused, no eviction will free space. So no write
        // waits, not even for `credit_len` or for memory.
        let may_evict = |pool: Pool| pool.rule.policy.evicts() && pool.databases.0 & paused.0 == 0;
        if paused != Databases::default() && !rules.pools.iter().copied().any(may_evict) {
            plan.pause();
        }

        let is_stuck = !plan.tasks.is_empty() && plan.evicted_count == self.evicted_count;
        self.waited_count = if is_stuck { self.waited_count.saturating_add(1) } else { 0 };
        self.evicted_count = plan.evicted_count;
        self.coldest = ColdKeys::default();
        plan
    }

    /// Returns the keys of a sample that are evicted now. Spares a key if other primaries have
    /// enough colder keys.
    pub fn choose(&mut self, task: &Task, sample: &[Candidate], now_ms: u64) -> Vec<Candidate> {
        let mut victims = task.choose(sample, now_ms);
        let policy = task.pool.rule.policy;
        let has_order = policy.ranks_by_use() || policy == Policy::VolatileTtl;
        let has_keys = |it: &&Report| it.primary.evictable(task.pool).key_count > 0;
        let others = self.counted_reports().filter(|it| it.server != self.own_id).filter(has_keys);
        let others: Vec<_> = others.filter_map(|report| report.coldest.as_ref()).collect();
        if has_order && task.excess_len > 0 && self.waited_count <= WAITED_COUNT_MAX {
            victims.retain(|victim| ColdKeys::is_needed(&others, task, victim, now_ms));
        }
        if has_order && self.reports.len() > 1 {
            self.coldest.note(task.pool, sample, &victims, now_ms);
        }
        victims
    }

    /// Returns the coldest keys that remain after this round's [choices](Self::choose).
    #[must_use]
    pub fn coldest(&self) -> &ColdKeys {
        &self.coldest
    }

    fn counted_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.values().filter(|report| {
            report.slots_digest.is_none_or(|it| self.digests.get(&report.server) == Some(&it))
                || mutant!("reports of different maps added")
        })
    }

    fn totals(&self) -> Amounts {
        Amounts(std::array::from_fn(|database| {
            self.counted_reports().filter_map(|it| it.primary.0.get(database)).copied().sum()
        }))
    }

    fn plan_refusal(&self, pool: Pool, plan: &mut Plan) {
        let excess_len = plan.excess_len(pool);
        let all = plan.totals.evictable(pool);
        // Refuse writes if the excess is more than all evictable data, because the keys that must
        // be kept then exceed the limit by themselves.
        if excess_len > all.len && !mutant!("no write refused over the limit") {
            plan.admissions.refused.0 |= pool.databases.0;
        }
    }

    fn plan_eviction(&self, pool: Pool, own: &Report, plan: &mut Plan) {
        let len_max = pool.rule.len_max;
        let excess_len = plan.excess_len(pool);
        let all = plan.totals.evictable(pool);
        let admissions = &mut plan.admissions;
        if all.key_count == 0 {
            // There is nothing to evict. Watch the pool anyway, because an empty cache can fill a
            // small memory before the next round sees its keys.
            if pool.rule.policy != Policy::Noeviction && own.memory == Tightness::Roomy {
                admissions.watched.0 |= pool.databases.0;
            }
            return;
        }
        plan.can_evict = true;
        admissions.watched.0 |= pool.databases.0;
        if excess_len > (len_max / LAG_PART).max(LAG_LEN_MIN) {
            admissions.slowed.0 |= pool.databases.0;
        }
        if self.reports.values().any(|it| it.disk.max(it.memory) == Tightness::Crowded) {
            admissions.stopped.0 |= pool.databases.0;
        }

        // Divide the excess by keys rather than by bytes, so that one large collection does not get
        // its neighbours evicted.
        let evictable = own.primary.evictable(pool);
        let for_limit_len = share(excess_len, evictable.key_count, all.key_count);
        let surplus_ppm = self.reports.values().map(|it| it.surplus_ppm).max().unwrap_or(0);
        let for_space_len = share(evictable.len, surplus_ppm, MILLION);
        let len = for_limit_len.max(for_space_len);
        if len > 0 {
            let excess_len = if for_space_len > 0 { 0 } else { excess_len };
            plan.tasks.push(Task { pool, len, excess_len, evictable });
        }
    }
}

/// Refuses writes or plans evictions for an application that exceeds its quota at some server
/// (R123).
fn plan_overrun(overrun: &Overrun, rules: &Rules, own: &Report, plan: &mut Plan) {
    if overrun.is_refused {
        plan.admissions.refused.0 |= overrun.databases;
    }
    // Go through all pools, because each of the application's databases may be in a pool of its
    // own.
    for pool in rules.pools.iter().filter_map(|pool| pool.within(Databases(overrun.databases))) {
        let evictable = own.primary.evictable(pool);
        let len = share(evictable.len, overrun.surplus_ppm, MILLION);
        let task = Task { pool, len, excess_len: 0, evictable };
        match plan.tasks.iter_mut().find(|planned| planned.pool == pool) {
            Some(planned) if planned.len < len => *planned = task,
            None if len > 0 => plan.tasks.push(task),
            Some(_) | None => {}
        }
    }
}

#[cfg(test)]
mod tests;
