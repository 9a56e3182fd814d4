//! Multi-key commands.

use resp::{Arg, Writer};

use super::{keys, strings};
use crate::call::{Call, Failure, Outcome, count};
use crate::change::{Change, Written};
use crate::command::Run::Keys;
use crate::command::{Command, KeyUse, Merge, command, flag};
use crate::keyspace::{Keyspace, REPLY_LEN_MAX, too_long};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("copy", -3, "write denyoom", (1, 2, 1), Keys(copy), "generic 6.2.0", "Copies a value to another key").key_use(|_, index| if index == 0 { KeyUse::Read } else { KeyUse::Write }).counts_its_change(),
    command("del", -2, "write", (1, -1, 1), Keys(del), "generic 1.0.0", "Deletes keys").only_writes().with(flag::BLIND | flag::DELETES).per_key(&keys::DEL, Merge::Sum),
    command("exists", -2, "readonly fast", (1, -1, 1), Keys(exists), "generic 1.0.0", "Counts the given keys that have a value").with(flag::BLIND).per_key(&keys::EXISTS, Merge::Sum),
    command("mget", -2, "readonly fast", (1, -1, 1), Keys(mget), "string 1.0.0", "Returns the values of keys").per_key(&strings::GET, Merge::Array),
    command("mset", -3, "write denyoom", (1, -1, 2), Keys(mset), "string 1.0.1", "Stores several values").only_writes().with(flag::BLIND).confirms_its_change(),
    command("msetnx", -3, "write denyoom", (1, -1, 2), Keys(msetnx), "string 1.0.1", "Stores several values if none of the keys has one").only_writes().with(flag::BLIND).counts_its_change(),
    command("rename", 3, "write", (1, 2, 1), Keys(rename), "generic 1.0.0", "Gives a value another key").key_use(rename_key_use).confirms_its_change(),
    command("renamenx", 3, "write fast", (1, 2, 1), Keys(renamenx), "generic 1.0.0", "Gives a value another key that has none").key_use(rename_key_use).counts_its_change(),
    command("touch", -2, "readonly fast", (1, -1, 1), Keys(exists), "generic 3.2.1", "Counts the given keys that have a value").with(flag::BLIND).per_key(&keys::TOUCH, Merge::Sum),
    command("unlink", -2, "write fast", (1, -1, 1), Keys(del), "generic 4.0.0", "Deletes keys").only_writes().with(flag::BLIND | flag::DELETES).per_key(&keys::UNLINK, Merge::Sum),
];

fn mget(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let keys = call.args_from(1);
    out.array(keys.len());
    keys.iter().try_for_each(|key| {
        if out.written_len() > REPLY_LEN_MAX {
            return Err(too_long());
        }
        keyspace.look_at(key, &mut |current| {
            match call.alive(current) {
                Some(current) => out.bulk(current.value),
                None => out.null(),
            }
            Change::Same
        })
    })
}

fn mset(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    set_all(pairs(call)?, keyspace)?;
    out.simple("OK");
    Ok(())
}

fn msetnx(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let pairs = pairs(call)?;
    let is_free = count_values(call, keyspace, pairs.iter().filter_map(|pair| pair.first()))? == 0;
    if is_free {
        set_all(pairs, keyspace)?;
    }
    out.integer(i64::from(is_free));
    Ok(())
}

/// Returns the arguments as pairs of key and value.
fn pairs<'a>(call: &'a Call<'_>) -> Outcome<Vec<&'a [Arg<'a>]>> {
    let args = call.args_from(1);
    if !args.len().is_multiple_of(2) {
        let name = call.command.name;
        return Err(format!("ERR wrong number of arguments for '{name}' command").into());
    }
    Ok(args.chunks(2).collect())
}

fn set_all(pairs: Vec<&[Arg<'_>]>, keyspace: &mut dyn Keyspace) -> Outcome<()> {
    for pair in pairs {
        let [key, value] = pair else { return Err(Failure::SYNTAX) };
        keyspace.put(key, Some((value.to_vec(), None)))?;
    }
    Ok(())
}

fn del(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let mut deleted_count = 0;
    for key in call.args_from(1) {
        if has_value(call, keyspace, key)? {
            keyspace.put(key, None)?;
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

fn rename_key_use(_: &Call<'_>, index: usize) -> KeyUse {
    if index == 0 { KeyUse::Both } else { KeyUse::Write }
}

fn rename(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    move_value(call, keyspace, true)?;
    out.simple("OK");
    Ok(())
}

fn renamenx(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(move_value(call, keyspace, false)?.into());
    Ok(())
}

/// Moves a value to another key, unless that has one which it may not replace. Returns whether it may.
fn move_value(call: &Call<'_>, keyspace: &mut dyn Keyspace, may_replace: bool) -> Outcome<bool> {
    let (from, to) = (call.arg(1), call.arg(2));
    if !has_value(call, keyspace, from)? {
        return Err("ERR no such key".into());
    }
    let is_free = may_replace || !has_value(call, keyspace, to)?;
    if is_free && from != to {
        keyspace.rename(from, to)?;
    }
    Ok(is_free)
}

fn copy(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) -> Outcome<()> {
    let (from, to) = (call.arg(1), call.arg(2));
    let (mut is_replacing, mut index) = (false, 3);
    while index < call.args.len() {
        if call.arg(index).eq_ignore_ascii_case(b"replace") {
            is_replacing = true;
        } else if call.arg(index).eq_ignore_ascii_case(b"db") && index + 1 < call.args.len() {
            index += 1;
            if call.small_integer(index)? != 0 {
                return Err("ERR DB index is out of range".into());
            }
        } else {
            return Err(Failure::SYNTAX);
        }
        index += 1;
    }
    if from == to {
        return Err("ERR source and destination objects are the same".into());
    }
    let is_copied =
        has_value(call, keyspace, from)? && (is_replacing || !has_value(call, keyspace, to)?);
    if is_copied {
        let value = read(call, keyspace, from)?;
        keyspace.put(to, value)?;
    }
    out.integer(i64::from(is_copied));
    Ok(())
}

fn count_values<'a>(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    keys: impl Iterator<Item = &'a Arg<'a>>,
) -> Outcome<usize> {
    let mut value_count = 0;
    for key in keys {
        value_count += usize::from(has_value(call, keyspace, key)?);
    }
    Ok(value_count)
}

fn has_value(call: &Call<'_>, keyspace: &mut dyn Keyspace, key: &[u8]) -> Outcome<bool> {
    keyspace.has_value(key, call.cx.now_ms)
}

fn read(call: &Call<'_>, keyspace: &mut dyn Keyspace, key: &[u8]) -> Outcome<Written> {
    let mut found = None;
    keyspace.look_at(key, &mut |current| {
        found = call.alive(current).map(|it| (it.value.to_vec(), it.expires_at_ms));
        Change::Same
    })?;
    Ok(found)
}
