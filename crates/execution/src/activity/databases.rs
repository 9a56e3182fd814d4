//! This server's share of each stored database.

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

/// Returns the databases that are not plain, and that no application has or reserves. A server that
/// has not read the settings cannot tell, and returns none.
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

/// Returns the keys without an owner in the slots that this server leads.
pub(super) fn own_unowned_keys(context: &ServerContext, node: &Node) -> Vec<UnownedDatabase> {
    let unowned = unowned_databases(context);
    // Counting keys can take long, and usually there are none.
    if (0..).zip(node.own_database_lens()).all(|(database, len)| len == 0 || !unowned.has(database))
    {
        return Vec::new();
    }
    let all = (0..).zip(context.databases.key_counts(node));
    let shares =
        all.map(|(database, counts)| UnownedDatabase { database, keys: counts.live as u64 });
    shares.filter(|share| share.keys > 0 && unowned.has(share.database)).collect()
}

/// Appends the answer to `databases`. It has each application's databases, also empty ones, by
/// which the ECS knows that it may ask for `applications`.
pub(crate) fn write_databases(context: &ServerContext, node: &Node, out: &mut Vec<u8>) {
    let key_counts = context.databases.key_counts(node);
    let pinned = node.forms().pinned;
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
