//! Discovers the shards of a Redis Cluster: which nodes serve which hash slots.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;

use resp::Reply;

use super::redis_address::Redis;
use super::redis_connection::{RedisConnection, integer, unless_refused};

/// The error for a node that has become a replica since the shards were read.
pub(crate) const CLUSTER_REPLICA: &str = "a primary of the Redis Cluster has just become a replica";

/// The host and the port of a node.
type Endpoint = (String, u16);

/// A primary with its replicas.
#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) primary: Redis,
    pub(crate) replicas: Vec<Redis>,
    pub(crate) hash_slots: Vec<RangeInclusive<u16>>,
}

/// Returns the source's shards, sorted by address. `redis` is a single server or any node of a
/// Redis Cluster. A single server counts as one shard, whose replicas are not known.
pub(crate) fn shards_of(redis: &Redis) -> io::Result<Vec<Shard>> {
    let mut connection = redis.connect()?;
    if unless_refused(connection.info())?.is_some_and(|info| info.is_redis_cluster()) {
        return read_shards(redis, &mut connection);
    }
    let all_slots = 0..=u16::MAX;
    Ok(vec![Shard { primary: redis.clone(), replicas: Vec::new(), hash_slots: vec![all_slots] }])
}

/// Asks the node `redis` of a Redis Cluster for all shards.
pub(crate) fn read_shards(
    redis: &Redis,
    connection: &mut RedisConnection,
) -> io::Result<Vec<Shard>> {
    let by_primary = connection.call(&[b"CLUSTER", b"SLOTS"], |reply| {
        let Reply::Array(ranges) = reply else { return None };
        let mut by_primary = BTreeMap::<Endpoint, (Vec<_>, BTreeSet<Endpoint>)>::new();
        for range in ranges {
            let Reply::Array(range) = range else { return None };
            let [first, last, primary, others @ ..] = range.as_slice() else { return None };
            let (hash_slots, replicas) = by_primary.entry(endpoint(primary)?).or_default();
            hash_slots.push(number(first)?..=number(last)?);
            replicas.extend(others.iter().filter_map(endpoint));
        }
        Some(by_primary)
    })?;
    if by_primary.is_empty() {
        return Err(io::Error::other("CLUSTERDOWN no node has hash slots"));
    }
    let node = |(host, port): Endpoint| redis.at(&host, port);
    let mut shards = Vec::new();
    for (primary, (mut hash_slots, replicas)) in by_primary {
        hash_slots.sort_by_key(|range| *range.start());
        let replicas = replicas.into_iter().map(node).collect();
        shards.push(Shard { primary: node(primary), replicas, hash_slots });
    }
    Ok(shards)
}

fn number(reply: &Reply<'_>) -> Option<u16> {
    integer(reply)?.try_into().ok()
}

fn endpoint(node: &Reply<'_>) -> Option<Endpoint> {
    let Reply::Array(node) = node else { return None };
    let host = match node.first()? {
        Reply::Bulk(host) => String::from_utf8_lossy(host).into_owned(),
        _ => String::new(),
    };
    Some((host, number(node.get(1)?)?))
}
