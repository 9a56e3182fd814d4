//! Commands for lists.
//!
//! `ends` implements the commands that push and pop, and `positions` implements the others.
//!
//! **Owns** no state.
//!
//! **May call** the crate `collections`, which defines the stored form.

mod ends;
mod positions;

use collections::list::End::{Left, Right};

use crate::base::flag::Flag::{Blocking, DenyOom, Fast, MovableKeys, Moves, ReadOnly, Write};
use crate::base::flag::Group;
use crate::command::Run::Collections;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("blmove", 6, &[Write, DenyOom, Blocking], (1, 2, 1), Collections(ends::lmove), Group::List.since("6.2.0"), "Moves an element to another list, or waits for one").blocks(ends::blmove_wait).with(Moves).events(ends::lmove_events),
    command("blmpop", -5, &[Write, Blocking, MovableKeys], (0, 0, 0), Collections(|call, db, out| ends::lmpop(call, db, out, 2)), Group::List.since("7.0.0"), "Pops elements of the first list that has any, or waits for some").more_keys(|call| call.counted_keys(2)).blocks(ends::blmpop_wait).events(|it| ends::lmpop_events(it, 2)),
    command("blpop", -3, &[Write, Blocking], (1, -2, 1), Collections(|call, db, out| ends::bpop(call, db, out, Left)), Group::List.since("2.0.0"), "Pops the first element of the first list that has any, or waits for one").blocks(ends::last_wait).events(|it| it.edited("lpop")),
    command("brpop", -3, &[Write, Blocking], (1, -2, 1), Collections(|call, db, out| ends::bpop(call, db, out, Right)), Group::List.since("2.0.0"), "Pops the last element of the first list that has any, or waits for one").blocks(ends::last_wait).events(|it| it.edited("rpop")),
    command("brpoplpush", 4, &[Write, DenyOom, Blocking], (1, 2, 1), Collections(ends::rpoplpush), Group::List.since("2.2.0"), "Moves the last element to the front of another list, or waits for one").blocks(ends::last_wait).with(Moves).events(ends::rpoplpush_events),
    command("lindex", 3, &[ReadOnly], (1, 1, 1), Collections(positions::lindex), Group::List.since("1.0.0"), "Returns the element at a position"),
    command("linsert", 5, &[Write, DenyOom], (1, 1, 1), Collections(positions::linsert), Group::List.since("2.2.0"), "Inserts an element before or after another").only_writes(),
    command("llen", 2, &[ReadOnly, Fast], (1, 1, 1), Collections(positions::llen), Group::List.since("1.0.0"), "Counts the elements of a list"),
    command("lmove", 5, &[Write, DenyOom], (1, 2, 1), Collections(ends::lmove), Group::List.since("6.2.0"), "Moves an element to another list").with(Moves).events(ends::lmove_events),
    command("lmpop", -4, &[Write, MovableKeys], (0, 0, 0), Collections(|call, db, out| ends::lmpop(call, db, out, 1)), Group::List.since("7.0.0"), "Pops elements of the first list that has any").more_keys(|call| call.counted_keys(1)).events(|it| ends::lmpop_events(it, 1)),
    command("lpop", -2, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| ends::pop(call, db, out, Left)), Group::List.since("1.0.0"), "Removes and returns the first elements of a list"),
    command("lpos", -3, &[ReadOnly], (1, 1, 1), Collections(positions::lpos), Group::List.since("6.0.6"), "Returns the positions of an element"),
    command("lpush", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Left, true))), Group::List.since("1.0.0"), "Adds elements to the front of a list").only_writes(),
    command("lpushx", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Left, false))), Group::List.since("2.2.0"), "Adds elements to the front of a list that exists").only_writes().events(|it| it.edited("lpush")),
    command("lrange", 4, &[ReadOnly], (1, 1, 1), Collections(positions::lrange), Group::List.since("1.0.0"), "Returns the elements between two positions"),
    command("lrem", 4, &[Write], (1, 1, 1), Collections(positions::lrem), Group::List.since("1.0.0"), "Removes elements that have a value").only_writes(),
    command("lset", 4, &[Write, DenyOom], (1, 1, 1), Collections(positions::lset), Group::List.since("1.0.0"), "Replaces the element at a position").only_writes().confirms_its_change(),
    command("ltrim", 4, &[Write], (1, 1, 1), Collections(positions::ltrim), Group::List.since("1.0.0"), "Keeps only the elements between two positions").only_writes().confirms_its_change(),
    command("rpop", -2, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| ends::pop(call, db, out, Right)), Group::List.since("1.0.0"), "Removes and returns the last elements of a list"),
    command("rpoplpush", 3, &[Write, DenyOom], (1, 2, 1), Collections(ends::rpoplpush), Group::List.since("1.2.0"), "Moves the last element to the front of another list").with(Moves).events(ends::rpoplpush_events),
    command("rpush", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Right, true))), Group::List.since("1.0.0"), "Adds elements to the end of a list").only_writes(),
    command("rpushx", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Right, false))), Group::List.since("2.2.0"), "Adds elements to the end of a list that exists").only_writes().events(|it| it.edited("rpush")),
];
