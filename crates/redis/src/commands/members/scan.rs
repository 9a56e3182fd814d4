//! `HSCAN`, `SSCAN` and `ZSCAN`.
//!
//! The cursor is the order of the next member. Members with equal orders are in one reply, so a member
//! that stays is returned exactly once. A compact collection is returned whole.

use std::ops::ControlFlow;

use resp::Writer;

use crate::call::{Call, Failure, Outcome};
use crate::commands::all_keys::parse_cursor;
use crate::glob;
use crate::script::format_number;
use crate::types::collection::{Collection, Database, Kind};
use crate::types::members::{ALL, ORDER_LEN, number_in, order_of, parts};
use crate::types::scores;
use crate::types::tree::Order;

const COUNT_DEFAULT: usize = 10;

pub(crate) fn scan(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    let cursor = parse_cursor(call.arg(2)).ok_or(Failure::from("ERR invalid cursor"))?;
    let collection = db.open(call.key(), kind)?;
    let (pattern, count) = if collection.exists() { options(call)? } else { (None, 0) };
    let mut found = Vec::new();
    let next = walk(&collection, (cursor, count), |member, value| {
        if pattern.is_none_or(|pattern| glob::matches(pattern, member)) {
            collection.collect(member.len() + value.len());
            collection.hold_item(0);
            found.push(member.to_vec());
            found.extend(match kind {
                Kind::Set => None,
                Kind::SortedSet => Some(format_number(scores::decode(value)).into_bytes()),
                _ => Some(value.to_vec()),
            });
        }
    });
    out.array(2);
    out.bulk(next.to_string());
    out.array(found.len());
    found.iter().for_each(|item| out.bulk(item));
    Ok(())
}

/// Returns the pattern and the count.
fn options<'c>(call: &'c Call<'_>) -> Outcome<(Option<&'c [u8]>, usize)> {
    let (mut pattern, mut count) = (None, COUNT_DEFAULT);
    for index in (3..call.args.len()).step_by(2) {
        let is = |option| call.is(index, option) && index + 1 < call.args.len();
        if is("count") {
            call.integer(index + 1)?;
            count = call.at_least(index + 1, 1, "ERR syntax error")?;
        } else if is("match") {
            pattern = Some(call.arg(index + 1));
        } else {
            return Err(Failure::SYNTAX);
        }
    }
    Ok((pattern, count))
}

/// Gives about `count` members from a cursor on to `visit`, and returns the next cursor.
fn walk(
    collection: &Collection<'_>,
    (cursor, count): (u64, usize),
    mut visit: impl FnMut(&[u8], &[u8]),
) -> u64 {
    let (mut seen_count, mut last, mut next) = (0, 0, 0);
    if collection.is_compact() {
        collection.each_member(ALL, Order::Ascending, visit);
    } else if number_in(&order_of(cursor)) == cursor {
        let by_rank = usize::try_from(cursor).ok().filter(|_| mutant!("a cursor by rank"));
        let start = by_rank.unwrap_or_else(|| collection.map().find(&order_of(cursor)).0);
        collection.map().scan(start..usize::MAX, Order::Ascending, |key, value| {
            let (order, member) = parts(key, ORDER_LEN);
            if seen_count >= count && number_in(order) != last {
                next = by_rank.map_or(number_in(order), |rank| (rank + seen_count) as u64);
                return ControlFlow::Break(());
            }
            (seen_count, last) = (seen_count + 1, number_in(order));
            visit(member, value);
            ControlFlow::Continue(())
        });
    }
    next
}
