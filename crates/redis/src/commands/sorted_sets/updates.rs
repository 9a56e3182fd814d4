//! Sorted-set commands that add and pop. The handler of a blocking command makes one try, and never
//! waits.

use collections::collection::{Collection, Database, Kind};
use collections::tree::Order;
use resp::Writer;
use smallvec::SmallVec;

use super::ranges::{directed_subrange, remove_and_save, write_ranks};
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::command::{KeyUse, Wait};
use crate::commands::arguments::{MultiPop, NOT_POSITIVE};
use crate::commands::members::{Layout, score_text};
use crate::events::log::KeyEvents;

const END_NAMES: [&str; 2] = ["min", "max"];

const OPTION_NAMES: [&str; 6] = ["nx", "xx", "gt", "lt", "ch", "incr"];

/// The options of `ZADD`.
struct Options {
    only_adds: bool,
    only_updates: bool,
    only_raises: bool,
    only_lowers: bool,
    counts_updates: bool,
    is_increment: bool,
    /// The position of the first score.
    end: usize,
}

impl Options {
    fn of(call: &Call<'_>) -> Self {
        let is_option = |index: &usize| OPTION_NAMES.iter().any(|name| call.is(*index, name));
        let end = 2 + (2..call.args.len()).take_while(is_option).count();
        let [only_adds, only_updates, only_raises, only_lowers, counts_updates, is_increment] =
            OPTION_NAMES.map(|name| (2..end).any(|index| call.is(index, name)));
        Self {
            only_adds,
            only_updates,
            only_raises,
            only_lowers,
            counts_updates,
            is_increment,
            end,
        }
    }

    /// Checks that the options are compatible, and that a valid number of arguments follows them.
    fn check(&self, rest_count: usize) -> Outcome<()> {
        let conditions = [self.only_adds, self.only_raises, self.only_lowers];
        if rest_count == 0 || rest_count % 2 == 1 {
            Err(Failure::SYNTAX)
        } else if self.only_adds && self.only_updates {
            Err("ERR XX and NX options at the same time are not compatible".into())
        } else if conditions.into_iter().filter(|is_given| *is_given).count() > 1 {
            Err("ERR GT, LT, and/or NX options at the same time are not compatible".into())
        } else if self.is_increment && rest_count > 2 {
            Err("ERR INCR option supports a single increment-element pair".into())
        } else {
            Ok(())
        }
    }

    /// Returns a member's new score; `None` if an option prevents the update.
    fn new_score(&self, old: Option<f64>, given: f64) -> Outcome<Option<f64>> {
        let Some(old) = old else { return Ok((!self.only_updates).then_some(given)) };
        match if self.is_increment { old + given } else { given } {
            _ if self.only_adds => Ok(None),
            new if new.is_nan() => Err("ERR resulting score is not a number (NaN)".into()),
            new if self.only_raises && new <= old || self.only_lowers && new >= old => Ok(None),
            new => Ok(Some(new)),
        }
    }
}

/// `ZADD`, or `ZINCRBY` if `is_increment` is set.
pub(super) fn zadd(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    is_increment: bool,
) -> Outcome<()> {
    let mut options = Options::of(call);
    options.is_increment |= is_increment;
    let rest = call.args_from(options.end);
    options.check(rest.len())?;
    let pairs =
        rest.as_chunks().0.iter().map(|[score, member]| Ok((member, score_text::parse(score)?)));
    let pairs: SmallVec<_, 4> = pairs.collect::<Outcome<_>>()?;
    let (mut set, mut counted, mut last) = (db.open(call.key(), Kind::SortedSet)?, 0, None);
    for (member, given) in pairs {
        let mut decided = Ok(None);
        set.update_score(member, |old| {
            decided = options.new_score(old, given);
            let new = decided.as_ref().ok()?.filter(|new| Some(*new) != old)?;
            counted += usize::from(old.is_none() || options.counts_updates);
            Some(new)
        });
        last = decided?;
    }
    match last {
        _ if !options.is_increment => out.integer(count(counted)),
        Some(score) => score_text::write(score, out),
        None => out.null(),
    }
    db.save(set)
}

/// Returns the permissions that `ZADD` needs. With the option `INCR` it replies with a score, so it
/// also needs read permission.
pub(super) fn zadd_use(call: &Call<'_>, _: usize) -> KeyUse {
    if Options::of(call).is_increment { KeyUse::Both } else { KeyUse::Write }
}

/// `ZPOPMIN` and `ZPOPMAX`.
pub(super) fn pop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    order: Order,
) -> Outcome<()> {
    let (count, layout) = match call.args.len() {
        2 => (1, Layout::Flat),
        3 => (call.at_least(2, 0, NOT_POSITIVE)?, Layout::of(call, true)),
        _ => return Err(Failure::SYNTAX),
    };
    let set = db.open(call.key(), Kind::SortedSet)?;
    layout.begin(count.min(set.len()), out);
    take(db, (call.key(), set), (order, count, layout), out)
}

/// Writes and removes the first `count` members of a key's sorted set.
fn take(
    db: &Database<'_>,
    (key, set): (&[u8], Collection<'_>),
    (order, count, layout): (Order, usize, Layout),
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let ranks = directed_subrange(order, 0..set.len(), 0..count);
    write_ranks(&set, (ranks.clone(), order), layout, out);
    remove_and_save(db, (key, set), ranks)
}

/// `BZPOPMIN` and `BZPOPMAX`.
pub(super) fn bpop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    order: Order,
) -> Outcome<()> {
    call.wait()?;
    pop_first(db, call.named_keys(), (order, None), out)
}

/// `ZMPOP` and `BZMPOP`, whose number of keys is argument `index`.
pub(super) fn zmpop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    index: usize,
) -> Outcome<()> {
    let MultiPop { keys, is_front, count } = MultiPop::parse(call, index, END_NAMES)?;
    call.wait()?;
    let order = if is_front { Order::Ascending } else { Order::Descending };
    pop_first(db, keys.map(|index| call.arg(index)), (order, Some(count)), out)
}

/// Pops from the first sorted set that exists: one member, or an array of up to `count`.
fn pop_first<'k>(
    db: &Database<'_>,
    keys: impl Iterator<Item = &'k [u8]>,
    (order, count): (Order, Option<usize>),
    out: &mut Writer<'_>,
) -> Outcome<()> {
    for key in keys {
        let set = db.open(key, Kind::SortedSet)?;
        if set.exists() {
            let (item_count, layout) = count.map_or((3, Layout::Flat), |_| (2, Layout::Pairs));
            out.array(item_count);
            out.bulk(key);
            count.inspect(|count| out.array(set.len().min(*count)));
            return take(db, (key, set), (order, count.unwrap_or(1), layout), out);
        }
    }
    out.null_array();
    Ok(())
}

pub(super) fn bpop_wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    call.wait_in_seconds(call.args.len() - 1)
}

pub(super) fn bzmpop_wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    MultiPop::parse(call, 2, END_NAMES).and(call.wait_in_seconds(1))
}

pub(super) fn zadd_events(events: &mut KeyEvents<'_>) {
    events.own(if Options::of(events.call).is_increment { "zincr" } else { "zadd" });
}

pub(super) fn zmpop_events(events: &mut KeyEvents<'_>, index: usize) {
    let is_min = MultiPop::parse(events.call, index, END_NAMES).is_ok_and(|pop| pop.is_front);
    events.edited(if is_min { "zpopmin" } else { "zpopmax" });
}
