//! The commands that take several keys: `DEL`, `EXISTS`, `MGET`, `MSET` and their relatives.

use std::ops::Range;

use collections::Keys as _;
use record_names::is_head;
use resp::{Arg, Writer};

use super::keys;
use super::strings::{self, Options, Verb};
use crate::base::change::Change;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Fast, MovableKeys, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::command::Run::Keys;
use crate::command::{Command, Merge, command};
use crate::counts::hits;
use crate::events::letters::GENERIC;
use crate::events::log::KeyEvents;
use crate::run_state::keyspace::{Keyspace, MemoryUse, too_long};
use crate::run_state::strings::look_at_whole;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("del", -2, &[Write], (1, -1, 1), Keys(del), Group::Generic.since("1.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).per_key(&keys::DEL, Merge::Sum),
    command("exists", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(exists), Group::Generic.since("1.0.0"), "Counts the given keys that have a value").with_all(&[Flag::Blind, Flag::NoTouch]).per_key(&keys::EXISTS, Merge::Sum),
    command("mget", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(mget), Group::String.since("1.0.0"), "Returns the values of keys").per_key(&strings::GET, Merge::Array),
    command("mset", -3, &[Write, DenyOom], (1, -1, 2), Keys(mset), Group::String.since("1.0.1"), "Stores several values").only_writes().with(Flag::Blind).confirms_its_change().events(|it| it.replaced("set")),
    command("msetex", -4, &[Write, DenyOom, MovableKeys], (0, 0, 0), Keys(msetex), Group::String.since("8.4.0"), "Stores several values with one time to live").only_writes().with(Flag::KeysWithValues).more_keys(|call| counted_pairs(call).unwrap_or(0..0)).counts_its_change().events(msetex_events),
    command("msetnx", -3, &[Write, DenyOom], (1, -1, 2), Keys(msetnx), Group::String.since("1.0.1"), "Stores several values if none of the keys has one").only_writes().with(Flag::Blind).counts_its_change().events(|it| it.replaced("set")),
    command("touch", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(touch), Group::Generic.since("3.2.1"), "Counts the given keys that have a value, and uses them").with(Flag::NoValue).per_key(&keys::TOUCH, Merge::Sum),
    command("unlink", -2, &[Write, Fast], (1, -1, 1), Keys(del), Group::Generic.since("4.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).per_key(&keys::UNLINK, Merge::Sum),
];

fn mget(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let keys = call.args_from(1);
    let begin = out.written_len();
    out.array(keys.len());
    keys.iter().try_for_each(|key| {
        if out.written_len() > REPLY_LEN_MAX {
            return Err(too_long());
        }
        keyspace.reserve(MemoryUse::Command, out.written_len() - begin)?;
        look_at_whole(&call.cx, keyspace, key, |current| {
            hits::note(current.is_some());
            match current.filter(|current| !is_head(current.value)) {
                Some(current) => out.bulk(current.value),
                None => out.null(),
            }
        })
    })
}

fn mset(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    set_all(call, pairs(call)?, keyspace)?;
    out.simple("OK");
    Ok(())
}

fn msetnx(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let pairs = pairs(call)?;
    let is_free = count_values(call, keyspace, pairs.iter().filter_map(|pair| pair.first()))? == 0;
    if is_free {
        set_all(call, pairs, keyspace)?;
    }
    out.integer(i64::from(is_free));
    Ok(())
}

/// `TOUCH`. Reads each value, or only the length and expiry of a long string, because a read counts
/// as a use of the key (R94).
fn touch(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    for key in call.args_from(1) {
        keyspace.read_outline(&call.cx.name(key), &mut |_| ())?;
    }
    exists(call, keyspace, out)
}

/// Returns the positions of the keys and values of `MSETEX`.
fn counted_pairs(call: &Call<'_>) -> Outcome<Range<usize>> {
    let wrong_count = "ERR invalid numkeys value or out of range";
    call.small_integer(1).or(Err(wrong_count))?;
    let end = 2 + 2 * call.at_least(1, 1, wrong_count)?;
    if end > call.args.len() { Err(Failure::SYNTAX) } else { Ok(2..end) }
}

/// `MSETEX count key value … [NX | XX] [EX seconds | … | KEEPTTL]`.
fn msetex(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let positions = counted_pairs(call)?;
    let options = Options::parse(call, positions.end, Verb::SetMany)?;
    let mut expires_at_ms = options.expires_at_ms(call)?;
    let (pairs, _) = call.args.get(positions).unwrap_or_default().as_chunks();
    if pairs.iter().any(|[_, value]| is_head(value)) {
        return Err(Failure::RESERVED_VALUE);
    }
    if options.is_nx || options.is_xx {
        let wanted_count = if options.is_nx { 0 } else { pairs.len() };
        if count_values(call, keyspace, pairs.iter().map(|[key, _]| key))? != wanted_count {
            out.integer(0);
            return Ok(());
        }
    }
    let has_passed = expires_at_ms.is_some_and(|at_ms| at_ms <= call.cx.now_ms);
    for [key, value] in pairs {
        let name = call.cx.name(key);
        if options.is_keepttl {
            keyspace.look_at(&name, &mut |current| {
                expires_at_ms = call.cx.alive(current).and_then(|it| it.key_deadline_ms());
                Change::Same
            })?;
        }
        if !has_passed {
            keyspace.put(&name, Some((value.to_vec(), expires_at_ms)))?;
        } else if has_value(call, keyspace, key)? {
            keyspace.put(&name, None)?;
        }
    }
    out.integer(1);
    Ok(())
}

fn msetex_events(events: &mut KeyEvents<'_>) {
    events.replaced("set");
    let call = events.call;
    let options = counted_pairs(call).and_then(|it| Options::parse(call, it.end, Verb::SetMany));
    if events.key.has_expiry && options.is_ok_and(|options| !options.is_keepttl) {
        events.add(GENERIC, "expire");
    }
}

/// Returns the arguments as pairs of key and value.
fn pairs<'a>(call: &'a Call<'_>) -> Outcome<Vec<&'a [Arg<'a>]>> {
    let args = call.args_from(1);
    if !args.len().is_multiple_of(2) {
        return Err(call.wrong_arity());
    }
    if args.iter().skip(1).step_by(2).any(|value| is_head(value)) {
        return Err(Failure::RESERVED_VALUE);
    }
    Ok(args.chunks(2).collect())
}

fn set_all(call: &Call<'_>, pairs: Vec<&[Arg<'_>]>, keyspace: &mut Keyspace<'_>) -> Outcome<()> {
    for pair in pairs {
        let [key, value] = pair else { return Err(Failure::SYNTAX) };
        keyspace.put(&call.cx.name(key), Some((value.to_vec(), None)))?;
    }
    Ok(())
}

fn del(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut deleted_count = 0;
    for key in call.args_from(1) {
        if has_value(call, keyspace, key)? {
            keyspace.put(&call.cx.name(key), None)?;
            deleted_count += 1;
        }
    }
    out.integer(deleted_count);
    Ok(())
}

fn exists(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(count_values(call, keyspace, call.args_from(1).iter())?));
    Ok(())
}

fn count_values<'a>(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    keys: impl Iterator<Item = &'a Arg<'a>>,
) -> Outcome<usize> {
    let mut value_count = 0;
    for key in keys {
        let was_found = has_value(call, keyspace, key)?;
        if call.command.is(ReadOnly) {
            hits::note(was_found);
        }
        value_count += usize::from(was_found);
    }
    Ok(value_count)
}

fn has_value(call: &Call<'_>, keyspace: &mut Keyspace<'_>, key: &[u8]) -> Outcome<bool> {
    keyspace.has_value(&call.cx.name(key), call.cx.now_ms)
}
