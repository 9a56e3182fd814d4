//! Commands about the server.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | `WAIT`, `MONITOR` and similar commands, and the rows of `SLOWLOG` |
//! | `info`, `config` | the fields of `INFO`; the settings of `CONFIG` |
//! | `introspection`, `acl` | what `COMMAND` says of each command; their categories |
//! | `modules` | the modules of Redis that are built in |
//!
//! **Owns** no state.
//!
//! **May call** `app/` for an application's settings, and what `server_commands/` may call.

pub(super) mod acl;
pub(super) mod config;
mod info;
pub(super) mod introspection;
pub(super) mod modules;

use std::time::{Duration, Instant};

use info::{info, memory_stats, totals};
use resp::{Writer, parse_integer};

use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{Admin, Fast, Loading, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::base::run_time::write_time;
use crate::call::Call;
use crate::command::Run::{Plain, Session};
use crate::command::{Command, command};
use crate::commands::arguments::NOT_POSITIVE;
use crate::connection::session::Context;
use crate::connection::{monitors, slow_log};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("info", -1, &[Loading, Stale], (0, 0, 0), Session(info_of_port), Group::Server.since("1.0.0"), "Describes the server").query(|view, call, keyspace, out| view.reply(info, call, keyspace, out)),
    command("lastsave", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(lastsave), Group::Server.since("1.0.0"), "Returns the time of the last write to disk"),
    command("bgrewriteaof", 1, &[Admin, NoScript], (0, 0, 0), Session(bgrewriteaof), Group::Server.since("1.0.0"), "Starts to erase deleted data from the files of all servers"),
    command("config|resetstat", 2, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(resetstat), Group::Server.since("2.0.0"), "Resets the statistics of INFO"),
    command("latency|history", 3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(nothing), Group::Server.since("2.8.13"), "Returns no samples, because the latency monitor is off").with_all(&[Flag::Confined, Flag::Inspects]),
    command("latency|latest", 2, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(nothing), Group::Server.since("2.8.13"), "Returns no events, because the latency monitor is off").with_all(&[Flag::Confined, Flag::Inspects]),
    command("latency|reset", -2, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(latency_reset), Group::Server.since("2.8.13"), "Has no effect").with(Flag::Confined),
    command("memory|stats", 2, &[], (0, 0, 0), Session(memory_stats), Group::Server.since("4.0.0"), "Describes the server's memory"),
    command("module|list", 2, &[Admin, NoScript], (0, 0, 0), Session(modules::list), Group::Server.since("4.0.0"), "Names the modules of Redis whose commands are built in").with_all(&[Flag::Confined, Flag::Inspects]),
    command("monitor", 1, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(monitor), Group::Server.since("1.0.0"), "Shows the commands of this server's clients").with_all(&[Flag::NoMulti, Flag::Confined, Flag::Inspects]),
    command("slowlog|get", -2, &[Admin, Loading, Stale], (0, 0, 0), Session(slow_log::get), Group::Server.since("2.2.12"), "Returns the latest slow commands").with_all(&[Flag::Confined, Flag::Inspects]),
    command("slowlog|len", 2, &[Admin, Loading, Stale], (0, 0, 0), Session(slow_log::len), Group::Server.since("2.2.12"), "Counts the entries of the slow log").with_all(&[Flag::Confined, Flag::Inspects]),
    command("slowlog|reset", 2, &[Admin, Loading, Stale], (0, 0, 0), Session(slow_log::reset), Group::Server.since("2.2.12"), "Empties the slow log").with(Flag::Confined),
    command("time", 1, &[Loading, Stale, Fast], (0, 0, 0), Plain(time), Group::Server.since("2.6.0"), "Returns the time").with(Flag::ShowsTime),
    command("wait", 3, &[NoScript], (0, 0, 0), Session(wait), Group::Generic.since("3.0.0"), "Returns how many other servers have all writes"),
    command("waitaof", 4, &[NoScript], (0, 0, 0), Session(waitaof), Group::Generic.since("7.2.0"), "Returns how many copies have all writes on disk"),
];

fn time(call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_time(call.cx.shown_us, out);
    Ok(())
}

/// Replies with an empty list.
fn nothing(_: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.array(0);
    Ok(())
}

/// `LATENCY RESET`. The reply is the number of series removed, which is always 0.
fn latency_reset(_: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(0);
    Ok(())
}

fn number(value: impl TryInto<i64>) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}

/// `LASTSAVE`. Replies with the current time, because every acknowledged write is on the disk, or
/// will be within the interval of `--sync`.
fn lastsave(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(number(call.cx.now_ms / 1000));
    Ok(())
}

/// `BGREWRITEAOF` starts a compaction (R187). Applications may not run it, because it keeps the
/// disks of all applications busy.
fn bgrewriteaof(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let compactions = cx.status().compactions();
    if compactions.is_running() {
        return Err("ERR Background append only file rewriting already in progress".into());
    }
    compactions.request_all()?;
    out.simple("Background append only file rewriting started");
    Ok(())
}

fn info_of_port(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if cx.session.is_sentinel {
        return super::sentinel::info(cx, out);
    }
    info(call, &cx.inquiry(), out)
}

/// `WAIT`. There is nothing to wait for, because all copies already have every acknowledged write.
fn wait(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    call.integer(1)?;
    let timeout = parse_timeout(call.arg(2))?;
    out.integer(count(cx.status().other_copy_count(timeout)));
    Ok(())
}

/// `WAITAOF`. With `--sync always`, all copies have already synced every acknowledged write, unless
/// the write's database is relaxed (R145).
fn waitaof(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let local_count = call.integer(1)?;
    if !(0..=1).contains(&local_count) {
        return Err("ERR value is out of range, value must between 0 and 1".into());
    }
    let replica_count = call.at_least(2, 0, NOT_POSITIVE)?;
    let timeout = parse_timeout(call.arg(3))?;
    let has_syncs = cx.status().settings().sync == Some(bitcask::SyncPolicy::Always);
    let is_waiting = local_count > 0 || replica_count > 0;
    if !has_syncs && is_waiting {
        return Err("ERR WAITAOF needs servers with --sync always".into());
    }
    let limit = if is_waiting { timeout } else { Some(Duration::ZERO) };
    let begun_at = Instant::now();
    let is_synced = has_syncs && cx.servers().caches().await_relaxed_writes(limit);
    let left = timeout.map(|timeout| timeout.saturating_sub(begun_at.elapsed()));
    out.array(2);
    out.integer(is_synced.into());
    out.integer(if is_synced { count(cx.status().other_copy_count(left)) } else { 0 });
    Ok(())
}

/// Parses a timeout in milliseconds. Zero means no timeout.
fn parse_timeout(text: &[u8]) -> Outcome<Option<Duration>> {
    match parse_integer(text) {
        None => Err("ERR timeout is not an integer or out of range".into()),
        Some(..0) => Err("ERR timeout is negative".into()),
        Some(0) => Ok(None),
        Some(ms) => Ok(Some(Duration::from_millis(ms.unsigned_abs()))),
    }
}

fn resetstat(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let totals = totals(&cx.inquiry());
    cx.session.shared.stats.reset(totals);
    out.simple("OK");
    Ok(())
}

/// `MONITOR`. As in Redis, a second `MONITOR` gets no reply.
fn monitor(_: &Call<'_>, cx: &mut Context<'_>, _: &mut Writer<'_>) -> Outcome<()> {
    let session = &mut *cx.session;
    monitors::check_user(&session.login)?;
    if !session.is_monitor() {
        session.registration.change(|info| info.is_monitor = true);
        let id = session.registration.info.id;
        let outlet = cx.connection.outlet().into();
        session.monitoring = Some(session.shared.monitors.add(id, session.login.clone(), outlet));
    }
    Ok(())
}
