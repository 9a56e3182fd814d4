//! The read-only subcommands of `ACL`, and Redis's categories of commands. Users are defined in a
//! file, so no command changes them.

use std::collections::BTreeSet;

use access::Description;
use resp::Writer;

use crate::base::failure::Outcome;
use crate::base::flag::Flag::{Loading, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("acl|cat", -2, &[NoScript, Loading, Stale], (0, 0, 0), Session(cat), Group::Server.since("6.0.0"), "Lists the categories of commands, or the commands of one"),
    command("acl|getuser", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(getuser), Group::Server.since("6.0.0"), "Describes a user, without its password"),
    command("acl|list", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(list), Group::Server.since("6.0.0"), "Describes all users to an administrator, and to others their own"),
    command("acl|users", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(users), Group::Server.since("6.0.0"), "Names all users to an administrator, and to others their own"),
    command("acl|whoami", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(whoami), Group::Server.since("6.0.0"), "Returns the connection's user"),
];

/// All categories, in Redis's order.
const CATEGORIES: [&str; 23] = [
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
    "json",
    "search",
];

/// The commands whose categories do not follow from their group, each with the categories that do
/// not follow from its flags.
const EXCEPTIONS: [(&[&str], &[&str]); 7] = [
    (&["sort", "sort_ro"], &["set", "sortedset", "list", "dangerous"]),
    (&["keys", "restore", "flushall", "flushdb"], &["keyspace", "dangerous"]),
    (&["dbsize"], &["keyspace"]),
    (&["info"], &["dangerous"]),
    (&["lastsave", "role", "acl|getuser", "acl|list", "acl|users"], &["admin", "dangerous"]),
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
    /// Returns whether the command belongs to a category, such as `read` or `string`.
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
        let is_by_name = match EXCEPTIONS
            .iter()
            .find(|(names, _)| names.contains(&first_part) || names.contains(&self.name))
        {
            Some((_, categories)) => categories.contains(&category),
            None => category_of(self.origin.group) == category && CATEGORIES.contains(&category),
        };
        is_by_flag || is_by_name
    }

    /// Returns the command's categories.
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
            call.cx.table.all().iter().filter(|it| it.is_in(category)).map(|it| it.name).collect()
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

/// A user's permissions, in Redis's ACL syntax.
struct Rules {
    flags: Vec<&'static str>,
    commands: String,
    keys: String,
    channels: String,
}

/// Returns the glob pattern that matches everything with this prefix.
fn pattern(prefix: &[u8]) -> String {
    let shown = |byte: &u8| match byte {
        b'*' | b'?' | b'[' | b']' => format!("\\{}", char::from(*byte)),
        b' ' => "\\x20".to_owned(),
        _ => byte.escape_ascii().to_string(),
    };
    prefix.iter().map(shown).chain(["*".to_owned()]).collect()
}

impl Rules {
    fn of(user: &Description) -> Self {
        let Description { read_prefixes, write_prefixes, .. } = user;
        let prefixes: BTreeSet<_> = read_prefixes.iter().chain(write_prefixes).collect();
        let keys = prefixes.iter().map(|prefix| {
            let kind = match (read_prefixes.contains(prefix), write_prefixes.contains(prefix)) {
                (true, true) => "",
                (true, false) => "%R",
                (false, _) => "%W",
            };
            format!("{kind}~{}", pattern(prefix))
        });
        let channels = prefixes.iter().map(|prefix| format!("&{}", pattern(prefix)));
        let all = if user.is_admin { "+@all" } else { "+@all -@admin" };
        let denied: String = user.denied_commands.iter().map(|name| format!(" -{name}")).collect();
        Self {
            flags: if user.has_password { vec!["on"] } else { vec!["on", "nopass"] },
            commands: format!("{all}{denied}"),
            keys: keys.collect::<Vec<_>>().join(" "),
            channels: channels.collect::<Vec<_>>().join(" "),
        }
    }
}

fn users(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let users = cx.session.login.known_users();
    out.array(users.len());
    users.iter().for_each(|user| out.bulk(&user.name));
    Ok(())
}

fn list(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let users = cx.session.login.known_users();
    out.array(users.len());
    for user in &users {
        let Rules { flags, commands, keys, channels } = Rules::of(user);
        let mut words = vec!["user", &user.name];
        words.extend(flags.into_iter().chain([&*keys, &channels, &commands]));
        words.retain(|word| !word.is_empty());
        out.bulk(words.join(" "));
    }
    Ok(())
}

/// `ACL GETUSER name`. A user that the connection may not see is reported as nonexistent.
fn getuser(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let users = cx.session.login.known_users();
    let Some(user) = users.iter().find(|user| user.name.as_bytes() == call.arg(1)) else {
        out.null();
        return Ok(());
    };
    let Rules { flags, commands, keys, channels } = Rules::of(user);
    out.map(6);
    out.bulk("flags");
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag));
    out.bulk("passwords");
    out.array(0);
    for text in ["commands", &commands, "keys", &keys, "channels", &channels, "selectors"] {
        out.bulk(text);
    }
    out.array(0);
    Ok(())
}
