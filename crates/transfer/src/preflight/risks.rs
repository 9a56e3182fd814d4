//! Predicts what a migration would lose, and suggests the command that prevents the loss. A *pool*
//! is a set of target databases that share a limit and an eviction policy. This file does no I/O.

use std::collections::BTreeSet;
use std::io;

use indicatif::HumanBytes;

use super::policy::Policy;
use super::source_facts::{NewBacklog, SourceDatabase, SourceFacts, scale};
use super::target_facts::{Pool, TargetFacts};
use crate::connections::clock::Clock;
use crate::connections::redis_connection::is_transient;
use crate::keys::skew::Skew;

/// The memory that a server needs for a key or a page, besides its name.
const KEY_MEMORY_LEN: u64 = 35;

/// A suggested limit is `len + len / SPARE_PART`. It has that headroom because sizes are estimates,
/// and data grows.
const SPARE_PART: u64 = 4;

/// The risks that a comparison has found.
#[derive(Debug, Default)]
pub(crate) struct Risks {
    /// Keys that would be evicted, and writes that would be refused, each with its remedy.
    pub(super) losses: Vec<String>,
    /// Warnings about what is unknown or uncertain, and notes.
    pub(super) remarks: Vec<String>,
}

impl Risks {
    fn add_warning(&mut self, text: &str) {
        self.remarks.push(format!("warning: {text}"));
    }

    /// Records that the target's limits could not be read. A transient error counts as a loss, so
    /// that the user tries again. A permanent error only causes a warning, because the target will
    /// never report its limits.
    pub(super) fn note_unread_limits(&mut self, error: &io::Error) {
        let text =
            format!("Ringcask does not tell its limits, so it may evict these keys: {error}");
        if is_transient(error) { self.losses.push(text) } else { self.add_warning(&text) }
    }

    /// Finds the databases that would evict more keys than at the source, or could no longer evict.
    pub(super) fn compare_policies(&mut self, source: &SourceFacts, target: &TargetFacts) {
        for (&database, SourceDatabase { policy, .. }) in &source.databases {
            let Some(pool) = target.pool_of(database) else {
                self.add_warning(&format!(
                    "Ringcask does not tell the policy and the limit of database {database}; check them with `kvclient cache`"
                ));
                continue;
            };
            let Some(policy) = policy else {
                self.remarks.extend(unknown_policy_warning(database, pool));
                continue;
            };
            let own = &pool.policy;
            let subject = pool.subject(database);
            let remedy = policy_command(pool, database, policy.nearest());
            if own.reach() > policy.reach() {
                self.losses.push(format!(
                    "{subject} of Ringcask has the policy {own}, so it would evict keys that the source keeps with {policy}; {remedy} prevents that"
                ));
            } else if source.has_evicted && own.reach() < policy.reach() {
                let text = format!(
                    "the source evicts keys with {policy}, but {subject} of Ringcask has the policy {own}, so it would refuse writes when it is full; {remedy} prevents that"
                );
                // Without a limit this is only a warning: the disks may well have space for all
                // that the source evicts.
                if pool.len_max.is_some() {
                    self.losses.push(text)
                } else {
                    self.add_warning(&text)
                }
            }
        }
        // Remove repeated messages: the databases of an application share one policy, and so one
        // remedy.
        self.losses.dedup();
        self.remarks.dedup();
    }

    /// Finds the data limits that the copy would exceed.
    pub(super) fn compare_limits(&mut self, source: &SourceFacts, target: &TargetFacts) {
        for pool in &target.pools {
            let Some(len_max) = pool.len_max else { continue };
            let is_filled = |(number, it): &(&u8, &SourceDatabase)| {
                pool.databases.contains(number) && it.key_count > 0
            };
            let filled: Vec<_> = source.databases.iter().filter(is_filled).collect();
            let Some((first, _)) = filled.first() else { continue };
            let missing =
                filled.iter().map(|(number, it)| missing_part(it.len, **number, it, target));
            let len = pool.len.unwrap_or(0).saturating_add(missing.sum());
            let policies: Vec<_> =
                filled.iter().map(|(number, it)| (**number, it.policy.as_ref())).collect();
            self.compare_with_limit(pool, len, &policies);
            let is_unsure = pool.len.is_none() || filled.iter().any(|(_, it)| it.has_unknown_sizes);
            if is_unsure && len <= len_max {
                self.add_warning(&format!(
                    "not all sizes are known, so the copy may not fit the limit of {} of {}; watch `kvclient cache`",
                    HumanBytes(len_max),
                    pool.subject(**first)
                ));
            }
        }
    }

    /// Records a loss if `len` bytes exceed the pool's limit. `filled` lists the pool's databases
    /// that receive keys, each with its policy at the source if that is known.
    pub(super) fn compare_with_limit(
        &mut self,
        pool: &Pool,
        len: u64,
        filled: &[(u8, Option<&Policy>)],
    ) {
        let Some(len_max) = pool.len_max.filter(|len_max| len > *len_max) else { return };
        let Some((first, _)) = filled.first() else { return };
        let remedy = |(database, policy): &(u8, Option<&Policy>)| {
            let safer = policy.filter(|policy| policy.reach() < pool.policy.reach());
            limit_command(pool, *database, len, safer.unwrap_or(&pool.policy))
        };
        let mut remedies: Vec<String> = filled.iter().map(remedy).collect();
        remedies.dedup();
        self.losses.push(format!(
            "with the copy, about {} count for the limit of {} of {}, so {}; {} prevents that",
            HumanBytes(len),
            HumanBytes(len_max),
            pool.subject(*first),
            consequence(pool),
            remedies.join(" and ")
        ));
    }

    /// Finds a server whose memory or disk is too small for its part of the copy.
    pub(super) fn compare_servers(&mut self, source: &SourceFacts, target: &TargetFacts) {
        let total = |len_of: fn(&SourceDatabase) -> u64| -> u64 {
            let all = source.databases.iter();
            all.map(|(number, it)| missing_part(len_of(it), *number, it, target)).sum()
        };
        let memory_len = total(|it| (it.key_count + it.page_count) * KEY_MEMORY_LEN + it.names_len);
        let disk_len = total(|it| it.len);
        let shortages = target.servers.iter().flat_map(|server| {
            [
                (server, memory_len, server.key_memory_free_len, "memory for keys", "--max-memory"),
                (server, disk_len, server.disk_free_len, "disk", "disk"),
            ]
        });
        for (server, total_len, free_len, what, remedy) in shortages {
            let len = scale(total_len, server.slot_count, hashring::SLOT_COUNT.into());
            if let Some(free_len) = free_len.filter(|free_len| len > *free_len) {
                return self.losses.push(format!(
                    "the copy needs about {} of {what} at {}, which has {} left, so writes to all databases would be refused; give the servers more {remedy}, or start further ones with `kvserver --bootstrap`",
                    HumanBytes(len),
                    server.address,
                    HumanBytes(free_len)
                ));
            }
        }
    }

    /// Checks that the Redis has enough free memory for the backlog that a replica would cause.
    pub(super) fn check_backlog(&mut self, source: &SourceFacts) {
        let Some(NewBacklog { len, free_len }) = source.new_backlog else { return };
        if len <= free_len {
            return;
        }
        let text = format!(
            "a replica makes the Redis keep a backlog of {}, and only {} are free under its maxmemory, so it would evict keys or refuse writes; `CONFIG SET repl-backlog-size {}` there, a higher maxmemory or --by-events prevents that",
            HumanBytes(len),
            HumanBytes(free_len),
            free_len / 2
        );
        // A source that already evicts keys is a full cache, in which no backlog would fit. So it
        // gets only a warning.
        if source.has_evicted { self.add_warning(&text) } else { self.losses.push(text) }
    }

    /// Adds a note if the clocks differ. That loses nothing, because expiry times are converted.
    pub(super) fn compare_clocks(&mut self, source: &SourceFacts, target: Clock) {
        let skews = source.clocks.iter().flatten().map(|clock| Skew::between(*clock, target));
        let shown: BTreeSet<String> =
            skews.filter(|skew| !skew.is_zero()).map(|skew| skew.to_string()).collect();
        for skew in shown {
            self.remarks.push(format!(
                "note: the source's clock is {skew} Ringcask's. Keys keep the time that they have left; times inside values and ids of streams are not changed"
            ));
        }
        if source.clocks.contains(&None) {
            self.add_warning(
                "the source does not tell its time, so keys or fields may expire early if its clock is behind Ringcask's; allow its user TIME",
            );
        }
    }
}

/// Returns the part of `len` that belongs to keys which the target does not have yet.
fn missing_part(len: u64, number: u8, database: &SourceDatabase, target: &TargetFacts) -> u64 {
    let copied_count = target.key_counts.get(&number).copied().unwrap_or(0);
    scale(len, database.key_count.saturating_sub(copied_count), database.key_count)
}

/// Returns a warning if `database` may evict keys, for a source whose own policy is unknown.
pub(super) fn unknown_policy_warning(database: u8, pool: &Pool) -> Option<String> {
    pool.policy.evicts().then(|| {
        format!(
            "warning: {} of Ringcask has the policy {}, so it may evict these keys. Unless they are a cache, run {}",
            pool.subject(database),
            pool.policy,
            policy_command(pool, database, "noeviction")
        )
    })
}

/// Describes what happens when a pool exceeds its limit.
pub(super) fn consequence(pool: &Pool) -> String {
    let what =
        if pool.policy.evicts() { "keys would be evicted" } else { "writes would be refused" };
    let is_shared = pool.databases.len() > 1 && pool.application.is_none();
    let scope = if is_shared { " in all databases that share it" } else { "" };
    format!("{what}{scope}")
}

/// Returns the start of the command that changes the limit or policy of a pool's database.
fn setting_command(pool: &Pool, database: u8) -> String {
    match &pool.application {
        Some(name) => format!("kvclient app set {name}"),
        None => format!("kvclient cache --database {database}"),
    }
}

fn policy_command(pool: &Pool, database: u8, policy: &str) -> String {
    format!("`{} --policy {policy}`", setting_command(pool, database))
}

/// Returns the command that gives a database its own limit, large enough for `len` bytes.
pub(super) fn limit_command(pool: &Pool, database: u8, len: u64, policy: &Policy) -> String {
    let mebibytes = len.saturating_add(len / SPARE_PART).div_ceil(1 << 20);
    let policy = policy.nearest();
    format!("`{} --maxmemory {mebibytes}MiB --policy {policy}`", setting_command(pool, database))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::preflight::target_facts::ServerSpace;

    fn source(policy: Option<&str>, len: u64) -> SourceFacts {
        let policy = policy.map(|name| Policy(name.to_owned()));
        let database = SourceDatabase { policy, key_count: 10, len, ..SourceDatabase::default() };
        SourceFacts { databases: [(2, database)].into(), ..SourceFacts::default() }
    }

    fn target(policy: &str, len_max: Option<u64>, len: u64) -> TargetFacts {
        let policy = Policy(policy.to_owned());
        let pool =
            Pool { databases: vec![1, 2], application: None, policy, len_max, len: Some(len) };
        TargetFacts { pools: vec![pool], ..TargetFacts::default() }
    }

    #[test]
    fn a_policy_is_a_loss_if_it_evicts_more_or_refuses_writes_where_the_source_evicts_r113() {
        for (theirs, has_evicted, ours, len_max, counts, remedy) in [
            (Some("noeviction"), false, "volatile-ttl", None, (1, 0), "--policy noeviction`"),
            (Some("volatile-lrm"), false, "allkeys-lfu", None, (1, 0), "--policy volatile-lru`"),
            (Some("allkeys-lru"), true, "allkeys-lfu", Some(9), (0, 0), ""),
            (Some("allkeys-lru"), false, "noeviction", Some(9), (0, 0), ""),
            (Some("allkeys-lfu"), true, "noeviction", Some(9), (1, 0), "--policy allkeys-lfu`"),
            (Some("allkeys-lfu"), true, "noeviction", None, (0, 1), "--policy allkeys-lfu`"),
            (None, false, "allkeys-lru", None, (0, 1), "--policy noeviction`"),
            (None, false, "noeviction", None, (0, 0), ""),
        ] {
            let mut risks = Risks::default();
            let source = SourceFacts { has_evicted, ..source(theirs, 0) };
            risks.compare_policies(&source, &target(ours, len_max, 0));
            assert_eq!((risks.losses.len(), risks.remarks.len()), counts, "{theirs:?} to {ours}");
            assert!(format!("{risks:?}").contains(remedy), "{risks:?}");
        }
    }

    #[test]
    fn a_copy_fits_up_to_the_limit_and_keys_already_copied_count_once_r113() {
        for (len, copied_count, fits) in
            [(40, 0, true), (41, 0, false), (80, 5, true), (82, 5, false)]
        {
            let mut target = target("allkeys-lru", Some(100), 60);
            target.key_counts.insert(2, copied_count);
            let mut risks = Risks::default();
            risks.compare_limits(&source(Some("noeviction"), len), &target);
            assert_eq!(risks.losses.is_empty(), fits, "{len}");
            let remedy = "--database 2 --maxmemory 1MiB --policy noeviction`";
            assert!(risks.losses.iter().all(|loss| loss.contains(remedy)), "{risks:?}");
        }
    }

    #[test]
    fn a_server_needs_free_space_in_proportion_to_its_slots_r113() {
        for (memory_len, disk_len, said) in
            [(175, 500, None), (174, 500, Some("memory for keys")), (175, 499, Some("of disk"))]
        {
            let server = ServerSpace {
                address: String::new(),
                slot_count: u64::from(hashring::SLOT_COUNT) / 2,
                key_memory_free_len: Some(memory_len),
                disk_free_len: Some(disk_len),
            };
            let target = TargetFacts { servers: vec![server], ..TargetFacts::default() };
            let mut risks = Risks::default();
            risks.compare_servers(&source(None, 1000), &target);
            assert_eq!(risks.losses.len(), usize::from(said.is_some()));
            assert!(format!("{risks:?}").contains(said.unwrap_or_default()));
        }
    }
}
