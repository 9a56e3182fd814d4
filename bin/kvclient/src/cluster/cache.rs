//! `cache`: shows and changes data limits, eviction policies and durability. This file also finds
//! the hot keys for `cluster status`. Both use the `CACHE` command of the Redis protocol.

use std::time::Duration;

use applications::Durability;
use client::{Client, Config, Tls};
use cluster::coordinator::Status;
use eviction::Policy;
use resp::Reply;
use terminal::answer::Answer;
use terminal::exit_status;
use terminal::show::{self, number};
use transfer::admin::cache_settings::{CacheStatus, Pool, read_setting, read_status, unsigned};
use transfer::admin::report::relaxed_legend;
use transfer::connections::redis_connection::RedisConnection;
use transfer::connections::redis_databases::parse_database;

use super::table::{add_part, bytes, table};
use super::{history_note, is_cluster, printable};

/// How long `cluster status` waits for hot keys. The server itself waits a second for a silent
/// peer.
const HOT_KEYS_WAIT_MAX: Duration = Duration::from_millis(1500);

/// The arguments of `cache`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CacheArgs {
    /// Change this database's own settings, and not the cluster's.
    #[arg(long, value_name = "NUMBER", value_parser = parse_database)]
    database: Option<u8>,
    /// The most live bytes of one copy of the data, such as 500MiB; 0 for no limit.
    #[arg(long, value_name = "BYTES", value_parser = process::units::parse_size)]
    maxmemory: Option<u64>,
    /// Which keys go: noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random or volatile-ttl.
    #[arg(long, value_name = "POLICY", value_parser = parse_policy)]
    policy: Option<Policy>,
    /// When a write to the database is answered: synced, or relaxed, which waits for no disk.
    #[arg(long, value_name = "DURABILITY", value_parser = parse_durability, requires = "database")]
    durability: Option<Durability>,
    /// Let the database have the cluster's limit and policy again, and be synced.
    #[arg(long, requires = "database", conflicts_with_all = ["maxmemory", "policy", "durability"])]
    reset: bool,
}

pub(crate) fn parse_policy(text: &str) -> Result<Policy, String> {
    Policy::parse(text.as_bytes())
}

pub(crate) fn parse_durability(text: &str) -> Result<Durability, &'static str> {
    Durability::parse(text.as_bytes())
}

/// Returns the Redis command that changes the durability, if the arguments ask for that.
fn durability_change_of(args: &CacheArgs) -> Option<String> {
    Some(format!("CACHE DURABILITY {} {}", args.database?, args.durability?.name()))
}

/// Returns the Redis command that changes a limit or policy, if the arguments ask for that.
fn rule_change_of(args: &CacheArgs, report: &CacheStatus) -> Option<String> {
    let CacheArgs { database, maxmemory, policy, reset, .. } = *args;
    let line = match database {
        Some(database) if reset => format!("CACHE RESET {database}"),
        _ if maxmemory.is_none() && policy.is_none() => return None,
        Some(database) => {
            let own = report.pools.iter().find(|pool| pool.database == Some(database));
            let old = own.map(|pool| pool.rule).unwrap_or_default();
            let policy = policy.unwrap_or(old.policy).name();
            format!("CACHE SET {database} {} {policy}", maxmemory.unwrap_or(old.len_max))
        }
        None => {
            let limit = maxmemory.map(|len| format!(" maxmemory {len}")).unwrap_or_default();
            let policy =
                policy.map(|it| format!(" maxmemory-policy {}", it.name())).unwrap_or_default();
            format!("CONFIG SET{limit}{policy}")
        }
    };
    Some(line)
}

fn lines(report: &CacheStatus) -> Vec<String> {
    let shared = if report.pools.len() > 1 { "all others" } else { "all" };
    let rows = report.pools.iter().map(|Pool { database, rule, len, key_count }| {
        vec![
            database.map_or(shared.to_owned(), |it| it.to_string()),
            rule.policy.name().to_owned(),
            if rule.len_max == 0 { "none".to_owned() } else { bytes(rule.len_max) },
            len.map_or("-".to_owned(), bytes),
            key_count.map_or("-".to_owned(), number),
        ]
    });
    let mut lines = table(&["<database", "<policy", ">limit", ">data", ">keys"], rows);
    let mut summary =
        format!("{} evicted since the servers started", show::count(report.evicted_count, "key"));
    if report.is_paused {
        summary +=
            "; nothing is evicted now, because of an import, a restore or a migration from Redis";
    }
    add_part(&mut lines, [summary]);
    lines
}

/// Makes the change that the arguments ask for, and shows all limits and policies.
pub(crate) fn answer(client: &mut Client, args: &CacheArgs) -> Answer {
    history_note::around(client, |client| change_and_show(client, args))
}

fn change_and_show(client: &mut Client, args: &CacheArgs) -> Answer {
    let shown = RedisConnection::beside(client).and_then(|mut connection| {
        let mut report = read_status(&mut connection)?;
        let changes = [durability_change_of(args), rule_change_of(args, &report)];
        for line in changes.into_iter().flatten() {
            connection
                .call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), |_| Some(()))?;
            report = read_status(&mut connection)?;
        }
        Ok((lines(&report), read_setting(&mut connection, "relaxed-databases")?))
    });
    match shown {
        Ok((lines, relaxed)) if relaxed.is_empty() => Answer::table(lines, None),
        Ok((mut lines, relaxed)) => match is_cluster(client) {
            Ok(is_cluster) => {
                let list = format!("relaxed databases: {}", relaxed.replace(',', ", "));
                add_part(&mut lines, [list, relaxed_legend(is_cluster)]);
                Answer::table(lines, None)
            }
            Err(answer) => answer,
        },
        Err(error) => Answer::failed(exit_status::Status::Refused, printable(&error.to_string())),
    }
}

/// Returns a line for each key that receives most of a server's requests. Returns no lines if no
/// server answers.
pub(super) fn hot_key_lines(status: &Status, config: &Config) -> Vec<String> {
    let Some(server) = status.servers.iter().find(|server| server.is_seen) else {
        return Vec::new();
    };
    let line = |row: &Reply<'_>| {
        let Reply::Array(row) = row else { return None };
        let [Reply::Bulk(server), database, Reply::Bulk(key), percent] = &row[..] else {
            return None;
        };
        Some(format!(
            "hot key: {} in database {} takes {} % of the requests of {}",
            show::key(key),
            unsigned(database)?,
            unsigned(percent)?,
            printable(&String::from_utf8_lossy(server)),
        ))
    };
    let host = server.name.as_deref().and_then(|name| name.rsplit_once(':'));
    let for_host = |tls: &Tls| host.map_or_else(|| tls.clone(), |(host, _)| tls.for_host(host));
    let tls = config.tls.as_ref().map(for_host);
    let config = Config { timeout: config.timeout.min(HOT_KEYS_WAIT_MAX), tls, ..config.clone() };
    let lines = RedisConnection::to(&server.address, &config).and_then(|mut connection| {
        connection.call(&[b"CACHE", b"HOTKEYS"], |reply| match reply {
            Reply::Array(rows) => rows.iter().map(line).collect(),
            _ => None,
        })
    });
    // Ignore errors, because the status is useful even without hot keys.
    lines.unwrap_or_default()
}
