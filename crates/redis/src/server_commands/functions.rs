//! `FCALL` and `FUNCTION`.

use std::sync::Arc;

use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{
    self, AllowBusy, DenyOom, MovableKeys, NoMandatoryKeys, NoScript, ReadOnly, SkipMonitor, Stale,
    Write,
};
use crate::base::glob;
use crate::call::Call;
use crate::command::Run::{Keys, Session};
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::eval::eval;
use crate::functions::catalog::Catalog;
use crate::functions::library::Library;
use crate::functions::store::{self, CALLS, ORIGIN};
use crate::script::Function;
use crate::script::owner::Owner;
use crate::server_commands::all_keys::is_flush_mode;
use crate::server_commands::scripting::kill;

/// The flags of the commands that change libraries. A library runs with the permissions of each
/// caller, so only a user who may write all keys may change it. These commands are refused in
/// `MULTI`, because a transaction could not call what it has loaded.
const CHANGES: &[Flag] = &[Flag::NoMulti, Flag::NeedsFullWrite, Flag::Confined];

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("fcall", -3, &[NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), ORIGIN, "Calls a function").with_all(CALLS),
    command("fcall_ro", -3, &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), ORIGIN, "Calls a function that only reads").with_all(CALLS),
    command("function|delete", 3, &[Write, NoScript], (0, 0, 0), Session(delete), ORIGIN, "Removes a library").with_all(CHANGES),
    command("function|dump", 2, &[NoScript], (0, 0, 0), Session(dump), ORIGIN, "Returns all libraries as a payload").with(Flag::NeedsRead),
    command("function|flush", -2, &[Write, NoScript], (0, 0, 0), Session(flush), ORIGIN, "Removes all libraries").with_all(CHANGES),
    command("function|kill", 2, &[NoScript, AllowBusy], (0, 0, 0), Session(kill), ORIGIN, "Ends the long functions and scripts of all servers").with_all(&[Flag::NeedsAdmin, Flag::Confined]),
    command("function|list", -2, &[NoScript], (0, 0, 0), Session(list), ORIGIN, "Describes the libraries").with(Flag::NeedsRead),
    command("function|load", -3, &[Write, DenyOom, NoScript], (0, 0, 0), Session(load), ORIGIN, "Stores a library for all servers").with_all(CHANGES),
    command("function|restore", -3, &[Write, DenyOom, NoScript], (0, 0, 0), Session(restore), ORIGIN, "Stores the libraries of a payload").with_all(CHANGES),
    command("function|stats", 2, &[NoScript, AllowBusy], (0, 0, 0), Session(stats), ORIGIN, "Counts libraries and functions"),
];

/// What happens to existing libraries when new ones are added.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Existing {
    Kept,
    Replaced,
    Removed,
}

fn add_all(libraries: &[Arc<Library>], existing: Existing, catalog: &mut Catalog) -> Outcome<()> {
    match existing {
        Existing::Kept => {}
        Existing::Replaced => libraries.iter().for_each(|it| _ = catalog.remove(&it.name)),
        Existing::Removed => catalog.clear(),
    }
    libraries.iter().try_for_each(|library| catalog.add(library))
}

/// `FUNCTION LOAD [REPLACE] source`.
fn load(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (source, options) = call.args_from(1).split_last().ok_or(Failure::SYNTAX)?;
    if let Some(unknown) = options.iter().find(|it| !it.eq_ignore_ascii_case(b"replace")) {
        let unknown = String::from_utf8_lossy(unknown);
        return Err(format!("ERR Unknown option given: {unknown:.128}").into());
    }
    let existing = if options.is_empty() { Existing::Kept } else { Existing::Replaced };
    let library = Arc::new(Library::load(source, Owner::of(call.cx.numbering))?);
    store::change(cx, |catalog| add_all(std::slice::from_ref(&library), existing, catalog))?;
    out.bulk(&library.name);
    Ok(())
}

/// `FUNCTION RESTORE payload [APPEND | REPLACE | FLUSH]`.
fn restore(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let existing =
        match call.args_from(2) {
            [] => Existing::Kept,
            [_] if call.is(2, "append") => Existing::Kept,
            [_] if call.is(2, "replace") => Existing::Replaced,
            [_] if call.is(2, "flush") => Existing::Removed,
            [_] => return Err(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
                    .into(),
            ),
            _ => return Err(call.wrong_subcommand()),
        };
    let sources = rdb::read_libraries(call.arg(1), call.cx.value_len_max as u64).map_err(
        |error| match error {
            rdb::Error::Checksum | rdb::Error::Version { .. } => {
                "ERR DUMP payload version or checksum are wrong"
            }
            _ => "ERR given type is not a function",
        },
    )?;
    let libraries = sources
        .iter()
        .map(|source| Library::load(source, Owner::of(call.cx.numbering)).map(Arc::new));
    let libraries = libraries.collect::<Outcome<Vec<_>>>()?;
    store::change(cx, |catalog| add_all(&libraries, existing, catalog))?;
    out.simple("OK");
    Ok(())
}

fn delete(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let remove = |catalog: &mut Catalog| {
        if catalog.remove(call.arg(1)) { Ok(()) } else { Err("ERR Library not found".into()) }
    };
    store::change(cx, remove).map(|()| out.simple("OK"))
}

fn flush(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match call.args_from(1) {
        [] => {}
        [mode] if is_flush_mode(mode) => {}
        [_] => return Err("ERR FUNCTION FLUSH only supports SYNC|ASYNC option".into()),
        _ => return Err(call.wrong_subcommand()),
    }
    store::change(cx, |catalog| {
        catalog.clear();
        Ok(())
    })?;
    out.simple("OK");
    Ok(())
}

fn sources_len(catalog: &Catalog) -> usize {
    catalog.libraries().map(|library| library.script.source.len()).sum()
}

fn dump(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let catalog = cx.session.read_catalog(cx.connection)?;
    // The sources are in memory twice: in the payload, and in the reply.
    cx.reserve(2 * sources_len(&catalog))?;
    out.bulk(rdb::write_libraries(catalog.libraries().map(|it| &*it.script.source)));
    Ok(())
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`.
fn list(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut pattern = None;
    let mut has_code = false;
    let mut words = call.args_from(1).iter();
    while let Some(word) = words.next() {
        if word.eq_ignore_ascii_case(b"withcode") && !has_code {
            has_code = true;
        } else if word.eq_ignore_ascii_case(b"libraryname") && pattern.is_none() {
            let given = words.next().ok_or("ERR library name argument was not given")?;
            pattern = Some(given.to_ascii_lowercase());
        } else {
            return Err(
                format!("ERR Unknown argument {:.128}", String::from_utf8_lossy(word)).into()
            );
        }
    }
    let catalog = cx.session.read_catalog(cx.connection)?;
    if has_code {
        cx.reserve(sources_len(&catalog))?;
    }
    let is_wanted = |library: &&Library| {
        pattern.as_ref().is_none_or(|it| glob::matches(it, &library.name.to_ascii_lowercase()))
    };
    out.array(catalog.libraries().filter(is_wanted).count());
    for library in catalog.libraries().filter(is_wanted) {
        out.map(3 + usize::from(has_code));
        for text in [b"library_name", &library.name[..], b"engine", b"LUA", b"functions"] {
            out.bulk(text);
        }
        out.array(library.functions.len());
        library.functions.iter().for_each(|function| describe(function, out));
        if has_code {
            out.bulk("library_code");
            out.bulk(&library.script.source);
        }
    }
    Ok(())
}

fn describe(Function { name, description, flags }: &Function, out: &mut Writer<'_>) {
    out.map(3);
    out.bulk("name");
    out.bulk(name);
    out.bulk("description");
    match description {
        Some(description) => out.bulk(description),
        None => out.null(),
    }
    out.bulk("flags");
    out.set(flags.len());
    flags.iter().for_each(|flag| out.simple(flag));
}

/// `FUNCTION STATS`. No running function is ever shown, because a running function does not block
/// other commands.
fn stats(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let catalog = cx.session.read_catalog(cx.connection)?;
    out.map(2);
    out.bulk("running_script");
    out.null();
    out.bulk("engines");
    out.map(1);
    out.bulk("LUA");
    out.map(2);
    out.bulk("libraries_count");
    out.integer(count(catalog.libraries().count()));
    out.bulk("functions_count");
    out.integer(count(catalog.function_count()));
    Ok(())
}
