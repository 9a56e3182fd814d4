//! Reads a running source's key counts, sizes, eviction policies and clocks.
//!
//! Sizes are estimated from up to 100,000 keys of each database and primary, and from eight
//! elements of each collection. The expiry times of fields are not counted.

use std::collections::BTreeMap;
use std::io;

use super::key_measures::Meter;
use super::policy::Policy;
use super::stored_size::{PAGE_NAME_LEN, record_overhead_len};
use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::redis_info::Info;
use crate::connections::routes::Route;
use crate::inventory::Inventory;
use crate::inventory::server::ServerInventory;

/// The maximum number of keys of a database that are measured at each primary. The other keys are
/// assumed to have the sample's mean size.
const SAMPLE_COUNT_MAX: u64 = 100_000;

/// A database of the source, summed over all primaries.
#[derive(Clone, Debug, Default)]
pub(super) struct SourceDatabase {
    pub(super) policy: Option<Policy>,
    pub(super) key_count: u64,
    /// The estimated size of the database's keys in Ringcask. `names_len` is the part of that taken
    /// by names, and `page_count` the number of pages that the collections will have. All three are
    /// 0 until they are estimated.
    pub(super) len: u64,
    pub(super) names_len: u64,
    pub(super) page_count: u64,
    /// Whether `len` omits keys whose size the source does not report.
    pub(super) has_unknown_sizes: bool,
}

/// The replication backlog that a Redis would create for its first replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewBacklog {
    pub(super) len: u64,
    /// The free memory under the Redis's `maxmemory`, toward which the backlog counts.
    pub(super) free_len: u64,
}

impl NewBacklog {
    fn of(info: &Info) -> Option<Self> {
        if info.is_redis_cluster() || info.number("repl_backlog_active") != Some(0) {
            return None;
        }
        let len_max = info.number("maxmemory").filter(|len| *len > 0)?;
        let free_len = len_max.saturating_sub(info.number("used_memory")?);
        Some(Self { len: info.number("repl_backlog_size")?, free_len })
    }
}

/// What the preflight check knows about a source.
#[derive(Debug, Default)]
pub(super) struct SourceFacts {
    /// The databases that have keys or that the user named, keyed by their numbers in the target.
    pub(super) databases: BTreeMap<u8, SourceDatabase>,
    /// Whether the source is a Redis that has evicted keys, and so depends on eviction.
    pub(super) has_evicted: bool,
    pub(super) new_backlog: Option<NewBacklog>,
    /// The clock of each primary, or `None` for a primary that does not report its time.
    pub(super) clocks: Vec<Option<Clock>>,
}

impl SourceFacts {
    pub(super) fn read(inventory: &Inventory) -> io::Result<Self> {
        let mut facts = Self::default();
        for server in &inventory.servers {
            let redis = &server.redis;
            let mut connection = redis.connect()?;
            facts.clocks.push(Clock::of(&mut connection)?);
            for (target, key_count) in used_databases(server) {
                facts.add(redis, &mut connection, target, key_count)?;
            }
        }
        Ok(facts)
    }

    fn add(
        &mut self,
        redis: &Redis,
        connection: &mut RedisConnection,
        target: u8,
        key_count: u64,
    ) -> io::Result<()> {
        // Select first, because Ringcask's `INFO` shows the policy of the selected database.
        connection.select(redis.databases.source_of(target))?;
        let info = unless_refused(connection.info())?.unwrap_or(Info(String::new()));
        // Ignore Ringcask's count, which is the total over all its databases.
        self.has_evicted |= !info.is_ringcask() && info.number("evicted_keys") > Some(0);
        self.new_backlog = NewBacklog::of(&info);
        let database = self.databases.entry(target).or_default();
        database.key_count += key_count;
        let policy = info.field("maxmemory_policy").map(|name| Policy(name.to_owned()));
        database.policy =
            database.policy.take().into_iter().chain(policy).min_by_key(Policy::reach);
        Ok(())
    }

    /// Measures the keys, or a sample of them.
    pub(super) fn estimate_sizes(&mut self, inventory: &Inventory) -> io::Result<()> {
        for server in &inventory.servers {
            let redis = &server.redis;
            let mut connection = redis.connect()?;
            let is_ringcask = server.info.is_ringcask();
            for (target, key_count) in used_databases(server) {
                let database = self.databases.entry(target).or_default();
                connection.select(redis.databases.source_of(target))?;
                let meter = Meter::of(&mut connection, is_ringcask);
                let Some(sample) = unless_refused(Sample::take(&mut connection, &meter))? else {
                    database.has_unknown_sizes = true;
                    continue;
                };
                let of_all = |len| scale(len, key_count, sample.key_count);
                let route = Route { scope: redis.scope().clone(), database: target };
                database.len += of_all(sample.len) + key_count * record_overhead_len(&route);
                database.page_count += of_all(sample.page_count);
                database.names_len += of_all(sample.names_len);
                database.has_unknown_sizes |= sample.has_unknown_sizes;
            }
        }
        Ok(())
    }
}

/// Returns `len * numerator / denominator`, or 0 for a denominator of 0.
pub(super) fn scale(len: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = (u128::from(len) * u128::from(numerator)).checked_div(denominator.into());
    scaled.unwrap_or(0).try_into().unwrap_or(u64::MAX)
}

/// Returns the target number and the key count of each database that the source's clients are known
/// to use. That includes the databases that the user named, because a queue may be empty just now.
fn used_databases(server: &ServerInventory) -> Vec<(u8, u64)> {
    let redis = &server.redis;
    let counted = |(source, target)| Some((target, *server.key_counts.get(&source)?));
    let mut used: Vec<_> = redis.databases.pairs().into_iter().filter_map(counted).collect();
    if !redis.databases.is_chosen() {
        let is_empty = used.iter().all(|(_, key_count)| *key_count == 0);
        used.retain(|(target, key_count)| *key_count > 0 || is_empty && *target == 0);
    }
    used
}

/// The totals over the first keys that a scan finds.
#[derive(Default)]
struct Sample {
    key_count: u64,
    len: u64,
    names_len: u64,
    page_count: u64,
    has_unknown_sizes: bool,
}

impl Sample {
    fn take(connection: &mut RedisConnection, meter: &Meter) -> io::Result<Self> {
        let mut sample = Self::default();
        let mut next = Some(b"0".to_vec());
        while let Some(cursor) = next.filter(|_| sample.key_count < SAMPLE_COUNT_MAX) {
            let keys;
            (next, keys) = connection.scan(&cursor, b"*")?;
            for (key, measure) in keys.iter().zip(meter.measure(connection, &keys)?) {
                sample.key_count += 1;
                // Take the larger estimate: a small sample may miss long elements, which the
                // server's own figure includes.
                sample.len += measure.told_len.max(measure.counted_len).unwrap_or(0);
                sample.names_len += key.len() as u64 + measure.page_count * PAGE_NAME_LEN;
                sample.page_count += measure.page_count;
                sample.has_unknown_sizes |= measure.told_len.is_none();
            }
        }
        Ok(sample)
    }
}
