//! `CACHE`, an extension to Redis: sets the eviction rule and the durability of single databases,
//! pauses eviction, and lists hot keys.

use access::Need;
use applications::{Durability, Settings};
use eviction::{Databases, Policy, Pool, Rule, parse_len};
use resp::Writer;

use super::durability;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{Admin, NoScript, Write};
use crate::base::flag::{Flag, Group, Origin};
use crate::cache::stored;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::host::Servers;

const ORIGIN: Origin = Group::Server.since("7.4.0");

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("cache|durability", 4, &[Admin, NoScript], (0, 0, 0), Session(set_durability), ORIGIN, "Makes a database synced or relaxed").names_database(|_, index| index == 1),
    command("cache|hotkeys", 2, &[NoScript], (0, 0, 0), Session(hot_keys), ORIGIN, "Names the keys that take most of a server's requests").with(Flag::NeedsRead),
    command("cache|pause", -3, &[Write, NoScript], (0, 0, 0), Session(pause), ORIGIN, "Evicts nothing for some milliseconds").with(Flag::NeedsFullWrite),
    command("cache|reset", 3, &[Admin, NoScript], (0, 0, 0), Session(reset), ORIGIN, "Lets a database have the cluster's limit and policy, and be synced").names_database(|_, index| index == 1),
    command("cache|set", 5, &[Admin, NoScript], (0, 0, 0), Session(set), ORIGIN, "Gives a database its own limit and policy").names_database(|_, index| index == 1),
    command("cache|status", 2, &[Admin, NoScript], (0, 0, 0), Session(status), ORIGIN, "Returns all limits and policies, with the bytes that count for each").with_all(&[Flag::Confined, Flag::Inspects]),
];

/// The longest pause. A program that needs a longer one repeats the command, so the pause ends if
/// the program dies.
const PAUSE_MAX_MS: u64 = 60_000;

/// `CACHE SET database limit policy`.
fn set(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let database = call.database(1)?;
    let len_max = parse_len(call.arg(2)).ok_or("ERR argument must be a memory value")?;
    let policy = Policy::parse(call.arg(3)).map_err(|why| format!("ERR {why}"))?;
    change_rule(database, Some(Rule { len_max, policy }), cx)?;
    let policy = policy.name();
    cx.session.log_change(format_args!("database {database} has maxmemory {len_max} and {policy}"));
    out.simple("OK");
    Ok(())
}

/// Sets a database's own rule, or resets it to the cluster's rule. Fails if an application has
/// adopted the database.
fn change_rule(database: u8, rule: Option<Rule>, cx: &mut Context<'_>) -> Outcome<()> {
    let change = |settings: &mut Settings, _: &dyn Servers| {
        if let Some((name, _)) = settings.application_of(database) {
            let advice = format!("use `kvclient app set {name}`");
            return Err(format!("ERR database {database} has the rule of {name}; {advice}").into());
        }
        match rule {
            Some(rule) => settings.databases.insert(database, rule),
            None => settings.databases.remove(&database),
        };
        Ok(())
    };
    stored::try_change(cx, change).map(drop)
}

/// `CACHE RESET database`.
fn reset(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let database = call.database(1)?;
    change_rule(database, None, cx)?;
    if stored::read(cx.connection, call.cx)?.relaxed.contains(&database) {
        durability::change(cx, |relaxed| _ = relaxed.remove(&database))?;
    }
    cx.session
        .log_change(format_args!("database {database} has the cluster's maxmemory and policy"));
    out.simple("OK");
    Ok(())
}

/// `CACHE DURABILITY database synced|relaxed`.
fn set_durability(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let database = call.database(1)?;
    let wanted = Durability::parse(call.arg(2)).map_err(|why| format!("ERR {why}"))?;
    durability::check_plain(database, &stored::read(cx.connection, call.cx)?)?;
    durability::change(cx, |relaxed| match wanted {
        Durability::Relaxed => _ = relaxed.insert(database),
        Durability::Synced => _ = relaxed.remove(&database),
    })?;
    out.simple("OK");
    Ok(())
}

/// `CACHE PAUSE milliseconds [database …]`. If the databases' policies evict nothing, the pause is
/// not stored in the settings. The servers still keep it in memory, in case a policy is set
/// meanwhile.
fn pause(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let time_ms = u64::try_from(call.integer(1)?).ok().filter(|ms| *ms <= PAUSE_MAX_MS);
    let time_ms = time_ms.ok_or_else(|| format!("ERR a pause has 0 to {PAUSE_MAX_MS} ms"))?;
    let until_ms = call.cx.now_ms + time_ms;
    let databases = databases_to_pause(call, cx)?;
    stored::change(cx, |settings| {
        if databases.iter().any(|database| settings.rule_of(database).policy.evicts()) {
            settings.pause(databases, call.cx.now_ms, until_ms);
        }
    })?;
    cx.servers().caches().announce_pause(databases, until_ms);
    out.simple("OK");
    Ok(())
}

/// Returns the stored databases that a `CACHE PAUSE` names, or all shared databases if it names
/// none.
fn databases_to_pause(call: &Call<'_>, cx: &Context<'_>) -> Outcome<Databases> {
    let mut named = Databases::default();
    for index in 2..2 + call.args_from(2).len() {
        let database = u8::try_from(call.integer(index)?).ok().filter(|it| Databases::ALL.has(*it));
        named.0 |= 1 << database.ok_or("ERR DB index is out of range")?;
    }
    if named.0 & !Databases::PLAIN.0 != 0 {
        let login = &cx.session.login;
        if !login.has_all_databases() || login.check(Need::Admin).is_err() {
            return Err("NOPERM pausing an application needs an administrator without db=".into());
        }
    }
    Ok(if named.0 == 0 { Databases::PLAIN } else { named })
}

fn write_number(number: Option<u64>, out: &mut Writer<'_>) {
    match number {
        Some(number) => out.integer(number.try_into().unwrap_or(i64::MAX)),
        None => out.null(),
    }
}

/// `CACHE STATUS`: whether eviction is paused, the count of evicted keys, and a row for each pool
/// (the databases that share a limit). A row has the database or -1 for the cluster, the limit, the
/// policy, the bytes and the keys.
fn status(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let settings = stored::read(cx.connection, call.cx)?;
    let status = cx.session.shared.cache.status();
    out.array(3);
    let paused = status.paused.0 | settings.paused_databases(call.cx.now_ms).0;
    out.integer((paused & call.cx.numbering.mask() != 0).into());
    write_number(Some(status.evicted_count), out);
    let rows = status_rows(&settings, call, cx);
    out.array(rows.len());
    for (database, pool) in rows {
        let amount = status.totals.as_ref().map(|totals| totals.of(pool.databases));
        out.array(5);
        out.integer(database.map_or(-1, i64::from));
        write_number(Some(pool.rule.len_max), out);
        out.bulk(pool.rule.policy.name());
        write_number(amount.map(|amount| amount.len), out);
        write_number(amount.map(|amount| amount.key_count), out);
    }
    Ok(())
}

/// Returns the pools that a client may see, each with its database, or `None` for the cluster's
/// pool. An application sees its own pool as the cluster's.
fn status_rows(settings: &Settings, call: &Call<'_>, cx: &Context<'_>) -> Vec<(Option<u8>, Pool)> {
    if let Some(home) = call.cx.numbering.home() {
        return vec![(None, settings.pool_of(home))];
    }
    let inquiry = cx.inquiry();
    let known = Databases::PLAIN.iter().filter(|it| inquiry.check_database(*it).is_ok());
    let (own, shared): (Vec<u8>, Vec<u8>) = known.partition(|it| settings.has_own_rule(*it));
    let own_rows = own.into_iter().map(|database| (Some(database), settings.pool_of(database)));
    own_rows.chain(shared.first().map(|database| (None, settings.pool_of(*database)))).collect()
}

/// `CACHE HOTKEYS`: the server, the database, the key and its percentage of requests, for each hot
/// key that the user may read.
fn hot_keys(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let all = cx.servers().caches().hot_keys();
    let inquiry = cx.inquiry();
    let shown = all.iter().filter_map(|hot| {
        let (database, key) = record_names::users_key_in(&hot.name)?;
        let may_know = inquiry.may_read(key) && inquiry.check_database(database).is_ok();
        may_know.then_some((hot, call.cx.numbering.number_of(database)?, key))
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
