//! Commands for hashes. The commands that work the same way for hashes and sets are implemented in
//! `members`.

use collections::collection::Database;
use collections::collection::Kind::Hash;
use collections::members::ALL;
use collections::tree::Order;
use resp::{Writer, parse_integer};

use super::members::scan::scan;
use super::members::{self, counts_one, random};
use super::numbers::{add_floats, add_integers, parse_float};
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Fast, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("hdel", -3, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| members::remove(call, db, out, Hash)), Group::Hash.since("2.0.0"), "Removes fields").only_writes().repeated(counts_one),
    command("hexists", 3, &[ReadOnly, Fast], (1, 1, 1), Collections(hexists), Group::Hash.since("2.0.0"), "Returns whether a hash has a field"),
    command("hget", 3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get(call, db, out, Hash)), Group::Hash.since("2.0.0"), "Returns the value of a field"),
    command("hgetall", 2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| all(call, db, out, (true, true))), Group::Hash.since("2.0.0"), "Returns all fields and their values"),
    command("hincrby", 4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hincrby), Group::Hash.since("2.0.0"), "Adds to the number in a field"),
    command("hincrbyfloat", 4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hincrbyfloat), Group::Hash.since("2.6.0"), "Adds to the decimal number in a field"),
    command("hkeys", 2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| all(call, db, out, (true, false))), Group::Hash.since("2.0.0"), "Returns all fields"),
    command("hlen", 2, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::len(call, db, out, Hash)), Group::Hash.since("2.0.0"), "Counts the fields of a hash"),
    command("hmget", -3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get_many(call, db, out, Hash)), Group::Hash.since("2.0.0"), "Returns the values of some fields"),
    command("hmset", -4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hmset), Group::Hash.since("2.0.0"), "Sets fields").only_writes().confirms_its_change().events(|it| it.edited("hset")),
    command("hrandfield", -2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| random::members(call, db, out, Hash)), Group::Hash.since("6.2.0"), "Returns random fields"),
    command("hscan", -3, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| scan(call, db, out, Hash)), Group::Hash.since("2.8.0"), "Returns some fields and values, and a cursor for the next"),
    command("hset", -4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hset), Group::Hash.since("2.0.0"), "Sets fields, and counts the new ones").only_writes(),
    command("hsetnx", 4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hsetnx), Group::Hash.since("2.0.0"), "Sets a field unless it exists").only_writes().counts_its_change().events(|it| it.edited("hset")),
    command("hstrlen", 3, &[ReadOnly, Fast], (1, 1, 1), Collections(hstrlen), Group::Hash.since("3.2.0"), "Returns the length of a field's value"),
    command("hvals", 2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| all(call, db, out, (false, true))), Group::Hash.since("2.0.0"), "Returns the values of all fields"),
];

/// Stores the fields and values among the arguments, and returns how many fields are new.
fn put_all(call: &Call<'_>, db: &Database<'_>) -> Outcome<usize> {
    let (pairs, []) = call.args_from(2).as_chunks() else { return Err(call.wrong_arity()) };
    let mut hash = db.open(call.key(), Hash)?;
    let new_count = pairs.iter().filter(|[field, value]| hash.put_member(field, value)).count();
    for [field, _] in pairs {
        hash.clear_deadline(field);
    }
    db.save(hash).map(|()| new_count)
}

fn hset(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    put_all(call, db).map(|new_count| out.integer(count(new_count)))
}

fn hmset(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    put_all(call, db).map(|_| out.simple("OK"))
}

fn hsetnx(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut hash = db.open(call.key(), Hash)?;
    let is_new = hash.value_of(call.arg(2)).is_none() && hash.put_member(call.arg(2), call.arg(3));
    out.integer(is_new.into());
    db.save(hash)
}

/// Returns the length of the value of the field in argument 2, if the hash has that field.
fn len_of_field(call: &Call<'_>, db: &Database<'_>) -> Outcome<Option<usize>> {
    let mut len = None;
    db.open(call.key(), Hash)?.look_up_once(call.arg(2), &mut |value| len = Some(value.len()));
    Ok(len)
}

fn hexists(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(len_of_field(call, db)?.is_some().into());
    Ok(())
}

fn hstrlen(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(len_of_field(call, db)?.unwrap_or(0)));
    Ok(())
}

/// `HGETALL`, `HKEYS` and `HVALS`.
fn all(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    (has_fields, has_values): (bool, bool),
) -> Outcome<()> {
    let hash = db.open(call.key(), Hash)?;
    if has_fields && has_values {
        out.map(hash.len())
    } else {
        out.array(hash.len())
    }
    if has_values {
        hash.each_member(ALL, Order::Ascending, |field, value| {
            if has_fields {
                out.bulk(field);
            }
            out.bulk(value);
        });
    } else {
        hash.pass_members(|field, _| {
            hash.collect(field.len());
            out.bulk(field);
        });
    }
    Ok(())
}

/// Updates the number in the field that argument 2 names. A missing field counts as 0.
fn update(
    call: &Call<'_>,
    db: &Database<'_>,
    change: impl FnOnce(&[u8]) -> Outcome<String>,
) -> Outcome<()> {
    let mut hash = db.open(call.key(), Hash)?;
    let new = change(hash.value_of(call.arg(2)).as_deref().unwrap_or(b"0"))?;
    hash.put_member(call.arg(2), new.as_bytes());
    db.save(hash)
}

fn hincrby(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let amount = call.integer(3)?;
    update(call, db, |old| {
        let old = parse_integer(old).ok_or(Failure::from("ERR hash value is not an integer"))?;
        add_integers(old, amount).inspect(|sum| out.integer(*sum)).map(|sum| sum.to_string())
    })
}

fn hincrbyfloat(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if parse_float(call.arg(3))?.is_infinite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    update(call, db, |old| {
        parse_float(old).or(Err("ERR hash value is not a float"))?;
        add_floats(old, call.arg(3)).inspect(|sum| out.bulk(sum))
    })
}
