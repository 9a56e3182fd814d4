//! Simulates eviction, to check that `maxmemory` evicts only while the live data exceeds it, and
//! that the limit holds (R93).
//!
//! Three to five servers run rounds of eviction with the production byte counts, reports, planner
//! and sampling. Clients keep the data a little below or above the limit, with strings and
//! collections that they replace and trim. Slots move, servers fail and return, reports get lost,
//! and each server's map lags.
//!
//! | checked against a recount | excused |
//! |---|---|
//! | a key is evicted only if the data exceeded the limit in the last two seconds | if the true bytes at the times of the primaries' last reports exceed the limit |
//! | the data exceeds the limit by at most a tenth, plus three seconds of writes | while a primary is down or silent, and for three seconds after. Data stored before all servers refused writes may stay |
//! | a volatile policy evicts no key without a time to live | never |
//!
//! `RINGCASK_SEEDS=10000 cargo test -p sim --lib limits -- --ignored` runs new seeds.
//!
//! **Owns** its servers and clients. **May call** `pool`, and `workloads/` for the commands' settings.

mod data;
mod tests;

use std::collections::{BTreeMap, VecDeque};

use applications::Settings;
use eviction::{Amounts, Holdings, Planner, Policy, Report, Rule, digest_of};
use fastrand::Rng;

use data::{Data, FAR_FUTURE_MS, SLOT_COUNT, engine_slot, slot_of};

const STEP_MS: u64 = 20;
const RUN_MS: u64 = 10_000;
const ROUND_MS: u64 = 100;

const LIMIT_LEN: u64 = 40_000;

/// The time windows of the first two checks in the table above.
const OVER_WITHIN_MS: u64 = 2000;
const WRITES_OF_MS: u64 = 3000;

/// The primary of each slot.
type Primaries = [usize; SLOT_COUNT as usize];

/// The part of a server's state that eviction uses.
#[derive(Default)]
struct Server {
    planner: Planner,
    map: Primaries,
    /// When the server learns the cluster's current map.
    learns_at: Option<u64>,
    /// The time until which the server is down, and the time until which its reports are lost.
    down_until: u64,
    silent_until: u64,
    round_at: u64,
    is_refusing: bool,
    evicted_count: u64,
    /// For each sender, the slots of its last report to this server, and their true bytes at that
    /// time.
    heard: BTreeMap<usize, (Vec<u16>, u64)>,
}

/// The size of the data after one step.
struct Moment {
    at_ms: u64,
    live_len: u64,
    written_len: u64,
    /// Whether all reachable servers were refusing writes.
    is_refused: bool,
}

/// What a run has done.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    evicted_count: u64,
    refused_count: u64,
    move_count: u64,
}

struct Cluster {
    data: Data,
    servers: Vec<Server>,
    primaries: Primaries,
    settings: Settings,
    now_ms: u64,
    /// The size up to which clients add data.
    wanted_len: u64,
    /// The percentage of new keys that get a time to live.
    expiring_percent: u8,
    history: VecDeque<Moment>,
    /// When a primary was last down or silent.
    unreachable_at: Option<u64>,
    counts: Counts,
    rng: Rng,
}

fn slots_of(map: &Primaries, server: usize) -> impl Iterator<Item = u16> {
    (0..SLOT_COUNT).filter(move |slot| map[usize::from(*slot)] == server)
}

/// Runs a seed. The error describes the broken promise.
fn run(seed: u64) -> Result<Counts, String> {
    // Seed the thread's generator, because the ids of pages come from it.
    fastrand::seed(seed);
    let mut cluster = Cluster::new(seed);
    while cluster.now_ms < RUN_MS {
        cluster.now_ms += STEP_MS;
        cluster.step().map_err(|what| format!("at {} ms {what}", cluster.now_ms))?;
    }
    Ok(cluster.counts)
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(3..=5);
        let primaries = std::array::from_fn(|slot| slot % count);
        let server =
            |_| Server { map: primaries, round_at: rng.u64(..ROUND_MS), ..Server::default() };
        let servers = (0..count).map(server).collect();
        let policy = rng.choice(Policy::ALL).unwrap();
        Self {
            data: Data::new(seed),
            servers,
            primaries,
            settings: Settings {
                cluster: Rule { len_max: LIMIT_LEN, policy },
                ..Settings::default()
            },
            now_ms: 0,
            wanted_len: LIMIT_LEN * 9 / 10,
            expiring_percent: [2, 50, 100][rng.usize(..3)],
            history: VecDeque::new(),
            unreachable_at: None,
            counts: Counts::default(),
            rng,
        }
    }

    fn step(&mut self) -> Result<(), String> {
        if self.now_ms.is_multiple_of(1000) {
            self.data.store.set_use_time((self.now_ms / 1000) as u32 + 1);
            self.data.sweep();
        }
        if self.rng.u8(..150) == 0 {
            self.wanted_len = LIMIT_LEN * [80, 90, 95, 110, 200][self.rng.usize(..5)] / 100;
        }
        self.change_servers();
        self.write();
        let Data { live_len, written_len, .. } = self.data;
        let is_refused = (0..self.servers.len())
            .all(|it| self.servers[it].is_refusing || !self.is_reachable(it));
        self.history.push_back(Moment { at_ms: self.now_ms, live_len, written_len, is_refused });
        self.history.retain(|moment| moment.at_ms + WRITES_OF_MS >= self.now_ms);
        for index in 0..self.servers.len() {
            if self.is_up(index) && self.servers[index].round_at <= self.now_ms {
                self.servers[index].round_at = self.now_ms + ROUND_MS;
                self.make_round(index)?;
            }
        }
        self.check_limit()
    }

    fn is_up(&self, server: usize) -> bool {
        self.servers[server].down_until <= self.now_ms
    }

    fn is_reachable(&self, server: usize) -> bool {
        self.is_up(server) && self.servers[server].silent_until <= self.now_ms
    }

    /// Lets servers fail or fall silent, moves slots, and brings maps up to date.
    fn change_servers(&mut self) {
        let server = self.rng.usize(..self.servers.len());
        let are_all_well = (0..self.servers.len()).all(|it| self.is_reachable(it));
        let until_ms = self.now_ms + self.rng.u64(200..3000);
        match self.rng.u16(..600) {
            0 if are_all_well => {
                let map = self.servers[server].map;
                self.servers[server] = Server { map, down_until: until_ms, ..Server::default() };
            }
            1 if are_all_well => self.servers[server].silent_until = until_ms,
            2..16 if self.is_up(server) => {
                // A failover takes all slots of a server, and a move takes some of them.
                let from = (0..self.servers.len()).find(|it| !self.is_up(*it));
                let from = from.unwrap_or_else(|| self.rng.usize(..self.servers.len()));
                let count = if self.is_up(from) { self.rng.usize(1..5) } else { usize::MAX };
                for slot in slots_of(&self.primaries.clone(), from).take(count) {
                    self.primaries[usize::from(slot)] = server;
                    self.counts.move_count += 1;
                }
            }
            _ => {}
        }
        for server in self.servers.iter_mut().filter(|it| it.map != self.primaries) {
            if *server.learns_at.get_or_insert(self.now_ms + self.rng.u64(..400)) <= self.now_ms {
                server.map = self.primaries;
                server.learns_at = None;
            }
        }
    }

    /// Makes a client add data while there is less than `wanted_len`, and now and then replace or
    /// trim some.
    fn write(&mut self) {
        let entry = self.rng.usize(..self.servers.len());
        let rng = &mut self.rng;
        let is_short = self.data.live_len < self.wanted_len;
        if !is_short && rng.u8(..10) > 0 {
            return;
        }
        let string = format!("s{}", rng.u8(..));
        let key = format!("{{c{}}}", rng.u8(..6));
        let elements = |rng: &mut Rng| {
            let count = 2 * rng.usize(2..12);
            (0..count).map(|_| format!(" {:040}", rng.u32(..))).collect::<String>()
        };
        let (lines, may_add) = match rng.u8(..if is_short { 16 } else { 3 }) {
            0 => (vec![format!("LTRIM {key} 0 {}", rng.u8(..4))], false),
            1 => (vec![format!("SET {key} v")], true),
            2 => (vec![format!("DEL {key}")], false),
            3 => (
                vec![format!("HSET {key}new{}", elements(rng)), format!("RENAME {key}new {key}")],
                true,
            ),
            4 | 5 => (vec![format!("RPUSH {key}{}", elements(rng))], true),
            _ => (vec![format!("SET {string} {}", "v".repeat(rng.usize(50..1500)))], true),
        };
        let written =
            lines[lines.len() - 1].split(' ').nth(1).unwrap().trim_end_matches("new").to_owned();
        let expires = may_add && rng.u8(..100) < self.expiring_percent;
        if !self.is_up(entry)
            || !self.is_up(self.primaries[usize::from(slot_of(written.as_bytes()))])
        {
            return;
        }
        if may_add && self.servers[entry].is_refusing {
            self.counts.refused_count += 1;
            return;
        }
        lines.iter().for_each(|line| self.data.execute(line));
        if expires {
            self.data.execute(&format!("PEXPIREAT {written} {FAR_FUTURE_MS}"));
        }
    }

    /// Returns a server's report, according to its own map.
    fn report_of(&self, index: usize) -> Report {
        let server = &self.servers[index];
        let mut primary = Amounts::default();
        for slot in slots_of(&server.map, index) {
            self.data.store.with_usage_in(engine_slot(slot), |all| {
                for (database, usage) in all {
                    let sum = &mut primary.0[usize::from(*database)];
                    *sum = [*sum, (*usage).into()].into_iter().sum();
                }
            });
        }
        let evicted_count = server.evicted_count;
        let holdings = Holdings { primary, held: primary, evicted_count, ..Holdings::default() };
        Report {
            slots_digest: Some(digest_of(slots_of(&server.map, index))),
            coldest: Some(server.planner.coldest().clone()),
            ..Report::new(index as u128, &self.settings.rules(self.now_ms), &holdings)
        }
    }

    fn note_heard(&mut self, receiver: usize, sender: usize) {
        let slots: Vec<_> = slots_of(&self.servers[sender].map, sender).collect();
        let live_len = slots.iter().map(|slot| self.data.live_lens[usize::from(*slot)]).sum();
        self.servers[receiver].heard.insert(sender, (slots, live_len));
    }

    fn make_round(&mut self, index: usize) -> Result<(), String> {
        // Exchange the reports, and plan.
        self.data.store.measure(self.settings.counted_databases().0, record_names::summarize_head);
        let mut others = Vec::new();
        for other in (0..self.servers.len()).filter(|other| *other != index) {
            if self.is_reachable(index) && self.is_reachable(other) && self.rng.u8(..20) > 0 {
                others.push(self.report_of(other));
                self.note_heard(index, other);
            }
        }
        let own = self.report_of(index);
        self.note_heard(index, index);
        let server = &mut self.servers[index];
        let digest = |id: &usize| (*id as u128, digest_of(slots_of(&server.map, *id)));
        let digests: BTreeMap<_, _> = server.map.iter().map(digest).collect();
        let primaries: Vec<_> = digests.keys().copied().collect();
        server.planner.note_slots(digests);
        let plan = server.planner.step(
            self.now_ms,
            &self.settings.rules(self.now_ms),
            own,
            others,
            &primaries,
        );
        server.is_refusing = plan.admissions.refused.has(0);

        // Evict. Only a slot's current primary can evict from it.
        for task in &plan.tasks {
            let server = &mut self.servers[index];
            let mut slots: Vec<_> = slots_of(&server.map, index).collect();
            self.rng.shuffle(&mut slots);
            let slots = slots.into_iter().map(|slot| (engine_slot(slot), self.rng.u64(..)));
            let sample = task.sample(&self.data.store, slots);
            for victim in server.planner.choose(task, &sample, self.now_ms) {
                if self.primaries[usize::from(victim.slot)] == index
                    && let Some(has_expiry) = self.data.evict(&victim)
                {
                    self.check_eviction(index, has_expiry)?;
                    self.servers[index].evicted_count += 1;
                    self.counts.evicted_count += 1;
                }
            }
        }
        Ok(())
    }

    fn check_eviction(&self, index: usize, has_expiry: bool) -> Result<(), String> {
        if !has_expiry && !self.settings.cluster.policy.name().starts_with("allkeys") {
            return Err("a key without a time to live is evicted".to_owned());
        }
        let is_recent = |at_ms: u64| at_ms + OVER_WITHIN_MS >= self.now_ms;
        let recent = self.history.iter().filter(|moment| is_recent(moment.at_ms));
        let highest_len = recent.map(|moment| moment.live_len).max().unwrap_or(0);
        let Server { map, heard, .. } = &self.servers[index];
        let of_own_map =
            heard.iter().filter(|(sender, it)| slots_of(map, **sender).eq(it.0.iter().copied()));
        let reported_len: u64 = of_own_map.map(|(_, (_, len))| len).sum();
        if highest_len.max(reported_len) > LIMIT_LEN {
            return Ok(());
        }
        Err(format!("a key is evicted without need: the data had {highest_len} bytes at most"))
    }

    fn check_limit(&mut self) -> Result<(), String> {
        if self.primaries.iter().any(|primary| !self.is_reachable(*primary)) {
            self.unreachable_at = Some(self.now_ms);
        }
        let is_excused = self.unreachable_at.is_some_and(|at| at + WRITES_OF_MS >= self.now_ms);
        let Data { live_len, written_len, .. } = self.data;
        let recent_len = written_len - self.history[0].written_len;
        // Allow the size at which all servers refused writes: if nothing may be evicted, the data
        // that was stored before the refusals stays.
        let refused = self.history.iter().filter(|moment| moment.is_refused);
        let held_len = refused.map(|moment| moment.live_len).max().unwrap_or(0);
        if is_excused || live_len <= held_len.max(LIMIT_LEN * 11 / 10) + recent_len {
            return Ok(());
        }
        let policy = self.settings.cluster.policy.name();
        let refusals: Vec<_> = self.servers.iter().map(|server| server.is_refusing).collect();
        Err(format!(
            "the limit does not hold under {policy}: {live_len} bytes, of which {recent_len} are new; \
             servers that refuse: {refusals:?}"
        ))
    }
}
