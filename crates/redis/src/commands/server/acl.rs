//! The reading forms of `ACL`, and Redis's categories of commands. Users are in a file, so no
//! command changes them.

use resp::Writer;

use crate::call::{Call, Outcome};
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::flag::Flag::{Loading, NoScript, Stale};
use crate::flag::{Flag, Group};
use crate::table;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("acl|cat", -2, &[NoScript, Loading, Stale], (0, 0, 0), Session(cat), Group::Server.since("6.0.0"), "Lists the categories of commands, or the commands of one"),
    command("acl|whoami", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(whoami), Group::Server.since("6.0.0"), "Returns the connection's user"),
];

/// All categories, in Redis's order.
const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// The commands whose group does not tell their categories, with those that their flags do not tell.
const EXCEPTIONS: [(&[&str], &[&str]); 7] = [
    (&["sort", "sort_ro"], &["set", "sortedset", "list", "dangerous"]),
    (&["keys", "restore", "flushall", "flushdb"], &["keyspace", "dangerous"]),
    (&["dbsize"], &["keyspace"]),
    (&["info"], &["dangerous"]),
    (&["lastsave", "role"], &["admin", "dangerous"]),
    (&["asking", "readonly", "readwrite", "command"], &["connection"]),
    (&["wait", "waitaof"], &["blocking", "connection"]),
];

fn category_of(group: Group) -> &'static str {
    match group {
        Group::Generic => "keyspace",
        Group::SortedSet => "sortedset",
        Group::Transactions => "transaction",
        group => group.name(),
    }
}

impl Command {
    /// Returns whether it belongs to a category, such as `read` or `string`.
    pub(super) fn is_in(&self, category: &str) -> bool {
        let is_by_flag = match category {
            "read" => self.is(Flag::ReadOnly) && !self.is(Flag::Script),
            "write" => self.is(Flag::Write),
            "admin" | "dangerous" => self.is(Flag::Admin),
            "fast" => self.is(Flag::Fast),
            "slow" => !self.is(Flag::Fast),
            "blocking" => self.is(Flag::Blocking),
            _ => false,
        };
        let first_part = self.name.split('|').next().unwrap_or_default();
        let is_by_name = match EXCEPTIONS.iter().find(|(names, _)| names.contains(&first_part)) {
            Some((_, categories)) => categories.contains(&category),
            None => category_of(self.origin.group) == category && CATEGORIES.contains(&category),
        };
        is_by_flag || is_by_name
    }

    /// Returns its categories.
    pub(super) fn categories(&self) -> impl Iterator<Item = &'static str> {
        CATEGORIES.into_iter().filter(|category| self.is_in(category))
    }
}

/// `ACL CAT [category]`.
fn cat(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let names: Vec<&str> = match call.args_from(1) {
        [] => CATEGORIES.into(),
        [given] => {
            let known = CATEGORIES.iter().find(|category| call.is(1, category));
            let unknown =
                || format!("ERR Unknown category '{:.128}'", String::from_utf8_lossy(given));
            let category = known.ok_or_else(unknown)?;
            table::all().iter().filter(|it| it.is_in(category)).map(|it| it.name).collect()
        }
        _ => return Err(call.wrong_subcommand()),
    };
    out.array(names.len());
    names.iter().for_each(|name| out.bulk(name));
    Ok(())
}

fn whoami(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(&cx.session.registration.info.user);
    Ok(())
}
