//! The commands for JSON documents, with the replies of Redis 8.
//!
//! | file | what it does |
//! |---|---|
//! | `access` | reads and stores documents, and counts the work against the request's budget |
//! | `reads` | the commands that change nothing |
//! | `writes` | the commands that replace, add and remove values of any type |
//! | `edits` | the commands that change numbers, booleans, strings and arrays |
//! | `replies` | writes JSON values as Redis's types |
//!
//! A path with `$` gets a reply for each match, which is null for a value of another type. A legacy
//! path (without `$`) gets one reply, or an error if nothing matches.
//!
//! **Owns** no state.
//!
//! **May call** the crate `json`, and what `commands/` may call.

mod access;
mod edits;
mod reads;
mod replies;
mod writes;

use json::Operator;

pub(super) use self::access::Documents;
use crate::base::flag::Flag::{DenyOom, Edits, ReadOnly, Write};
use crate::base::flag::Group;
use crate::command::Run::{Keys, Plain};
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("json.arrappend", -4, &[Write, DenyOom], (1, 1, 1), Keys(edits::arrappend), Group::Json.since("8.0.0"), "Appends values to arrays in a document").with(Edits),
    command("json.arrindex", -4, &[ReadOnly], (1, 1, 1), Keys(reads::arrindex), Group::Json.since("8.0.0"), "Finds a value in arrays in a document"),
    command("json.arrinsert", -5, &[Write, DenyOom], (1, 1, 1), Keys(edits::arrinsert), Group::Json.since("8.0.0"), "Inserts values into arrays in a document").with(Edits),
    command("json.arrlen", -2, &[ReadOnly], (1, 1, 1), Keys(reads::arrlen), Group::Json.since("8.0.0"), "Returns the lengths of arrays in a document"),
    command("json.arrpop", -2, &[Write], (1, 1, 1), Keys(edits::arrpop), Group::Json.since("8.0.0"), "Removes and returns an element of arrays in a document").with(Edits),
    command("json.arrtrim", 5, &[Write], (1, 1, 1), Keys(edits::arrtrim), Group::Json.since("8.0.0"), "Keeps only a range of arrays in a document").with(Edits),
    command("json.clear", -2, &[Write], (1, 1, 1), Keys(writes::clear), Group::Json.since("8.0.0"), "Empties arrays and objects in a document, and sets numbers to 0").with(Edits),
    command("json.debug|help", 2, &[], (0, 0, 0), Plain(reads::debug_help), Group::Json.since("8.0.0"), "Lists the subcommands"),
    command("json.debug|memory", -3, &[ReadOnly], (2, 2, 1), Keys(reads::debug_memory), Group::Json.since("8.0.0"), "Returns how many bytes values in a document have"),
    command("json.del", -2, &[Write], (1, 1, 1), Keys(writes::del), Group::Json.since("8.0.0"), "Deletes values in a document, or the document").events(|it| it.own("json.del")),
    command("json.forget", -2, &[Write], (1, 1, 1), Keys(writes::del), Group::Json.since("8.0.0"), "Does the same as JSON.DEL").events(|it| it.own("json.del")),
    command("json.get", -2, &[ReadOnly], (1, 1, 1), Keys(reads::get), Group::Json.since("8.0.0"), "Returns a document, or values in it"),
    command("json.merge", -4, &[Write, DenyOom], (1, 1, 1), Keys(writes::merge), Group::Json.since("8.0.0"), "Applies a merge patch to values in a document").with(Edits).confirms_its_change(),
    command("json.mget", -3, &[ReadOnly], (1, -2, 1), Keys(reads::mget), Group::Json.since("8.0.0"), "Returns the values at a path in several documents"),
    command("json.mset", -4, &[Write, DenyOom], (1, -1, 3), Keys(writes::mset), Group::Json.since("8.0.0"), "Sets values in several documents at once").confirms_its_change(),
    command("json.numincrby", 4, &[Write], (1, 1, 1), Keys(|call, keyspace, out| edits::combine(Operator::Add, call, keyspace, out)), Group::Json.since("8.0.0"), "Adds to numbers in a document").with(Edits),
    command("json.nummultby", 4, &[Write], (1, 1, 1), Keys(|call, keyspace, out| edits::combine(Operator::Multiply, call, keyspace, out)), Group::Json.since("8.0.0"), "Multiplies numbers in a document").with(Edits),
    command("json.numpowby", 4, &[Write], (1, 1, 1), Keys(|call, keyspace, out| edits::combine(Operator::Power, call, keyspace, out)), Group::Json.since("8.0.0"), "Raises numbers in a document to a power").with(Edits),
    command("json.objkeys", -2, &[ReadOnly], (1, 1, 1), Keys(reads::objkeys), Group::Json.since("8.0.0"), "Returns the names in objects in a document"),
    command("json.objlen", -2, &[ReadOnly], (1, 1, 1), Keys(reads::objlen), Group::Json.since("8.0.0"), "Counts the members of objects in a document"),
    command("json.resp", -2, &[ReadOnly], (1, 1, 1), Keys(reads::resp), Group::Json.since("8.0.0"), "Returns values in a document as Redis's types"),
    command("json.set", -4, &[Write, DenyOom], (1, 1, 1), Keys(writes::set), Group::Json.since("8.0.0"), "Stores a document, or sets values in it").confirms_its_change(),
    command("json.strappend", -3, &[Write, DenyOom], (1, 1, 1), Keys(edits::strappend), Group::Json.since("8.0.0"), "Appends to strings in a document").with(Edits),
    command("json.strlen", -2, &[ReadOnly], (1, 1, 1), Keys(reads::strlen), Group::Json.since("8.0.0"), "Returns the lengths of strings in a document"),
    command("json.toggle", 3, &[Write, DenyOom], (1, 1, 1), Keys(edits::toggle), Group::Json.since("8.0.0"), "Negates booleans in a document").with(Edits),
    command("json.type", -2, &[ReadOnly], (1, 1, 1), Keys(reads::type_name), Group::Json.since("8.0.0"), "Returns the types of values in a document"),
];
