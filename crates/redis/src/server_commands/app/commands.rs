//! `APP`, an extension to Redis: adds, changes and lists applications (R116, R126).
//!
//! `kvclient app` sends these commands. Options and descriptions are JSON. No password is sent, and
//! no reply contains a digest. Each command is safe to repeat.
//!
//! `APP` requires the permission `admin` without any `db=`. `MONITOR` and the slow log omit it.

use std::cell::OnceCell;
use std::sync::Arc;

use applications::changes::{self, Age, Facts};
use applications::{Description, Error, Grant, Needed, Options, Settings, Stage, check_name};
use records::questions::ClientsQuestion;
use resp::{Arg, Writer};

use super::confirmation::await_servers;
use super::remove::remove;
use super::{reports, work};
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Admin, NoScript};
use crate::base::flag::{Flag, Group, Origin};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::events::letters;
use crate::{cache, functions};

pub(crate) const ORIGIN: Origin = Group::Server.since("7.4.0");

/// The flags of every subcommand.
pub(crate) const MANAGES: &[Flag] = &[Flag::ManagesApplications, Flag::Secret, Flag::NoMulti];

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("app|addpassword", 4, &[Admin, NoScript], (0, 0, 0), Session(add_password), ORIGIN, "Gives an application a further password, by its digest").with_all(MANAGES),
    command("app|addresses", 2, &[Admin, NoScript], (0, 0, 0), Session(super::addresses::addresses), ORIGIN, "Returns where Redis clients and Sentinel clients reach the servers").with_all(MANAGES),
    command("app|begin", 4, &[Admin, NoScript], (0, 0, 0), Session(work::begin), ORIGIN, "Begins or takes over a swap, a rewind, a change of placement or a restore").with_all(MANAGES),
    command("app|close", -3, &[Admin, NoScript], (0, 0, 0), Session(work::close), ORIGIN, "Ends the connections of an application, and keeps its clients out").with_all(MANAGES),
    command("app|connections", 3, &[Admin, NoScript], (0, 0, 0), Session(connections), ORIGIN, "Counts the connections of each password of an application").with_all(MANAGES),
    command("app|dropnew", 3, &[Admin, NoScript], (0, 0, 0), Session(|call, cx, out| drop_password(call, cx, out, Age::New)), ORIGIN, "Ends the newer of an application's two passwords").with_all(MANAGES),
    command("app|dropold", 3, &[Admin, NoScript], (0, 0, 0), Session(|call, cx, out| drop_password(call, cx, out, Age::Old)), ORIGIN, "Ends the older of an application's two passwords").with_all(MANAGES),
    command("app|end", 4, &[Admin, NoScript], (0, 0, 0), Session(work::end), ORIGIN, "Ends the work on an application").with_all(MANAGES),
    command("app|largest", 3, &[Admin, NoScript], (0, 0, 0), Session(reports::largest), ORIGIN, "Lists the largest collections of an application").with_all(MANAGES),
    command("app|list", 2, &[Admin, NoScript], (0, 0, 0), Session(list), ORIGIN, "Describes all applications").with_all(MANAGES),
    command("app|open", 3, &[Admin, NoScript], (0, 0, 0), Session(work::open), ORIGIN, "Lets the clients of an application in again").with_all(MANAGES),
    command("app|readonly", -3, &[Admin, NoScript], (0, 0, 0), Session(set_read_only_password), ORIGIN, "Gives an application a password that only reads, or ends it").with_all(MANAGES),
    command("app|remove", 3, &[Admin, NoScript], (0, 0, 0), Session(remove), ORIGIN, "Removes an application with its keys").with_all(MANAGES),
    command("app|reserve", 4, &[Admin, NoScript], (0, 0, 0), Session(reserve), ORIGIN, "Reserves the name and the databases of an application").with_all(MANAGES),
    command("app|set", 4, &[Admin, NoScript], (0, 0, 0), Session(set), ORIGIN, "Changes an application").with_all(MANAGES),
    command("app|setpasswords", -3, &[Admin, NoScript], (0, 0, 0), Session(set_passwords), ORIGIN, "Replaces the passwords of an application, by their digests").with_all(MANAGES),
    command("app|site", 3, &[Admin, NoScript], (0, 0, 0), Session(super::site::site), ORIGIN, "Closes the whole site to all clients, or opens it").with_all(MANAGES),
    command("app|slowlog", 3, &[Admin, NoScript], (0, 0, 0), Session(reports::slow_log), ORIGIN, "Lists the slow commands of an application at all servers").with_all(MANAGES),
    command("app|stats", 2, &[Admin, NoScript], (0, 0, 0), Session(reports::stats), ORIGIN, "Returns the data, connections and requests of all applications").with_all(MANAGES),
    command("app|swap", 4, &[Admin, NoScript], (0, 0, 0), Session(work::swap), ORIGIN, "Exchanges the data of an application and of its partner").with_all(MANAGES),
    command("app|use", -3, &[Admin, NoScript], (0, 0, 0), Session(use_application), ORIGIN, "Makes the connection one of an application").with_all(MANAGES),
];

/// Returns the reply to a change that was refused.
pub(super) fn refused(error: Error) -> Failure {
    format!("ERR {error}").into()
}

/// Parses the application name in argument 1.
pub(crate) fn name_in<'c>(call: &'c Call<'_>) -> Outcome<&'c str> {
    let name = str::from_utf8(call.arg(1)).map_err(|_not_utf8| refused(Error::InvalidName))?;
    check_name(name).map_err(refused)?;
    Ok(name)
}

/// Parses the options in argument 2.
fn options_in(call: &Call<'_>) -> Outcome<Options> {
    let unreadable = |why| format!("ERR the options cannot be read: {:.200}", format!("{why}"));
    let mut options: Options = serde_json::from_slice(call.arg(2)).map_err(unreadable)?;
    if let Some(given) = &mut options.event_letters {
        let parsed = letters::parse(given.as_bytes()).map_err(|why| format!("ERR {why}"))?;
        *given = String::from_utf8_lossy(&parsed).into_owned();
    }
    for name in options.denied.iter_mut().flatten() {
        name.make_ascii_lowercase();
        access::check_deniable(name).map_err(|why| format!("ERR {why}"))?;
    }
    Ok(options)
}

/// Parses the optional id in argument 2, which must be the last argument.
pub(super) fn id_in(call: &Call<'_>) -> Outcome<Option<u64>> {
    match call.args_from(2) {
        [] => Ok(None),
        [_] => Ok(Some(call.integer(2)?.try_into().or(Err(Failure::SYNTAX))?)),
        _ => Err(Failure::SYNTAX),
    }
}

/// Changes the stored settings, and returns the new settings.
pub(super) fn change(
    cx: &mut Context<'_>,
    mut change: impl FnMut(&mut Settings, &mut Facts<'_>) -> Result<(), Error>,
) -> Outcome<Settings> {
    let shared = Arc::clone(&cx.session.shared);
    let call_cx = cx.session.cx;
    cache::stored::try_change(cx, |settings, servers| {
        let plain_letters = letters::all().filter(|it| servers.caches().has_event_letter(*it));
        let event_letters: String = plain_letters.map(char::from).collect();

        // A database whose keys cannot be counted is treated as not empty. The error from counting
        // is kept, because it is then the true cause of the failure.
        let mut uncounted = None;
        let is_empty = &mut |database| {
            uncounted.is_none()
                && servers.key_count(database).inspect_err(|it| uncounted = Some(it.clone()))
                    == Ok(0)
        };
        // Read the indexes lazily: most changes do not need them, and must work while they cannot
        // be read.
        let catalog = OnceCell::new();
        let has_indexes = &|database| {
            let catalog = catalog.get_or_init(|| shared.indexes.read(servers, call_cx));
            !catalog.as_ref().is_ok_and(|it| it.of_database(database).next().is_none())
        };
        let pinned = servers.pinned();
        let facts = &mut Facts {
            new_id: changes::next_id(settings),
            pinned,
            event_letters: &event_letters,
            is_empty,
            has_indexes,
            allows_short_siblings: servers.tenancy().allows_short_siblings(),
        };
        let changed = change(settings, facts);
        let unread = catalog.into_inner().and_then(Result::err);
        uncounted.or(unread).map_or(changed.map_err(refused), Err)
    })
}

pub(super) fn log_change(name: &str, what: &str, cx: &Context<'_>) {
    cx.session.log_change(format_args!("the application {name} {what}"));
}

fn describe(name: &str, settings: &Settings) -> Outcome<Description> {
    let entry =
        settings.applications.get(name).ok_or_else(|| refused(Error::Unknown(name.to_owned())))?;
    Ok(Description::of(name, entry, settings))
}

/// Writes descriptions as JSON. They hold only numbers and names, so serializing cannot fail.
pub(super) fn write_json(json: serde_json::Result<Vec<u8>>, out: &mut Writer<'_>) {
    out.bulk(json.unwrap_or_default());
}

/// `APP LIST`.
fn list(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let settings = cache::stored::read(cx.connection, call.cx)?;
    write_json(serde_json::to_vec(&Description::all(&settings)), out);
    Ok(())
}

/// `APP RESERVE name options`.
fn reserve(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let options = options_in(call)?;
    if cx.session.shared.appearance.sentinel_names.iter().any(|taken| taken == name) {
        return Err(refused(Error::ReservedName(name.to_owned(), "a master for Sentinel clients")));
    }
    let settings = change(cx, |settings, facts| changes::reserve(settings, name, &options, facts))?;
    let description = describe(name, &settings)?;
    if description.stage == Stage::Adding {
        log_change(name, "is being added", cx);
    }
    if let Some(entry) = settings.applications.get(name)
        && entry.stage == Stage::Adding
        && entry.has_adopted()
        && options.restored.is_none()
    {
        functions::copy_shared(entry.libraries_name(name), cx)?;
    }
    write_json(serde_json::to_vec(&description), out);
    Ok(())
}

/// `APP SET name options`.
fn set(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let options = options_in(call)?;
    let mut settings = change(cx, |settings, facts| changes::set(settings, name, &options, facts))?;
    let Description { databases, reserved, rule, .. } = describe(name, &settings)?;
    let policy = rule.policy.name();
    log_change(
        name,
        &format!("has maxmemory {}, {policy} and the databases {databases:?}", rule.len_max),
        cx,
    );
    await_servers(settings.revision, Needed::Running, cx)?;

    // Release the databases that were given up: all servers have confirmed the change, so no
    // connection can write to them any more.
    if options.database_count.is_some() && !reserved.is_empty() {
        settings = change(cx, |it, facts| changes::release_reserved(it, name, &reserved, facts))?;
        let kept_count = describe(name, &settings)?.databases.len();
        if kept_count > databases.len() {
            await_servers(settings.revision, Needed::Serving, cx)?;
            return Err(format!(
                "ERR a client has written into database {} of {name} meanwhile, so {name} keeps it; \
                 flush it first",
                kept_count - 1
            )
            .into());
        }
    }
    write_json(serde_json::to_vec(&describe(name, &settings)?), out);
    Ok(())
}

/// Changes an application's passwords, and replies when all servers have applied the change.
fn change_passwords(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
    change_entry: impl Fn(&mut Settings, &str) -> Result<(), Error>,
) -> Outcome<()> {
    let name = name_in(call)?;
    let settings = change(cx, |settings, _| change_entry(settings, name))?;
    let Description { password_count, has_read_only_password, .. } = describe(name, &settings)?;
    let more = if has_read_only_password { ", and one that only reads" } else { "" };
    log_change(name, &format!("has {password_count} of 2 passwords{more}"), cx);
    await_servers(settings.revision, Needed::All, cx)?;
    out.simple("OK");
    Ok(())
}

/// `APP ADDPASSWORD name digest`.
fn add_password(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let digest = String::from_utf8_lossy(call.arg(2));
    change_passwords(call, cx, out, |settings, name| changes::add_password(settings, name, &digest))
}

/// `APP SETPASSWORDS name [digest [digest]]`.
fn set_passwords(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let digests = call.args_from(2).iter().map(|it| String::from_utf8_lossy(it).into_owned());
    let digests: Vec<_> = digests.collect();
    change_passwords(call, cx, out, |settings, name| {
        changes::set_passwords(settings, name, &digests)
    })
}

/// `APP READONLY name [digest]`. Without a digest, removes the read-only password.
fn set_read_only_password(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let digest = match call.args_from(2) {
        [] => None,
        [digest] => Some(String::from_utf8_lossy(digest)),
        _ => return Err(Failure::SYNTAX),
    };
    change_passwords(call, cx, out, |settings, name| {
        changes::set_read_only_password(settings, name, digest.as_deref())
    })
}

/// `APP DROPOLD name` and `APP DROPNEW name`.
fn drop_password(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
    age: Age,
) -> Outcome<()> {
    change_passwords(call, cx, out, |settings, name| changes::drop_password(settings, name, age))
}

/// `APP CONNECTIONS name`: the number of connections for each password, the oldest password first.
fn connections(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut settings = cache::stored::read(cx.connection, call.cx)?;
    let entry = changes::entry_mut(&mut settings, name_in(call)?).map_err(refused)?;
    let digests: Vec<Arg<'_>> = entry.passwords.iter().map(|it| it.as_bytes().into()).collect();
    let own = cx.session.shared.applications.password_counts(&digests).into_iter().map(count);
    let counts =
        cx.servers().exchange().add_peers(own.collect(), ClientsQuestion::PasswordCounts, &digests);
    out.array(counts.len());
    counts.into_iter().for_each(|count| out.integer(count));
    Ok(())
}

/// `APP USE name [id]`. It uses the stored settings, which this server may not have read yet.
fn use_application(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let mut settings = cache::stored::read(cx.connection, call.cx)?;
    let id = applications::work::id_to_enter(&mut settings, name, id_in(call)?).map_err(refused)?;
    let stats = &cx.session.shared.cache;
    cx.connection.wait(&mut || stats.await_read(settings.revision));
    let entered = cx.session.enter_application(Grant { name: name.to_owned(), id, digest: None });
    entered.or(Err("ERR the application is changing; log in and try again"))?;
    cx.session.login.log(access::Act::new("APP USE"));
    out.simple("OK");
    Ok(())
}

/// Stores the `notify-keyspace-events` of the connection's application, and waits until the servers
/// announce these events.
pub(crate) fn set_event_letters(letters: &[u8], cx: &mut Context<'_>) -> Outcome<()> {
    let Some(application) = cx.session.application().cloned() else { return Ok(()) };
    let letters = String::from_utf8_lossy(letters).into_owned();
    let settings = change(cx, |settings, _| {
        changes::entry_mut(settings, &application.name)?.event_letters.clone_from(&letters);
        Ok(())
    })?;
    // Wait only for the servers that are serving: programs change this setting when they start,
    // which must work while a server is down.
    await_servers(settings.revision, Needed::Serving, cx)
}
