//! Decides whether an import or a restore may begin. It applies the same rules as a migration does
//! (R113).
//!
//! ```text
//!   begin ──▶ the source's policies ──▶ measure, if a limit applies ──▶ decide ──▶ store ──▶ confirm
//! ```
//!
//! A file declares neither its databases nor their sizes in advance, so it is read an extra time to
//! measure them. The sizes are estimates, so the servers' own metrics are checked at the end, while
//! eviction is still paused (R93). A *pool* is a set of target databases that share a limit and an
//! eviction policy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{io, mem, thread};

use applications::Durability;
use client::Client;
use indicatif::HumanBytes;
use terminal::exit_status::{Status, complain};
use terminal::progress::{self, Pace};

use super::forecast::Forecast;
use super::key_measures::Meter;
use super::policy::{Policy, Reach};
use super::risks::{Risks, limit_command};
use super::source_facts::{SourceDatabase, SourceFacts};
use super::stored_size::{len_of_found, record_overhead_len};
use super::target_facts::{Pool, TargetFacts};
use crate::connections::clock::Clock;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::retries::Retries;
use crate::connections::routes::{Route, Routes};
use crate::connections::scope::Scope;
use crate::formats::backup_contents::Contents;
use crate::inventory::Inventory;
use crate::keys::entry::{End, Found};
use crate::sources::source::Source;

/// The maximum number of keys that are looked up at the target in one batch. `BATCH_LEN_MAX` limits
/// the total length of their names.
const BATCH_KEY_COUNT: usize = 1000;
const BATCH_LEN_MAX: usize = 1 << 20;

/// How long to wait for up-to-date sizes. Servers measure their data ten times a second, and then
/// add up their results.
pub const MEASURING_TIME: Duration = Duration::from_millis(400);

/// Which keys of a source an import stores.
#[derive(Clone, Copy, Debug)]
pub struct Intake {
    /// The number of the first line or part that is not skipped.
    pub from: u64,
    /// Whether a key that already exists at the target is left unchanged.
    pub keeps_existing: bool,
}

/// The checks of one import or restore. The default value checks nothing.
#[derive(Debug, Default)]
pub struct Admission {
    routes: Routes,
    targets: Vec<(Scope, TargetFacts)>,
    /// The source's databases whose policies have been compared.
    compared: BTreeSet<u8>,
    /// The source's databases in which any key may be evicted.
    caches: BTreeSet<u8>,
    /// How many bytes each source database adds toward its limit. `None` until the source is
    /// measured.
    growths: Option<BTreeMap<u8, i64>>,
    risks: Risks,
}

impl Admission {
    /// Reads the limits and policies of the databases to which `routes` lead.
    pub fn begin(client: &mut Client, routes: &Routes) -> Self {
        let mut admission = Self { routes: routes.clone(), ..Self::default() };
        for scope in routes.scopes() {
            match read_with_retries(client, &scope) {
                Ok(target) => admission.targets.push((scope, target)),
                Err(error) => admission.risks.note_unread_limits(&error),
            }
        }
        admission
    }

    /// Compares the policies and the clock of a running source with the target's.
    pub fn compare_with_redis(&mut self, client: &mut Client, inventory: &Inventory) {
        // Ignore this error: the import itself will explain why the Redis cannot be read.
        let Ok(source) = SourceFacts::read(inventory) else { return };
        for (_, target) in &self.targets {
            self.risks.compare_policies(&source, target);
        }
        self.risks.compare_clocks(&source, Clock::beside(client));
        for database in 0..inventory.redis.scope().database_count() {
            self.compared.insert(database);
            // Count a database that the source does not use as a cache, because it has no key to
            // lose.
            let is_cache =
                |it: &SourceDatabase| it.policy.as_ref().map(Policy::reach) == Some(Reach::All);
            if source.databases.get(&database).is_none_or(is_cache) {
                self.caches.insert(database);
            }
        }
    }

    /// Compares the eviction policies of a backup's applications with the target's. The policies of
    /// the shared databases need no comparison: they are either restored too, or not in the backup.
    /// The keys of a cache need not fit.
    pub fn compare_with_backup(&mut self, contents: &Contents) {
        let is_cache =
            |database: &&u8| contents.shared_settings.rule_of(**database).policy.evicts_any_key();
        self.caches.extend(contents.plain.iter().filter(is_cache));
        for saved in &contents.applications {
            let policy = Policy(saved.policy.name().to_owned());
            self.compared.extend(&saved.databases);
            if policy.reach() == Reach::All
                || saved.durability == Durability::Relaxed && policy.evicts()
            {
                self.caches.extend(&saved.databases);
                continue;
            }
            let database = SourceDatabase { policy: Some(policy), ..SourceDatabase::default() };
            for (scope, target) in &self.targets {
                let routes = saved.databases.iter().filter_map(|it| self.routes.get(*it));
                let routes = routes.filter(|route| route.scope == *scope);
                let databases = routes.map(|route| (route.database, database.clone())).collect();
                let source = SourceFacts { databases, ..SourceFacts::default() };
                self.risks.compare_policies(&source, target);
            }
        }
    }

    /// Returns each pool that can receive keys, with the source databases that fill it.
    fn pools(&self) -> impl Iterator<Item = (Vec<u8>, &Pool)> {
        let all = self.targets.iter().flat_map(|(scope, target)| {
            target.pools.iter().map(|pool| (self.routes.sources_of(scope, &pool.databases), pool))
        });
        all.filter(|(sources, _)| !sources.is_empty())
    }

    /// Returns whether the keys of these databases must fit under the pool's limit.
    fn must_fit(&self, sources: &[u8], pool: &Pool) -> bool {
        let may_be_evicted =
            pool.policy.evicts() && sources.iter().all(|it| self.caches.contains(it));
        pool.len_max.is_some() && !may_be_evicted
    }

    /// Returns whether the decision depends on [`measure`](Self::measure).
    pub fn needs_sizes(&self) -> bool {
        self.pools().any(|(sources, pool)| self.must_fit(&sources, pool))
    }

    /// Reads a source as the import will, and finds the limits that its keys would exceed.
    pub fn measure(
        &mut self,
        client: &mut Client,
        source: &mut dyn Source,
        intake: Intake,
    ) -> io::Result<()> {
        let mut scales = self.scales(client, intake)?;
        let now = End::now_on(Clock::beside(client));
        source.set_target_time(now);
        let interrupt = client.config().interrupt.clone().unwrap_or_default();
        let progress = progress::bar(progress::KEYS_SO_FAR, "measuring", None);
        let mut pace = Pace::default();
        for count in 1.. {
            if interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            let found = source.next()?;
            if matches!(found, Found::End | Found::Hopeless(_)) {
                break;
            }
            let scale = found.key().and_then(|(database, _)| scales.get_mut(&database));
            if let Some(scale) = scale.filter(|_| !source.place().is_before(intake.from)) {
                scale.add(&found, now)?;
            }
            pace.advance(&progress, count);
        }
        let mut growths = BTreeMap::new();
        for (database, mut scale) in scales {
            scale.settle()?;
            growths.extend(scale.growth.map(|growth| (database, growth)));
        }
        self.compare_limits(&growths);
        self.growths = Some(growths);
        Ok(())
    }

    /// Returns a size counter for each of the source's databases that must fit under a limit.
    fn scales(&self, client: &mut Client, intake: Intake) -> io::Result<BTreeMap<u8, Scale>> {
        let limited = self.pools().filter(|(sources, pool)| self.must_fit(sources, pool));
        let mut scales = BTreeMap::new();
        for source in limited.flat_map(|(sources, _)| sources) {
            let Some(route) = self.routes.get(source) else { continue };
            let has_keys = |(scope, target): &(Scope, TargetFacts)| {
                *scope == route.scope && target.key_counts.get(&route.database) > Some(&0)
            };
            let mut target = None;
            if self.targets.iter().any(has_keys) {
                let mut connection = route.scope.beside(client)?;
                connection.select(route.database.into())?;
                target = Some((Meter::of(&mut connection, true), connection));
            }
            scales.insert(source, Scale::new(route.clone(), target, intake));
        }
        Ok(scales)
    }

    fn compare_limits(&mut self, growths: &BTreeMap<u8, i64>) {
        let mut risks = mem::take(&mut self.risks);
        for (sources, pool) in self.pools() {
            let filled: Vec<_> =
                sources.iter().filter_map(|it| growths.get_key_value(it)).collect();
            let growth: i64 = filled.iter().map(|(_, growth)| **growth).sum();
            let len = pool.len.unwrap_or(0).saturating_add_signed(growth);
            let routes = filled.iter().filter_map(|(source, _)| self.routes.get(**source));
            let filled: Vec<_> = routes.map(|route| (route.database, None)).collect();
            risks.compare_with_limit(pool, len, &filled);
        }
        self.risks = risks;
    }

    /// Prints the risks that were found. Returns a `Forecast`, which warns of the remaining risks
    /// while keys are stored.
    ///
    /// # Errors
    /// There is a predicted loss, and losses are not accepted. The text is the last line of the
    /// refusal.
    pub fn decide(&mut self, are_losses_accepted: bool) -> Result<Forecast, String> {
        mem::take(&mut self.risks).report(are_losses_accepted, "")?;
        let watched = |(sources, pool): (Vec<u8>, &Pool)| {
            let is_settled = self.growths.is_some() && self.must_fit(&sources, pool);
            (sources, Pool { len_max: pool.len_max.filter(|_| !is_settled), ..pool.clone() })
        };
        let sources = self.pools().flat_map(|(sources, _)| sources);
        Ok(Forecast {
            routes: self.routes.clone(),
            pools: self.pools().map(watched).collect(),
            unchecked: sources.filter(|source| !self.compared.contains(source)).collect(),
        })
    }

    /// After the keys are stored, reports each limit with an evicting policy that they exceed
    /// despite the estimate.
    pub fn confirm(&self, client: &mut Client) -> Status {
        let Some(growths) = &self.growths else { return Status::Done };
        let evicting = self.pools().filter(|(_, pool)| pool.policy.evicts());
        let filled = evicting.filter_map(|(sources, _)| {
            self.routes.get(sources.into_iter().find(|source| growths.contains_key(source))?)
        });
        let mut status = Status::Done;
        for (index, route) in filled.enumerate() {
            if index == 0 {
                thread::sleep(MEASURING_TIME);
            }
            let target = TargetFacts::read(client, &route.scope);
            let Some(pool) = target.pool_of(route.database) else { continue };
            let Some((len, len_max)) = pool.len.zip(pool.len_max) else { continue };
            if len > len_max && pool.policy.evicts() {
                complain(&format!(
                    "{} now count for the limit of {} of {}, so keys will be evicted in about 15 s. Run {} now, or else run it and store the keys again",
                    HumanBytes(len),
                    HumanBytes(len_max),
                    pool.subject(route.database),
                    limit_command(pool, route.database, len, &pool.policy)
                ));
                status = Status::Refused;
            }
        }
        status
    }
}

/// Reads a scope's limits. Retries for as long as the client would retry a request.
fn read_with_retries(client: &mut Client, scope: &Scope) -> io::Result<TargetFacts> {
    let mut retries = Retries::within(client.config().timeout);
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    loop {
        let read = TargetFacts::try_read(client, scope);
        match read.as_ref().err().and_then(|error| retries.pause_after(error)) {
            Some(pause) if !interrupt.is_raised() => thread::sleep(pause),
            _ => return read,
        }
    }
}

/// Adds up how many bytes the keys of one source database add toward their limit.
struct Scale {
    route: Route,
    /// A connection to the target database, if that has keys which the imported ones may replace.
    target: Option<(Meter, RedisConnection)>,
    keeps_existing: bool,
    /// The keys that have yet to be looked up at the target. `names_len` is the total length of
    /// their names, and `lens` holds their sizes.
    keys: Vec<Vec<u8>>,
    names_len: usize,
    lens: Vec<u64>,
    /// The net growth in bytes. `None` until a key is found that will be stored.
    growth: Option<i64>,
}

impl Scale {
    fn new(route: Route, target: Option<(Meter, RedisConnection)>, intake: Intake) -> Self {
        Self {
            route,
            target,
            keeps_existing: intake.keeps_existing,
            keys: Vec::new(),
            names_len: 0,
            lens: Vec::new(),
            growth: None,
        }
    }

    /// Counts an entry or a piece, unless it has expired at `now` on the target's clock.
    fn add(&mut self, found: &Found, now: End) -> io::Result<()> {
        let (key, end, is_first) = match found {
            Found::Entry(entry) => (&entry.key, entry.end, true),
            Found::Piece(piece) => (&piece.key, piece.end, piece.number == 1),
            _ => return Ok(()),
        };
        if end.is_some_and(|end| end <= now) {
            return Ok(());
        }
        if is_first {
            if self.keys.len() == BATCH_KEY_COUNT || self.names_len > BATCH_LEN_MAX {
                self.settle()?;
            }
            self.names_len += key.len();
            self.keys.push(key.clone());
            self.lens.push(0);
        }
        if let Some(len) = self.lens.last_mut() {
            *len += len_of_found(found, &self.route);
        }
        Ok(())
    }

    /// Looks up the pending keys at the target, and counts the size of each minus that of the value
    /// it replaces.
    fn settle(&mut self) -> io::Result<()> {
        let keys = mem::take(&mut self.keys);
        self.names_len = 0;
        let mut measures = match &mut self.target {
            Some((meter, connection)) => meter.measure(connection, &keys)?.into_iter(),
            None => Vec::new().into_iter(),
        };
        for len in mem::take(&mut self.lens) {
            let old = measures.next().unwrap_or_default();
            // There are two estimates of the replaced value's size. Use the lower one, so that the
            // growth is not underestimated.
            let old_len = old.told_len.unwrap_or(0).min(old.counted_len.unwrap_or(u64::MAX));
            let freed_len = match old_len {
                0 => 0,
                _ if self.keeps_existing => continue,
                _ => old_len + record_overhead_len(&self.route),
            };
            *self.growth.get_or_insert(0) += len.cast_signed() - freed_len.cast_signed();
        }
        Ok(())
    }
}
