//! Commands for lists. A list is a tree whose entries have no keys, and go by their positions.
//!
//! `ends` has the commands that push and pop, and `positions` the others.
//!
//! **Owns** no state.
//!
//! **May call** `types/`, which has the stored form.

mod ends;
mod positions;

use crate::command::Run::Collections;
use crate::command::{Command, command};
use ends::End::{Left, Right};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("blmove", 6, "write denyoom noscript blocking", (1, 2, 1), Collections(ends::lmove), "list 6.2.0", "Moves an element to another list, or waits for one").blocks(ends::blmove_wait),
    command("blmpop", -5, "write blocking movablekeys", (0, 0, 0), Collections(|call, db, out| ends::lmpop(call, db, out, 2)), "list 7.0.0", "Pops elements of the first list that has any, or waits for some").more_keys(|call| call.counted_keys(2)).blocks(ends::blmpop_wait),
    command("blpop", -3, "write noscript blocking", (1, -2, 1), Collections(|call, db, out| ends::bpop(call, db, out, Left)), "list 2.0.0", "Pops the first element of the first list that has any, or waits for one").blocks(ends::last_wait),
    command("brpop", -3, "write noscript blocking", (1, -2, 1), Collections(|call, db, out| ends::bpop(call, db, out, Right)), "list 2.0.0", "Pops the last element of the first list that has any, or waits for one").blocks(ends::last_wait),
    command("brpoplpush", 4, "write denyoom noscript blocking", (1, 2, 1), Collections(ends::rpoplpush), "list 2.2.0", "Moves the last element to the front of another list, or waits for one").blocks(ends::last_wait),
    command("lindex", 3, "readonly", (1, 1, 1), Collections(positions::lindex), "list 1.0.0", "Returns the element at a position"),
    command("linsert", 5, "write denyoom", (1, 1, 1), Collections(positions::linsert), "list 2.2.0", "Inserts an element before or after another").only_writes(),
    command("llen", 2, "readonly fast", (1, 1, 1), Collections(positions::llen), "list 1.0.0", "Counts the elements of a list"),
    command("lmove", 5, "write denyoom", (1, 2, 1), Collections(ends::lmove), "list 6.2.0", "Moves an element to another list"),
    command("lmpop", -4, "write movablekeys", (0, 0, 0), Collections(|call, db, out| ends::lmpop(call, db, out, 1)), "list 7.0.0", "Pops elements of the first list that has any").more_keys(|call| call.counted_keys(1)),
    command("lpop", -2, "write fast", (1, 1, 1), Collections(|call, db, out| ends::pop(call, db, out, Left)), "list 1.0.0", "Removes and returns the first elements of a list"),
    command("lpos", -3, "readonly", (1, 1, 1), Collections(positions::lpos), "list 6.0.6", "Returns the positions of an element"),
    command("lpush", -3, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Left, true))), "list 1.0.0", "Adds elements to the front of a list").only_writes(),
    command("lpushx", -3, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Left, false))), "list 2.2.0", "Adds elements to the front of a list that exists").only_writes(),
    command("lrange", 4, "readonly", (1, 1, 1), Collections(positions::lrange), "list 1.0.0", "Returns the elements between two positions"),
    command("lrem", 4, "write", (1, 1, 1), Collections(positions::lrem), "list 1.0.0", "Removes elements that have a value").only_writes(),
    command("lset", 4, "write denyoom", (1, 1, 1), Collections(positions::lset), "list 1.0.0", "Replaces the element at a position").only_writes().confirms_its_change(),
    command("ltrim", 4, "write", (1, 1, 1), Collections(positions::ltrim), "list 1.0.0", "Keeps only the elements between two positions").only_writes().confirms_its_change(),
    command("rpop", -2, "write fast", (1, 1, 1), Collections(|call, db, out| ends::pop(call, db, out, Right)), "list 1.0.0", "Removes and returns the last elements of a list"),
    command("rpoplpush", 3, "write denyoom", (1, 2, 1), Collections(ends::rpoplpush), "list 1.2.0", "Moves the last element to the front of another list"),
    command("rpush", -3, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Right, true))), "list 1.0.0", "Adds elements to the end of a list").only_writes(),
    command("rpushx", -3, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| ends::push(call, db, out, (Right, false))), "list 2.2.0", "Adds elements to the end of a list that exists").only_writes(),
];
