//! Multi-key commands.

use names::is_head;
use resp::{Arg, Writer};

use super::{keys, strings};
use crate::call::{Call, Failure, Outcome, count};
use crate::command::Run::Keys;
use crate::command::{Command, Merge, command};
use crate::connection::hits;
use crate::execution::keyspace::{Keyspace, REPLY_LEN_MAX, Use, too_long};
use crate::execution::strings::look_at_whole;
use crate::flag::Flag::{DenyOom, Fast, ReadOnly, Write};
use crate::flag::{Flag, Group};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("del", -2, &[Write], (1, -1, 1), Keys(del), Group::Generic.since("1.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).per_key(&keys::DEL, Merge::Sum),
    command("exists", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(exists), Group::Generic.since("1.0.0"), "Counts the given keys that have a value").with(Flag::Blind).per_key(&keys::EXISTS, Merge::Sum),
    command("mget", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(mget), Group::String.since("1.0.0"), "Returns the values of keys").per_key(&strings::GET, Merge::Array),
    command("mset", -3, &[Write, DenyOom], (1, -1, 2), Keys(mset), Group::String.since("1.0.1"), "Stores several values").only_writes().with(Flag::Blind).confirms_its_change().events(|it| it.replaced("set")),
    command("msetnx", -3, &[Write, DenyOom], (1, -1, 2), Keys(msetnx), Group::String.since("1.0.1"), "Stores several values if none of the keys has one").only_writes().with(Flag::Blind).counts_its_change().events(|it| it.replaced("set")),
    command("touch", -2, &[ReadOnly, Fast], (1, -1, 1), Keys(exists), Group::Generic.since("3.2.1"), "Counts the given keys that have a value").with(Flag::Blind).per_key(&keys::TOUCH, Merge::Sum),
    command("unlink", -2, &[Write, Fast], (1, -1, 1), Keys(del), Group::Generic.since("4.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).per_key(&keys::UNLINK, Merge::Sum),
];

fn mget(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let keys = call.args_from(1);
    let begin = out.written_len();
    out.array(keys.len());
    keys.iter().try_for_each(|key| {
        if out.written_len() > REPLY_LEN_MAX {
            return Err(too_long());
        }
        keyspace.reserve(Use::Command, out.written_len() - begin)?;
        look_at_whole(&call.cx, keyspace, key, |current| {
            hits::note(current.is_some());
            match current.filter(|current| !is_head(current.value)) {
                Some(current) => out.bulk(current.value),
                None => out.null(),
            }
        })
    })
}

fn mset(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    set_all(call, pairs(call)?, keyspace)?;
    out.simple("OK");
    Ok(())
}

fn msetnx(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let pairs = pairs(call)?;
    let is_free = count_values(call, keyspace, pairs.iter().filter_map(|pair| pair.first()))? == 0;
    if is_free {
        set_all(call, pairs, keyspace)?;
    }
    out.integer(i64::from(is_free));
    Ok(())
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

fn set_all(call: &Call<'_>, pairs: Vec<&[Arg<'_>]>, keyspace: &mut dyn Keyspace) -> Outcome<()> {
    for pair in pairs {
        let [key, value] = pair else { return Err(Failure::SYNTAX) };
        keyspace.put(&call.cx.name(key), Some((value.to_vec(), None)))?;
    }
    Ok(())
}

fn del(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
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

fn exists(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(count_values(call, keyspace, call.args_from(1).iter())?));
    Ok(())
}

fn count_values<'a>(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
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

fn has_value(call: &Call<'_>, keyspace: &mut dyn Keyspace, key: &[u8]) -> Outcome<bool> {
    keyspace.has_value(&call.cx.name(key), call.cx.now_ms)
}
