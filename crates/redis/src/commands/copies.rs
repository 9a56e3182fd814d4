//! Commands that copy or move a value of any type to another key or database.

use collections::Keys as _;
use collections::collection::Database;
use record_names::is_head;
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Fast, Write};
use crate::base::flag::Group;
use crate::call::{Call, check_name_len};
use crate::command::Run::Keys;
use crate::command::{Command, KeyUse, command};
use crate::events::log::KeyEvents;
use crate::run_state::keyspace::Keyspace;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("copy", -3, &[Write, DenyOom], (1, 2, 1), Keys(copy), Group::Generic.since("6.2.0"), "Copies a value to another key").names_database(|call, index| index > 3 && call.is(index - 1, "db")).key_use(|_, index| if index == 0 { KeyUse::Read } else { KeyUse::Write }).counts_its_change().events(|it| it.arrived("copy_to")),
    command("move", 3, &[Write, Fast], (1, 1, 1), Keys(move_key), Group::Generic.since("1.0.0"), "Moves a key to another database").names_database(|_, index| index == 2).counts_its_change().events(move_events),
    command("rename", 3, &[Write], (1, 2, 1), Keys(rename), Group::Generic.since("1.0.0"), "Gives a value another key").key_use(rename_key_use).confirms_its_change().events(rename_events),
    command("renamenx", 3, &[Write, Fast], (1, 2, 1), Keys(renamenx), Group::Generic.since("1.0.0"), "Gives a value another key that has none").key_use(rename_key_use).counts_its_change().events(rename_events),
];

const SAME: &str = "ERR source and destination objects are the same";

/// A copy or move of a value from one [name](record_names) to another.
#[derive(Clone, Copy)]
struct Transfer<'n> {
    from: &'n [u8],
    to: &'n [u8],
    may_replace: bool,
    is_moved: bool,
}

impl Transfer<'_> {
    /// Executes the transfer if the source exists and the target may be written. Returns whether
    /// both conditions held.
    fn run(&self, call: &Call<'_>, keyspace: &mut Keyspace<'_>) -> Outcome<bool> {
        let (Self { from, to, may_replace, is_moved }, now_ms) = (*self, call.cx.now_ms);
        check_name_len(to.len())?;
        if !keyspace.has_value(from, now_ms)? || !may_replace && keyspace.has_value(to, now_ms)? {
            return Ok(false);
        }
        if from == to {
            return Ok(true);
        }
        let (mut is_collection, mut copy) = (false, None);
        keyspace.look_at(from, &mut |current| {
            is_collection = current.is_some_and(|current| may_have_pages(current.value));
            copy = current.filter(|_| !is_moved).map(|it| (it.value.to_vec(), it.expires_at_ms));
            Change::Same
        })?;
        if is_collection {
            Database::with(call.cx.for_collections(), keyspace, |database| {
                database.copy(from, to, is_moved)
            })?;
        }
        match (is_collection, is_moved) {
            (false, true) => keyspace.rename(from, to)?,
            (false, false) => keyspace.put(to, copy)?,
            (true, true) => keyspace.put(from, None)?,
            (true, false) => {}
        }
        Ok(true)
    }
}

/// Returns whether a value may have pages. A JSON document begins with the same head as a
/// collection, but is one record, like a string.
fn may_have_pages(value: &[u8]) -> bool {
    is_head(value) && record_names::document::text_in(value).is_none()
}

fn rename_key_use(_: &Call<'_>, index: usize) -> KeyUse {
    if index == 0 { KeyUse::Both } else { KeyUse::Write }
}

fn rename(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    rename_if(call, keyspace, true).map(|_| out.simple("OK"))
}

fn renamenx(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    rename_if(call, keyspace, false).map(|is_done| out.integer(is_done.into()))
}

fn rename_if(call: &Call<'_>, keyspace: &mut Keyspace<'_>, may_replace: bool) -> Outcome<bool> {
    let (from, to) = (&*call.cx.name(call.arg(1)), &*call.cx.name(call.arg(2)));
    if !keyspace.has_value(from, call.cx.now_ms)? {
        return Err("ERR no such key".into());
    }
    Transfer { from, to, may_replace, is_moved: true }.run(call, keyspace)
}

fn move_key(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let from = &*call.cx.name(call.key());
    let to = &*call.cx.pinned.name(call.database(2)?, call.key());
    if from == to {
        return Err(SAME.into());
    }
    let transfer = Transfer { from, to, may_replace: false, is_moved: true };
    transfer.run(call, keyspace).map(|is_done| out.integer(is_done.into()))
}

fn copy(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (mut may_replace, mut database, mut index) = (false, call.cx.database, 3);
    while index < call.args.len() {
        if call.is(index, "replace") {
            may_replace = true;
        } else if call.is(index, "db") && index + 1 < call.args.len() {
            index += 1;
            database = call.database(index)?;
        } else {
            return Err(Failure::SYNTAX);
        }
        index += 1;
    }
    let (from, to) = (&*call.cx.name(call.arg(1)), &*call.cx.pinned.name(database, call.arg(2)));
    if from == to {
        return Err(SAME.into());
    }
    let transfer = Transfer { from, to, may_replace, is_moved: false };
    transfer.run(call, keyspace).map(|is_done| out.integer(is_done.into()))
}

fn rename_events(events: &mut KeyEvents<'_>) {
    if events.key.is_gone { events.own("rename_from") } else { events.arrived("rename_to") }
}

fn move_events(events: &mut KeyEvents<'_>) {
    events.own(if events.key.is_gone { "move_from" } else { "move_to" });
}
