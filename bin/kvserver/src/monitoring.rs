//! A server's HTTP endpoints for monitors and load balancers (`--metrics-port`).
//!
//! | path | |
//! |---|---|
//! | `/metrics` | the fields of `info`, how long requests take, and the applications, for Prometheus |
//! | `/healthz` | 200 while the process runs |
//! | `/readyz` | 200 while it serves at least half of its slots; otherwise 503 and why not |
//! | `/readyz?caught-up` | the same, but 503 from its start until it has all its copies |
//!
//! Each metric is a field of `info` under another name, so the two always agree. The port is opened
//! before the store, because a large store takes minutes to open.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use execution::{ServerContext, info};
use net::{HttpReply, METRICS_TYPE, MetricsText, Site};
use node::Node;
use protocol::InfoPair;

use node::request_counts::Kind;

use crate::activity_metrics::add_activity;

/// A metric: the field of `info`, the metric's name, its label if it has one, and its help text.
type Metric = (&'static str, &'static str, Option<(&'static str, &'static str)>, &'static str);

/// The fields of `info` that become labels of `ringcask_server_info`, under the same names.
const IDENTITY: [&str; 7] = ["version", "commit", "server", "cluster", "address", "dir", "sync"];

const fn plain(field: &'static str, name: &'static str, help: &'static str) -> Metric {
    (field, name, None, help)
}

const REQUESTS: &str = "Requests that were read.";
const FAILED: &str =
    "Requests that were refused for the state of the store, or whose outcome is unknown.";
const ROLES: &str = "Slots of this server, by its role in them. A learner is still copying.";
const CLOSED: &str = "Connections that the server closed, by reason.";
const STORED: &str =
    "Bytes of records in the data files: live ones, and dead ones that merges will remove.";

/// All other metrics. Entries with the same metric name are adjacent.
const METRICS: &[Metric] = &[
    plain("uptime_s", "ringcask_uptime_seconds", "Time since the start of the server."),
    plain("memory_bytes", "process_resident_memory_bytes", "Memory of the process."),
    plain("max_memory_bytes", "ringcask_memory_max_bytes", "Limit of the process's memory."),
    plain("key_memory_bytes", "ringcask_key_memory_bytes", "Memory that is counted for keys."),
    plain(
        "key_memory_max_bytes",
        "ringcask_key_memory_max_bytes",
        "Memory for keys at which the server is full.",
    ),
    plain(
        "client_memory_bytes",
        "ringcask_client_memory_bytes",
        "Memory of open transactions, watched keys and subscriptions.",
    ),
    plain("index_memory_bytes", "ringcask_index_memory_bytes", "Memory of search indexes."),
    plain(
        "indexes_freed",
        "ringcask_indexes_freed",
        "Search indexes that do not fit into the memory, and whose searches are refused.",
    ),
    plain(
        "memory_full",
        "ringcask_memory_full",
        "1 while puts are refused because the memory is full.",
    ),
    plain("connections", "ringcask_connections", "Open connections of clients and other servers."),
    plain(
        "connections_max",
        "ringcask_connections_max",
        "Limit of open connections: that of each port, or what the memory allows if that is less.",
    ),
    plain("connections_accepted", "ringcask_connections_accepted_total", "Accepted connections."),
    plain(
        "connections_refused",
        "ringcask_connections_refused_total",
        "Connections refused because there were too many.",
    ),
    (
        "connections_timed_out",
        "ringcask_connections_closed_total",
        Some(("reason", "idle")),
        CLOSED,
    ),
    (
        "connections_too_slow",
        "ringcask_connections_closed_total",
        Some(("reason", "reads_too_slowly")),
        CLOSED,
    ),
    (
        "connections_starved",
        "ringcask_connections_closed_total",
        Some(("reason", "no_memory_for_request")),
        CLOSED,
    ),
    ("connections_panicked", "ringcask_connections_closed_total", Some(("reason", "bug")), CLOSED),
    ("gets", "ringcask_requests_total", Some(("verb", "get")), REQUESTS),
    ("puts", "ringcask_requests_total", Some(("verb", "put")), REQUESTS),
    ("deletes", "ringcask_requests_total", Some(("verb", "delete")), REQUESTS),
    ("others", "ringcask_requests_total", Some(("verb", "other")), REQUESTS),
    ("requests_refused", "ringcask_requests_failed_total", Some(("outcome", "refused")), FAILED),
    ("requests_unknown", "ringcask_requests_failed_total", Some(("outcome", "unknown")), FAILED),
    plain("logins_refused", "ringcask_logins_refused_total", "Logins that were refused."),
    plain(
        "certificate_expires_at_s",
        "ringcask_certificate_expiry_timestamp_seconds",
        "When the certificate in use expires.",
    ),
    plain(
        "last_backup_at_s",
        "ringcask_last_backup_timestamp_seconds",
        "When the last backup of this server was made.",
    ),
    plain("site_closed", "ringcask_site_closed", "1 while `cluster close` keeps all clients out."),
    plain(
        "history_age_s",
        "ringcask_history_age_seconds",
        "Age of the history's newest usable restore point; before the first, of the history.",
    ),
    plain(
        "history_chain_ended_ago_s",
        "ringcask_history_chain_end_age_seconds",
        "Time since a chain of the history ended last.",
    ),
    plain(
        "operations_waiting",
        "ringcask_operations_waiting",
        "Reads and writes that wait for other servers or for the disk.",
    ),
    plain("queued_bytes", "ringcask_queued_bytes", "Bytes of requests that wait to be executed."),
    plain("input_bytes", "ringcask_large_request_bytes", "Memory for large requests that arrive."),
    plain(
        "input_waiting",
        "ringcask_large_requests_waiting",
        "Large requests that wait for memory.",
    ),
    plain("reply_bytes", "ringcask_large_reply_bytes", "Memory for large replies that are sent."),
    plain("reply_waiting", "ringcask_large_replies_waiting", "Large replies that wait for memory."),
    plain(
        "owed_bytes",
        "ringcask_unsent_reply_bytes",
        "Bytes of replies to clients that read slowly.",
    ),
    plain("keys", "ringcask_keys", "Keys with a value, copies for other servers included."),
    plain("keys_expiring", "ringcask_keys_expiring", "Keys whose value has a time to live."),
    plain("pages", "ringcask_pages", "Pages of collections, deleted ones until they are swept."),
    plain("pages_swept", "ringcask_pages_swept_total", "Pages that this primary has swept."),
    plain("tombstones", "ringcask_tombstones", "Deleted keys that are still remembered."),
    ("live_bytes", "ringcask_record_bytes", Some(("state", "live")), STORED),
    ("dead_bytes", "ringcask_record_bytes", Some(("state", "dead")), STORED),
    plain("disk_bytes", "ringcask_data_file_bytes", "Bytes of all data files."),
    plain("data_files", "ringcask_data_files", "Data files."),
    plain("damaged_files", "ringcask_damaged_files", "Data files with bytes that cannot be read."),
    plain(
        "damaged_records",
        "ringcask_damaged_records",
        "Records that cannot be read, and are not repaired yet.",
    ),
    plain(
        "damage_unnamed",
        "ringcask_damage_unnamed",
        "Whether records may be missing that no file names.",
    ),
    plain("damage_found", "ringcask_damage_found_total", "Files in which damage was found."),
    plain(
        "records_repaired",
        "ringcask_records_repaired_total",
        "Damaged records that were repaired.",
    ),
    plain("scrubbing", "ringcask_scrubbing", "Whether the scrub is reading the files."),
    plain("scrubbed_bytes", "ringcask_scrubbed_bytes_total", "Bytes that the scrub has read."),
    plain(
        "last_scrub_at_s",
        "ringcask_last_scrub_timestamp_seconds",
        "When the scrub last finished reading all files.",
    ),
    plain("keydir_bytes", "ringcask_keydir_bytes", "Memory for the keys."),
    plain("cache_bytes", "ringcask_cache_bytes", "Memory for the cache of recent records."),
    plain("merges", "ringcask_merges_total", "Merges of data files."),
    plain("merges_failed", "ringcask_merges_failed_total", "Merges that were given up."),
    plain("merged_bytes", "ringcask_merged_bytes_total", "Bytes that merges copied."),
    plain("syncs", "ringcask_syncs_total", "Syncs of the log to disk."),
    plain("syncs_us", "ringcask_sync_seconds_total", "Time that these syncs took."),
    plain(
        "disk_free_bytes",
        "ringcask_disk_free_bytes",
        "Bytes that puts may still use of the disk.",
    ),
    plain("disk_full", "ringcask_disk_full", "1 while puts are refused because the disk is full."),
    plain("disk_slow", "ringcask_disk_slow", "1 while most syncs take 0.2 s or more."),
    plain(
        "slowest_sync_us",
        "ringcask_slowest_sync_seconds",
        "The slowest sync of the last minute.",
    ),
    plain("writes", "ringcask_disk_failed", "1 if writes are refused because the disk failed."),
    plain("slots", "ringcask_slots_stored", "Slots with data in this server's folder."),
    ("slots_primary", "ringcask_slots", Some(("role", "primary")), ROLES),
    ("slots_backup", "ringcask_slots", Some(("role", "backup")), ROLES),
    ("slots_learner", "ringcask_slots", Some(("role", "learner")), ROLES),
    plain(
        "slots_readable",
        "ringcask_slots_readable",
        "Slots that this server may read now, because it holds the leases for them.",
    ),
    plain("slots_writable", "ringcask_slots_writable", "Slots that take writes here now."),
    plain(
        "slots_unavailable",
        "ringcask_slots_unavailable",
        "Slots of the whole cluster that cannot complete a write now, as far as this server knows.",
    ),
    plain("map_version", "ringcask_map_version", "Version of the cluster's map that is in force."),
    plain("format_level", "ringcask_format_level", "Format level of that map."),
    plain("transactions_committed", "ringcask_transactions_total", "Commits in its slots."),
    plain("transaction_conflicts", "ringcask_conflicts_total", "Attempts that lost their locks."),
    plain("groups", "ringcask_groups_total", "Groups of requests that shared a commit."),
    plain("group_members", "ringcask_group_members_total", "Requests in those groups."),
    plain("group_members_waiting", "ringcask_group_members_waiting", "Requests whose group waits."),
    plain("script_starts", "ringcask_script_starts_total", "Runs of scripts, repeated ones too."),
    plain("repeated_runs", "ringcask_repeated_runs_total", "Runs that a transaction repeated."),
    plain("votes_cast", "ringcask_votes_total", "Votes of its slots in two-phase commits."),
    plain("votes_open", "ringcask_votes_open", "Votes of transactions that await their outcome."),
    plain("votes_stuck", "ringcask_votes_stuck", "Votes that have been open for 2 s or more."),
    plain("ecs_connected", "ringcask_ecs_connected", "1 while the server is connected to the ECS."),
    plain("links", "ringcask_links", "Connections for replication with other servers."),
    plain(
        "replication_bytes",
        "ringcask_replication_queue_bytes",
        "Bytes that wait to be sent to other servers: how far their copies are behind.",
    ),
    plain(
        "writes_throttled",
        "ringcask_writes_throttled",
        "Writes that wait because another server has not acknowledged earlier ones.",
    ),
    plain(
        "clock_skew_us",
        "ringcask_clock_skew_seconds",
        "How far this machine's clock is ahead of the median of its own and its peers' clocks.",
    ),
    plain(
        "writes_deferred",
        "ringcask_writes_deferred_total",
        "Writes that waited because their slot changed its primary.",
    ),
    plain("writes_deferred_us", "ringcask_writes_deferred_seconds_total", "Time that they waited."),
    plain(
        "reads_deferred",
        "ringcask_reads_deferred_total",
        "Reads that waited because their slot changed its primary.",
    ),
    plain("reads_deferred_us", "ringcask_reads_deferred_seconds_total", "Time that they waited."),
];

/// A server's HTTP handler for monitors.
#[derive(Debug, Default)]
pub(crate) struct Monitoring {
    /// Empty while the server starts.
    server: OnceLock<(Arc<ServerContext>, Arc<Node>)>,
}

impl Monitoring {
    /// Starts serving the metrics, once the server has started.
    pub(crate) fn begin(&self, context: &Arc<ServerContext>, node: &Arc<Node>) {
        // `set` cannot fail, because a server starts only once.
        self.server.set((Arc::clone(context), Arc::clone(node))).unwrap_or_default();
    }
}

impl Site for Monitoring {
    fn get_with_query(&self, path: &str, query: &str) -> Option<HttpReply> {
        let is_asked = query.split('&').any(|it| it.split('=').next() == Some("caught-up"));
        match self.server.get() {
            Some((context, node))
                if path == "/readyz"
                    && is_asked
                    && !context.has_caught_up.load(Ordering::Relaxed) =>
            {
                let count = node.awaited_copy_count();
                Some(HttpReply::unavailable(&format!(
                    "it is catching up, and lacks {count} copies"
                )))
            }
            _ => self.get(path),
        }
    }

    fn get(&self, path: &str) -> Option<HttpReply> {
        let is_starting = || HttpReply::unavailable("the server is starting");
        let server = self.server.get();
        Some(match path {
            "/healthz" => HttpReply::text("ok"),
            "/metrics" => server.map_or_else(is_starting, |(context, node)| {
                let mut text = metrics(context, &info::pairs(context, node.metrics()));
                add_activity(&mut text, context, node);
                HttpReply::new(METRICS_TYPE, text.into_text())
            }),
            "/readyz" => server.map_or_else(is_starting, |(context, node)| {
                if node.is_stopping() {
                    // The configuration of HAProxy in docs/reference/deployment.md looks for these words.
                    return HttpReply::unavailable("the server is stopping");
                }
                match why_not_ready(context.store.poison_cause().is_some(), &node.metrics()) {
                    None if knows_applications(context) => HttpReply::text("ok"),
                    None => HttpReply::unavailable("it has not yet read the applications"),
                    Some(why) => HttpReply::unavailable(&why),
                }
            }),
            _ => return None,
        })
    }
}

/// Returns whether applications can log in here (R117).
pub(crate) fn knows_applications(context: &ServerContext) -> bool {
    context.redis.applications.confirmed_revision().is_some()
}

/// Returns the reason why clients should use other servers, if there is one. A standalone server
/// has no slot metrics, so only a failed disk makes it unready.
pub(crate) fn why_not_ready(has_failed: bool, fields: &[InfoPair<'_>]) -> Option<String> {
    let count = |name| value_of(name, fields)?.parse::<u32>().ok();
    if has_failed {
        return Some("its disk failed".to_owned());
    }
    let held = count("slots_primary")? + count("slots_backup")?;
    let readable = count("slots_readable")?;
    let standing = value_of("standing", fields).unwrap_or_default();
    (held == 0 || readable * 2 < held).then(|| {
        format!("it serves {readable} of its {held} slots; the cluster lists it as {standing}")
    })
}

fn value_of<'a>(name: &str, fields: &'a [InfoPair<'_>]) -> Option<&'a str> {
    fields.iter().find(|(found, _)| found == name).map(|(_, value)| &**value)
}

/// Builds a server's metrics from the `fields` of its `info`.
fn metrics(context: &ServerContext, fields: &[InfoPair<'_>]) -> MetricsText {
    let mut text = MetricsText::default();
    text.metric("ringcask_server_info", "What identifies the server.");
    let identity = IDENTITY.iter().filter_map(|name| Some((*name, value_of(name, fields)?)));
    text.sample(&identity.collect::<Vec<_>>(), 1);
    text.metric("ringcask_standalone", "1 for a server without a cluster.");
    text.sample(&[], u8::from(value_of("cluster", fields).is_none()));
    for (field, name, label, help) in METRICS {
        // A standalone server lacks some of the fields.
        if let Some(value) = value_of(field, fields).and_then(|value| number(field, value)) {
            text.metric(name, help);
            text.sample(label.as_slice(), value);
        }
    }
    text.histogram(
        "ringcask_request_duration_seconds",
        "Time from reading a request until its reply is ready to be sent. Requests that arrive together are answered together, \
         so each counts with the time of all.",
    );
    for (index, (_, kind)) in Kind::ALL.iter().enumerate() {
        let (buckets, sum) = context.latencies.histogram(index);
        text.buckets(("verb", kind), buckets, sum);
    }
    text
}

/// Converts a field's value into a number in base units. Returns `None` if the value is unknown.
fn number(field: &str, value: &str) -> Option<f64> {
    match value {
        "yes" | "refused" => Some(1.0),
        "no" | "accepted" => Some(0.0),
        value if field.ends_with("_us") => value.parse().ok().map(|us: f64| us / 1e6),
        value => value.parse().ok(),
    }
}
