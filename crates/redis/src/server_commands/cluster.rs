//! `CLUSTER`: what Redis's cluster clients want to know.
//!
//! A key's server depends on its MD5 here, and in Redis on its CRC-16. So these clients cannot know it. They are told that Redis's 16,384 hash slots are
//! spread evenly over the servers, so they load all of them, and each server forwards what is not its own. No reply ever sends them elsewhere.

use std::ops::{ControlFlow, Range};

use crc::{CRC_16_XMODEM, Crc};
use resp::{Writer, parse_integer};

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Fast, Loading, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::queries::keys::{PAGE_COUNT, walk};
use crate::sentinel::address::HostPort;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("asking", 1, &[Fast], (0, 0, 0), Session(ok), Group::Cluster.since("3.0.0"), "Has no effect").with(Flag::Cluster),
    command("readonly", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(ok), Group::Cluster.since("3.0.0"), "Has no effect").with(Flag::Cluster),
    command("readwrite", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(ok), Group::Cluster.since("3.0.0"), "Has no effect").with(Flag::Cluster),
    command("cluster|countkeysinslot", 3, &[Stale], (0, 0, 0), Session(countkeysinslot), Group::Cluster.since("3.0.0"), "Counts the keys of a hash slot").with_all(&[Flag::Cluster, Flag::NeedsRead]),
    command("cluster|info", 2, &[Stale], (0, 0, 0), Session(info), Group::Cluster.since("3.0.0"), "Describes the cluster").with(Flag::Cluster),
    command("cluster|keyslot", 3, &[Stale], (0, 0, 0), Session(keyslot), Group::Cluster.since("3.0.0"), "Returns the hash slot of a key").with(Flag::Cluster),
    command("cluster|myid", 2, &[Stale], (0, 0, 0), Session(myid), Group::Cluster.since("3.0.0"), "Returns the id of the server").with(Flag::Cluster),
    command("cluster|myshardid", 2, &[Stale], (0, 0, 0), Session(myid), Group::Cluster.since("7.2.0"), "Returns the id of the server, which is a shard of its own").with(Flag::Cluster),
    command("cluster|nodes", 2, &[Stale], (0, 0, 0), Session(nodes), Group::Cluster.since("3.0.0"), "Describes the servers").with(Flag::Cluster),
    command("cluster|shards", 2, &[Stale], (0, 0, 0), Session(shards), Group::Cluster.since("7.0.0"), "Returns which server has which hash slots").with(Flag::Cluster),
    command("cluster|slots", 2, &[Stale], (0, 0, 0), Session(slots), Group::Cluster.since("3.0.0"), "Returns which server has which hash slots").with(Flag::Cluster),
];

/// Redis's number of hash slots.
const HASH_SLOT_COUNT: usize = 16_384;

/// A server as Redis's clients see it.
struct Share {
    /// 40 hexadecimal digits.
    id: String,
    address: HostPort,
    hash_slots: Range<usize>,
}

/// Returns the servers that take commands. One that has been replaced is left out, so clients leave it.
fn shares(cx: &Context<'_>) -> Vec<Share> {
    let members = cx.status().members();
    let start = |index: usize| index * HASH_SLOT_COUNT / members.len();
    let shares = members.iter().enumerate().map(|(index, member)| Share {
        id: redis_id(member.id),
        address: cx.reachable(cx.status().name_of(member).unwrap_or_else(|| member.address.into())),
        hash_slots: start(index)..start(index + 1),
    });
    shares.collect()
}

/// Returns a server's id as Redis shows it.
fn redis_id(id: u128) -> String {
    format!("{id:040x}")
}

fn ok(_: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.simple("OK");
    Ok(())
}

fn slots(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_slots(&shares(cx), out);
    Ok(())
}

fn shards(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_shards(&shares(cx), out);
    Ok(())
}

fn nodes(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let own_id = redis_id(cx.status().facts().id);
    out.verbatim(&shares(cx).iter().map(|share| node_line(share, &own_id)).collect::<String>());
    Ok(())
}

/// `CLUSTER INFO`: as large a share of the hash slots has failed as of Ringcask's own slots.
fn info(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let ((unavailable_count, slot_count), size) =
        (cx.status().unavailable_slots(), shares(cx).len());
    let failed_count = (unavailable_count * HASH_SLOT_COUNT).div_ceil(slot_count.max(1));
    let fields = [
        ("slots_assigned", HASH_SLOT_COUNT),
        ("slots_ok", HASH_SLOT_COUNT - failed_count),
        ("slots_pfail", 0),
        ("slots_fail", failed_count),
        ("known_nodes", size),
        ("size", size),
    ];
    let lines = fields.map(|(name, value)| format!("cluster_{name}:{value}\r\n")).concat();
    let state = if failed_count == 0 { "ok" } else { "fail" };
    out.verbatim(&format!("cluster_enabled:1\r\ncluster_state:{state}\r\n{lines}"));
    Ok(())
}

fn myid(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(redis_id(cx.status().facts().id));
    Ok(())
}

fn keyslot(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(hash_slot(call.arg(1)).into());
    Ok(())
}

/// `CLUSTER COUNTKEYSINSLOT`: looks at all keys, because a hash slot is no place here.
fn countkeysinslot(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let slot = parse_integer(call.arg(1)).and_then(|slot| usize::try_from(slot).ok());
    let slot =
        slot.filter(|slot| *slot < HASH_SLOT_COUNT).ok_or(Failure::from("ERR Invalid slot"))?;
    let mut key_count = 0;
    walk(&mut cx.inquiry(), (call.cx.numbering.home().unwrap_or(0), 0, PAGE_COUNT), |page, _| {
        key_count += page.keys.iter().filter(|key| usize::from(hash_slot(key)) == slot).count();
        ControlFlow::Continue(())
    })?;
    out.integer(count(key_count));
    Ok(())
}

fn write_slots(members: &[Share], writer: &mut Writer<'_>) {
    writer.array(members.len());
    for Share { id, address, hash_slots } in members {
        writer.array(3);
        writer.integer(count(hash_slots.start));
        writer.integer(count(hash_slots.end) - 1);
        writer.array(4);
        writer.bulk(&address.host);
        writer.integer(i64::from(address.port));
        writer.bulk(id);
        writer.array(0);
    }
}

fn write_shards(members: &[Share], writer: &mut Writer<'_>) {
    writer.array(members.len());
    for Share { id, address, hash_slots } in members {
        writer.map(2);
        writer.bulk("slots");
        writer.array(2);
        writer.integer(count(hash_slots.start));
        writer.integer(count(hash_slots.end) - 1);
        writer.bulk("nodes");
        writer.array(1);
        writer.map(7);
        writer.bulk("id");
        writer.bulk(id);
        writer.bulk("port");
        writer.integer(i64::from(address.port));
        for (name, value) in
            [("ip", &*address.host), ("endpoint", &address.host), ("role", "master")]
        {
            writer.bulk(name);
            writer.bulk(value);
        }
        writer.bulk("replication-offset");
        writer.integer(0);
        writer.bulk("health");
        writer.bulk("online");
    }
}

/// Returns the line of `CLUSTER NODES`.
fn node_line(member: &Share, own_id: &str) -> String {
    let Share { id, address, hash_slots } = member;
    let flags = if id == own_id { "myself,master" } else { "master" };
    let (first, last) = (hash_slots.start, hash_slots.end - 1);
    format!("{id} {address}@0 {flags} - 0 0 1 connected {first}-{last}\n")
}

/// Returns the hash slot of a key in Redis: the CRC-16 of the key, or of what stands in its first braces.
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
    fn an_address_of_ipv6_has_no_brackets() {
        let share = Share {
            id: "a".into(),
            address: HostPort { host: "::1".into(), port: 7000 },
            hash_slots: 0..9,
        };
        assert_eq!(node_line(&share, "a"), "a ::1:7000@0 myself,master - 0 0 1 connected 0-8\n");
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
