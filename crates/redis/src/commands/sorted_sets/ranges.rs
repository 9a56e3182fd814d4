//! Commands for ranges of a sorted set. Each turns its bounds into ranks, and reads only the members
//! that it returns or removes.

use std::ops::Range;

use collections::collection::{Collection, Database, Kind};
use collections::scores;
use collections::tree::Order;
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::commands::arguments::positions;
use crate::commands::members::{Layout, algebra, score_text};
use crate::commands::numbers::parse_float;

const LIMIT_BY_RANK: &str =
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
const SCORES_BY_NAME: &str = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";

/// The kind of a range's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Name,
}

/// A boundary between two adjacent members.
enum Cut {
    Start,
    BeforeScore(f64),
    BeforeName(Vec<u8>),
    End,
}

/// The bounds of a range.
enum Bounds {
    /// The first and the last rank. Negative ranks count from the end.
    Ranks(i64, i64),
    Cuts(Cut, Cut),
}

impl Cut {
    /// Parses a score bound. A leading `(` makes the bound exclusive.
    fn of_score(text: &[u8], is_max: bool) -> Outcome<Self> {
        let (number, is_excluded) = text.strip_prefix(b"(").map_or((text, false), |it| (it, true));
        // Redis parses a bound more leniently than a score: it accepts an empty text, leading
        // spaces, and any exponent.
        let number = if number.is_empty() { b"0" } else { number.trim_ascii_start() };
        let any = || str::from_utf8(number).ok()?.parse().ok().filter(|it: &f64| !it.is_nan());
        match parse_float(number).ok().or_else(any) {
            None => Err("ERR min or max is not a float".into()),
            Some(score) if is_max == is_excluded => Ok(Self::BeforeScore(score)),
            Some(f64::INFINITY) => Ok(Self::End),
            Some(score) => Ok(Self::BeforeScore(score.next_up())),
        }
    }

    /// Parses `-`, `+`, or a name after `[` (inclusive) or `(` (exclusive).
    fn of_name(text: &[u8], is_max: bool) -> Outcome<Self> {
        match (text, is_max) {
            (b"-", _) => Ok(Self::Start),
            (b"+", _) => Ok(Self::End),
            ([b'[', name @ ..], false) | ([b'(', name @ ..], true) => {
                Ok(Self::BeforeName(name.to_vec()))
            }
            ([b'[' | b'(', name @ ..], _) => Ok(Self::BeforeName([name, &[0]].concat())),
            _ => Err("ERR min or max not valid string range item".into()),
        }
    }

    /// Returns the number of members before this boundary.
    fn rank_in(&self, set: &Collection<'_>) -> usize {
        match self {
            Self::Start => 0,
            Self::BeforeScore(score) => set.rank_of(&[], *score),
            Self::BeforeName(name) => rank_of_name(set, name),
            Self::End => set.len(),
        }
    }
}

/// Returns the number of members whose names sort before `name`. Redis defines the result only if
/// all scores are equal. In practice Redis also works if names rise with the scores, so a set with
/// differing scores is searched by bisection.
fn rank_of_name(set: &Collection<'_>, name: &[u8]) -> usize {
    let (mut low, mut high) = (0, set.len());
    let [first, last] = [0, high.saturating_sub(1)].map(|it| set.scored_at(it).map(|it| it.1));
    if first == last {
        return set.rank_of(name, first.unwrap_or_default());
    }
    while low < high {
        let middle = low.midpoint(high);
        match set.scored_at(middle) {
            Some((member, _)) if *member < *name => low = middle + 1,
            _ => high = middle,
        }
    }
    low
}

impl Bounds {
    /// Parses the bounds at `index` and `index + 1`. Bounds by score or name are given in the
    /// direction of `order`.
    fn parse(call: &Call<'_>, index: usize, by: By, order: Order) -> Outcome<Self> {
        let cut = match by {
            By::Rank => return Ok(Self::Ranks(call.integer(index)?, call.integer(index + 1)?)),
            By::Score => Cut::of_score,
            By::Name => Cut::of_name,
        };
        let (min, max) = if order == Order::Ascending { (0, 1) } else { (1, 0) };
        Ok(Self::Cuts(cut(call.arg(index + min), false)?, cut(call.arg(index + max), true)?))
    }

    /// Returns the ranks of the members within the bounds. Bounds by rank count in the direction of
    /// `order`.
    fn ranks_in(&self, set: &Collection<'_>, order: Order) -> Range<usize> {
        match self {
            Self::Ranks(start, stop) => {
                directed_subrange(order, 0..set.len(), positions(*start, *stop, set.len()))
            }
            Self::Cuts(min, max) => {
                let start = min.rank_in(set);
                start..max.rank_in(set).max(start)
            }
        }
    }
}

/// Returns the subrange `part` of the ranks `all`, where `part` counts in the direction of `order`.
pub(super) fn directed_subrange(
    order: Order,
    all: Range<usize>,
    part: Range<usize>,
) -> Range<usize> {
    let (start, end) = (part.start.min(all.len()), part.end.min(all.len()));
    match order {
        Order::Ascending => all.start + start..all.start + end,
        Order::Descending => all.end - end..all.end - start,
    }
}

/// Writes the members in a range of ranks.
pub(super) fn write_ranks(
    set: &Collection<'_>,
    (ranks, order): (Range<usize>, Order),
    layout: Layout,
    out: &mut Writer<'_>,
) {
    set.each_member(ranks, order, |member, score| layout.write(set.kind, (member, score), out));
}

/// Removes the members in a range of ranks from a key's sorted set. Removing all members reads no
/// page.
pub(super) fn remove_and_save(
    db: &Database<'_>,
    (key, mut set): (&[u8], Collection<'_>),
    ranks: Range<usize>,
) -> Outcome<()> {
    if set.exists() && ranks.len() == set.len() {
        return db.save(db.create(key, Kind::SortedSet));
    }
    set.remove_ranks(ranks);
    db.save(set)
}

/// The members that `ZRANGE` or a related command selects.
struct Selection<'d> {
    set: Collection<'d>,
    ranks: Range<usize>,
    order: Order,
    has_scores: bool,
}

/// Parses the arguments, starting at the source key, which is argument 2 if `is_stored` is set.
/// Options choose the kind of bounds and the order, unless the command fixes them in `form`.
fn select<'d>(
    call: &Call<'_>,
    db: &'d Database<'_>,
    form: Option<(By, Order)>,
    is_stored: bool,
) -> Outcome<Selection<'d>> {
    let ((mut by, mut order), key_index) = (form.unzip(), 1 + usize::from(is_stored));
    let (mut has_scores, mut offset, mut limit, mut index) = (false, 0, -1, key_index + 3);
    while index < call.args.len() {
        match &*call.arg(index).to_ascii_lowercase() {
            b"withscores" if !is_stored => has_scores = true,
            b"limit" if index + 2 < call.args.len() => {
                (offset, limit) = (call.integer(index + 1)?, call.integer(index + 2)?);
                index += 2;
            }
            b"rev" if order.is_none() => order = Some(Order::Descending),
            b"byscore" if by.is_none() => by = Some(By::Score),
            b"bylex" if by.is_none() => by = Some(By::Name),
            _ => return Err(Failure::SYNTAX),
        }
        index += 1;
    }
    let (by, order) = (by.unwrap_or(By::Rank), order.unwrap_or(Order::Ascending));
    match by {
        By::Rank if limit != -1 => return Err(LIMIT_BY_RANK.into()),
        By::Name if has_scores => return Err(SCORES_BY_NAME.into()),
        By::Rank => offset = 0,
        _ => {}
    }
    let bounds = Bounds::parse(call, key_index + 1, by, order)?;
    let set = db.open(call.arg(key_index), Kind::SortedSet)?;
    // A negative offset skips all members, and a negative limit means unlimited.
    let [offset, limit] = [offset, limit].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    let ranks = directed_subrange(
        order,
        bounds.ranks_in(&set, order),
        offset..offset.saturating_add(limit),
    );
    Ok(Selection { set, ranks, order, has_scores })
}

/// `ZRANGE` and the older commands for each of its forms.
pub(super) fn zrange(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    form: Option<(By, Order)>,
) -> Outcome<()> {
    let Selection { set, ranks, order, has_scores } = select(call, db, form, false)?;
    let layout = Layout::of(call, has_scores);
    layout.begin(ranks.len(), out);
    write_ranks(&set, (ranks, order), layout, out);
    Ok(())
}

pub(super) fn zrangestore(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (Selection { set, ranks, .. }, mut members) = (select(call, db, None, true)?, Vec::new());
    set.each_member(ranks, Order::Ascending, |member, score| {
        set.hold_item(0);
        members.push((member.to_vec(), scores::decode(score)));
    });
    algebra::store(db, db.create(call.key(), Kind::SortedSet), &members, out)
}

/// Opens the sorted set in argument 1, and finds the ranks between the bounds in arguments 2 and 3.
/// Replies with the number of ranks.
fn counted<'d>(
    call: &Call<'_>,
    db: &'d Database<'_>,
    out: &mut Writer<'_>,
    by: By,
) -> Outcome<(Collection<'d>, Range<usize>)> {
    let bounds = Bounds::parse(call, 2, by, Order::Ascending)?;
    let set = db.open(call.key(), Kind::SortedSet)?;
    let ranks = bounds.ranks_in(&set, Order::Ascending);
    out.integer(count(ranks.len()));
    Ok((set, ranks))
}

/// `ZCOUNT` and `ZLEXCOUNT`.
pub(super) fn zcount(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    by: By,
) -> Outcome<()> {
    counted(call, db, out, by).map(drop)
}

/// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE` and `ZREMRANGEBYLEX`.
pub(super) fn remove(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    by: By,
) -> Outcome<()> {
    let (set, ranks) = counted(call, db, out, by)?;
    remove_and_save(db, (call.key(), set), ranks)
}

/// `ZRANK` and `ZREVRANK`.
pub(super) fn zrank(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    order: Order,
) -> Outcome<()> {
    let has_score = match call.args.len() {
        3 => false,
        4 if call.is(3, "withscore") => true,
        4 => return Err(Failure::SYNTAX),
        _ => return Err(call.wrong_arity()),
    };
    let set = db.open(call.key(), Kind::SortedSet)?;
    let member = call.arg(2);
    let position = |score| {
        let rank = set.rank_of(member, score);
        count(directed_subrange(order, 0..set.len(), rank..rank + 1).start)
    };
    match set.score_of(member) {
        Some(score) if has_score => {
            out.array(2);
            out.integer(position(score));
            score_text::write(score, out);
        }
        Some(score) => out.integer(position(score)),
        None if has_score => out.null_array(),
        None => out.null(),
    }
    Ok(())
}
