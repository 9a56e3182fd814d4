//! Commands for sets. The commands that sets share with other types are implemented in `members`.

use collections::collection::Database;
use collections::collection::Kind::Set;
use collections::members::ALL;
use collections::tree::Order;
use resp::Writer;

use super::members::algebra::Operation::{Difference, Intersection, Union};
use super::members::algebra::Output::{Count, Reply, Store};
use super::members::algebra::{of_sets, store_use};
use super::members::scan::scan;
use super::members::{self, counts_one, random};
use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{DenyOom, Fast, MovableKeys, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, KeyUse, command};
use crate::events::log::KeyEvents;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("sadd", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(sadd), Group::Set.since("1.0.0"), "Adds members to a set").only_writes().repeated(counts_one),
    command("scard", 2, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::len(call, db, out, Set)), Group::Set.since("1.0.0"), "Counts the members of a set"),
    command("sdiff", -2, &[ReadOnly], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Difference, Reply))), Group::Set.since("1.0.0"), "Returns the members that only the first set has"),
    command("sdiffstore", -3, &[Write, DenyOom], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Difference, Store))), Group::Set.since("1.0.0"), "Stores the members that only the first set has").key_use(store_use).stores(),
    command("sinter", -2, &[ReadOnly], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Intersection, Reply))), Group::Set.since("1.0.0"), "Returns the members that all sets have"),
    command("sintercard", -3, &[ReadOnly, MovableKeys], (0, 0, 0), Collections(|call, db, out| of_sets(call, db, out, (Intersection, Count))), Group::Set.since("7.0.0"), "Counts the members that all sets have").more_keys(|call| call.counted_keys(1)),
    command("sinterstore", -3, &[Write, DenyOom], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Intersection, Store))), Group::Set.since("1.0.0"), "Stores the members that all sets have").key_use(store_use).stores(),
    command("sismember", 3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get(call, db, out, Set)), Group::Set.since("1.0.0"), "Returns whether a set has a member"),
    command("smembers", 2, &[ReadOnly], (1, 1, 1), Collections(smembers), Group::Set.since("1.0.0"), "Returns all members of a set"),
    command("smismember", -3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get_many(call, db, out, Set)), Group::Set.since("6.2.0"), "Returns which of some members a set has"),
    command("smove", 4, &[Write, Fast], (1, 2, 1), Collections(smove), Group::Set.since("1.0.0"), "Moves a member to another set").key_use(|_, index| if index == 0 { KeyUse::Both } else { KeyUse::Write }).counts_its_change().events(smove_events),
    command("spop", -2, &[Write, Fast], (1, 1, 1), Collections(random::spop), Group::Set.since("1.0.0"), "Removes and returns random members"),
    command("srandmember", -2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| random::members(call, db, out, Set)), Group::Set.since("1.0.0"), "Returns random members of a set"),
    command("srem", -3, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| members::remove(call, db, out, Set)), Group::Set.since("1.0.0"), "Removes members from a set").only_writes().repeated(counts_one),
    command("sscan", -3, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| scan(call, db, out, Set)), Group::Set.since("2.8.0"), "Returns some members, and a cursor for the next"),
    command("sunion", -2, &[ReadOnly], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Union, Reply))), Group::Set.since("1.0.0"), "Returns the members that any set has"),
    command("sunionstore", -3, &[Write, DenyOom], (1, -1, 1), Collections(|call, db, out| of_sets(call, db, out, (Union, Store))), Group::Set.since("1.0.0"), "Stores the members that any set has").key_use(store_use).stores(),
];

fn sadd(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut set = db.open(call.key(), Set)?;
    let added = call.args_from(2).iter().filter(|member| set.put_member(member, &[]));
    out.integer(count(added.count()));
    db.save(set)
}

fn smembers(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let set = db.open(call.key(), Set)?;
    out.set(set.len());
    set.each_member(ALL, Order::Ascending, |member, _| out.bulk(member));
    Ok(())
}

fn smove(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (mut source, member) = (db.open(call.arg(1), Set)?, call.arg(3));
    if !source.exists() || call.arg(1) == call.arg(2) {
        out.integer(source.value_of(member).is_some().into());
        return Ok(());
    }
    let mut target = db.open(call.arg(2), Set)?;
    let is_moved = source.remove_member(member);
    if is_moved {
        target.put_member(member, &[]);
    }
    out.integer(is_moved.into());
    [source, target].into_iter().try_for_each(|set| db.save(set))
}

fn smove_events(events: &mut KeyEvents<'_>) {
    events.edited(if events.is_arg(1) { "srem" } else { "sadd" });
}
