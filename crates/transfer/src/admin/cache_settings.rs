//! Reads the limits, policies and other settings of the shared databases from a server.

use std::io;

use applications::SharedDatabaseSettings;
use eviction::{Policy, Rule};
use resp::Reply;
use terminal::answer::printable;

use crate::connections::redis_connection::RedisConnection;

/// The reply to `CACHE STATUS`.
pub struct CacheStatus {
    /// Whether an import, a restore or a migration has paused eviction.
    pub is_paused: bool,
    /// The keys evicted since the servers started.
    pub evicted_count: u64,
    /// The groups of databases that share a memory limit and an eviction policy.
    pub pools: Vec<Pool>,
}

/// One row of the reply to `CACHE STATUS`.
pub struct Pool {
    /// The database, or `None` for the cluster-wide rule.
    pub database: Option<u8>,
    /// The memory limit and the eviction policy.
    pub rule: Rule,
    /// The live bytes of one copy of the pool's data, or `None` while the servers do not measure
    /// it.
    pub len: Option<u64>,
    /// The number of keys, or `None` while the servers do not measure it.
    pub key_count: Option<u64>,
}

/// Returns the integer in a reply, unless it is negative.
pub fn unsigned(reply: &Reply<'_>) -> Option<u64> {
    if let Reply::Integer(number) = reply { (*number).try_into().ok() } else { None }
}

fn parse_pool(row: &Reply<'_>) -> Option<Pool> {
    let Reply::Array(row) = row else { return None };
    let [database, len_max, Reply::Bulk(policy), len, key_count] = &row[..] else { return None };
    Some(Pool {
        database: unsigned(database).and_then(|it| it.try_into().ok()),
        rule: Rule { len_max: unsigned(len_max)?, policy: Policy::parse(policy).ok()? },
        len: unsigned(len),
        key_count: unsigned(key_count),
    })
}

/// Sends `CACHE STATUS`.
pub fn read_status(connection: &mut RedisConnection) -> io::Result<CacheStatus> {
    connection.call(&[b"CACHE", b"STATUS"], |reply| {
        let Reply::Array(items) = reply else { return None };
        let [is_paused, evicted_count, Reply::Array(pools)] = &items[..] else { return None };
        Some(CacheStatus {
            is_paused: unsigned(is_paused)? == 1,
            evicted_count: unsigned(evicted_count)?,
            pools: pools.iter().map(parse_pool).collect::<Option<_>>()?,
        })
    })
}

/// Reads one setting with `CONFIG GET`.
pub fn read_setting(connection: &mut RedisConnection, name: &str) -> io::Result<String> {
    connection.call(&[b"CONFIG", b"GET", name.as_bytes()], |reply| match reply {
        Reply::Array(pair) => match &pair[..] {
            [_, Reply::Bulk(list)] => Some(printable(&String::from_utf8_lossy(list))),
            _ => Some(String::new()),
        },
        _ => None,
    })
}

/// Reads the settings of the shared databases. The result does not say which databases are pinned.
pub fn read_shared_settings(
    connection: &mut RedisConnection,
) -> io::Result<SharedDatabaseSettings> {
    let pools = read_status(connection)?.pools;
    let shared = pools.iter().find(|pool| pool.database.is_none());
    let numbers = |list: String| list.split(',').filter_map(|it| it.parse().ok()).collect();
    Ok(SharedDatabaseSettings {
        cluster: shared.map(|pool| pool.rule).unwrap_or_default(),
        databases: pools.iter().filter_map(|pool| Some((pool.database?, pool.rule))).collect(),
        own_channels: numbers(read_setting(connection, "own-channels-databases")?),
        relaxed: numbers(read_setting(connection, "relaxed-databases")?),
        event_letters: read_setting(connection, "notify-keyspace-events")?,
        ..SharedDatabaseSettings::default()
    })
}
