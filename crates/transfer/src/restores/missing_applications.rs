//! Adds the applications that a restore needs, and that the target lacks (R127).
//!
//! An existing application keeps its settings and passwords. An added application gets those of the
//! backup. If it is added under another name, it gets a new password, because a password identifies
//! exactly one application.
//!
//! A backup omits an application that is half added or half removed. In the target, these rules
//! apply:
//!
//! * A restore finishes adding a half-added application, and stores nothing while one is half
//!   removed.
//! * If another application now uses one of the backup's passwords, that application keeps the
//!   password. If no password remains, the restore prints a new one.
//! * A full restore lets a missing application adopt the same databases again, if they are empty
//!   and have no owner. Otherwise, and with `--app`, the application gets new databases. If its old
//!   databases had different policies, it gets the policy that evicts least, and the sum of their
//!   limits.
//! * Eviction pauses only in the databases that receive keys, and in those that share a limit with
//!   them.

use std::io::{self, Write};

use applications::{Description, Options, RestorePoint, Restored, Stage};
use client::Client;
use terminal::answer::Answer;
use terminal::exit_status::complain;

use super::plan::{Wanted, adopted_first};
use crate::admin::adding::{Added, add};
use crate::admin::passwords::Passwords;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::scope::Scope;
use crate::formats::backup_contents::{LaterSettings, SavedApplication};
use crate::inventory::own;

/// Part of the error text for a digest that another application uses.
const TAKEN_PASSWORD: &str = "has this password already";

/// Returns the `wanted` application, and first adds it if it is missing. `free` lists the shared
/// databases that it may adopt again. A new application starts closed, for the restore of
/// `restore_point`, and its address is written to `out`.
///
/// # Errors
/// The application is not ready on all servers. The same restore can be run again.
pub(super) fn provide(
    client: &mut Client,
    wanted: &Wanted,
    free: &[u8],
    restore_point: &RestorePoint,
    out: &mut dyn Write,
) -> Result<Description, String> {
    let Wanted { saved, name, present } = wanted;
    let adopted_before = adopted_first(&saved.databases);
    let adopted = match present {
        Some(present) if present.stage == Stage::Ready => return Ok(present.clone()),
        Some(half_added) => adopted_first(&half_added.databases),
        None if adopted_before.iter().all(|it| free.contains(it)) => adopted_before.clone(),
        None => Vec::new(),
    };
    let is_moved = adopted != adopted_before && *name == saved.name;
    let options = options_of(wanted, adopted, restore_point);
    let failed =
        |answer: Answer| format!("cannot add the application {name}: {}", answer.lines.join(" "));
    let (added, passwords) = add_with_free_passwords(client, wanted, &options).map_err(failed)?;
    // Fail if the output cannot be written, because a new password is shown only now.
    let lines = added.lines.join("\n");
    writeln!(out, "{lines}").map_err(|error| {
        format!("{name} is added, but its address cannot be shown: {error}; `kvclient app password {name}` makes another")
    })?;
    report_passwords(wanted, &passwords);
    if is_moved {
        let numbers: Vec<String> = adopted_before.iter().map(u8::to_string).collect();
        complain(&format!(
            "note: {name} has new databases, so clients without an application no longer find its keys in database {}",
            numbers.join(", ")
        ));
    }
    added.failure.map_or(Ok(added.description), |answer| Err(failed(answer)))
}

/// Returns the options that add a saved application with its `adopted` databases, closed for the
/// restore of `restore_point`.
fn options_of(wanted: &Wanted, adopted: Vec<u8>, restore_point: &RestorePoint) -> Options {
    let SavedApplication {
        ref name,
        kind,
        ref databases,
        len_max,
        policy,
        has_cluster_clients,
        durability,
        ref event_letters,
        digests: _,
        ref later,
        libraries: _,
    } = wanted.saved;
    let LaterSettings {
        pinning,
        denied,
        read_only_digest,
        is_closed,
        is_half_restored: _,
        sibling_of,
    } = later.clone();
    // Under another name the application is new, and inherits neither passwords nor state.
    let is_same = wanted.name == *name;
    let restored = Some(Restored {
        restore_point: restore_point.clone(),
        stays_closed: is_closed && is_same,
        sibling_of: sibling_of.filter(|_| is_same),
        read_only_password: read_only_digest.filter(|_| is_same),
    });
    Options {
        kind: Some(kind),
        database_count: databases.len().try_into().ok(),
        adopted: Some(adopted).filter(|databases| !databases.is_empty()),
        len_max: Some(len_max),
        policy: Some(policy),
        durability: Some(durability),
        has_cluster_clients: Some(has_cluster_clients),
        event_letters: Some(event_letters.clone()),
        is_pinned: pinning,
        denied: Some(denied).filter(|names| !names.is_empty()),
        restored,
    }
}

/// Adds an application with those of its old passwords that no other application uses, or else with
/// a new one.
fn add_with_free_passwords(
    client: &mut Client,
    Wanted { saved, name, .. }: &Wanted,
    options: &Options,
) -> Result<(Added, Passwords), Answer> {
    let mut choices = Vec::new();
    if *name == saved.name && (saved.later.is_closed || !saved.digests.is_empty()) {
        choices.push(saved.digests.clone());
        choices.extend(saved.digests.iter().rev().map(|digest| vec![digest.clone()]));
        choices.dedup();
    }
    for passwords in choices.into_iter().map(Passwords::Digests) {
        match add(client, name, options, &passwords) {
            Err(answer) if answer.lines.iter().any(|line| line.contains(TAKEN_PASSWORD)) => {}
            outcome => return outcome.map(|added| (added, passwords)),
        }
    }
    add(client, name, options, &Passwords::New).map(|added| (added, Passwords::New))
}

/// Tells the user which of the backup's passwords work again.
fn report_passwords(Wanted { saved, name, .. }: &Wanted, passwords: &Passwords) {
    let returned_count = match passwords {
        Passwords::Digests(digests) => digests.len(),
        Passwords::New => 0,
    };
    if returned_count > 0 {
        complain(&format!(
            "note: the old passwords of {name} work again, as they did at the backup. If one was given up since, run `kvclient app password {name}`"
        ));
    }
    if *name == saved.name && returned_count < saved.digests.len() {
        complain(&format!(
            "note: an old password of {name} now belongs to another application, and stays there"
        ));
    }
}

/// Returns the shared databases that hold no keys or indexes, and belong to no application.
pub(super) fn free_databases(client: &mut Client, present: &[Description]) -> io::Result<Vec<u8>> {
    let counts = RedisConnection::beside(client)?.key_counts()?;
    let empty = counts.into_iter().filter(|(_, count)| *count == 0);
    let empty = empty.filter_map(|(database, _)| u8::try_from(database).ok());
    let indexes = own::indexes_in(client, &Scope::PLAIN)?;
    let unused = empty.filter(|database| indexes.iter().all(|index| index.database != *database));
    Ok(unused
        .filter(|database| present.iter().all(|it| !it.databases.contains(database)))
        .collect())
}
