//! `HSCAN`, `SSCAN` and `ZSCAN`.
//!
//! Members are scanned by their *order*, the number that a collection sorts them by, and the cursor
//! encodes the order of the next member. Members with equal orders are returned in the same reply,
//! so a member that is present throughout the scan is returned exactly once. A small collection in
//! the compact encoding is returned whole.
//!
//! An order has 48 bits, and so up to 15 decimal digits. A cursor holds only the first 26 bits, so
//! that Lua's `tostring` keeps all of the cursor's digits (R152):
//!
//! ```text
//! | the first 26 bits of the order | a mark of 20 bits |
//! ```
//!
//! Members that share those 26 bits are returned in the same reply. The *mark* is a constant that
//! keeps a cursor from being zero, which would end the scan.

use std::ops::ControlFlow;

use collections::collection::{Collection, Database, Kind};
use collections::members::{ALL, ORDER_LEN, number_in, order_of, parts};
use collections::scores;
use collections::tree::Order;
use resp::Writer;

use crate::base::digits;
use crate::base::failure::{Failure, Outcome};
use crate::base::glob;
use crate::call::Call;
use crate::queries::keys::parse_cursor;

const COUNT_DEFAULT: usize = 10;

/// The number of low bits of an order that a cursor omits. A collection of 67 million members has
/// one member per possible cursor.
const DROPPED_BITS: u32 = 22;

/// The low bits of every cursor. Their value is arbitrary.
const MARK: u64 = 0x9_e377;
const MARK_BITS: u32 = 20;

/// Returns the cursor at which the scan returns the members with this order.
fn cursor_of(order: &[u8]) -> u64 {
    number_in(order) >> DROPPED_BITS << MARK_BITS | MARK
}

/// Returns the order at which a cursor continues; `None` if the cursor lies past the end.
fn order_at(cursor: u64) -> Option<[u8; ORDER_LEN]> {
    let number = (cursor >> MARK_BITS).checked_mul(1 << DROPPED_BITS)?;
    let order = order_of(number);
    (number_in(&order) == number).then_some(order)
}

pub(crate) fn scan(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    let cursor = parse_cursor(call.arg(2)).ok_or(Failure::from("ERR invalid cursor"))?;
    let collection = db.open(call.key(), kind)?;
    let Options { pattern, count, has_values } =
        if collection.exists() { options(call, kind)? } else { Options::default() };
    // Redis 7.4 still formats scores with 17 digits when it scans a large sorted set.
    let score_text: fn(f64) -> String = if collection.is_compact() {
        digits::shortest
    } else {
        |score| digits::format_digits(score, 17)
    };
    let mut found = Vec::new();
    let next = walk(&collection, cursor, count, |member, value| {
        if pattern.is_none_or(|pattern| glob::matches(pattern, member)) {
            collection.collect(member.len() + if has_values { value.len() } else { 0 });
            collection.hold_item(0);
            found.push(member.to_vec());
            found.extend(match kind {
                _ if !has_values => None,
                Kind::SortedSet => Some(score_text(scores::decode(value)).into_bytes()),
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

#[derive(Default)]
struct Options<'c> {
    pattern: Option<&'c [u8]>,
    count: usize,
    has_values: bool,
}

fn options<'c>(call: &'c Call<'_>, kind: Kind) -> Outcome<Options<'c>> {
    let mut options =
        Options { pattern: None, count: COUNT_DEFAULT, has_values: kind != Kind::Set };
    let mut index = 3;
    while index < call.args.len() {
        index += if call.is_option(index, "count") {
            call.integer(index + 1)?;
            options.count = call.at_least(index + 1, 1, "ERR syntax error")?;
            2
        } else if call.is_option(index, "match") {
            options.pattern = Some(call.arg(index + 1));
            2
        } else if call.is(index, "novalues") && kind == Kind::Hash {
            options.has_values = false;
            1
        } else {
            return Err(Failure::SYNTAX);
        };
    }
    Ok(options)
}

/// Calls `visit` for about `count` members, starting at `cursor`. Returns the next cursor.
fn walk(
    collection: &Collection<'_>,
    cursor: u64,
    count: usize,
    mut visit: impl FnMut(&[u8], &[u8]),
) -> u64 {
    let (mut seen_count, mut last, mut next) = (0, 0, 0);
    if collection.is_compact() {
        collection.each_member(ALL, Order::Ascending, visit);
    } else if let Some(first) = order_at(cursor) {
        let by_rank = usize::try_from(cursor).ok().filter(|_| mutant!("a cursor by rank"));
        let start = by_rank.unwrap_or_else(|| collection.map().find(&first).0);
        collection.map().scan(start..usize::MAX, Order::Ascending, |key, value| {
            let (order, member) = parts(key, ORDER_LEN);
            if seen_count >= count && cursor_of(order) != last {
                next = by_rank.map_or(cursor_of(order), |rank| (rank + seen_count) as u64);
                return ControlFlow::Break(());
            }
            (seen_count, last) = (seen_count + 1, cursor_of(order));
            if !collection.has_expired(member) {
                visit(member, value);
            }
            ControlFlow::Continue(())
        });
    }
    next
}
