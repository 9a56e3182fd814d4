//! Commands for several keys.

use cluster::Current;
use resp::{Arg, Writer};

use super::call::{Call, Failure, Keyspace, Outcome, count};
use super::change::{Change, Written};
use super::keyspace::{REPLY_LEN_MAX, too_long};

pub(super) fn mget(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let keys = call.args_from(1);
    out.array(keys.len());
    keys.iter().try_for_each(|key| {
        if out.written_len() > REPLY_LEN_MAX {
            return Err(too_long());
        }
        keyspace.look_at(key, &mut |current| {
            match is_alive(call, current) {
                Some(current) => out.bulk(current.value),
                None => out.null(),
            }
            Change::Same
        })
    })
}

pub(super) fn mset(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    set_all(pairs(call)?, keyspace)?;
    out.simple("OK");
    Ok(())
}

pub(super) fn msetnx(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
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
        write(keyspace, key, Some((value.to_vec(), None)))?;
    }
    Ok(())
}

pub(super) fn del(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let mut deleted_count = 0;
    for key in call.args_from(1) {
        deleted_count += i64::from(take(call, keyspace, key)?.is_some());
    }
    out.integer(deleted_count);
    Ok(())
}

pub(super) fn exists(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    out.integer(count(count_values(call, keyspace, call.args_from(1).iter())?));
    Ok(())
}

/// `RENAME` and `RENAMENX`.
pub(super) fn rename(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let (from, to, is_nx) = (call.arg(1), call.arg(2), call.command.name == "renamenx");
    if !has_value(call, keyspace, from)? {
        return Err("ERR no such key".into());
    }
    let is_free = !is_nx || from != to && !has_value(call, keyspace, to)?;
    if is_free && from != to {
        keyspace.rename(from, to)?;
    }
    if is_nx {
        out.integer(i64::from(is_free))
    } else {
        out.simple("OK")
    }
    Ok(())
}

pub(super) fn copy(
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Writer<'_>,
) -> Outcome<()> {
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
        write(keyspace, to, value)?;
    }
    out.integer(i64::from(is_copied));
    Ok(())
}

/// Returns the value, unless it has expired.
fn is_alive<'a>(call: &Call<'_>, current: Option<Current<'a>>) -> Option<Current<'a>> {
    current.filter(|current| current.expires_at_ms.is_none_or(|at| at > call.cx.now_ms))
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
    let mut has_value = false;
    keyspace.look_at(key, &mut |current| {
        has_value = is_alive(call, current).is_some();
        Change::Same
    })?;
    Ok(has_value)
}

fn read(call: &Call<'_>, keyspace: &mut dyn Keyspace, key: &[u8]) -> Outcome<Written> {
    let mut found = None;
    keyspace.look_at(key, &mut |current| {
        found = is_alive(call, current).map(|it| (it.value.to_vec(), it.expires_at_ms));
        Change::Same
    })?;
    Ok(found)
}

/// Deletes a key, and returns what it had.
fn take(call: &Call<'_>, keyspace: &mut dyn Keyspace, key: &[u8]) -> Outcome<Option<()>> {
    let mut found = None;
    keyspace.look_at(key, &mut |current| {
        found = is_alive(call, current).map(|_| ());
        if found.is_some() { Change::Absent } else { Change::Same }
    })?;
    Ok(found)
}

fn write(keyspace: &mut dyn Keyspace, key: &[u8], mut written: Written) -> Outcome<()> {
    keyspace.look_at(key, &mut |_| match written.take() {
        Some((value, expires_at_ms)) => Change::Value { value, expires_at_ms },
        None => Change::Absent,
    })
}
