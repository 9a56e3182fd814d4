//! The primaries of a source: one server, or those of a Redis Cluster with their hash slots.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::RangeInclusive;

use resp::Reply;

use super::backlog::SourceKey;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::{RedisConnection, integer};
use crate::connections::redis_databases::Survey;
use crate::connections::redis_info::Info;
use crate::moves::checkpoint::KEY;
use crate::sources::redis_keys::RedisKeys;

/// A primary, with a connection for reading.
pub(super) struct Primary {
    pub(super) redis: Redis,
    pub(super) keys: RedisKeys,
    /// What it said when the connection was made.
    pub(super) info: Info,
    pub(super) survey: Survey,
    hash_slots: Vec<RangeInclusive<u16>>,
}

impl Primary {
    fn open(redis: Redis, hash_slots: Vec<RangeInclusive<u16>>) -> io::Result<Self> {
        let mut connection = redis.connect()?;
        let info = connection.info()?;
        let survey = Survey::of(&mut connection, &redis.databases)?;
        Ok(Self { redis, keys: RedisKeys::on_demand(connection), info, survey, hash_slots })
    }
}

/// The source of a move.
pub(super) struct Origin {
    /// In the order of their addresses.
    pub(super) primaries: Vec<Primary>,
}

/// How far a scan of all primaries and databases has come.
pub(super) struct Scan {
    /// The index of a primary, and one of its databases.
    left: VecDeque<(usize, u32)>,
    /// Where the first of these continues, once it has begun.
    cursor: Option<Vec<u8>>,
}

/// The names that one step of a scan has found.
pub(super) struct Page {
    pub(super) primary_index: usize,
    pub(super) database: u32,
    pub(super) names: Vec<Vec<u8>>,
}

impl Origin {
    /// Connects to the source that `redis` is, or is a node of.
    pub(super) fn open(redis: &Redis) -> io::Result<Self> {
        let mut connection = redis.connect()?;
        if !connection.info()?.is_redis_cluster() {
            return Ok(Self { primaries: vec![Primary::open(redis.clone(), vec![0..=u16::MAX])?] });
        }
        let nodes = hash_slots_of(&mut connection)?.into_iter();
        let open =
            |((host, port), slots): (Endpoint, _)| Primary::open(redis.at(&host, port), slots);
        let primaries: Vec<Primary> = nodes.map(open).collect::<io::Result<_>>()?;
        if primaries.is_empty() {
            return Err(io::Error::other("CLUSTERDOWN no node has hash slots"));
        }
        Ok(Self { primaries })
    }

    /// Connects again. If the node that the user has named is gone, another one knows the cluster.
    pub(super) fn reopen(&self, redis: &Redis) -> io::Result<Self> {
        let others = self.primaries.iter().filter(|it| it.redis.server() != redis.server());
        others.fold(Self::open(redis), |opened, other| opened.or_else(|_| Self::open(&other.redis)))
    }

    /// Returns the ids of its primaries, or none if any does not tell.
    pub(super) fn ids(&self) -> BTreeSet<String> {
        let ids = self.primaries.iter().map(|it| it.info.store_id());
        ids.collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns how many keys the followed databases had when the connections were made.
    pub(super) fn key_count(&self) -> u64 {
        self.key_counts().values().sum()
    }

    /// Names a change that this source shows against an earlier look, and that no expiry explains.
    pub(super) fn change_since(&self, before: &Self) -> Option<String> {
        if self.ids() != before.ids() {
            return Some("it has been replaced".to_owned());
        }
        if self.libraries() != before.libraries() {
            return Some("its functions".to_owned());
        }
        let counts_before = before.key_counts();
        let has_grown =
            |(database, count): &(u32, u64)| count > counts_before.get(database).unwrap_or(&0);
        let (database, _) = self.key_counts().into_iter().find(has_grown)?;
        Some(format!("database {database} has more keys"))
    }

    fn key_counts(&self) -> BTreeMap<u32, u64> {
        let mut counts = BTreeMap::new();
        for (database, count) in self.primaries.iter().flat_map(|it| &it.survey.key_counts) {
            *counts.entry(*database).or_default() += count;
        }
        counts
    }

    /// Returns the source code of its libraries of functions.
    pub(super) fn libraries(&self) -> BTreeSet<&[u8]> {
        self.primaries.iter().flat_map(|it| &it.survey.libraries).map(Vec::as_slice).collect()
    }

    /// Returns the primary that has a key.
    pub(super) fn index_of(&self, name: &[u8]) -> io::Result<usize> {
        let hash_slot = redis::hash_slot(name);
        let has_key = |it: &Primary| it.hash_slots.iter().any(|range| range.contains(&hash_slot));
        let index = self.primaries.iter().position(has_key);
        index.ok_or_else(|| {
            io::Error::other(format!("CLUSTERDOWN no node has hash slot {hash_slot}"))
        })
    }

    pub(super) fn primary(&mut self, index: usize) -> &mut Primary {
        self.primaries
            .get_mut(index)
            .unwrap_or_else(|| unreachable!("the index is from this origin"))
    }

    /// Sorts keys by their primary and their database.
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

    /// Returns those of the names that a database of the source lacks.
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
            if !primary.survey.key_counts.contains_key(&database) {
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
            primary.survey.key_counts.keys().map(move |database| (index, *database))
        });
        Scan { left: places.collect(), cursor: None }
    }

    /// Takes the next step of a scan. The checkpoint of a move is never among the names.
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

/// The host and the port of a node.
type Endpoint = (String, u16);

/// Returns the hash slots of each primary of a Redis Cluster.
fn hash_slots_of(
    connection: &mut RedisConnection,
) -> io::Result<BTreeMap<Endpoint, Vec<RangeInclusive<u16>>>> {
    connection.call(&[b"CLUSTER", b"SLOTS"], |reply| {
        let Reply::Array(ranges) = reply else { return None };
        let number = |reply: &Reply<'_>| u16::try_from(integer(reply)?).ok();
        let mut nodes = BTreeMap::<Endpoint, Vec<_>>::new();
        for range in ranges {
            let Reply::Array(range) = range else { return None };
            let [first, last, Reply::Array(primary), ..] = range.as_slice() else { return None };
            let host = match primary.first()? {
                Reply::Bulk(host) => String::from_utf8_lossy(host).into_owned(),
                _ => String::new(),
            };
            let endpoint = (host, number(primary.get(1)?)?);
            nodes.entry(endpoint).or_default().push(number(first)?..=number(last)?);
        }
        Some(nodes)
    })
}
