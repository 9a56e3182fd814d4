//! `INFO` and `MEMORY STATS`. They report only the fields of Redis that have a meaningful value in
//! Ringcask.

use std::fmt::{Display, Write};

use access::Need;
use bitcask::KeyCounts;
use eviction::Databases;
use resp::Writer;

use crate::base::REDIS_VERSION;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::clients::ClientInfo;
use crate::connection::session::Context;
use crate::connection::stats::Totals;
use crate::counts::hits;
use crate::counts::per_database::Audience;
use crate::functions::Size as CatalogSize;
use crate::host::Facts;
use crate::pubsub::subscriptions::Kind;
use crate::queries::Inquiry;
use crate::script::cache::CacheSize;
use crate::server_commands::cluster::REPLICATION_OFFSET;
use crate::shared::Shared;

/// Appends lines of the form `name:value` to a text.
struct Fields<'t>(&'t mut String);

impl Fields<'_> {
    fn add(&mut self, name: &str, value: impl Display) {
        self.0.extend([name, ":"]);
        // Writing to a `String` cannot fail.
        write!(self.0, "{value}").unwrap_or_default();
        self.0.push_str("\r\n");
    }

    fn add_all(&mut self, fields: impl IntoIterator<Item = (impl AsRef<str>, impl Display)>) {
        for (name, value) in fields {
            self.add(name.as_ref(), value);
        }
    }

    /// Adds a number of bytes, and a second field with the same size in MiB.
    fn add_len(&mut self, name: &str, len: u64) {
        self.add(name, len);
        self.0.push_str(name);
        self.add("_human", format_args!("{:.2}M", len as f64 / 1_048_576.0));
    }

    /// Adds fields that are always 0, because Ringcask has nothing that they could count.
    fn add_zeros(&mut self, names: &[&str]) {
        for name in names {
            self.0.extend([name, ":0\r\n"]);
        }
    }
}

/// Sections of `INFO`.
const SECTIONS: [&str; 12] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    "CPU",
    "Modules",
    COMMANDSTATS,
    "Errorstats",
    "Cluster",
    "Keyspace",
];

/// The section that is not among the default ones.
const COMMANDSTATS: &str = "Commandstats";

/// An upper bound on the length of the default sections.
const USUAL_LEN: usize = 2048;

pub(super) fn info(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    // Find the sections that are asked for.
    let has =
        |word: &str| call.args_from(1).iter().any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let wants_default = call.args.len() == 1 || has("default");
    let is_asked = |section: &&str| {
        has(section) || has("all") || has("everything") || wants_default && *section != COMMANDSTATS
    };

    // Write them in their usual order.
    let facts = cx.status().facts();
    let mut text = String::with_capacity(USUAL_LEN);
    for section in SECTIONS.into_iter().filter(is_asked) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text.extend(["# ", section, "\r\n"]);
        let fields = &mut Fields(&mut text);
        match section {
            "Server" => write_server(&facts, call, cx, fields),
            "Clients" => write_clients(&facts, cx, fields),
            "Memory" => write_memory(call, cx, fields),
            "Persistence" => write_persistence(cx, fields),
            "Stats" => write_stats(call, cx, fields),
            "Replication" => write_replication(&facts, fields),
            "CPU" => write_processor_times(cx, fields),
            COMMANDSTATS => {
                fields.add_all(cx.shared().stats.lines(call.cx.table, audience(call, cx)));
            }
            "Errorstats" => fields.add_all(cx.shared().stats.errors.lines(audience(call, cx))),
            "Cluster" => {
                fields.add(
                    "cluster_enabled",
                    u8::from(cx.shared().is_cluster_mode(call.cx.numbering)),
                );
            }
            "Keyspace" => write_keyspace(call, cx, fields),
            "Modules" => super::modules::info_lines().for_each(|line| fields.add("module", line)),
            _ => unreachable!("each section has its function"),
        }
    }
    out.verbatim(&text);
    Ok(())
}

/// Returns the databases whose commands and errors a client sees, which are those that it may use.
/// An administrator's counts also cover the applications (R189).
fn audience(call: &Call<'_>, cx: &Inquiry<'_>) -> Audience {
    let numbering = call.cx.numbering;
    let own =
        Databases::of(|it| numbering.number_of(it).is_some() && cx.check_database(it).is_ok());
    let is_administrator = numbering.home().is_none()
        && cx.login.is_none_or(|it| it.has_all_databases() && it.check(Need::Admin).is_ok());
    Audience {
        counted: if is_administrator { Databases::ALL } else { own },
        // A user who may read the empty key may read all keys, because only a permission without a
        // prefix covers that key.
        readable: if cx.may_read(b"") { own } else { Databases::default() },
    }
}

/// Writes a line for each database that has keys, and that the user may use.
fn write_keyspace(call: &Call<'_>, cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let all = cx.status().recent_key_counts();
    for (number, database) in call.cx.numbering.iter().enumerate() {
        let Some(KeyCounts { live, expiring, .. }) = all.get(usize::from(database)) else {
            continue;
        };
        if *live > 0 && cx.check_database(database).is_ok() {
            let counts = format_args!("keys={live},expires={expiring},avg_ttl=0");
            fields.add(&format!("db{number}"), counts);
        }
    }
}

/// Returns the sizes of the functions and the scripts that a call's client can use.
fn code_sizes(call: &Call<'_>, shared: &Shared) -> (CatalogSize, CacheSize) {
    match call.cx.numbering.home().and_then(|home| shared.applications.of_database(home)) {
        Some(application) => (application.functions.size(), application.scripts.size()),
        None => (shared.functions.size(), shared.scripts.size()),
    }
}

fn write_server(facts: &Facts, call: &Call<'_>, cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let id = cx.status().settings().cluster_id.unwrap_or(facts.id);
    fields.add("redis_version", REDIS_VERSION);
    fields.add("ringcask_version", env!("CARGO_PKG_VERSION"));
    fields.add("ringcask_id", format_args!("{id:032x}"));
    fields.add("redis_mode", cx.shared().mode(call.cx.numbering));
    fields.add("os", std::env::consts::OS);
    fields.add("arch_bits", usize::BITS);
    fields.add("process_id", std::process::id());
    fields.add("run_id", run_id(facts));
    fields.add("tcp_port", facts.port);
    fields.add("server_time_usec", call.cx.now_ms * 1000);
    fields.add("uptime_in_seconds", facts.uptime_s);
    fields.add("uptime_in_days", facts.uptime_s / 86_400);
}

fn run_id(facts: &Facts) -> String {
    format!("{:040x}", facts.id ^ u128::from(facts.run_id))
}

/// Writes the section `Memory`. Monitoring tools show the ratio of `used_memory` to `maxmemory`. If
/// the connection's database has a data limit, both fields describe the databases that share that
/// limit. Otherwise they describe this process.
fn write_memory(call: &Call<'_>, cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let memory = cx.status().memory();
    let status = cx.shared().cache.status();
    let pool = status.settings.pool_of(call.cx.database);
    let data_len = status.totals.map(|totals| totals.of(pool.databases).len);
    let (len, len_max) = match data_len {
        Some(len) if pool.rule.len_max > 0 => (len, pool.rule.len_max),
        _ => (memory.len, memory.len_max),
    };
    let peak_len = memory.peak_len.max(len);
    let percent = 100.0 * len as f64 / peak_len.max(1) as f64;
    let (functions, scripts) = code_sizes(call, cx.shared());

    // The fields for the data and for the system are left out where they are not known.
    fields.add_len("used_memory", len);
    fields.add_len("used_memory_rss", memory.len);
    fields.add_len("used_memory_peak", peak_len);
    fields.add("used_memory_peak_perc", format_args!("{percent:.2}%"));
    fields.add("used_memory_scripts_eval", scripts.len);
    fields.add("used_memory_scripts", scripts.len);
    fields.add("number_of_cached_scripts", scripts.count);
    fields.add_len("maxmemory", len_max);
    fields.add("maxmemory_policy", pool.rule.policy.name());
    fields.add("number_of_functions", functions.function_count);
    fields.add("number_of_libraries", functions.library_count);
    fields.add("used_memory_functions", functions.len);
    if let Some(data_len) = data_len {
        fields.add("used_memory_dataset", data_len);
    }
    if let Some(system_len) = memory.system_len {
        fields.add_len("total_system_memory", system_len);
    }
    fields.add_zeros(&["mem_replication_backlog", "mem_clients_slaves", "active_defrag_running"]);
}

fn write_clients(facts: &Facts, cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let shared = cx.shared();
    fields.add("connected_clients", shared.clients.count());
    fields.add("maxclients", facts.connection_count_max);
    fields.add("blocked_clients", shared.blocked.count());
    fields.add("tracking_clients", shared.tracking.size().client_count);
    fields.add("pubsub_clients", shared.clients.count_of(ClientInfo::is_subscribed));
}

fn write_persistence(cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    fields.add_zeros(&["loading", "async_loading", "rdb_bgsave_in_progress", "rdb_saves"]);
    fields.add("aof_enabled", 1);
    let compactions = cx.status().compactions();
    fields.add("aof_rewrite_in_progress", u8::from(compactions.is_running()));
    fields.add_zeros(&["aof_rewrite_scheduled"]);
    fields.add("aof_last_bgrewrite_status", if compactions.has_failed() { "err" } else { "ok" });
    fields.add("aof_last_write_status", if cx.status().is_disk_writable() { "ok" } else { "err" });
}

fn write_processor_times(cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let Some(times) = cx.status().processor_times() else { return };
    fields.add("used_cpu_sys", format_args!("{:.6}", times.system.as_secs_f64()));
    fields.add("used_cpu_user", format_args!("{:.6}", times.user.as_secs_f64()));
}

pub(super) fn totals(cx: &Inquiry<'_>) -> Totals {
    let facts = cx.status().facts();
    let traffic = cx.status().traffic();
    let command_count = facts.request_count + hits::queued_count() + hits::scripted_count();
    [
        ("total_connections_received", cx.shared().clients.total().unsigned_abs()),
        ("total_commands_processed", command_count),
        ("total_net_input_bytes", traffic.received_len),
        ("total_net_output_bytes", traffic.sent_len),
        ("rejected_connections", facts.refused_count),
        ("expired_keys", cx.caches().expired_count()),
        ("evicted_keys", cx.shared().cache.evicted_count()),
        ("keyspace_hits", hits::hit_count()),
        ("keyspace_misses", hits::miss_count()),
    ]
}

fn write_stats(call: &Call<'_>, cx: &Inquiry<'_>, fields: &mut Fields<'_>) {
    let shared = cx.shared();
    let tracked = shared.tracking.size();
    fields.add_all(shared.stats.since_reset(totals(cx)));
    fields.add("instantaneous_ops_per_sec", shared.stats.calls_per_second());
    fields.add("total_error_replies", shared.stats.errors.total(audience(call, cx)));
    fields.add("tracking_total_keys", tracked.key_count);
    fields.add("tracking_total_items", tracked.item_count);
    fields.add("tracking_total_prefixes", tracked.prefix_count);
    fields.add("pubsub_channels", shared.subscriptions.name_count(Kind::Channel));
    fields.add("pubsub_patterns", shared.subscriptions.name_count(Kind::Pattern));
    fields.add("pubsubshard_channels", shared.subscriptions.name_count(Kind::Shard));
    fields.add_zeros(&[
        "sync_full",
        "sync_partial_ok",
        "sync_partial_err",
        "total_forks",
        "latest_fork_usec",
        "migrate_cached_sockets",
    ]);
}

fn write_replication(facts: &Facts, fields: &mut Fields<'_>) {
    fields.add("role", "master");
    fields.add("connected_slaves", 0);
    fields.add("master_failover_state", "no-failover");
    fields.add("master_replid", run_id(facts));
    fields.add("master_repl_offset", REPLICATION_OFFSET);
    fields.add_zeros(&["repl_backlog_active"]);
}

/// `MEMORY STATS`.
pub(super) fn memory_stats(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let memory = cx.status().memory();
    let len = memory.len;
    let (functions, scripts) = code_sizes(call, &cx.session.shared);
    let fields = [
        ("peak.allocated", memory.peak_len.max(len)),
        ("total.allocated", len),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("lua.caches", scripts.len as u64),
        ("functions.caches", functions.len as u64),
    ];
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name);
        out.integer(value.cast_signed());
    }
    Ok(())
}
