//! `CACHE`, which only Ringcask has: the rules of single databases, pauses, and hot keys.

use eviction::{Policy, Rule, parse_len};
use resp::Writer;

use super::settings;
use crate::call::{Call, Outcome};
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::flag::Flag::{Admin, NoScript, Write};
use crate::flag::{Flag, Group, Origin};

const ORIGIN: Origin = Group::Server.since("7.4.0");

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("cache|hotkeys", 2, &[NoScript], (0, 0, 0), Session(hot_keys), ORIGIN, "Names the keys that take most of a server's requests").with_all(&[Flag::Newer, Flag::NeedsRead]),
    command("cache|pause", 3, &[Write, NoScript], (0, 0, 0), Session(pause), ORIGIN, "Evicts nothing for some milliseconds").with_all(&[Flag::Newer, Flag::NeedsFullWrite]),
    command("cache|reset", 3, &[Admin, NoScript], (0, 0, 0), Session(reset), ORIGIN, "Lets a database have the cluster's limit and policy").with(Flag::Newer),
    command("cache|set", 5, &[Admin, NoScript], (0, 0, 0), Session(set), ORIGIN, "Gives a database its own limit and policy").with(Flag::Newer),
    command("cache|status", 2, &[Admin, NoScript], (0, 0, 0), Session(status), ORIGIN, "Returns all limits and policies, with the bytes that count for each").with(Flag::Newer),
];

/// The longest pause. A program that needs more repeats the command, so its death ends the pause.
const PAUSE_MAX_MS: u64 = 60_000;

/// `CACHE SET database limit policy`.
fn set(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let database = call.database(1)?;
    let len_max = parse_len(call.arg(2)).ok_or("ERR argument must be a memory value")?;
    let policy = Policy::parse(call.arg(3)).map_err(|why| format!("ERR {why}"))?;
    settings::change(cx, |it| _ = it.databases.insert(database, Rule { len_max, policy }))?;
    let user = &cx.session.registration.info.user;
    log::info!("database {database} has maxmemory {len_max} and {}, by user {user}", policy.name());
    out.simple("OK");
    Ok(())
}

/// `CACHE RESET database`.
fn reset(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let database = call.database(1)?;
    settings::change(cx, |settings| _ = settings.databases.remove(&database))?;
    let user = &cx.session.registration.info.user;
    log::info!("database {database} has the cluster's maxmemory and policy, by user {user}");
    out.simple("OK");
    Ok(())
}

/// `CACHE PAUSE milliseconds`. It writes nothing while no policy evicts. The servers then keep the
/// pause in memory, for a policy that is set meanwhile.
fn pause(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let time_ms = u64::try_from(call.integer(1)?).ok().filter(|ms| *ms <= PAUSE_MAX_MS);
    let time_ms = time_ms.ok_or_else(|| format!("ERR a pause has 0 to {PAUSE_MAX_MS} ms"))?;
    let until_ms = call.cx.now_ms + time_ms;
    settings::change(cx, |settings| {
        if settings.evicts() {
            settings.paused_until_ms = settings.paused_until_ms.max(until_ms);
        }
    })?;
    cx.servers().caches().announce_pause(until_ms);
    out.simple("OK");
    Ok(())
}

fn write_number(number: Option<u64>, out: &mut Writer<'_>) {
    match number {
        Some(number) => out.integer(number.try_into().unwrap_or(i64::MAX)),
        None => out.null(),
    }
}

/// `CACHE STATUS`: whether eviction is paused, the count of evicted keys, and a row for each pool.
/// A row has the database or -1 for the cluster, the limit, the policy, the bytes and the keys.
fn status(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let settings = settings::read(cx.connection, call.cx)?;
    let status = cx.session.shared.cache.status();
    out.array(3);
    out.integer((status.is_paused || settings.paused_until_ms > call.cx.now_ms).into());
    write_number(Some(status.evicted_count), out);
    out.array(settings.pools().count());
    for pool in settings.pools() {
        let own = pool.databases.iter().find(|it| settings.databases.contains_key(it));
        let amount = status.totals.map(|totals| totals.of(pool.databases));
        out.array(5);
        out.integer(own.map_or(-1, i64::from));
        write_number(Some(pool.rule.len_max), out);
        out.bulk(pool.rule.policy.name());
        write_number(amount.map(|amount| amount.len), out);
        write_number(amount.map(|amount| amount.key_count), out);
    }
    Ok(())
}

/// `CACHE HOTKEYS`: the server, the database, the key and its share, for each that the user may read.
fn hot_keys(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let all = cx.servers().caches().hot_keys();
    let inquiry = cx.inquiry();
    let shown = all.iter().filter_map(|hot| {
        let (database, key) = names::users_key_in(&hot.name)?;
        let may_know = inquiry.may_read(key) && inquiry.check_database(database).is_ok();
        may_know.then_some((hot, database, key))
    });
    let shown: Vec<_> = shown.collect();
    out.array(shown.len());
    for (hot, database, key) in shown {
        out.array(4);
        out.bulk(&hot.server);
        out.integer(database.into());
        out.bulk(key);
        write_number(Some(hot.percent), out);
    }
    Ok(())
}
