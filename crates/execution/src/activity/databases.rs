//! This server's share of each stored database.

use std::time::Instant;

use cluster::coordinator::{Activity, DatabaseStatus};
use node::Node;
use redis::{Counted, Counts};

use super::line::write_line;
use crate::context::server_context::ServerContext;

const _: () = assert!(redis::RECENT.as_secs() == Activity::RECENT_S);

fn activity_of(counts: &Counts) -> Activity {
    Activity {
        requests: counts[Counted::Requests],
        request_us: counts[Counted::RequestNanos] / 1000,
        errors: counts[Counted::Errors],
        slow_commands: counts[Counted::SlowCommands],
        slow_us: counts[Counted::SlowNanos] / 1000,
        refusals: counts[Counted::Refusals],
        evictions: counts[Counted::Evictions],
    }
}

/// Returns each stored database with its application, its connections and its activity at this
/// server. The other fields are empty, because they cost more.
#[must_use]
pub fn database_activities(context: &ServerContext) -> Vec<DatabaseStatus> {
    let shared = &context.redis;
    let recent = shared.database_counts().recent(Instant::now());
    let totals = shared.database_counts().totals();
    let counts = totals.iter().zip(&recent).zip(shared.connection_counts());
    let statuses =
        (0..).zip(counts).map(|(database, ((total, recent), connections))| DatabaseStatus {
            database,
            application: shared.applications.of_database(database).map(|it| it.name.clone()),
            connections,
            total: activity_of(total),
            recent: activity_of(recent),
            ..DatabaseStatus::default()
        });
    statuses.collect()
}

/// Appends the answer to `databases`. It has each application's databases, also empty ones, by
/// which the ECS knows that it may ask for `applications`.
pub(crate) fn write_databases(context: &ServerContext, node: &Node, out: &mut Vec<u8>) {
    let key_counts = context.databases.key_counts(node);
    let pinned = node.forms().pinned;
    let mut shares = database_activities(context);
    for (share, bytes) in shares.iter_mut().zip(node.own_database_lens()) {
        let database = share.database;
        share.is_pinned = pinned.has(database);
        share.is_relaxed = node.relaxed_databases().has(database);
        share.keys = key_counts.get(usize::from(database)).map_or(0, |counts| counts.live as u64);
        share.bytes = bytes;
        context.redis.cache.rule_of(database).policy.name().clone_into(&mut share.policy);
        (share.writes, share.voted_writes) = context.databases.write_counts(database);
    }
    shares.retain(|share| {
        let is_used = share.connections > 0 || share.total != Activity::default();
        is_used
            || share.is_pinned
            || share.is_relaxed
            || share.keys > 0
            || share.application.is_some()
    });
    write_line("databases", serde_json::to_vec(&shares), out);
}
