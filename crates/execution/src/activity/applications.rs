//! This server's statistics for each application: counters, slow commands and largest collections.

use std::time::Instant;

use cluster::coordinator::{
    ApplicationStatus, CommonError, LargeCollection, QuotaStatus, SlowCommand,
};
use eviction::{Amount, Amounts, Rule};
use node::Node;
use redis::{KindCount, LocalApplication};

use super::copy_forecast::quotas_with_copy;
use super::databases::database_activities;
use super::indexes::{own_indexes, remove_causes};
use super::line::write_line;
use super::text::text_of;
use crate::cache::holdings;
use crate::context::server_context::ServerContext;

/// Returns the address by which operators know this server.
pub(super) fn own_address(context: &ServerContext, node: &Node) -> String {
    let map = node.map();
    match map.known_servers().get(&node.identity().0) {
        Some(server) if node.cluster().is_some() => server.address.clone(),
        _ => context.facts.advertise.unwrap_or(context.facts.address).to_string(),
    }
}

/// Returns the keys and bytes of each database in the slots that this server leads.
fn own_amounts(context: &ServerContext, node: &Node) -> Amounts {
    // Prefer the measurements of eviction: they are the amounts that limits count, and they need no
    // scan of the keys.
    if context.rounds.measured_settings().is_some() {
        return holdings::primary_amounts(context, node);
    }
    let key_counts = context.databases.key_counts(node);
    let lens = node.own_database_lens();
    Amounts(std::array::from_fn(|index| Amount {
        key_count: key_counts.get(index).map_or(0, |counts| counts.live as u64),
        len: lens.get(index).copied().unwrap_or(0),
        ..Amount::default()
    }))
}

/// Returns an application's eviction rule. The rule includes a limit only if no other database
/// shares that limit.
fn rule_of(context: &ServerContext, application: &LocalApplication) -> Rule {
    let entry = application.entry();
    entry.rule.unwrap_or_else(|| {
        let pool = context.redis.cache.pool_of(entry.home());
        if pool.databases == entry.mask() { pool.rule } else { Rule { len_max: 0, ..pool.rule } }
    })
}

/// Returns the most common errors of these stored databases on this server.
fn common_errors(context: &ServerContext, databases: &[u8]) -> Vec<CommonError> {
    let now = Instant::now();
    let counts = databases.iter().flat_map(|it| context.redis.database_errors().counts(now, *it));
    CommonError::commonest(counts.map(|KindCount { kind, total, recent }| CommonError {
        code: kind.code.to_owned(),
        command: kind.command.map(str::to_owned),
        lacking: kind.lacking.map(str::to_owned),
        is_probe: kind.is_probe(),
        total,
        recent,
    }))
}

/// Returns this server's statistics for each application, sorted by name.
#[must_use]
pub fn own_applications(context: &ServerContext, node: &Node) -> Vec<ApplicationStatus> {
    let applications = context.redis.applications.all();
    if applications.is_empty() {
        return Vec::new();
    }

    // Data and requests are counted by stored database.
    let amounts = own_amounts(context, node);
    let databases = database_activities(context);
    let server = own_address(context, node);

    // Sum each application's databases, and add its quotas on this server.
    let part_of = |application: &LocalApplication| {
        let entry = application.entry();
        let rule = rule_of(context, application);
        let amount = amounts.of(entry.mask());
        let largest = entry.databases.iter().flat_map(|it| node.own_largest_keys(*it));
        let quotas = context.redis.quotas_of(application);
        let forecast = quotas_with_copy(context, node, &application.name, &entry, &quotas);
        let quotas =
            quotas.iter().chain(forecast.unwrap_or_default()).map(|(of, quota)| QuotaStatus {
                of: of.to_owned(),
                server: server.clone(),
                used: quota.held,
                max: quota.limit,
            });
        let has_password = entry.digests().next().is_some();
        let closed_for = application.closed_for().filter(|_| has_password);
        let mut part = ApplicationStatus {
            name: application.name.clone(),
            databases: entry.databases.clone(),
            is_pinned: node.placements().pinned.has(entry.home()),
            is_relaxed: node.relaxed_databases().has(entry.home()),
            is_closed: entry.is_closed,
            closed_s: closed_for.unwrap_or_default().as_secs(),
            policy: rule.policy.name().to_owned(),
            is_cache: rule.policy.evicts(),
            keys: amount.key_count,
            bytes: amount.len,
            max_bytes: rule.len_max,
            largest_bytes: largest.map(|large| large.len).max().unwrap_or(0),
            connections: application.connection_count() as u64,
            common_errors: common_errors(context, &entry.databases),
            indexes: own_indexes(context, node, (0..).zip(entry.databases.iter().copied())),
            quotas: quotas.collect(),
            ..ApplicationStatus::default()
        };
        for database in databases.iter().filter(|it| entry.mask().has(it.database)) {
            part.total.add(&database.total);
            part.recent.add(&database.recent);
        }
        part
    };
    applications.iter().map(|application| part_of(application)).collect()
}

/// Appends the reply to the request `applications`.
pub(crate) fn write_applications(context: &ServerContext, node: &Node, out: &mut Vec<u8>) {
    let mut parts = own_applications(context, node);
    parts.iter_mut().for_each(|part| remove_causes(&mut part.indexes));
    write_line("applications", serde_json::to_vec(&parts), out);
}

/// Returns an application's stored databases, in the order of the application's own numbering.
fn databases_of(context: &ServerContext, name: &str) -> Vec<u8> {
    let application = context.redis.applications.by_name(name);
    application.map(|it| it.entry().databases.clone()).unwrap_or_default()
}

/// Returns the entries of this server's slow log in an application's databases.
pub(super) fn own_slow_commands(
    context: &ServerContext,
    node: &Node,
    name: &str,
) -> Vec<SlowCommand> {
    let databases = databases_of(context, name);
    let server = own_address(context, node);
    let entries = context.redis.slow_log().entries_of(&databases).into_iter();
    let commands = entries.map(|entry| SlowCommand {
        server: server.clone(),
        at_ms: entry.at_ms,
        took_us: entry.took.as_micros().try_into().unwrap_or(u64::MAX),
        database: (0..).zip(&databases).find(|(_, it)| **it == entry.database).map_or(0, |it| it.0),
        user: entry.user,
        client: entry.client,
        client_name: text_of(&entry.client_name),
        args: entry.args.iter().map(|arg| text_of(arg)).collect(),
    });
    commands.collect()
}

/// Returns the largest collections of each of an application's databases, in the slots that this
/// server leads.
pub(super) fn own_largest(
    context: &ServerContext,
    node: &Node,
    name: &str,
) -> Vec<LargeCollection> {
    let mut all = Vec::new();
    for (database, stored) in (0..).zip(databases_of(context, name)) {
        for large in node.own_largest_keys(stored) {
            all.push(LargeCollection { database, key: text_of(&large.key), bytes: large.len });
        }
    }
    all
}
