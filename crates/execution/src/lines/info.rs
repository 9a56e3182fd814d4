//! The reply to `info`: the server's metrics as names and values.
//!
//! Names end in their unit. Counts begin at the start of the server.

use std::borrow::Cow;

use bitcask::{Stats, SyncPolicy};
use node::{aside_folders, failed_requests, sync_times};
use protocol::InfoPair;

use crate::context::memory::MemoryMetrics;
use crate::context::process_usage::resident_len;
use crate::context::server_context::ServerContext;
use node::request_counts::Kind;

/// Returns all metrics. `more` holds the metrics that depend on whether the server is standalone.
pub fn pairs(context: &ServerContext, more: Vec<InfoPair<'static>>) -> Vec<InfoPair<'static>> {
    let mut pairs = of_server(context);
    pairs.extend(more);
    pairs.extend(of_store(&context.store.stats()));
    pairs.push(pair("keys_expiring", context.store.expiring_count().to_string()));
    pairs.extend(of_limits_and_alerts(context));
    let history = context.history.fields(node::wall_clock::now_ms());
    pairs.extend(history.into_iter().map(|(name, value)| pair(name, value.to_string())));
    pairs.push(pair("site_closed", if context.site.is_closed() { "yes" } else { "no" }));
    pairs.extend(context.site.closed_at_ms().map(|ms| pair("site_closed_at_ms", ms.to_string())));
    pairs.extend(of_memory(context));
    let free_len = context.store.room().map_or("unknown".into(), |len| len.to_string());
    pairs.push(pair("disk_free_bytes", free_len));
    pairs.push(pair("aside_folders", aside_folders::list(&context.facts.dir)));
    pairs.push(pair("disk_slow", if sync_times::slow_time().is_some() { "yes" } else { "no" }));
    pairs.push(pair("slowest_sync_us", sync_times::times().longest().as_micros().to_string()));
    let poisoned = context.store.poison_cause();
    pairs.push(pair("writes", if poisoned.is_some() { "refused" } else { "accepted" }));
    pairs.push(pair("writes_refused_because", poisoned.unwrap_or_default()));
    pairs
}

fn of_server(context: &ServerContext) -> Vec<InfoPair<'static>> {
    let (facts, counts) = (&context.facts, &context.counts);
    let redis_connections = facts.redis_connections.as_ref().map(|one| one.read());
    let connections = facts.connections.read().plus(redis_connections.unwrap_or_default());
    vec![
        // The process and its settings.
        pair("version", env!("CARGO_PKG_VERSION")),
        pair("uptime_s", facts.started_at.elapsed().as_secs().to_string()),
        pair("process", std::process::id().to_string()),
        pair("address", facts.address.to_string()),
        pair(
            "one_address",
            facts.one_address.as_ref().map(ToString::to_string).unwrap_or_default(),
        ),
        pair("dir", facts.dir.display().to_string()),
        pair("sync", sync_name(facts.sync)),
        pair("dialect", context.dialect.name()),
        pair("tls", context.security.tls_mode()),
        pair("authentication", if context.security.authenticates() { "yes" } else { "no" }),
        // Connections and their buffers.
        pair("connections", connections.open.to_string()),
        pair("connections_max", context.connection_count_max().to_string()),
        pair("connections_accepted", connections.accepted.to_string()),
        pair("connections_refused", connections.refused.to_string()),
        pair("connections_timed_out", connections.timed_out.to_string()),
        pair("connections_too_slow", connections.too_slow.to_string()),
        pair("connections_panicked", connections.panicked.to_string()),
        pair("connections_starved", connections.starved.to_string()),
        pair("input_bytes", connections.input_held_len.to_string()),
        pair("input_waiting", connections.input_waiting.to_string()),
        pair("reply_bytes", connections.reply_len.to_string()),
        pair("reply_waiting", connections.reply_waiting.to_string()),
        pair("owed_bytes", connections.unsent_reply_len.to_string()),
        // Work done since the start.
        pair("gets", counts.total(Kind::Get).to_string()),
        pair("puts", counts.total(Kind::Put).to_string()),
        pair("deletes", counts.total(Kind::Delete).to_string()),
        pair("others", counts.total(Kind::Other).to_string()),
        pair("script_starts", redis::script_start_count().to_string()),
        pair("memory_bytes", resident_len().map_or("unknown".into(), |len| len.to_string())),
    ]
}

/// Returns the limits, and the metrics that may need an operator's attention. Times are seconds
/// since 1970.
fn of_limits_and_alerts(context: &ServerContext) -> [InfoPair<'static>; 9] {
    let (refused, unknown) = failed_requests::counts();
    let time = |at_s: Option<u64>| at_s.map_or("none".to_owned(), |at_s| at_s.to_string());
    let expiry = context.security.certificate().map(|terms| terms.expires_at_s());
    [
        pair("commit", process::COMMIT),
        pair("max_key_bytes", context.limits.key_len_max.to_string()),
        pair("max_redis_key_bytes", context.call_context.key_len_max.to_string()),
        pair("max_value_bytes", context.limits.value_len_max.to_string()),
        pair("requests_refused", refused.to_string()),
        pair("requests_unknown", unknown.to_string()),
        pair("logins_refused", context.security.refused_login_count().to_string()),
        pair("certificate_expires_at_s", time(expiry)),
        pair("last_backup_at_s", time(context.facts.last_backup_s())),
    ]
}

fn of_memory(context: &ServerContext) -> [InfoPair<'static>; 7] {
    let MemoryMetrics { limit_len, keys_len, keys_len_max, is_full, .. } = context.memory.read();
    [
        pair("max_memory_bytes", limit_len.to_string()),
        pair("key_memory_bytes", keys_len.to_string()),
        pair("key_memory_max_bytes", keys_len_max.to_string()),
        pair("client_memory_bytes", context.redis.client_held_len().to_string()),
        pair("memory_full", if is_full { "yes" } else { "no" }),
        pair("index_memory_bytes", context.indexes.memory_len().to_string()),
        pair("indexes_freed", context.indexes.unloaded_count().to_string()),
    ]
}

fn of_store(stats: &Stats) -> Vec<InfoPair<'static>> {
    vec![
        pair("slots", stats.slot_count.to_string()),
        pair("keys", stats.key_count.to_string()),
        pair("tombstones", stats.tombstone_count.to_string()),
        pair("live_bytes", stats.live_len.to_string()),
        pair("dead_bytes", stats.dead_len.to_string()),
        pair("disk_bytes", stats.disk_len.to_string()),
        pair("data_files", stats.file_count.to_string()),
        pair("damaged_files", stats.damaged_file_count.to_string()),
        pair("keydir_bytes", stats.keydir_len.to_string()),
        pair("cache_bytes", stats.cache_len.to_string()),
        pair("merges", stats.merge_count.to_string()),
        pair("merges_failed", stats.merge_failed_count.to_string()),
        pair("merged_bytes", stats.merged_len.to_string()),
        pair("syncs", stats.sync_count.to_string()),
        pair("syncs_us", stats.sync_time.as_micros().to_string()),
        pair("disk_full", if stats.is_full { "yes" } else { "no" }),
    ]
}

/// Returns a metric's name and value.
fn pair(name: &'static str, value: impl Into<Cow<'static, str>>) -> InfoPair<'static> {
    (name.into(), value.into())
}

/// Returns the policy in the form of `--sync`.
pub fn sync_name(sync: SyncPolicy) -> String {
    match sync {
        SyncPolicy::Always => "always".into(),
        SyncPolicy::Never => "never".into(),
        SyncPolicy::Interval(interval) => format!("interval={}", interval.as_millis()),
    }
}
