//! `XINFO`: describes a stream, its groups and their consumers.

use collections::collection::Database;
use collections::stream::entries::{Extent, Stream, first, write_entry};
use collections::stream::group::{Consumer, Group};
use collections::stream::id::Id;
use collections::tree::Order;
use resp::Writer;

use super::limit;
use super::pending::write_pending;
use super::xgroup::group_in;
use crate::base::failure::Outcome;
use crate::call::Call;

/// `FULL` lists this many entries of each kind, unless `COUNT` is given.
const LISTED_COUNT: usize = 10;

/// Writes a name and a number.
fn number(name: &str, number: impl TryInto<i64>, out: &mut Writer<'_>) {
    out.bulk(name);
    out.integer(number.try_into().unwrap_or(i64::MAX));
}

/// Writes a name and a time, or -1 for none.
fn time(name: &str, time_ms: Option<u64>, out: &mut Writer<'_>) {
    number(name, time_ms.map_or(-1, i128::from), out);
}

/// Writes a name and an id.
fn id(name: &str, id: Id, out: &mut Writer<'_>) {
    out.bulk(name);
    id.write(out);
}

/// Begins the map of a group or a consumer.
fn begin(name: &[u8], field_count: usize, out: &mut Writer<'_>) {
    out.map(field_count);
    out.bulk("name");
    out.bulk(name);
}

pub(super) fn consumers(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let stream = Stream::open_existing(db, call.key())?;
    let group = group_in(&stream, call)?;
    let consumers = stream.consumers(&group);
    out.array(consumers.len());
    for Consumer { name, seen_at_ms, active_at_ms } in consumers {
        begin(&name, 4, out);
        number("pending", stream.all_pending(&group, Some(&name)).len(), out);
        number("idle", call.cx.now_ms.saturating_sub(seen_at_ms), out);
        time("inactive", active_at_ms.map(|ms| call.cx.now_ms.saturating_sub(ms)), out);
    }
    Ok(())
}

pub(super) fn groups(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let stream = Stream::open_existing(db, call.key())?;
    let groups = stream.groups();
    out.array(groups.len());
    for group in &groups {
        begin(&group.name, 6, out);
        number("consumers", stream.consumer_count(group), out);
        number("pending", stream.all_pending(group, None).len(), out);
        write_progress(stream.extent(), group, out);
    }
    Ok(())
}

fn write_progress(extent: Extent, group: &Group, out: &mut Writer<'_>) {
    id("last-delivered-id", group.last_id, out);
    for (name, number) in [("entries-read", group.read_count), ("lag", extent.lag(group))] {
        out.bulk(name);
        match number {
            Some(number) => out.integer(number.cast_signed()),
            None => out.null(),
        }
    }
}

pub(super) fn stream(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let stream = Stream::open_existing(db, call.key())?;
    let listed_count = match call.args.len() {
        2 => None,
        3 if call.is(2, "full") => Some(LISTED_COUNT),
        5 if call.is(2, "full") && call.is(3, "count") => {
            Some(call.integer(4)?.try_into().map_or(LISTED_COUNT, limit))
        }
        _ => return Err(call.wrong_subcommand()),
    };
    out.map(if listed_count.is_some() { 9 } else { 10 });
    number("length", stream.len(), out);
    // Ringcask has no radix tree, but clients expect these fields.
    number("radix-tree-keys", 0, out);
    number("radix-tree-nodes", 0, out);
    id("last-generated-id", stream.last_id, out);
    id("max-deleted-entry-id", stream.deleted_id, out);
    number("entries-added", stream.added_count, out);
    id("recorded-first-entry-id", stream.extent().first_id, out);
    match listed_count {
        Some(count) => write_contents(&stream, count, out),
        None => write_ends(&stream, out),
    }
    Ok(())
}

fn write_ends(stream: &Stream<'_>, out: &mut Writer<'_>) {
    number("groups", stream.group_count(), out);
    for (name, index) in [("first-entry", 0), ("last-entry", stream.len().saturating_sub(1))] {
        out.bulk(name);
        match stream.trees.main.at(index) {
            Some((key, fields)) => write_entry(Id::ending(&key), Some(&fields), out),
            None => out.null(),
        }
    }
}

fn write_contents(stream: &Stream<'_>, count: usize, out: &mut Writer<'_>) {
    out.bulk("entries");
    stream.write_entries(first(0..stream.len(), count), Order::Ascending, out);
    out.bulk("groups");
    let groups = stream.groups();
    out.array(groups.len());
    for group in &groups {
        begin(&group.name, 7, out);
        write_progress(stream.extent(), group, out);
        write_all_pending(stream, (group, None), count, out);
        out.bulk("consumers");
        let consumers = stream.consumers(group);
        out.array(consumers.len());
        for Consumer { name, seen_at_ms, active_at_ms } in consumers {
            begin(&name, 5, out);
            number("seen-time", seen_at_ms, out);
            time("active-time", active_at_ms, out);
            write_all_pending(stream, (group, Some(&name)), count, out);
        }
    }
}

fn write_all_pending(
    stream: &Stream<'_>,
    (group, consumer): (&Group, Option<&[u8]>),
    count: usize,
    out: &mut Writer<'_>,
) {
    let all = stream.all_pending(group, consumer);
    number("pel-count", all.len(), out);
    out.bulk("pending");
    let listed = stream.pending_at(group, first(all, count));
    out.array(listed.len());
    listed.iter().for_each(|it| write_pending(it, consumer.is_none(), it.delivered_at_ms, out));
}
