//! This server's statistics for each stored database.

use std::time::Instant;

use cluster::coordinator::{Activity, DatabaseStatus, UnownedDatabase};
use eviction::Databases;
use node::Node;
use redis::{Counted, Counts};

use super::indexes::{own_indexes, remove_causes};
use super::line::write_line;
use crate::context::server_context::ServerContext;

const _: () = assert!(redis::RECENT.as_secs() == Activity::RECENT_S);

fn activity_of(counts: &Counts) -> Activity {
    Activity {
        requests: counts[Counted::Requests],
        request_us: counts[Counted::RequestNanos] / 1000,
        handshakes: counts[Counted::Handshakes],
        errors: counts[Counted::Errors],
        slow_commands: counts[Counted::SlowCommands],
        slow_us: counts[Counted::SlowNanos] / 1000,
        refusals: counts[Counted::Refusals],
        evictions: counts[Counted::Evictions],
    }
}

/// Returns each stored database's application, connection count and activity on this server. The
/// other fields stay empty, because they are more expensive to compute.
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

/// Returns the databases that are neither shared, nor owned or reserved by an application. Returns
/// none until the server has read the settings.
fn unowned_databases(context: &ServerContext) -> Databases {
    let directory = &context.redis.applications;
    if directory.confirmed_revision().is_none() {
        return Databases::default();
    }
    let entries: Vec<_> = directory.all().iter().map(|application| application.entry()).collect();
    let is_held = |database: u8| {
        entries.iter().any(|it| it.databases.contains(&database) || it.reserved.contains(&database))
    };
    Databases::of(|database| !Databases::PLAIN.has(database) && !is_held(database))
}

/// Counts the keys of unowned databases, in the slots that this server leads.
pub(super) fn own_unowned_keys(context: &ServerContext, node: &Node) -> Vec<UnownedDatabase> {
    let unowned = unowned_databases(context);
    // Skip the count if the unowned databases hold no bytes, as is usual, because counting keys can
    // be slow.
    if (0..).zip(node.own_database_lens()).all(|(database, len)| len == 0 || !unowned.has(database))
    {
        return Vec::new();
    }
    let all = (0..).zip(context.databases.key_counts(node));
    let shares =
        all.map(|(database, counts)| UnownedDatabase { database, keys: counts.live as u64 });
    shares.filter(|share| share.keys > 0 && unowned.has(share.database)).collect()
}

/// Appends the reply to the request `databases`. The reply lists even the empty databases of
/// applications, which tells the ECS that it may request `applications`.
pub(crate) fn write_databases(context: &ServerContext, node: &Node, out: &mut Vec<u8>) {
    let key_counts = context.databases.key_counts(node);
    let pinned = node.placements().pinned;
    let unowned = unowned_databases(context);
    let mut shares = database_activities(context);
    for (share, bytes) in shares.iter_mut().zip(node.own_database_lens()) {
        let database = share.database;
        share.is_pinned = pinned.has(database);
        share.is_unowned = unowned.has(database);
        share.is_relaxed = node.relaxed_databases().has(database);
        share.keys = key_counts.get(usize::from(database)).map_or(0, |counts| counts.live as u64);
        share.bytes = bytes;
        context.redis.cache.rule_of(database).policy.name().clone_into(&mut share.policy);
        (share.writes, share.voted_writes) = context.databases.write_counts(database);
        if share.application.is_none() {
            share.indexes = own_indexes(context, node, [(database, database)]);
            remove_causes(&mut share.indexes);
        }
    }
    shares.retain(|share| {
        let is_used = share.connections > 0 || share.total != Activity::default();
        is_used
            || share.is_pinned
            || share.is_relaxed
            || share.keys > 0
            || !share.indexes.is_empty()
            || share.application.is_some()
    });
    write_line("databases", serde_json::to_vec(&shares), out);
}
