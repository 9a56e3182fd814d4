//! Connects to the primaries of a migration's source, and scans their keys. The source is one
//! server, or a Redis Cluster whose primaries each own some hash slots.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::io;
use std::ops::RangeInclusive;

use redis::indexes::SavedIndex;

use super::backlog::SourceKey;
use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_cluster::{Shard, read_shards, shards_of};
use crate::connections::redis_connection::{integer, unless_refused};
use crate::connections::redis_info::Info;
use crate::inventory::Inventory;
use crate::inventory::gaps::{Kind, Without};
use crate::inventory::server::ServerInventory;
use crate::migrations::checkpoint::KEY;
use crate::sources::redis_keys::RedisKeys;

/// A primary, with a connection for reading.
pub(super) struct Primary {
    pub(super) redis: Redis,
    pub(super) keys: RedisKeys,
    /// The primary's `INFO` at the time of connecting.
    pub(super) info: Info,
    pub(super) inventory: ServerInventory,
    /// The connection's user name, if the source is a Ringcask that reports it.
    user: Option<String>,
    /// The keys that are no longer read with `DUMP`, because that took too long.
    pub(super) slow_keys: HashSet<Vec<u8>>,
}

impl Primary {
    fn open(shard: Shard, clock: Clock, without: &Without) -> io::Result<Self> {
        let redis = shard.primary.clone();
        let mut connection = redis.connect()?;
        let info = connection.info()?;
        let inventory = ServerInventory::take(shard, &mut connection, without)?;
        let user = if info.is_ringcask() { unless_refused(connection.user())? } else { None };
        let keys = RedisKeys::of_source(connection, clock)?;
        Ok(Self { redis, keys, info, inventory, user, slow_keys: HashSet::new() })
    }
}

/// The source of a migration.
pub(super) struct Origin {
    /// The primaries, sorted by address.
    pub(super) primaries: Vec<Primary>,
    /// The target's clock, to which all expiry times are converted.
    clock: Clock,
    /// The parts of the source that the migration leaves out.
    pub(super) without: Without,
}

/// The position of a scan over all primaries and databases.
pub(super) struct Scan {
    /// The remaining pairs of a primary's index and a database.
    left: VecDeque<(usize, u32)>,
    /// The cursor in the first remaining database, once its scan has begun.
    cursor: Option<Vec<u8>>,
}

/// Key names from one database of one primary, such as the result of one scan step.
pub(super) struct Page {
    pub(super) primary_index: usize,
    pub(super) database: u32,
    pub(super) names: Vec<Vec<u8>>,
}

impl Origin {
    /// Connects to `redis`, or to all primaries of the Redis Cluster that it belongs to.
    pub(super) fn open(redis: &Redis, clock: Clock, without: &Without) -> io::Result<Self> {
        let primaries =
            shards_of(redis)?.into_iter().map(|shard| Primary::open(shard, clock, without));
        Ok(Self {
            primaries: primaries.collect::<io::Result<_>>()?,
            clock,
            without: without.clone(),
        })
    }

    /// Reconnects. If the node that the user named is gone, asks the other primaries for the
    /// cluster's layout.
    pub(super) fn reopen(&self, redis: &Redis) -> io::Result<Self> {
        let open = |node| Self::open(node, self.clock, &self.without);
        let others = self.primaries.iter().filter(|it| it.redis.server() != redis.server());
        let mut origin =
            others.fold(open(redis), |opened, it| opened.or_else(|_| open(&it.redis)))?;
        for primary in &mut origin.primaries {
            if let Some(earlier) = self.primary_at(&primary.redis) {
                primary.slow_keys.clone_from(&earlier.slow_keys);
                primary.keys.succeed(&earlier.keys);
            }
        }
        Ok(origin)
    }

    pub(super) fn primary_at(&self, redis: &Redis) -> Option<&Primary> {
        self.primaries.iter().find(|it| it.redis.server() == redis.server())
    }

    /// Returns the address and the hash slots of each primary.
    pub(super) fn layout(&self) -> Vec<(&str, &[RangeInclusive<u16>])> {
        self.primaries
            .iter()
            .map(|it| (it.redis.server(), it.inventory.hash_slots.as_slice()))
            .collect()
    }

    /// Asks a Redis Cluster for its current shards. Returns `None` for any other source.
    pub(super) fn read_shards(&mut self) -> io::Result<Option<Vec<Shard>>> {
        let node = self.primaries.first_mut().filter(|it| it.info.is_redis_cluster());
        node.map(|it| read_shards(&it.redis, it.keys.connection())).transpose()
    }

    /// Returns whether any hash slot has moved to another primary. No event reports such a move.
    pub(super) fn has_moved_slots(&mut self) -> io::Result<bool> {
        let Some(shards) = self.read_shards()? else { return Ok(false) };
        let layout = shards.iter().map(|it| (it.primary.server(), it.hash_slots.as_slice()));
        Ok(!layout.eq(self.layout()))
    }

    /// Returns the ids of all primaries, or an empty set if any primary reports no id.
    pub(super) fn ids(&self) -> BTreeSet<String> {
        let ids = self.primaries.iter().map(|it| it.info.store_id());
        ids.collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns the user or the application that the address logs in as, if the source is a Ringcask.
    pub(super) fn user(&self) -> Option<String> {
        self.primaries.first()?.user.clone()
    }

    /// Returns the number of keys in the followed databases at the time of connecting.
    pub(super) fn key_count(&self) -> u64 {
        self.key_counts().values().sum()
    }

    /// Describes a change of the source since `before` that expiry cannot explain.
    pub(super) fn change_since(&self, before: &Self) -> Option<String> {
        if self.ids() != before.ids() {
            return Some("it has been replaced".to_owned());
        }
        if self.layout() != before.layout() {
            return Some("its hash slots have moved".to_owned());
        }
        if self.libraries() != before.libraries() {
            return Some("its functions".to_owned());
        }
        if self.indexes() != before.indexes() {
            return Some("its indexes".to_owned());
        }
        let counts_before = before.key_counts();
        let has_grown =
            |(database, count): &(u32, u64)| count > counts_before.get(database).unwrap_or(&0);
        let (database, _) = self.key_counts().into_iter().find(has_grown)?;
        Some(format!("database {database} has more keys"))
    }

    fn key_counts(&self) -> BTreeMap<u32, u64> {
        let mut counts = BTreeMap::new();
        for (database, count) in self.primaries.iter().flat_map(|it| &it.inventory.key_counts) {
            *counts.entry(*database).or_default() += count;
        }
        counts
    }

    /// Returns the source code of the function libraries.
    pub(super) fn libraries(&self) -> BTreeSet<&[u8]> {
        self.primaries.iter().flat_map(|it| &it.inventory.libraries).map(Vec::as_slice).collect()
    }

    /// Returns whether all libraries and indexes could be read. If not, one that seems missing may
    /// still exist.
    pub(super) fn was_read_whole(&self) -> bool {
        let mut gaps = self.primaries.iter().flat_map(|it| &it.inventory.gaps);
        gaps.all(|gap| gap.kind == Kind::Applications)
    }

    /// Returns the source's inventory at the time of connecting. `redis` is the node that the user
    /// named.
    pub(super) fn inventory(&self, redis: &Redis) -> Inventory {
        let servers = self.primaries.iter().map(|it| it.inventory.clone()).collect();
        Inventory { redis: redis.clone(), without: self.without.clone(), servers }
    }

    /// Returns the source's search index definitions, if the source is a Ringcask.
    pub(super) fn indexes(&self) -> Vec<&SavedIndex> {
        self.primaries.iter().flat_map(|it| &it.inventory.indexes.defined).collect()
    }

    /// Returns the index of the primary that owns a key.
    pub(super) fn index_of(&self, name: &[u8]) -> io::Result<usize> {
        let index = self.primaries.iter().position(|it| it.inventory.has_slot_of(name));
        index.ok_or_else(|| {
            let hash_slot = redis::hash_slot(name);
            io::Error::other(format!("CLUSTERDOWN no node has hash slot {hash_slot}"))
        })
    }

    pub(super) fn primary(&mut self, index: usize) -> &mut Primary {
        self.primaries
            .get_mut(index)
            .unwrap_or_else(|| unreachable!("the index is from this origin"))
    }

    /// Groups keys by primary and database.
    pub(super) fn pages_of<'k>(
        &self,
        keys: impl Iterator<Item = &'k SourceKey>,
    ) -> io::Result<Vec<Page>> {
        let mut sorted = BTreeMap::<(usize, u32), Vec<Vec<u8>>>::new();
        for key in keys {
            let place = (self.index_of(&key.name)?, key.database);
            sorted.entry(place).or_default().push(key.name.clone());
        }
        let page = |((primary_index, database), names)| Page { primary_index, database, names };
        Ok(sorted.into_iter().map(page).collect())
    }

    /// Returns those of `names` that do not exist in a database of the source.
    pub(super) fn missing(
        &mut self,
        database: u32,
        names: Vec<Vec<u8>>,
    ) -> io::Result<Vec<Vec<u8>>> {
        let keys: Vec<SourceKey> =
            names.into_iter().map(|name| SourceKey { database, name }).collect();
        let mut missing = Vec::new();
        for page in self.pages_of(keys.iter())? {
            let primary = self.primary(page.primary_index);
            if !primary.inventory.key_counts.contains_key(&database) {
                missing.extend(page.names);
                continue;
            }
            let counts =
                primary.keys.connection().ask_each(database, b"EXISTS", &page.names, integer)?;
            let counted = page.names.into_iter().zip(counts);
            missing.extend(counted.filter(|(_, count)| *count == 0).map(|(name, _)| name));
        }
        Ok(missing)
    }

    pub(super) fn begin_scan(&self) -> Scan {
        let places = self.primaries.iter().enumerate().flat_map(|(index, primary)| {
            primary.inventory.key_counts.keys().map(move |database| (index, *database))
        });
        Scan { left: places.collect(), cursor: None }
    }

    /// Returns the next page of a scan. A page never includes a migration's checkpoint key.
    pub(super) fn scan(&mut self, scan: &mut Scan) -> io::Result<Option<Page>> {
        let Some(&(primary_index, database)) = scan.left.front() else { return Ok(None) };
        let connection = self.primary(primary_index).keys.connection();
        connection.select(database)?;
        let (next, mut names) = match &scan.cursor {
            None if connection.key_count()? == 0 => (None, Vec::new()),
            cursor => connection.scan(cursor.as_deref().unwrap_or(b"0"), b"*")?,
        };
        if next.is_none() {
            scan.left.pop_front();
        }
        scan.cursor = next;
        names.retain(|name| name != KEY);
        Ok(Some(Page { primary_index, database, names }))
    }
}
