//! `SORT` and `SORT_RO`. They sort in memory, and `ALPHA` compares bytes.

use std::cell::Cell;
use std::cmp::Ordering;

use collections::collection::{Collection, Database, Kind};
use collections::members::ALL;
use collections::tree::Order;
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, MovableKeys, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, KeyUse, command};
use crate::commands::members::score_text;
use crate::events::letters::{GENERIC, LIST};
use crate::events::log::KeyEvents;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("sort", -2, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(sort), Group::Generic.since("1.0.0"), "Sorts the elements of a list, a set or a sorted set, and may store them").with(Flag::AnyKeys).more_keys(target).key_use(|_, index| if index == 0 { KeyUse::Read } else { KeyUse::Write }).events(store_events),
    command("sort_ro", -2, &[ReadOnly, MovableKeys], (1, 1, 1), Collections(sort), Group::Generic.since("7.0.0"), "Sorts the elements of a list, a set or a sorted set").with(Flag::AnyKeys),
];

/// The bytes that each lookup counts towards the limit of `Lookup::len`, in addition to its key and
/// its value.
const LOOKUP_LEN: usize = 64;

#[derive(Default)]
struct Options<'a> {
    is_descending: bool,
    is_alpha: bool,
    is_unsorted: bool,
    skipped_count: usize,
    count_max: Option<usize>,
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    /// The position of the key after `STORE`.
    target: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(call: &'a Call<'_>) -> Outcome<Self> {
        let (mut options, mut index) = (Self::default(), 2);
        while index < call.args.len() {
            let next = call.arg(index + 1);
            index += if call.is(index, "asc") || call.is(index, "desc") {
                options.is_descending = call.is(index, "desc");
                1
            } else if call.is(index, "alpha") {
                options.is_alpha = true;
                1
            } else if call.is(index, "limit") && index + 2 < call.args.len() {
                options.skipped_count = call.integer(index + 1)?.try_into().unwrap_or(0);
                options.count_max = call.integer(index + 2)?.try_into().ok();
                3
            } else if call.is_option(index, "store") && call.command.is(Flag::Write) {
                options.target = Some(index + 1);
                2
            } else if call.is_option(index, "by") {
                options.by = Some(next);
                options.is_unsorted |= !next.contains(&b'*');
                2
            } else if call.is_option(index, "get") {
                options.gets.push(next);
                2
            } else {
                return Err(Failure::SYNTAX);
            };
        }
        Ok(options)
    }
}

fn target(call: &Call<'_>) -> std::ops::Range<usize> {
    Options::parse(call).ok().and_then(|it| it.target).map_or(0..0, |index| index..index + 1)
}

/// Looks up the values that `BY` and `GET` patterns refer to.
struct Lookup<'l, 'k> {
    call: &'l Call<'l>,
    db: &'l Database<'k>,
    source: &'l Collection<'l>,
    /// The bytes looked up so far. Lookups need their own limit, because there is one for each
    /// element and pattern, which can far exceed the number of arguments or records.
    len: Cell<usize>,
}

impl Lookup<'_, '_> {
    /// Returns the element for `#`, a string for `key*`, and a hash's field for `key*->field`.
    fn get(&self, pattern: &[u8], element: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let found = match pattern.iter().position(|byte| *byte == b'*') {
            Some(star) => self.read(pattern.split_at(star), element)?,
            None => (pattern == b"#").then(|| element.to_vec()),
        };
        self.source.hold_item(found.as_ref().map_or(0, Vec::len));
        self.db.check()?;
        let len = LOOKUP_LEN + pattern.len() + element.len() + found.as_ref().map_or(0, Vec::len);
        self.len.set(self.len.get() + len);
        let error = || format!("ERR a command reads at most {REPLY_LEN_MAX} bytes").into();
        if self.len.get() > REPLY_LEN_MAX { Err(error()) } else { Ok(found) }
    }

    fn read(&self, (before, rest): (&[u8], &[u8]), element: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let rest = rest.split_at(1).1;
        let arrow = rest.windows(3).position(|bytes| bytes.starts_with(b"->"));
        let (after, field) = rest.split_at(arrow.unwrap_or(rest.len()));
        let key = [before, element, after].concat();
        match field.get(2..) {
            // Treat an invalid key as missing. A reserved key would name a page, or a key of
            // another database.
            _ if self.call.cx.check_key_len(&key).is_err() => Ok(None),
            None => self.db.string(&key),
            Some(field) => match self.db.open(&key, Kind::Hash) {
                Err(failure) if failure == Failure::WRONG_TYPE => Ok(None),
                hash => Ok(hash?.value_of(field)),
            },
        }
    }
}

/// Parses a weight as C's `strtod` does: skips leading spaces, and stops at a zero byte.
fn parse_weight(text: &[u8]) -> Outcome<f64> {
    match text.split(|byte| *byte == 0).next().unwrap_or_default() {
        [] => Ok(0.0),
        text => score_text::parse(text.trim_ascii_start())
            .or(Err("ERR One or more scores can't be converted into double".into())),
    }
}

/// Returns the elements in the order that the options ask for, within their `LIMIT`.
fn ordered(
    source: &Collection<'_>,
    options: &Options<'_>,
    lookup: &Lookup<'_, '_>,
) -> Outcome<Vec<Vec<u8>>> {
    let (start, count) = (options.skipped_count, options.count_max.unwrap_or(usize::MAX));
    let read = |range, order| {
        let mut all = Vec::new();
        let mut push = |element: &[u8]| {
            source.hold_item(0);
            all.push(element.to_vec());
        };
        match source.kind {
            Kind::List => source.main.each(range, order, |_, value| push(value)),
            _ => source.each_member(range, order, |member, _| push(member)),
        }
        all
    };
    // A set has no defined order, so it must be sorted if the result is stored or a script relies
    // on it.
    let needs_order = options.target.is_some() || lookup.call.cx.is_in_script;
    let is_by_name = options.is_unsorted && source.kind == Kind::Set && needs_order;
    if options.is_unsorted && !is_by_name {
        let end = source.len().saturating_sub(start);
        return Ok(match options.is_descending && source.kind != Kind::Set {
            true => read(end.saturating_sub(count)..end, Order::Descending),
            false => read(start..start.saturating_add(count), Order::Ascending),
        });
    }
    let (is_alpha, by) = (options.is_alpha || is_by_name, options.by.filter(|_| !is_by_name));
    let weigh = |element: Vec<u8>| {
        let weight = by.map(|by| lookup.get(by, &element)).transpose()?;
        Ok(match weight {
            _ if is_alpha => (0.0, weight.flatten(), element),
            Some(weight) => (parse_weight(&weight.unwrap_or_default())?, None, element),
            None => (parse_weight(&element)?, None, element),
        })
    };
    let mut all =
        read(ALL, Order::Ascending).into_iter().map(weigh).collect::<Outcome<Vec<_>>>()?;
    all.sort_by(|a, b| {
        let order = match is_alpha && by.is_some() {
            true => a.1.cmp(&b.1),
            false => a.partial_cmp(b).unwrap_or(Ordering::Equal),
        };
        if options.is_descending { order.reverse() } else { order }
    });
    Ok(all.into_iter().skip(start).take(count).map(|(_, _, element)| element).collect())
}

fn sort(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let options = Options::parse(call)?;
    let source = db.open_any(call.key(), &[Kind::List, Kind::Set, Kind::SortedSet])?;
    let lookup = Lookup { call, db, source: &source, len: Cell::new(0) };
    let elements = ordered(&source, &options, &lookup)?;
    let patterns = if options.gets.is_empty() { vec![&b"#"[..]] } else { options.gets };
    let mut target = options.target.map(|index| db.create(call.arg(index), Kind::List));
    match target {
        Some(_) => out.integer(count(elements.len() * patterns.len())),
        None => out.array(elements.len() * patterns.len()),
    }
    for element in &elements {
        for pattern in &patterns {
            match (&mut target, lookup.get(pattern, element)?) {
                (Some(list), value) => list.main.insert_at(list.len(), &value.unwrap_or_default()),
                (None, Some(value)) => out.bulk(value),
                (None, None) => out.null(),
            }
        }
    }
    target.map_or(Ok(()), |list| db.save(list))
}

fn store_events(events: &mut KeyEvents<'_>) {
    if events.key.is_gone { events.add(GENERIC, "del") } else { events.add(LIST, "sortstore") }
}
