//! Commands that find the elements of a list by their positions or their values.

use std::ops::{ControlFlow, Range};

use collections::collection::{Collection, Database, Kind};
use collections::tree::Order;
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::commands::arguments::positions;

const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list";

pub(super) fn llen(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(db.open_list(call.key())?.len()));
    Ok(())
}

/// Resolves the index in argument 2; `None` if it is out of range for a list of `len` elements.
fn index_in(len: usize, call: &Call<'_>) -> Outcome<Option<usize>> {
    call.integer(2).map(|index| positions(index, index, len).next())
}

pub(super) fn lindex(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let list = db.open_list(call.key())?;
    let index = if list.exists() { index_in(list.len(), call)? } else { None };
    match index {
        Some(index) => list.each(index..index + 1, |value| out.bulk(value)),
        None => out.null(),
    }
    Ok(())
}

pub(super) fn lset(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut list = db.open(call.key(), Kind::List)?;
    if !list.exists() {
        return Err("ERR no such key".into());
    }
    let index = index_in(list.len(), call)?.ok_or(Failure::from("ERR index out of range"))?;
    list.main.set_at(index, call.arg(3));
    out.simple("OK");
    db.save(list)
}

pub(super) fn lrange(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (start, stop) = (call.integer(2)?, call.integer(3)?);
    let list = db.open_list(call.key())?;
    let range = positions(start, stop, list.len());
    out.array(range.len());
    list.each(range, |value| out.bulk(value));
    Ok(())
}

pub(super) fn ltrim(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (start, stop) = (call.integer(2)?, call.integer(3)?);
    let list = db.open_list(call.key())?;
    let kept = positions(start, stop, list.len());
    out.simple("OK");
    if kept.len() == list.len() {
        return Ok(());
    }
    if kept.is_empty() {
        return db.save(db.create(call.key(), Kind::List));
    }
    let mut list = list.into_tree();
    list.main.remove_range(kept.end..usize::MAX);
    list.main.remove_range(0..kept.start);
    db.save(list)
}

/// A search for a value.
struct Search<'v> {
    value: &'v [u8],
    order: Order,
    /// The range of matches to report, counted from the first match found.
    matches: Range<usize>,
    /// Maximum number of elements to compare.
    seen_count_max: usize,
}

impl<'v> Search<'v> {
    /// Returns a search that begins at the end of the list if `sign` is negative.
    fn new(value: &'v [u8], sign: i64, matches: Range<usize>) -> Self {
        let order = if sign < 0 { Order::Descending } else { Order::Ascending };
        Self { value, order, matches, seen_count_max: usize::MAX }
    }

    /// Calls `visit` with the position of each wanted match.
    fn run(&self, list: &Collection<'_>, mut visit: impl FnMut(usize)) {
        let mut range = match self.order {
            Order::Ascending => 0..self.seen_count_max,
            Order::Descending => list.len().saturating_sub(self.seen_count_max)..list.len(),
        };
        let mut match_count = 0;
        list.main.scan(range.clone(), self.order, |_, element| {
            let index =
                if self.order == Order::Ascending { range.next() } else { range.next_back() };
            if let Some(index) = index
                && element == self.value
            {
                if match_count >= self.matches.start {
                    visit(index);
                }
                match_count += 1;
            }
            if match_count < self.matches.end {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
    }
}

/// Converts a count to a limit. Zero means unlimited.
fn limit(count: impl TryInto<usize>) -> usize {
    count.try_into().ok().filter(|count| *count > 0).unwrap_or(usize::MAX)
}

pub(super) fn linsert(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let offset = ["before", "after"].iter().position(|it| call.is(2, it)).ok_or(Failure::SYNTAX)?;
    let mut list = db.open(call.key(), Kind::List)?;
    let mut pivot = None;
    Search::new(call.arg(3), 1, 0..1).run(&list, |index| pivot = Some(index));
    pivot.inspect(|pivot| list.main.insert_at(pivot + offset, call.arg(4)));
    out.integer(if pivot.is_none() && list.exists() { -1 } else { count(list.len()) });
    db.save(list)
}

pub(super) fn lrem(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let wanted = call.integer(2)?;
    let mut list = db.open(call.key(), Kind::List)?;
    let mut runs = Vec::<Range<usize>>::new();
    let search = Search::new(call.arg(3), wanted, 0..limit(wanted.unsigned_abs()));
    search.run(&list, |index| match runs.last_mut() {
        Some(run) if run.end == index => run.end += 1,
        Some(run) if run.start == index + 1 => run.start = index,
        _ => {
            list.collect(size_of::<Range<usize>>());
            runs.push(index..index + 1);
        }
    });
    out.integer(count(runs.iter().map(Range::len).sum()));
    // Remove the last range first, so that the other ranges keep their positions.
    runs.sort_unstable_by_key(|run| run.start);
    runs.into_iter().rev().for_each(|run| list.main.remove_range(run));
    db.save(list)
}

pub(super) fn lpos(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (mut rank, mut wanted, mut seen_count_max) = (1, None, 0);
    for index in (3..call.args.len()).step_by(2) {
        let is = |option| call.is(index, option) && index + 1 < call.args.len();
        if is("rank") {
            let given = Some(call.symmetric_integer(index + 1)?).filter(|rank| *rank != 0);
            rank = given.ok_or(Failure::from(ZERO_RANK))?;
        } else if is("count") {
            wanted = Some(call.at_least(index + 1, 0, "ERR COUNT can't be negative")?);
        } else if is("maxlen") {
            seen_count_max = call.at_least(index + 1, 0, "ERR MAXLEN can't be negative")?;
        } else {
            return Err(Failure::SYNTAX);
        }
    }
    let (list, skipped) = (db.open(call.key(), Kind::List)?, limit(rank.unsigned_abs()) - 1);
    let matches = skipped..wanted.map_or(1, limit).saturating_add(skipped);
    let mut search = Search::new(call.arg(2), rank, matches);
    search.seen_count_max = limit(seen_count_max);
    let mut found = Vec::new();
    search.run(&list, |index| {
        list.collect(size_of::<usize>());
        found.push(index);
    });
    match wanted {
        Some(_) => out.array(found.len()),
        None if found.is_empty() => out.null(),
        None => {}
    }
    found.iter().for_each(|index| out.integer(count(*index)));
    Ok(())
}
