//! Adds eviction and client-side caching to the transactions workload, and checks both (R93, R95).
//!
//! Database 0 has its own policy, `noeviction`, and the cluster's data limit is one byte. So the
//! production planner evicts from database 1 all the time, until an operator protects that database
//! too. The checks are:
//!
//! * Each tombstone was written by a delete, or by an eviction that chose exactly the version
//!   before the tombstone.
//! * No key of database 0 is evicted, and no key at all after the operator has received the reply.
//! * A subscriber that stays connected hears of each change, and its cache holds no stale value at
//!   the end.

use std::sync::Arc;

use applications::{LEASE, Settings};
use bitcask::Sampled;
use cluster::feed::{Classes, Eviction};
use cluster::{Ask, Bytes, Compute, Lsn, Records, SlotId, Update};
use eviction::{Amount, Candidate, Planner, Policy, Report, Rule};
use fastrand::Rng;

use super::workload::Workload;
use crate::hosts::asks::Owner;
use crate::hosts::feed::Subscription;
use crate::plan::{FAULTS_FROM, Plan, Under};
use crate::queue::{MS, Nanos, SECOND};
use crate::world::World;

const LEASE_MS: u64 = LEASE.as_millis() as u64;

impl Plan {
    /// Returns the plan of a seed with eviction and clients' caches.
    pub fn with_caches(seed: u64) -> Self {
        Self { has_caches: true, ..Self::with_events(seed) }
    }

    /// Returns whether keyspace notifications are switched on. Client-side caches work without
    /// them, so half of the seeds with caches have none.
    pub fn has_notifications(&self) -> bool {
        !self.has_caches || self.seed % 4 >= 2
    }

    /// Returns when the operator's setting that protects database 1 is committed. The operator gets
    /// the reply one lease later. Returns `None` on the real engine, which has a different clock.
    pub(super) fn protected_at_ms(&self) -> Option<u64> {
        let at = FAULTS_FROM + self.rng(93).u64(..=self.faulty_for * 2);
        (self.storage == Under::Model).then_some(at / MS)
    }

    fn eviction_settings(&self, now: Nanos) -> Settings {
        let is_protected = self.protected_at_ms().is_some_and(|at_ms| at_ms <= now / MS);
        let evicting = Rule { len_max: 1, policy: Policy::AllkeysRandom };
        // Only shared databases inherit the cluster's rule.
        let shared = if is_protected { Rule::default() } else { evicting };
        let databases = [(0, Rule::default()), (self.shared_database(), shared)].into();
        Settings { cluster: evicting, databases, ..Settings::default() }
    }
}

/// An eviction that has deleted its key, as the log records it.
#[derive(Clone, Copy, Debug)]
pub struct Evicted {
    pub key: usize,
    /// The run that wrote the value which was chosen for eviction.
    pub chosen_run: usize,
    pub at_ms: u64,
}

/// Wraps the production eviction of one key, and logs each run that deletes the key.
#[derive(Debug)]
struct Logged {
    eviction: Eviction,
    key: usize,
    chosen_run: usize,
    workload: Arc<Workload>,
}

impl Compute for Logged {
    fn byte_len(&self) -> usize {
        self.eviction.byte_len()
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let reply = self.eviction.run(slot, key, records);
        if reply.iter().any(|byte| *byte > 0) {
            let at_ms = node::wall_clock::now_ms();
            let evicted = Evicted { key: self.key, chosen_run: self.chosen_run, at_ms };
            self.workload.evictions.lock().unwrap().push(evicted);
        }
        reply
    }
}

/// What a subscriber's cache knows of one key.
#[derive(Debug, Default)]
pub struct CachedKey {
    /// The lsn of the key's newest record when the subscriber first read the key.
    first: Option<Lsn>,
    /// The cached version, or `None` after an invalidation. The inner `None` means that the key had
    /// no record.
    held: Option<Option<Lsn>>,
    heard_count: usize,
}

impl CachedKey {
    pub fn invalidate(&mut self) {
        self.held = None;
        self.heard_count += 1;
    }
}

fn database_of(name: &[u8]) -> u8 {
    record_names::key_in(name).unwrap().0
}

impl World {
    /// Runs one round of eviction at a server. The sample is the committed values of the slots that
    /// the server leads.
    pub fn evict_keys(&mut self, node: usize, rng: &mut Rng) {
        let id = self.servers[node].id;
        let mut report = Report { server: id.0, ..Report::default() };
        let mut sample = Vec::new();
        for (slot, name) in self.transactions.keys() {
            let truth = &self.truth[usize::from(slot.index())];
            if self.ecs.map.slot(*slot).primary_id() != Some(id) || truth.value(name).is_none() {
                continue;
            }
            let amount = &mut report.primary.0[usize::from(database_of(name))];
            *amount = [*amount, Amount::from([1, 0, 10, 0])].into_iter().sum();
            let lsn = truth.newest(name).unwrap();
            let key = Sampled {
                key: name[..].into(),
                lsn,
                len: 10,
                lives_until_ms: u64::MAX,
                coldness: 0,
            };
            sample.push(Candidate { slot: slot.index(), key });
        }
        let now_ms = self.now / MS;
        let settings = self.plan.eviction_settings(self.now);
        for task in Planner::default()
            .step(now_ms, &settings.rules(now_ms), report, Vec::new(), &[id.0])
            .tasks
        {
            let mut own = sample.clone();
            own.retain(|it| task.takes(database_of(&it.key.key), false));
            for victim in task.choose(&own, now_ms) {
                self.send_eviction(node, victim.key, rng);
            }
        }
    }

    /// Sends an eviction to a server. Now and then the eviction is delayed beyond its lease, as if
    /// its thread had paused.
    fn send_eviction(&mut self, node: usize, victim: Sampled, rng: &mut Rng) {
        let workload = Arc::clone(&self.transactions.workload);
        let key = workload.keys.iter().position(|(_, name)| **name == *victim.key).unwrap();
        let (slot, name) = workload.keys[key].clone();
        let chosen_run = super::workload::run_in(self.truth_of(slot).value(&name).unwrap());
        let now_ms = self.now / MS;
        let eviction = Eviction {
            victims: vec![(victim.key.to_vec(), victim.lsn)],
            now_ms,
            until_ms: self.plan.protected_at_ms().map_or(u64::MAX, |_| now_ms + LEASE_MS),
            classes: self.feeds.classes_at(node),
        };
        let update = Update(Arc::new(Logged { eviction, key, chosen_run, workload }));
        let attempt = self.attempts.len();
        self.ask(Owner::Expirer(node), 0, node, slot, name, Ask::Update { update, request: None });
        let late_max = [0, 20 * MS, 2 * SECOND][rng.usize(..3)];
        self.attempts[attempt].held_until = self.now + rng.u64(..=late_max);
    }

    fn truth_of(&self, slot: SlotId) -> &crate::check::invariants::SlotTruth {
        &self.truth[usize::from(slot.index())]
    }

    /// Checks that no eviction has taken a protected key.
    pub(super) fn check_evictions(&mut self) {
        let evictions = self.transactions.workload.evictions.lock().unwrap().clone();
        self.tally.evictions += evictions.len() as u64;
        let replied_at_ms = self.plan.protected_at_ms().map_or(u64::MAX, |at_ms| at_ms + LEASE_MS);
        for Evicted { key, at_ms, .. } in evictions {
            if database_of(&self.transactions.keys()[key].1) == 0 || at_ms > replied_at_ms {
                self.fail(format!("R93: key {key} is protected, and evicted at {at_ms} ms"));
            }
        }
    }

    /// Makes a subscriber read the keys that its cache lacks.
    pub fn fill_cache(&mut self, subscription: usize) {
        for (slot, name) in self.transactions.keys() {
            let newest = self.truth[usize::from(slot.index())].newest(name);
            let cache = &mut self.feeds.subscriptions[subscription].cache;
            let first_read = || CachedKey { first: newest, ..CachedKey::default() };
            cache.entry(name.clone()).or_insert_with(first_read).held.get_or_insert(newest);
        }
    }

    /// Returns how often a key's value has changed after the lsn `after`. A tombstone that follows
    /// an expiring value does not count, because an expired value needs no tombstone.
    fn change_count(&self, (slot, name): &(SlotId, Bytes), after: Option<Lsn>) -> usize {
        let mut before = None;
        let mut count = 0;
        for record in self.truth_of(*slot).records_of(name) {
            let (old_value, old_expiry) = before.unwrap_or((&None, None));
            let is_expiry = record.value.is_none() && old_expiry.is_some();
            count +=
                usize::from(Some(record.lsn) > after && record.value != *old_value && !is_expiry);
            before = Some((&record.value, record.expires_at_ms));
        }
        count
    }

    /// Describes a change that a connected subscriber's cache has missed, if there is one. The
    /// invalidation may still arrive later.
    pub(super) fn stale_value_in(&self, subscription: &Subscription) -> Option<String> {
        let is_stale = |key: &(SlotId, Bytes)| {
            subscription.cache.get(&key.1).is_some_and(|cached| {
                cached.held.is_some_and(|held| self.change_count(key, held) > 0)
                    || cached.heard_count < self.change_count(key, cached.first)
            })
        };
        let key = self.transactions.keys().iter().position(is_stale)?;
        Some(format!("R95: a cache at s{} has missed a change of key {key}", subscription.node + 1))
    }
}

/// Returns the classes of keyspace events that the operator switches on.
pub fn event_classes_of(plan: &Plan) -> Classes {
    match (plan.has_notifications(), plan.has_caches) {
        (true, false) => Classes::of(*b"Eg$x"),
        (true, true) => Classes::of(*b"Eg$xeT"),
        (false, _) => Classes::of([Classes::CHANGED]),
    }
}
