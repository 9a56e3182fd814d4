//! Prints a note when a command excludes databases from a running history (R131).
//!
//! A history (continuous backup) omits the databases that are relaxed and may evict any key. Many
//! commands can put a database into that state, so this file compares the store's settings before
//! and after a command.

use std::collections::BTreeSet;
use std::io;

use applications::{Durability, Stage};
use client::Client;
use terminal::exit_status::complain;
use transfer::admin::cache_settings::read_shared_settings;
use transfer::connections::redis_connection::RedisConnection;
use transfer::connections::{scope, server_info};

/// An application or a database that a history omits.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LeftOut {
    Application { name: String, databases: Vec<u8> },
    Database(u8),
}

/// Runs a command that may change policies or durability, and then prints a note for each
/// application or database that the history now omits. The notes are printed after a failure too,
/// because the change may have taken effect.
pub(crate) fn around<T>(client: &mut Client, command: impl FnOnce(&mut Client) -> T) -> T {
    if !has_history(client) {
        return command(client);
    }
    // If the earlier settings cannot be read, an unnecessary note is better than a missing one.
    let before = left_out(client).unwrap_or_default();
    let outcome = command(client);
    for new in left_out(client).unwrap_or_default().difference(&before) {
        let subject = match new {
            LeftOut::Application { name, .. } => name.clone(),
            LeftOut::Database(number) => format!("database {number}"),
        };
        complain(&format!(
            "note: {subject} is relaxed and may evict any key, so later restore points of the history lack its keys, unless the recorder has --with-caches"
        ));
    }
    outcome
}

fn has_history(client: &mut Client) -> bool {
    client.info().is_ok_and(|info| server_info::figure::<u64>(&info, "history_age_s").is_some())
}

/// Returns a bit mask of the databases that a history omits (R131).
pub(crate) fn databases_of_caches(connection: &mut RedisConnection) -> io::Result<u64> {
    let databases = read_left_out(connection)?.into_iter().flat_map(|left_out| match left_out {
        LeftOut::Application { databases, .. } => databases,
        LeftOut::Database(number) => vec![number],
    });
    Ok(databases.collect::<eviction::Databases>().0)
}

fn left_out(client: &mut Client) -> io::Result<BTreeSet<LeftOut>> {
    read_left_out(&mut RedisConnection::beside(client)?)
}

fn read_left_out(connection: &mut RedisConnection) -> io::Result<BTreeSet<LeftOut>> {
    let plain = read_shared_settings(connection)?;
    let mut relaxed = plain.relaxed.clone();
    let mut left_out = BTreeSet::new();
    for application in scope::applications(connection)? {
        if application.is_disposable() && application.stage == Stage::Ready {
            relaxed.retain(|database| !application.databases.contains(database));
            left_out.insert(LeftOut::Application {
                name: application.name,
                databases: application.databases,
            });
        } else if application.durability == Durability::Relaxed {
            // The application's adopted databases may have different policies, so check each of
            // them below.
            relaxed.extend(application.adopted());
        }
    }
    relaxed.retain(|database| plain.rule_of(*database).policy.evicts_any_key());
    left_out.extend(relaxed.into_iter().map(LeftOut::Database));
    Ok(left_out)
}
