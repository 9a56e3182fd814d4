//! Commands about the server: `INFO`, `CONFIG`, `SLOWLOG` and their like.

use bitcask::KeyCounts;
use resp::{Writer, parse_integer};

use crate::call::{Call, Failure, Outcome, count};
use crate::command::Run::{Plain, Session};
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::connection::stats::Totals;
use crate::connection::{hits, monitors};
use crate::execution::run_time::write_time;
use crate::flag::Flag::{Admin, Fast, Loading, NoScript, Stale};
use crate::flag::{Flag, Group};
use crate::pubsub::subscriptions::Kind;
use crate::survey::Inquiry;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("info", -1, &[Loading, Stale], (0, 0, 0), Session(|call, cx, out| info(call, &cx.inquiry(), out)), Group::Server.since("1.0.0"), "Describes the server").surveyed(|view, call, keyspace, out| view.reply(info, call, keyspace, out)),
    command("lastsave", 1, &[Loading, Stale, Fast], (0, 0, 0), Session(lastsave), Group::Server.since("1.0.0"), "Returns the time of the last write to disk"),
    command("config|resetstat", 2, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(resetstat), Group::Server.since("2.0.0"), "Resets the statistics of INFO"),
    command("monitor", 1, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(monitor), Group::Server.since("1.0.0"), "Shows the commands of this server's clients").with(Flag::NoMulti),
    command("slowlog|get", -2, &[Admin, Loading, Stale], (0, 0, 0), Session(slowlog_get), Group::Server.since("2.2.12"), "Returns the latest slow commands"),
    command("slowlog|len", 2, &[Admin, Loading, Stale], (0, 0, 0), Session(slowlog_len), Group::Server.since("2.2.12"), "Counts the entries of the slow log"),
    command("slowlog|reset", 2, &[Admin, Loading, Stale], (0, 0, 0), Session(slowlog_reset), Group::Server.since("2.2.12"), "Empties the slow log"),
    command("time", 1, &[Loading, Stale, Fast], (0, 0, 0), Plain(time), Group::Server.since("2.6.0"), "Returns the time").with(Flag::ShowsTime),
    command("wait", 3, &[NoScript], (0, 0, 0), Session(wait), Group::Generic.since("3.0.0"), "Returns how many other servers have all writes"),
    command("waitaof", 4, &[NoScript], (0, 0, 0), Session(waitaof), Group::Generic.since("7.2.0"), "Returns how many copies have all writes on disk"),
];

/// Sections of `INFO`.
const SECTIONS: [&str; 9] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    COMMANDSTATS,
    "Cluster",
    "Keyspace",
];

/// The section that is not among the default ones.
const COMMANDSTATS: &str = "Commandstats";

fn info(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let has =
        |word: &str| call.args_from(1).iter().any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let wants_default = call.args.len() == 1 || has("default");
    let is_asked = |section: &&str| {
        has(section) || has("all") || has("everything") || wants_default && *section != COMMANDSTATS
    };
    let texts = SECTIONS.into_iter().filter(is_asked).map(|section| {
        let fields = match section {
            COMMANDSTATS => cx.shared().stats.lines(),
            "Keyspace" => keyspace(cx),
            _ => fields(section, call, cx)
                .into_iter()
                .map(|(name, value)| (name.into(), value))
                .collect(),
        };
        let lines: String =
            fields.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect();
        format!("# {section}\r\n{lines}")
    });
    out.verbatim(&texts.collect::<Vec<_>>().join("\r\n"));
    Ok(())
}

/// Returns a line for each database that has keys, and that the user may use.
fn keyspace(cx: &Inquiry<'_>) -> Vec<(String, String)> {
    let line = |(database, KeyCounts { live, expiring, .. })| {
        cx.check_database(database).ok()?;
        let counts = format!("keys={live},expires={expiring},avg_ttl=0");
        (live > 0).then(|| (format!("db{database}"), counts))
    };
    (0..).zip(cx.server.recent_key_counts()).filter_map(line).collect()
}

fn memory_fields(cx: &Inquiry<'_>) -> Vec<(&'static str, String)> {
    let len = cx.server.memory_len();
    let peak_len = cx.server.peak_memory_len().max(len);
    let human = |len: u64| format!("{:.2}M", len as f64 / 1_048_576.0);
    vec![
        ("used_memory", len.to_string()),
        ("used_memory_human", human(len)),
        ("used_memory_rss", len.to_string()),
        ("used_memory_peak", peak_len.to_string()),
        ("used_memory_peak_human", human(peak_len)),
        ("maxmemory", cx.server.memory_len_max().to_string()),
        ("maxmemory_policy", "noeviction".to_owned()),
    ]
}

fn totals(cx: &Inquiry<'_>) -> Totals {
    let facts = cx.server.facts();
    [
        ("total_connections_received", cx.shared().clients.total().unsigned_abs()),
        ("total_commands_processed", facts.request_count),
        ("rejected_connections", facts.refused_count),
        ("keyspace_hits", hits::hit_count()),
        ("keyspace_misses", hits::miss_count()),
    ]
}

fn stats_fields(cx: &Inquiry<'_>) -> Vec<(&'static str, String)> {
    let shared = cx.shared();
    let name_count = |kind| shared.subscriptions.name_count(kind).to_string();
    let totals = shared.stats.since_reset(totals(cx));
    let mut fields = Vec::from(totals.map(|(name, total)| (name, total.to_string())));
    fields.extend([
        ("pubsub_channels", name_count(Kind::Channel)),
        ("pubsub_patterns", name_count(Kind::Pattern)),
        ("pubsubshard_channels", name_count(Kind::Shard)),
    ]);
    fields
}

/// Returns a section with the fields that Redis clients and monitors read.
fn fields(section: &str, call: &Call<'_>, cx: &Inquiry<'_>) -> Vec<(&'static str, String)> {
    let facts = cx.server.facts();
    let shared = cx.shared();
    let uptime = facts.uptime_s;
    let run_id = format!("{:040x}", facts.id ^ u128::from(facts.run_id));
    let text = |text: &str| text.to_owned();
    match section {
        "Server" => vec![
            ("redis_version", text(call.cx.redis_version())),
            ("ringcask_version", text(env!("CARGO_PKG_VERSION"))),
            ("redis_mode", text(shared.appearance.mode())),
            ("os", text(std::env::consts::OS)),
            ("arch_bits", usize::BITS.to_string()),
            ("process_id", std::process::id().to_string()),
            ("run_id", run_id),
            ("tcp_port", facts.port.to_string()),
            ("uptime_in_seconds", uptime.to_string()),
            ("uptime_in_days", (uptime / 86_400).to_string()),
        ],
        "Clients" => vec![
            ("connected_clients", shared.clients.count().to_string()),
            ("maxclients", facts.connection_count_max.to_string()),
            ("blocked_clients", shared.blocked.count().to_string()),
        ],
        "Memory" => memory_fields(cx),
        "Persistence" => vec![("loading", text("0")), ("aof_enabled", text("1"))],
        "Stats" => stats_fields(cx),
        "Replication" => vec![
            ("role", text("master")),
            ("connected_slaves", text("0")),
            ("master_replid", run_id),
            ("master_repl_offset", text("0")),
        ],
        _ => vec![("cluster_enabled", u8::from(shared.appearance.is_cluster_mode).to_string())],
    }
}

fn time(call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    write_time(call.cx.shown_us, out);
    Ok(())
}

fn number(value: impl TryInto<i64>) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}

/// `LASTSAVE`: every acknowledged write is on the disk, or will be within the interval of `--sync`.
fn lastsave(call: &Call<'_>, _: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(number(call.cx.now_ms / 1000));
    Ok(())
}

/// `WAIT`: all copies have every acknowledged write already.
fn wait(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    call.integer(1)?;
    check_timeout(call.arg(2))?;
    out.integer(count(cx.server.other_copy_count()));
    Ok(())
}

/// `WAITAOF`: with `--sync always`, all copies have synced every acknowledged write already.
fn waitaof(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let local_count = call.integer(1)?;
    if !(0..=1).contains(&local_count) {
        return Err("ERR value is out of range, value must between 0 and 1".into());
    }
    let replica_count = call.at_least(2, 0, super::arguments::NOT_POSITIVE)?;
    check_timeout(call.arg(3))?;
    let is_synced = cx.server.is_syncing_each_write();
    if !is_synced && (local_count > 0 || replica_count > 0) {
        return Err("ERR WAITAOF needs servers with --sync always".into());
    }
    out.array(2);
    out.integer(is_synced.into());
    out.integer(if is_synced { count(cx.server.other_copy_count()) } else { 0 });
    Ok(())
}

fn check_timeout(text: &[u8]) -> Outcome<()> {
    match parse_integer(text) {
        None => Err("ERR timeout is not an integer or out of range".into()),
        Some(..0) => Err("ERR timeout is negative".into()),
        Some(_) => Ok(()),
    }
}

/// `SLOWLOG GET [count]`; -1 is all.
fn slowlog_get(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let wanted_count =
        match call.args_from(1) {
            [] => Some(10),
            [count] => parse_integer(count).filter(|count| *count >= -1),
            _ => return Err(
                "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP."
                    .into(),
            ),
        };
    let wanted_count =
        wanted_count.ok_or(Failure::from("ERR count should be greater than or equal to -1"))?;
    let log = cx.session.shared.stats.slow_log();
    let entries = log.iter().take(usize::try_from(wanted_count).unwrap_or(usize::MAX));
    out.array(entries.len());
    for entry in entries {
        out.array(6);
        out.integer(number(entry.id));
        out.integer(number(entry.at_ms / 1000));
        out.integer(number(entry.took.as_micros()));
        out.array(entry.args.len());
        entry.args.iter().for_each(|arg| out.bulk(arg));
        out.bulk(&entry.client.0);
        out.bulk(&entry.client.1);
    }
    Ok(())
}

fn slowlog_len(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(cx.session.shared.stats.slow_log().len()));
    Ok(())
}

fn slowlog_reset(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.shared.stats.slow_log().clear();
    out.simple("OK");
    Ok(())
}

fn resetstat(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let totals = totals(&cx.inquiry());
    cx.session.shared.stats.reset(totals);
    out.simple("OK");
    Ok(())
}

/// `MONITOR`. As in Redis, a second one gets no reply.
fn monitor(_: &Call<'_>, cx: &mut Context<'_>, _: &mut Writer<'_>) -> Outcome<()> {
    let session = &mut *cx.session;
    monitors::check_user(&session.login)?;
    if !session.is_monitor() {
        session.registration.change(|info| info.is_monitor = true);
        let id = session.registration.info.id;
        let outlet = cx.server.outlet().into();
        session.monitoring = Some(session.shared.monitors.add(id, session.login.clone(), outlet));
    }
    Ok(())
}
