//! `COMMAND`, which describes each command to client libraries and interactive prompts.

use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Loading, Stale};
use crate::base::flag::{Flag, Group, Origin};
use crate::base::glob;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::table::Table;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("command", -1, &[Loading, Stale], (0, 0, 0), Session(info), Group::Server.since("2.8.13"), "Describes all commands").with(Flag::HasSubs),
    command("command|count", 2, &[Loading, Stale], (0, 0, 0), Session(command_count), Group::Server.since("2.8.13"), "Counts the commands"),
    command("command|docs", -2, &[Loading, Stale], (0, 0, 0), Session(docs), Group::Server.since("7.0.0"), "Returns help on commands"),
    command("command|getkeys", -4, &[Loading, Stale], (0, 0, 0), Session(getkeys), Group::Server.since("2.8.13"), "Returns the keys among arguments"),
    command("command|info", -2, &[Loading, Stale], (0, 0, 0), Session(info), Group::Server.since("2.8.13"), "Describes commands"),
    command("command|list", -2, &[Loading, Stale], (0, 0, 0), Session(list), Group::Server.since("7.0.0"), "Returns the names of all commands"),
    command("acl|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("6.0.0"), "Lists the subcommands"),
    command("app|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("7.4.0"), "Lists the subcommands"),
    command("cache|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("7.4.0"), "Lists the subcommands"),
    command("client|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Connection.since("5.0.0"), "Lists the subcommands"),
    command("cluster|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Cluster.since("5.0.0"), "Lists the subcommands"),
    command("command|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("5.0.0"), "Lists the subcommands"),
    command("config|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("5.0.0"), "Lists the subcommands"),
    command("function|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Scripting.since("7.0.0"), "Lists the subcommands"),
    command("latency|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("2.8.13"), "Lists the subcommands"),
    command("memory|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("4.0.0"), "Lists the subcommands"),
    command("module|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("5.0.0"), "Lists the subcommands"),
    command("object|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Generic.since("6.2.0"), "Lists the subcommands"),
    command("script|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Scripting.since("5.0.0"), "Lists the subcommands"),
    command("sentinel|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("6.2.0"), "Lists the subcommands"),
    command("slowlog|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Server.since("6.2.0"), "Lists the subcommands"),
    command("xgroup|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Stream.since("5.0.0"), "Lists the subcommands"),
    command("xinfo|help", 2, &[Loading, Stale], (0, 0, 0), Session(help), Group::Stream.since("5.0.0"), "Lists the subcommands"),
];

fn command_count(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let table = call.cx.table;
    out.integer(count(names(table).count()));
    Ok(())
}

fn getkeys(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let given = cx.session.parse(call.args_from(1).to_vec()).map_err(|(command, error)| {
        match command.is_some() || error.starts_with(b"ERR wrong number") {
            true => "ERR Invalid number of arguments specified for command",
            false => "ERR Invalid command specified",
        }
    })?;
    let has_declared_keys =
        |declared| usize::try_from(declared).is_ok_and(|it| it <= given.args_from(3).len());
    let has_keys = !given.runs_script() || given.integer(2).is_ok_and(has_declared_keys);
    let keys: Vec<_> = given.named_keys().filter(|_| has_keys).collect();
    if keys.is_empty() && !given.runs_script() {
        return Err("ERR The command has no key arguments".into());
    }
    out.array(keys.len());
    keys.iter().for_each(|key| out.bulk(key));
    Ok(())
}

/// Returns the names of all commands without their subcommands, sorted.
fn names(table: &'static Table) -> impl Iterator<Item = &'static str> {
    let mut last = "";
    table.all().iter().filter_map(move |command| {
        let name = first_part(command);
        let is_new = name != last;
        last = name;
        is_new.then_some(name)
    })
}

fn first_part(command: &Command) -> &'static str {
    command.name.split('|').next().unwrap_or_default()
}

fn subcommands(table: &'static Table, name: &str) -> impl Iterator<Item = &'static Command> {
    table.subcommands(name.as_bytes()).iter().copied()
}

/// Describes the given commands, or all.
fn info(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let table = call.cx.table;
    let write = |found: Vec<Option<&'static str>>, out: &mut Writer<'_>| {
        out.array(found.len());
        found.into_iter().for_each(|name| match name {
            Some(name) => write_command(table, name, out),
            None => out.null(),
        });
    };
    match call.args_from(1) {
        [] => table.info_reply.write(out, |out| write(names(table).map(Some).collect(), out)),
        given => write(given.iter().map(|name| known_name(table, name)).collect(), out),
    }
    Ok(())
}

/// Returns the name of a command, or of a group of subcommands.
fn known_name(table: &'static Table, given: &[u8]) -> Option<&'static str> {
    let own = table.find(given).map(|command| command.name);
    own.or_else(|| names(table).find(|name| name.as_bytes().eq_ignore_ascii_case(given)))
}

fn write_command(table: &'static Table, name: &'static str, writer: &mut Writer<'_>) {
    let command = table.find(name.as_bytes());
    let (first, last, step) = command.map_or((0, 0, 0), |command| command.keys);
    writer.array(10);
    writer.bulk(name);
    writer.integer(command.map_or(-2, |command| command.arity));
    let flags: Vec<_> = command.into_iter().flat_map(Command::flag_words).collect();
    writer.set(flags.len());
    flags.iter().for_each(|flag| writer.simple(flag));
    [first, last, step].into_iter().for_each(|position| writer.integer(position));
    // A command that consists only of subcommands has no flags, and so is in the category `slow`.
    let categories = command.map_or(vec!["slow"], |command| command.categories().collect());
    writer.set(categories.len());
    categories.iter().for_each(|category| writer.simple(&format!("@{category}")));
    // Command tips and key specifications, which are both empty.
    writer.array(0);
    writer.array(0);
    let subcommands = table.subcommands(name.as_bytes());
    writer.array(subcommands.len());
    subcommands.iter().for_each(|command| write_command(table, command.name, writer));
}

/// Writes help for these commands, or for all.
fn docs(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let table = call.cx.table;
    let write = |found: Vec<&'static str>, out: &mut Writer<'_>| {
        out.map(found.len());
        found.iter().for_each(|name| write_help_of(table, name, out));
    };
    match call.args_from(1) {
        [] => table.docs_reply.write(out, |out| write(names(table).collect(), out)),
        given => write(given.iter().filter_map(|name| known_name(table, name)).collect(), out),
    }
    Ok(())
}

fn write_help_of(table: &'static Table, name: &'static str, writer: &mut Writer<'_>) {
    writer.bulk(name);
    let command = table.find(name.as_bytes()).or_else(|| subcommands(table, name).next());
    let Some(command) = command else { return writer.map(0) };
    let Origin { group, since } = command.origin;
    let has_subcommands = subcommands(table, name).next().is_some();
    let summary = if command.name == name { command.summary } else { "Has subcommands" };
    writer.map(3 + usize::from(has_subcommands));
    for (field, value) in [("summary", summary), ("since", since), ("group", group.name())] {
        writer.bulk(field);
        writer.bulk(value);
    }
    if has_subcommands {
        writer.bulk("subcommands");
        writer.map(subcommands(table, name).count());
        subcommands(table, name).for_each(|command| write_help_of(table, command.name, writer));
    }
}

/// Writes the names of all commands, or of those that match the filter.
fn list(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let table = call.cx.table;
    let words: Vec<_> = call.args_from(1).iter().map(|word| word.to_ascii_lowercase()).collect();
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let takes = |name: &&str| match &words[..] {
        [_, b"pattern", pattern] => glob::matches(pattern, name.as_bytes()),
        [_, b"aclcat", category] => is_in(table, name, category),
        [_, b"module", module] => super::modules::group_of(module)
            .is_some_and(|it| is_in(table, name, it.name().as_bytes())),
        _ => true,
    };
    if !matches!(&words[..], [] | [b"filterby", b"pattern" | b"aclcat" | b"module", _]) {
        return Err(Failure::SYNTAX);
    }
    let names: Vec<_> = names(table).filter(takes).collect();
    out.array(names.len());
    names.iter().for_each(|name| out.bulk(name));
    Ok(())
}

/// Returns whether a command belongs to one of Redis's categories, such as `read` or `string`.
fn is_in(table: &'static Table, name: &str, category: &[u8]) -> bool {
    let category = String::from_utf8_lossy(category);
    table
        .find(name.as_bytes())
        .or_else(|| subcommands(table, name).next())
        .is_some_and(|it| it.is_in(&category))
}

/// Writes the help for the subcommands of a group.
fn help(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let table = call.cx.table;
    let group = first_part(call.command);
    let lines: Vec<String> = subcommands(table, group)
        .flat_map(|command| {
            let sub = command.name.split('|').next_back().unwrap_or_default();
            [sub.to_uppercase(), format!("    {}.", command.summary)]
        })
        .collect();
    out.array(lines.len() + 1);
    let group = group.to_uppercase();
    out.simple(&format!("{group} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    lines.iter().for_each(|line| out.simple(line));
    Ok(())
}
