//! Reads the target's policies and limits, and the free space of its servers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{io, thread};

use applications::Description;
use client::{Client, Config};
use record_names::DATABASE_COUNT;
use resp::Reply;

use super::policy::Policy;
use crate::connections::redis_connection::{RedisConnection, integer, unless_refused};
use crate::connections::scope::Scope;
use crate::connections::server_info::figure;

/// The pause between polls for a pool's size. After a first limit is set, servers need a few rounds
/// of 0.1 s to measure their data.
const MEASURING_PAUSE: Duration = Duration::from_millis(100);
const MEASURING_TRY_COUNT_MAX: usize = 20;

/// The maximum number of servers that are asked for their free space. The servers of a larger
/// cluster are much alike.
const SERVER_COUNT_MAX: usize = 16;

/// Databases that share a limit and a policy.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    /// The databases, numbered as within their scope.
    pub(super) databases: Vec<u8>,
    /// The application that owns the databases, if any.
    pub(super) application: Option<String>,
    pub(super) policy: Policy,
    /// The limit, if there is one.
    pub(super) len_max: Option<u64>,
    /// The bytes that count toward the limit, if the servers have measured them.
    pub(super) len: Option<u64>,
}

impl Pool {
    /// Returns the name that messages use for the owner of `database`'s limit and policy.
    pub(super) fn subject(&self, database: u8) -> String {
        match &self.application {
            Some(name) => format!("the application {name}"),
            None => format!("database {database}"),
        }
    }
}

/// The free memory and disk space of one server.
#[derive(Clone, Debug)]
pub(super) struct ServerSpace {
    pub(super) address: String,
    /// The number of slots of which the server holds a copy.
    pub(super) slot_count: u64,
    pub(super) key_memory_free_len: Option<u64>,
    pub(super) disk_free_len: Option<u64>,
}

/// What the preflight check knows about a target.
#[derive(Debug, Default)]
pub(super) struct TargetFacts {
    /// The target's pools. A database is in no pool if the target does not report its limit and
    /// policy.
    pub(super) pools: Vec<Pool>,
    /// The number of keys that each database already has.
    pub(super) key_counts: BTreeMap<u8, u64>,
    pub(super) servers: Vec<ServerSpace>,
}

impl TargetFacts {
    /// Reads the facts of a scope, except the servers' free space. After an error, the facts are
    /// empty.
    pub(super) fn read(client: &mut Client, scope: &Scope) -> Self {
        Self::try_read(client, scope).unwrap_or_default()
    }

    /// Reads the facts of a scope, except the servers' free space, or returns the target's error.
    pub(super) fn try_read(client: &mut Client, scope: &Scope) -> io::Result<Self> {
        let mut connection = scope.beside(client)?;
        let info = connection.info()?;
        let key_counts = info.key_counts();
        let key_counts = key_counts.filter_map(|(it, count)| Some((it.try_into().ok()?, count)));
        let pools = match scope.application() {
            None => read_pools(&mut connection)?,
            Some(it) if it.has_own_rule => pools_of(it, read_pools(&mut connection)?),
            Some(it) => pools_of(it, read_pools(&mut RedisConnection::beside(client)?)?),
        };
        Ok(Self { pools, key_counts: key_counts.collect(), servers: Vec::new() })
    }

    pub(super) fn pool_of(&self, database: u8) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.databases.contains(&database))
    }

    /// Asks the servers for their free space, and leaves out those that do not answer.
    pub(super) fn read_servers(&mut self, client: &mut Client) {
        let own = client.server().unwrap_or_default().to_owned();
        let mut addresses = BTreeSet::from([own]);
        if client.ecs().is_ok() {
            let ranges = client.keyrange_read().unwrap_or_default();
            addresses.extend(ranges.iter().map(|range| range.server.to_string()));
        }
        let config = Config { timeout: client.config().attempt_timeout, ..client.config().clone() };
        let read = |address: String| {
            let info = Client::new(vec![address.clone()], config.clone()).info().ok()?;
            let number = |name| figure::<u64>(&info, name);
            let roles = number("slots_primary").zip(number("slots_backup"));
            let memory = number("key_memory_max_bytes").zip(number("key_memory_bytes"));
            Some(ServerSpace {
                address,
                slot_count: roles.map_or(hashring::SLOT_COUNT.into(), |(one, other)| one + other),
                key_memory_free_len: memory.map(|(len_max, len)| len_max.saturating_sub(len)),
                disk_free_len: number("disk_free_bytes"),
            })
        };
        self.servers = addresses.into_iter().take(SERVER_COUNT_MAX).filter_map(read).collect();
    }
}

/// Returns the pools of an application. An application with its own rule (limit and policy) has a
/// single pool. Otherwise its adopted databases are still in the `pools` of the shared databases,
/// and its other databases share the last of those pools.
fn pools_of(application: &Description, pools: Vec<Pool>) -> Vec<Pool> {
    let last_index = pools.len().saturating_sub(1);
    let translate = |(index, pool): (usize, Pool)| {
        let is_member = |stored: &u8| match *stored {
            _ if application.has_own_rule => true,
            ..DATABASE_COUNT => pool.databases.contains(stored),
            _ => index == last_index,
        };
        let members = (0..).zip(&application.databases).filter(|(_, stored)| is_member(stored));
        let databases = members.map(|(database, _)| database).collect();
        Pool { databases, application: Some(application.name.clone()), ..pool }
    };
    pools.into_iter().enumerate().map(translate).collect()
}

fn read_pools(connection: &mut RedisConnection) -> io::Result<Vec<Pool>> {
    let is_unmeasured = |pool: &Pool| pool.len_max.is_some() && pool.len.is_none();
    let mut try_count = 0;
    loop {
        let Some(pools) = unless_refused(connection.call(&[b"CACHE", b"STATUS"], pools_in))? else {
            return read_pools_from_info(connection);
        };
        try_count += 1;
        if try_count == MEASURING_TRY_COUNT_MAX || !pools.iter().any(is_unmeasured) {
            return Ok(pools);
        }
        thread::sleep(MEASURING_PAUSE);
    }
}

/// Parses the reply to `CACHE STATUS`, in which the pool of all other databases comes last.
fn pools_in(reply: &Reply<'_>) -> Option<Vec<Pool>> {
    let unsigned = |reply: &Reply<'_>| u64::try_from(integer(reply)?).ok();
    let Reply::Array(items) = reply else { return None };
    let Reply::Array(rows) = items.get(2)? else { return None };
    let mut others: Vec<u8> = (0..DATABASE_COUNT).collect();
    let mut pools = Vec::new();
    for row in rows {
        let Reply::Array(row) = row else { return None };
        let [database, len_max, Reply::Bulk(policy), len, ..] = &row[..] else { return None };
        let own = u8::try_from(integer(database)?).ok();
        others.retain(|other| Some(*other) != own);
        pools.push(Pool {
            application: None,
            databases: own.map_or_else(|| others.clone(), |own| vec![own]),
            policy: Policy(String::from_utf8_lossy(policy).into_owned()),
            len_max: unsigned(len_max).filter(|len| *len > 0),
            len: unsigned(len),
        });
    }
    Some(pools)
}

/// Reads the pools from `INFO`, for a user without the permission `admin`. `INFO` does not show
/// which databases share a limit, so each database is treated as a separate pool.
fn read_pools_from_info(connection: &mut RedisConnection) -> io::Result<Vec<Pool>> {
    let mut pools = Vec::new();
    for database in 0..connection.database_count()? {
        if unless_refused(connection.select(database.into()))?.is_none() {
            continue;
        }
        let info = connection.info()?;
        let len = info.number("used_memory_dataset");
        // Find out whether a data limit is set. Without one, `used_memory` and `maxmemory` describe
        // the process instead of the data.
        let has_limit = len.is_some() && len == info.number("used_memory");
        pools.push(Pool {
            databases: vec![database],
            application: None,
            policy: Policy(info.field("maxmemory_policy").unwrap_or("noeviction").to_owned()),
            len_max: if has_limit { info.number("maxmemory") } else { None },
            len,
        });
    }
    Ok(pools)
}
