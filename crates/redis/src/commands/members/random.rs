//! `HRANDFIELD`, `SRANDMEMBER`, `ZRANDMEMBER` and `SPOP`. They pick random positions, so all
//! members are equally likely.

use std::collections::BTreeMap;

use collections::collection::{Collection, Database, Kind};
use collections::members::ALL;
use collections::tree::Order;
use resp::Writer;

use super::Layout;
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::commands::arguments::NOT_POSITIVE;
use crate::run_state::keyspace::too_long;
use crate::script::random_index;

/// Maximum number of members for a negative count. A negative count allows repeats, so the
/// collection's size does not limit the reply.
pub(super) const REPEATED_COUNT_MAX: usize = 100_000;

/// Returns `count` distinct random members with their values, or all members if the collection has
/// no more than `count`.
fn draw(collection: &Collection<'_>, count: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    if count >= collection.len() {
        return collection.members(ALL);
    }
    shuffled(collection)
        .take(count)
        .flat_map(|index| collection.members(index..index + 1))
        .collect()
}

/// Returns the positions of all live members in random order.
fn shuffled(collection: &Collection<'_>) -> impl Iterator<Item = usize> {
    let len = collection.main.len();
    // A lazy Fisher-Yates shuffle, which stores only the positions that have moved.
    let mut moved = BTreeMap::new();
    let positions = (0..len).map(move |step| {
        let (chosen, first) =
            (step + random_index(len - step), moved.remove(&step).unwrap_or(step));
        if chosen == step { first } else { moved.insert(chosen, first).unwrap_or(chosen) }
    });
    positions.filter(|index| !collection.has_expired_at(*index))
}

/// Writes `count` members that are drawn with replacement.
fn write_repeated(
    db: &Database<'_>,
    collection: &Collection<'_>,
    (count, layout): (usize, Layout),
    out: &mut Writer<'_>,
) -> Outcome<()> {
    if count > REPEATED_COUNT_MAX {
        return Err(format!("ERR a negative count is at least -{REPEATED_COUNT_MAX}").into());
    }
    let (len, mut reply_len, mut items) = (collection.len(), 0, BTreeMap::new());
    let positions: Vec<_> = (0..count).map(|_| random_index(len)).collect();
    let mut live = shuffled(collection);
    let kind = collection.kind;
    for &index in &positions {
        let item = items.entry(index).or_insert_with(|| {
            // Expired fields leave gaps in the positions. If there are any, map each distinct drawn
            // number to a distinct live field.
            let index =
                if collection.expired_count() > 0 { live.next().unwrap_or(0) } else { index };
            let mut item = Vec::new();
            let mut writer = Writer::new(&mut item, out.protocol());
            collection.each_member(index..index + 1, Order::Ascending, |member, value| {
                layout.write(kind, (member, value), &mut writer);
            });
            item
        });
        reply_len += item.len();
        if reply_len > REPLY_LEN_MAX {
            return Err(too_long());
        }
    }
    // Reading a member has already counted its memory once, so count only the repeats.
    db.collect(reply_len - items.values().map(Vec::len).sum::<usize>())?;
    layout.begin(count, out);
    positions.iter().filter_map(|index| items.get(index)).for_each(|item| out.raw(item));
    Ok(())
}

/// Parses the count and the layout; `None` if the call gives no count.
fn options(call: &Call<'_>, kind: Kind) -> Outcome<Option<(i64, Layout)>> {
    let word = if kind == Kind::Hash { "withvalues" } else { "withscores" };
    match call.args.len() {
        2 => Ok(None),
        3 => Ok(Some((call.symmetric_integer(2)?, Layout::Members))),
        _ if kind == Kind::Set => Err(Failure::SYNTAX),
        arg_count => match call.symmetric_integer(2)? {
            _ if arg_count > 4 || !call.is(3, word) => Err(Failure::SYNTAX),
            count if count.abs() > i64::MAX / 2 => Err("ERR value is out of range".into()),
            count => Ok(Some((count, Layout::of(call, true)))),
        },
    }
}

pub(crate) fn members(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    let options = options(call, kind)?;
    let collection = db.open(call.key(), kind)?;
    let (signed, layout) = options.unwrap_or((1, Layout::Members));
    let count = usize::try_from(signed.unsigned_abs()).unwrap_or(usize::MAX);
    if signed < 0 && collection.exists() {
        return write_repeated(db, &collection, (count, layout), out);
    }
    let mut drawn = draw(&collection, count);
    // Redis returns a whole sorted set in descending order.
    if kind == Kind::SortedSet {
        drawn.reverse();
    }
    match options {
        Some(_) => layout.begin(drawn.len(), out),
        None if drawn.is_empty() => out.null(),
        None => {}
    }
    drawn.iter().for_each(|(member, value)| layout.write(kind, (member, value), out));
    Ok(())
}

pub(crate) fn spop(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let count = match call.args.len() {
        2 => None,
        3 => Some(call.at_least(2, 0, NOT_POSITIVE)?),
        _ => return Err(Failure::SYNTAX),
    };
    let mut set = db.open(call.key(), Kind::Set)?;
    let drawn = draw(&set, count.unwrap_or(1));
    match count {
        Some(_) => out.set(drawn.len()),
        None if drawn.is_empty() => out.null(),
        None => {}
    }
    drawn.iter().for_each(|(member, _)| out.bulk(member));
    if set.exists() && drawn.len() == set.len() {
        return db.save(db.create(call.key(), Kind::Set));
    }
    for (member, _) in &drawn {
        set.remove_member(member);
    }
    db.save(set)
}
