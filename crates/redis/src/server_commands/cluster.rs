//! `CLUSTER`: the commands that Redis's cluster clients use to discover the servers.
//!
//! Cluster clients send `SCAN`, `FUNCTION LOAD` and similar commands to each master, and combine
//! the replies. In Ringcask each server answers for the whole cluster. So cluster clients are shown
//! a single shard (R163): Sentinel's master has all of Redis's 16,384 hash slots, and the other
//! servers are its replicas. Any server accepts any command, and no reply ever redirects a client.
//!
//! Limits: all writes of an application's cluster clients enter at one server. A cluster client
//! that asks replicas for `PUBSUB` without `READONLY` looks like a non-cluster client, and gets the
//! whole count from each replica. Only Valkey's client GLIDE is recognized without `READONLY`.

use std::ops::ControlFlow;

use crc::{CRC_16_XMODEM, Crc};
use resp::{Writer, parse_integer};

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Fast, Loading, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::clients::ClientInfo;
use crate::connection::session::Context;
use crate::host::KeySearch;
use crate::queries::keys::{PAGE_COUNT, walk};
use crate::sentinel::address::HostPort;
use crate::sentinel::master::Candidate;
use crate::sentinel::shard::Shard;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("asking", 1, &[Fast], (0, 0, 0), Session(ok), Group::Cluster.since("3.0.0"), "Has no effect").with(Flag::Cluster),
    command("readonly", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(readonly), Group::Cluster.since("3.0.0"), "Says that the client takes the server for a replica. Writes still work").with(Flag::Cluster),
    command("readwrite", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(readwrite), Group::Cluster.since("3.0.0"), "Takes READONLY back").with(Flag::Cluster),
    command("cluster|countkeysinslot", 3, &[Stale], (0, 0, 0), Session(countkeysinslot), Group::Cluster.since("3.0.0"), "Counts the keys of a hash slot").with_all(&[Flag::Cluster, Flag::NeedsRead]),
    command("cluster|info", 2, &[Stale], (0, 0, 0), Session(info), Group::Cluster.since("3.0.0"), "Describes the cluster").with(Flag::Cluster),
    command("cluster|keyslot", 3, &[Stale], (0, 0, 0), Session(keyslot), Group::Cluster.since("3.0.0"), "Returns the hash slot of a key").with(Flag::Cluster),
    command("cluster|myid", 2, &[Stale], (0, 0, 0), Session(myid), Group::Cluster.since("3.0.0"), "Returns the id of the server").with(Flag::Cluster),
    command("cluster|myshardid", 2, &[Stale], (0, 0, 0), Session(myshardid), Group::Cluster.since("7.2.0"), "Returns the id of the only shard").with(Flag::Cluster),
    command("cluster|nodes", 2, &[Stale], (0, 0, 0), Session(nodes), Group::Cluster.since("3.0.0"), "Describes the servers").with(Flag::Cluster),
    command("cluster|shards", 2, &[Stale], (0, 0, 0), Session(shards), Group::Cluster.since("7.0.0"), "Returns which server has which hash slots").with(Flag::Cluster),
    command("cluster|slots", 2, &[Stale], (0, 0, 0), Session(slots), Group::Cluster.since("3.0.0"), "Returns which server has which hash slots").with(Flag::Cluster),
];

/// Redis's number of hash slots.
const HASH_SLOT_COUNT: usize = 16_384;

/// The replication offset that every server shows. No server lags, because each read is fresh, so
/// all show the same offset. It must not be zero, which would tell Lettuce that a replica has no
/// data yet.
pub(super) const REPLICATION_OFFSET: i64 = 1;

/// The prefix of Valkey GLIDE's library names, in all its languages.
const GLIDE_PREFIX: &[u8] = b"Glide";

/// The name of the second connection that GLIDE's cluster client opens to each server.
const GLIDE_MANAGEMENT_NAME: &[u8] = b"glide_management_connection";

/// A server as cluster clients see it.
struct Node {
    /// The `run_id` of the server's `INFO`, in 40 hexadecimal digits.
    id: String,
    address: HostPort,
    /// `None` for the master itself.
    master_id: Option<String>,
}

fn look_up_shard(cx: &Context<'_>) -> Option<Shard> {
    cx.servers().exchange().look_up_shard(cx.session.cx.numbering.home())
}

/// Returns the master, and then its replicas.
fn look_up_nodes(cx: &Context<'_>) -> Outcome<Vec<Node>> {
    let shard = look_up_shard(cx).ok_or("CLUSTERDOWN no server takes clients yet")?;
    let master_id = shard.master.run_id;
    let node = |server: &Candidate| Node {
        id: redis_id(server.run_id),
        address: cx.reachable(server.addresses.server.clone()),
        master_id: (server.run_id != master_id).then(|| redis_id(master_id)),
    };
    Ok(shard.servers().map(node).collect())
}

/// Returns whether this is a cluster client's connection to a replica. Non-cluster clients use the
/// same servers, so `READONLY` must tell them apart. Some clients send `READONLY` to the master
/// too.
pub(super) fn is_at_replica(cx: &Context<'_>) -> bool {
    (cx.session.is_readonly || is_glide_cluster_client(cx))
        && look_up_shard(cx).is_some_and(|shard| shard.master.run_id != own_id(cx))
}

/// Returns whether the connection belongs to GLIDE's cluster client. That client sums `PUBSUB` over
/// all servers, but sends `READONLY` only if it reads from replicas.
fn is_glide_cluster_client(cx: &Context<'_>) -> bool {
    let own = &cx.session.registration.info;
    let [library, _] = &own.library;
    let is_its_management = |other: &ClientInfo| {
        other.name == GLIDE_MANAGEMENT_NAME
            && other.library == own.library
            && other.endpoints.remote.ip() == own.endpoints.remote.ip()
            && other.user == own.user
    };
    library.starts_with(GLIDE_PREFIX) && cx.session.shared.clients.has_any(is_its_management)
}

fn own_id(cx: &Context<'_>) -> u128 {
    let facts = cx.status().facts();
    facts.id ^ u128::from(facts.run_id)
}

/// Returns an id as Redis shows it.
fn redis_id(id: u128) -> String {
    format!("{id:040x}")
}

fn ok(_: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.simple("OK");
    Ok(())
}

fn readonly(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.is_readonly = true;
    ok(call, cx, out)
}

fn readwrite(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.is_readonly = false;
    ok(call, cx, out)
}

fn slots(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_slots(&look_up_nodes(cx)?, out);
    Ok(())
}

fn shards(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_shards(&look_up_nodes(cx)?, out);
    Ok(())
}

fn nodes(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let own_id = redis_id(own_id(cx));
    let lines: String = look_up_nodes(cx)?.iter().map(|node| node_line(node, &own_id)).collect();
    out.verbatim(&lines);
    Ok(())
}

/// `CLUSTER INFO`. If some of Ringcask's own slots are unavailable, reports the same fraction of
/// Redis's hash slots as failed.
fn info(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (unavailable_count, slot_count) = cx.status().unavailable_slots();
    let failed_count = (unavailable_count * HASH_SLOT_COUNT).div_ceil(slot_count.max(1));
    let fields = [
        ("slots_assigned", HASH_SLOT_COUNT),
        ("slots_ok", HASH_SLOT_COUNT - failed_count),
        ("slots_pfail", 0),
        ("slots_fail", failed_count),
        ("known_nodes", cx.status().peer_count() + 1),
        ("size", 1),
    ];
    let lines = fields.map(|(name, value)| format!("cluster_{name}:{value}\r\n")).concat();
    let state = if failed_count == 0 { "ok" } else { "fail" };
    out.verbatim(&format!("cluster_enabled:1\r\ncluster_state:{state}\r\n{lines}"));
    Ok(())
}

fn myid(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(redis_id(own_id(cx)));
    Ok(())
}

fn myshardid(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let status = cx.status();
    out.bulk(redis_id(status.settings().cluster_id.unwrap_or(status.facts().id)));
    Ok(())
}

fn keyslot(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(hash_slot(call.arg(1)).into());
    Ok(())
}

/// `CLUSTER COUNTKEYSINSLOT`. Scans all keys, because Ringcask does not store keys by hash slot.
fn countkeysinslot(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let slot = parse_integer(call.arg(1)).and_then(|slot| usize::try_from(slot).ok());
    let slot =
        slot.filter(|slot| *slot < HASH_SLOT_COUNT).ok_or(Failure::from("ERR Invalid slot"))?;
    let mut key_count = 0;
    let database = call.cx.numbering.home().unwrap_or(0);
    let search = KeySearch { database, cursor: 0, count: PAGE_COUNT, needle: b"" };
    walk(&mut cx.inquiry(), search, |page| {
        key_count += page.keys.iter().filter(|key| usize::from(hash_slot(key)) == slot).count();
        ControlFlow::Continue(())
    })?;
    out.integer(count(key_count));
    Ok(())
}

fn write_slots(nodes: &[Node], writer: &mut Writer<'_>) {
    writer.array(1);
    writer.array(2 + nodes.len());
    writer.integer(0);
    writer.integer(count(HASH_SLOT_COUNT - 1));
    for Node { id, address, .. } in nodes {
        writer.array(4);
        writer.bulk(&address.host);
        writer.integer(i64::from(address.port));
        writer.bulk(id);
        writer.array(0);
    }
}

fn write_shards(nodes: &[Node], writer: &mut Writer<'_>) {
    writer.array(1);
    writer.map(2);
    writer.bulk("slots");
    writer.array(2);
    writer.integer(0);
    writer.integer(count(HASH_SLOT_COUNT - 1));
    writer.bulk("nodes");
    writer.array(nodes.len());
    for Node { id, address, master_id } in nodes {
        let role = if master_id.is_some() { "replica" } else { "master" };
        writer.map(7);
        writer.bulk("id");
        writer.bulk(id);
        writer.bulk("port");
        writer.integer(i64::from(address.port));
        for (name, value) in [("ip", &*address.host), ("endpoint", &address.host), ("role", role)] {
            writer.bulk(name);
            writer.bulk(value);
        }
        writer.bulk("replication-offset");
        writer.integer(REPLICATION_OFFSET);
        writer.bulk("health");
        writer.bulk("online");
    }
}

/// Returns the line of `CLUSTER NODES`.
fn node_line(node: &Node, own_id: &str) -> String {
    let Node { id, address, master_id } = node;
    let myself = if id == own_id { "myself," } else { "" };
    let last = HASH_SLOT_COUNT - 1;
    match master_id {
        None => format!("{id} {address}@0 {myself}master - 0 0 1 connected 0-{last}\n"),
        Some(master_id) => format!("{id} {address}@0 {myself}slave {master_id} 0 0 1 connected\n"),
    }
}

/// Returns the hash slot of a key in Redis: the CRC-16 of the key, or of the tag in its first
/// braces.
#[must_use]
pub fn hash_slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|begin| {
        let rest = key.get(begin + 1..)?;
        let len = rest.iter().position(|byte| *byte == b'}').filter(|len| *len > 0)?;
        rest.get(..len)
    });
    const CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    CRC.checksum(tag.unwrap_or(key)) % 16_384
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_is_shown_without_brackets() {
        let address = HostPort { host: "::1".into(), port: 7000 };
        let node = Node { id: "a".into(), address, master_id: None };
        assert_eq!(node_line(&node, "a"), "a ::1:7000@0 myself,master - 0 0 1 connected 0-16383\n");
    }

    #[test]
    fn hash_slots_are_those_of_redis() {
        for (key, slot) in [
            ("123456789", 0x31c3),
            ("foo", 12_182),
            ("{foo}bar", 12_182),
            ("a{foo}{bar}", 12_182),
            ("{}foo", hash_slot(b"{}foo")),
        ] {
            assert_eq!(hash_slot(key.as_bytes()), slot, "{key}");
        }
        assert_ne!(hash_slot(b"{}foo"), 12_182);
    }
}
