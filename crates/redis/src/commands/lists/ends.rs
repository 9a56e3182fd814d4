//! List commands that push and pop. The handler of a blocking command makes one try, and never
//! waits.

use collections::collection::Database;
use collections::list::End;
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::command::Wait;
use crate::commands::arguments::{MultiPop, NOT_POSITIVE};
use crate::events::log::KeyEvents;

const END_NAMES: [&str; 2] = ["left", "right"];

pub(super) fn push(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    (end, may_create): (End, bool),
) -> Outcome<()> {
    let mut list = db.open_list(call.key())?;
    if may_create || list.exists() {
        list.push(end, call.args_from(2));
    }
    out.integer(count(list.len()));
    db.save_list(list)
}

pub(super) fn pop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    end: End,
) -> Outcome<()> {
    let count = match call.args.len() {
        2 => None,
        3 => Some(call.at_least(2, 0, NOT_POSITIVE)?),
        _ => return Err(call.wrong_arity()),
    };
    let mut list = db.open_list(call.key())?;
    match (count, list.exists()) {
        (None, false) => out.null(),
        (Some(_), false) => out.null_array(),
        (None, true) => {}
        (Some(count), true) => out.array(count.min(list.len())),
    }
    list.pop(end, count.unwrap_or(1), |value| out.bulk(value));
    db.save_list(list)
}

pub(super) fn bpop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    end: End,
) -> Outcome<()> {
    last_wait(call)?;
    pop_first(db, call.named_keys(), (end, None), out)
}

/// `LMPOP` and `BLMPOP`, whose number of keys is argument `index`.
pub(super) fn lmpop(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    index: usize,
) -> Outcome<()> {
    let MultiPop { keys, is_front, count } = MultiPop::parse(call, index, END_NAMES)?;
    call.wait()?;
    let end = if is_front { End::Left } else { End::Right };
    pop_first(db, keys.map(|index| call.arg(index)), (end, Some(count)), out)
}

/// Pops from the first list that exists: one element, or an array of up to `count`.
fn pop_first<'k>(
    db: &Database<'_>,
    keys: impl Iterator<Item = &'k [u8]>,
    (end, count): (End, Option<usize>),
    out: &mut Writer<'_>,
) -> Outcome<()> {
    for key in keys {
        if let Some(mut list) = db.open_present_list(key)? {
            out.array(2);
            out.bulk(key);
            count.inspect(|count| out.array(list.len().min(*count)));
            list.pop(end, count.unwrap_or(1), |value| out.bulk(value));
            return db.save_list(list);
        }
    }
    out.null_array();
    Ok(())
}

pub(super) fn lmove(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    move_one(call, db, out, (parse_end(call, 3)?, parse_end(call, 4)?))
}

pub(super) fn rpoplpush(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    move_one(call, db, out, (End::Right, End::Left))
}

fn move_one(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    (from, to): (End, End),
) -> Outcome<()> {
    call.wait()?;
    let mut source = db.open_list(call.arg(1))?;
    if !source.exists() {
        out.null();
        return Ok(());
    }
    let other = (call.arg(1) != call.arg(2)).then(|| db.open_list(call.arg(2)));
    let mut other = other.transpose()?;
    let mut moved = Vec::new();
    source.pop(from, 1, |value| moved = value.to_vec());
    other.as_mut().unwrap_or(&mut source).push(to, &[&moved]);
    out.bulk(moved);
    other.into_iter().chain([source]).try_for_each(|list| db.save_list(list))
}

/// Parses the timeout of a blocking command whose last argument is the timeout.
pub(super) fn last_wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    call.wait_in_seconds(call.args.len() - 1)
}

pub(super) fn blmove_wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    parse_end(call, 3).and(parse_end(call, 4)).and(last_wait(call))
}

pub(super) fn blmpop_wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    MultiPop::parse(call, 2, END_NAMES).and(call.wait_in_seconds(1))
}

pub(super) fn lmpop_events(events: &mut KeyEvents<'_>, index: usize) {
    let is_left = MultiPop::parse(events.call, index, END_NAMES).is_ok_and(|pop| pop.is_front);
    events.edited(if is_left { "lpop" } else { "rpop" });
}

pub(super) fn lmove_events(events: &mut KeyEvents<'_>) {
    if let (Ok(from), Ok(to)) = (parse_end(events.call, 3), parse_end(events.call, 4)) {
        move_events(events, from, to);
    }
}

pub(super) fn rpoplpush_events(events: &mut KeyEvents<'_>) {
    move_events(events, End::Right, End::Left);
}

/// Emits the keyspace events of a move. If source and target are the same list, that list gets both
/// events, and the push comes first, as in Redis.
fn move_events(events: &mut KeyEvents<'_>, from: End, to: End) {
    if events.is_arg(2) {
        events.own(if to == End::Left { "lpush" } else { "rpush" });
    }
    if events.is_arg(1) {
        events.edited(if from == End::Left { "lpop" } else { "rpop" });
    }
}

/// Returns the end that an argument names.
fn parse_end(call: &Call<'_>, index: usize) -> Outcome<End> {
    let mut ends = END_NAMES.into_iter().zip([End::Left, End::Right]);
    ends.find(|(name, _)| call.is(index, name)).map(|it| it.1).ok_or(Failure::SYNTAX)
}
