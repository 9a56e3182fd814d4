//! `INFO` and `MEMORY STATS`. They have only those fields of Redis that have a true value here.

use bitcask::KeyCounts;
use resp::Writer;

use crate::call::{Call, Outcome};
use crate::connection::clients::ClientInfo;
use crate::connection::hits;
use crate::connection::session::Context;
use crate::connection::stats::Totals;
use crate::host::Facts;
use crate::pubsub::subscriptions::Kind;
use crate::queries::Inquiry;

type Fields = Vec<(&'static str, String)>;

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

/// The default sections have fewer bytes.
const USUAL_LEN: usize = 2048;

pub(super) fn info(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let has =
        |word: &str| call.args_from(1).iter().any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let wants_default = call.args.len() == 1 || has("default");
    let is_asked = |section: &&str| {
        has(section) || has("all") || has("everything") || wants_default && *section != COMMANDSTATS
    };
    let facts = cx.status().facts();
    let mut text = String::with_capacity(USUAL_LEN);
    for section in SECTIONS.into_iter().filter(is_asked) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text.extend(["# ", section, "\r\n"]);
        match section {
            COMMANDSTATS => write_fields(&cx.shared().stats.lines(), &mut text),
            "Errorstats" => write_fields(&cx.shared().stats.errors.lines(), &mut text),
            "Keyspace" => write_fields(&keyspace(cx), &mut text),
            _ => write_fields(&fields(section, &facts, call, cx), &mut text),
        }
    }
    out.verbatim(&text);
    Ok(())
}

fn write_fields(fields: &[(impl AsRef<str>, String)], text: &mut String) {
    for (name, value) in fields {
        text.extend([name.as_ref(), ":", value, "\r\n"]);
    }
}

/// Returns a line for each database that has keys, and that the user may use.
fn keyspace(cx: &Inquiry<'_>) -> Vec<(String, String)> {
    let line = |(database, KeyCounts { live, expiring, .. })| {
        cx.check_database(database).ok()?;
        let counts = format!("keys={live},expires={expiring},avg_ttl=0");
        (live > 0).then(|| (format!("db{database}"), counts))
    };
    (0..).zip(cx.status().recent_key_counts()).filter_map(line).collect()
}

/// Returns `used_memory` and `maxmemory`, whose ratio is what monitors show. With a limit of data
/// they are about the pool of the connection's database, and otherwise about this process.
fn memory_fields(database: u8, cx: &Inquiry<'_>) -> Fields {
    let memory = cx.status().memory();
    let status = cx.shared().cache.status();
    let pool = status.settings.pool_of(database);
    let data_len = status.totals.map(|totals| totals.of(pool.databases).len);
    let (len, len_max) = match data_len {
        Some(len) if pool.rule.len_max > 0 => (len, pool.rule.len_max),
        _ => (memory.len, memory.len_max),
    };
    let peak_len = memory.peak_len.max(len);
    let human = |len: u64| format!("{:.2}M", len as f64 / 1_048_576.0);
    let functions = cx.shared().functions.size();
    let scripts = cx.shared().scripts.size();
    let mut fields = vec![
        ("used_memory", len.to_string()),
        ("used_memory_human", human(len)),
        ("used_memory_rss", memory.len.to_string()),
        ("used_memory_rss_human", human(memory.len)),
        ("used_memory_peak", peak_len.to_string()),
        ("used_memory_peak_human", human(peak_len)),
        ("used_memory_peak_perc", format!("{:.2}%", 100.0 * len as f64 / peak_len.max(1) as f64)),
        ("used_memory_scripts_eval", scripts.len.to_string()),
        ("used_memory_scripts", scripts.len.to_string()),
        ("number_of_cached_scripts", scripts.count.to_string()),
        ("maxmemory", len_max.to_string()),
        ("maxmemory_human", human(len_max)),
        ("maxmemory_policy", pool.rule.policy.name().to_owned()),
        ("number_of_functions", functions.function_count.to_string()),
        ("number_of_libraries", functions.library_count.to_string()),
        ("used_memory_functions", functions.len.to_string()),
    ];
    fields.extend(data_len.map(|len| ("used_memory_dataset", len.to_string())));
    if let Some(system_len) = memory.system_len {
        fields.push(("total_system_memory", system_len.to_string()));
        fields.push(("total_system_memory_human", human(system_len)));
    }
    fields.extend(zeros(&[
        "mem_replication_backlog",
        "mem_clients_slaves",
        "active_defrag_running",
    ]));
    fields
}

fn client_fields(facts: &Facts, cx: &Inquiry<'_>) -> Fields {
    let shared = cx.shared();
    vec![
        ("connected_clients", shared.clients.count().to_string()),
        ("maxclients", facts.connection_count_max.to_string()),
        ("blocked_clients", shared.blocked.count().to_string()),
        ("tracking_clients", shared.tracking.size().client_count.to_string()),
        ("pubsub_clients", shared.clients.count_of(ClientInfo::is_subscribed).to_string()),
    ]
}

fn persistence_fields(cx: &Inquiry<'_>) -> Fields {
    let status = if cx.status().is_disk_writable() { "ok" } else { "err" };
    let mut fields = zeros(&["loading", "async_loading", "rdb_bgsave_in_progress", "rdb_saves"]);
    fields.push(("aof_enabled", "1".to_owned()));
    fields.push(("aof_last_write_status", status.to_owned()));
    fields
}

fn processor_fields(cx: &Inquiry<'_>) -> Fields {
    let Some(times) = cx.status().processor_times() else { return Fields::new() };
    let times = [("used_cpu_sys", times.system), ("used_cpu_user", times.user)];
    times.map(|(name, time)| (name, format!("{:.6}", time.as_secs_f64()))).into()
}

pub(super) fn totals(cx: &Inquiry<'_>) -> Totals {
    let facts = cx.status().facts();
    let traffic = cx.status().traffic();
    [
        ("total_connections_received", cx.shared().clients.total().unsigned_abs()),
        ("total_commands_processed", facts.request_count),
        ("total_net_input_bytes", traffic.received_len),
        ("total_net_output_bytes", traffic.sent_len),
        ("rejected_connections", facts.refused_count),
        ("expired_keys", cx.caches().expired_count()),
        ("evicted_keys", cx.shared().cache.evicted_count()),
        ("keyspace_hits", hits::hit_count()),
        ("keyspace_misses", hits::miss_count()),
    ]
}

fn stats_fields(cx: &Inquiry<'_>) -> Fields {
    let shared = cx.shared();
    let name_count = |kind| shared.subscriptions.name_count(kind).to_string();
    let totals = shared.stats.since_reset(totals(cx));
    let mut fields = Vec::from(totals.map(|(name, total)| (name, total.to_string())));
    let tracked = shared.tracking.size();
    fields.extend([
        ("instantaneous_ops_per_sec", shared.stats.calls_per_second().to_string()),
        ("total_error_replies", shared.stats.errors.total().to_string()),
        ("tracking_total_keys", tracked.key_count.to_string()),
        ("tracking_total_items", tracked.item_count.to_string()),
        ("tracking_total_prefixes", tracked.prefix_count.to_string()),
        ("pubsub_channels", name_count(Kind::Channel)),
        ("pubsub_patterns", name_count(Kind::Pattern)),
        ("pubsubshard_channels", name_count(Kind::Shard)),
    ]);
    fields.extend(zeros(&[
        "sync_full",
        "sync_partial_ok",
        "sync_partial_err",
        "total_forks",
        "latest_fork_usec",
        "migrate_cached_sockets",
    ]));
    fields
}

/// Returns a section with the fields that Redis clients and monitors read.
fn fields(section: &str, facts: &Facts, call: &Call<'_>, cx: &Inquiry<'_>) -> Fields {
    let shared = cx.shared();
    let uptime = facts.uptime_s;
    let run_id = || format!("{:040x}", facts.id ^ u128::from(facts.run_id));
    let text = |text: &str| text.to_owned();
    match section {
        "Server" => vec![
            ("redis_version", text(call.cx.redis_version())),
            ("ringcask_version", text(env!("CARGO_PKG_VERSION"))),
            (
                "ringcask_id",
                format!("{:032x}", cx.status().settings().cluster_id.unwrap_or(facts.id)),
            ),
            ("redis_mode", text(shared.appearance.mode())),
            ("os", text(std::env::consts::OS)),
            ("arch_bits", usize::BITS.to_string()),
            ("process_id", std::process::id().to_string()),
            ("run_id", run_id()),
            ("tcp_port", facts.port.to_string()),
            ("server_time_usec", (call.cx.now_ms * 1000).to_string()),
            ("uptime_in_seconds", uptime.to_string()),
            ("uptime_in_days", (uptime / 86_400).to_string()),
        ],
        "Clients" => client_fields(facts, cx),
        "Memory" => memory_fields(call.cx.database, cx),
        "Persistence" => persistence_fields(cx),
        "CPU" => processor_fields(cx),
        "Modules" => Fields::new(),
        "Stats" => stats_fields(cx),
        "Replication" => vec![
            ("role", text("master")),
            ("connected_slaves", text("0")),
            ("master_failover_state", text("no-failover")),
            ("master_replid", run_id()),
            ("master_repl_offset", text("0")),
            ("repl_backlog_active", text("0")),
        ],
        _ => vec![("cluster_enabled", u8::from(shared.appearance.is_cluster_mode).to_string())],
    }
}

/// Returns fields that are 0, because Ringcask has nothing that they could count.
fn zeros(names: &[&'static str]) -> Fields {
    names.iter().map(|name| (*name, "0".to_owned())).collect()
}

/// `MEMORY STATS`.
pub(super) fn memory_stats(
    _: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let memory = cx.status().memory();
    let len = memory.len;
    let shared = &cx.session.shared;
    let fields = [
        ("peak.allocated", memory.peak_len.max(len)),
        ("total.allocated", len),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("lua.caches", shared.scripts.size().len as u64),
        ("functions.caches", shared.functions.size().len as u64),
    ];
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name);
        out.integer(value.cast_signed());
    }
    Ok(())
}
