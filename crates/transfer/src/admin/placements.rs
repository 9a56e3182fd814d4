//! Reserves an application's databases, and asks the ECS to set their *placement*: pinned to one
//! shard, or spread over all shards (R106).
//!
//! An in-place change of placement first counts the keys of all affected databases, and changes
//! database 0 last (R126). Otherwise a refusal would leave only some of the databases changed, and
//! a repeated command would consider the work done.

use std::io;
use std::time::Instant;

use applications::{Description, Kind, LEN_MAX_DEFAULT, Options, Stage};
use client::{Client, Coordinator};
use cluster::coordinator;
use record_names::DATABASE_COUNT;
use terminal::answer::{Answer, refused};
use terminal::exit_status::Status;

use super::connection::Admin;
use super::ecs::{ask, ecs_of, is_cluster, request_json};
use crate::connections::scope::Scope;

/// A new cache with a limit up to this size is pinned, so that its multi-key writes need not wait
/// for a disk. A larger cache may need the space of more servers.
const PINNED_CACHE_LEN_MAX: u64 = 2 << 30;

/// Adds the default placement of a new cache to the options of `app add`, unless the options
/// specify a placement. Adopted databases keep their placement. `present` is the existing
/// application of that name.
pub fn with_first_placement(
    admin: &mut Admin<'_>,
    options: Options,
    present: Option<&Description>,
) -> Result<Options, Answer> {
    let is_new = present.is_none_or(|it| it.stage == Stage::Adding && it.adopted().is_empty());
    let len_max = options.len_max.or(present.map(|it| it.rule.len_max)).unwrap_or(LEN_MAX_DEFAULT);
    let has_placement = options.is_pinned.is_some() || options.adopted.is_some();
    if !is_new || options.kind != Some(Kind::Cache) || has_placement {
        return Ok(options);
    }
    // Set the placement even if it is "spread": an earlier attempt with a lower limit may have
    // stored "pinned".
    let is_pinned = (1..=PINNED_CACHE_LEN_MAX).contains(&len_max) && is_cluster(admin.client)?;
    Ok(Options { is_pinned: Some(is_pinned), ..options })
}

/// Reserves the databases that `options` ask for, and sets their placement. `present` is the
/// application's current state.
pub fn prepare(
    admin: &mut Admin<'_>,
    name: &str,
    options: &Options,
    present: Option<&Description>,
) -> Result<(), Answer> {
    let has_work = present.is_none_or(|present| needs_placements(present, options));
    if !has_work || !is_cluster(admin.client)? {
        return reserve(admin, name, options);
    }

    // Check everything first, so that a refusal leaves nothing half done.
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    let in_use = match present {
        Some(present) if present.stage == Stage::Ready => Some(&present.databases),
        _ => options.adopted.as_ref(),
    };
    if let Some((databases, is_pinned)) = in_use.zip(wanted_placement(present, options)) {
        for (number, database) in databases_to_change(databases, &pinned, is_pinned) {
            check_empty(admin.client, present, number, database)?;
        }
    }

    reserve(admin, name, options)?;
    let entry = admin.get(name)?;
    let new_placement = wanted_placement(Some(&entry), options);
    let is_pinned = new_placement.unwrap_or(entry.is_pinned());
    let held = [&entry.databases[..], &entry.reserved].concat();
    let keeps_placements = entry.stage == Stage::Ready && new_placement.is_none();
    let kept_count = if keeps_placements { entry.databases.len() } else { 0 };
    for (number, database) in databases_to_change(&held, &pinned_databases(&mut ecs)?, is_pinned) {
        if number >= kept_count {
            set_placement(admin, &mut ecs, database, is_pinned).map_err(|answer| {
                refused(format!("database {number} of {name}: {}", answer.lines.concat()))
            })?;
        }
    }
    Ok(())
}

/// Returns whether `options` ask to pin the application, or `None` if they do not say. The kind
/// (such as queue or cache) implies a placement only if the kind changes, so that a repeated
/// `app apply` keeps a placement that was chosen explicitly.
pub fn wanted_placement(present: Option<&Description>, options: &Options) -> Option<bool> {
    let is_new = |kind: &Kind| present.is_none_or(|present| present.kind != *kind);
    options.is_pinned.or(options.kind.filter(is_new).map(Kind::is_pinned))
}

/// Returns the new placement (`true` for pinned) if `options` change it and the change requires
/// copying keys.
pub fn placement_of_copy(
    admin: &mut Admin<'_>,
    present: &Description,
    options: &Options,
) -> Result<Option<bool>, Answer> {
    let wanted =
        wanted_placement(Some(present), options).filter(|_| needs_placements(present, options));
    let Some(is_pinned) = wanted else { return Ok(None) };
    if !is_cluster(admin.client)? {
        return Ok(None);
    }
    let pinned = pinned_databases(&mut ecs_of(admin.client)?)?;
    for (number, _) in databases_to_change(&present.databases, &pinned, is_pinned) {
        if key_count(admin.client, &present.clone().into(), number)? > 0 {
            return Ok(Some(is_pinned));
        }
    }
    Ok(None)
}

/// Gives the databases of `sibling`, the application that holds the copy, the same placements as
/// those of the `model` application. `model` is `None` if the task changes the placement.
pub(super) fn prepare_sibling(
    admin: &mut Admin<'_>,
    sibling: &Description,
    model: Option<&Description>,
) -> Result<(), Answer> {
    if !is_cluster(admin.client)? {
        return Ok(());
    }
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    for (number, database) in sibling.databases.iter().enumerate() {
        let original = model.and_then(|model| model.databases.get(number));
        let is_pinned = original.map_or(sibling.is_pinned(), |it| pinned.contains(it));
        if pinned.contains(database) != is_pinned {
            set_placement(admin, &mut ecs, *database, is_pinned)?;
        }
    }
    Ok(())
}

/// Sets the application's placement on each of its databases, except the adopted ones. Each
/// database that changes must be empty.
pub(super) fn align(admin: &mut Admin<'_>, application: &Description) -> Result<(), Answer> {
    if !is_cluster(admin.client)? {
        return Ok(());
    }
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    let is_pinned = application.is_pinned();
    for (number, database) in application.databases.iter().enumerate() {
        if *database >= DATABASE_COUNT && pinned.contains(database) != is_pinned {
            set_placement(admin, &mut ecs, *database, is_pinned).map_err(|answer| {
                let name = &application.name;
                let placement = if is_pinned { "pinned" } else { "spread" };
                refused(format!(
                    "database {number} of {name} is not {placement} yet: {}; `kvclient app set {name} --{placement}` changes that",
                    answer.lines.concat()
                ))
            })?;
        }
    }
    Ok(())
}

/// Pins these empty shared databases, unless they are pinned already. Does nothing on a standalone
/// server.
pub(crate) fn pin_all(admin: &mut Admin<'_>, databases: &[u8]) -> Result<(), Answer> {
    if databases.is_empty() || !is_cluster(admin.client)? {
        return Ok(());
    }
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    let is_pinned = true;
    let mut spread = databases.iter().filter(|database| !pinned.contains(database));
    spread.try_for_each(|database| set_placement(admin, &mut ecs, *database, is_pinned))
}

/// Unpins those of `databases` that no application owns any more, so that the status lists no
/// pinned database without an owner. This is only cleanup: `add` sets each placement itself.
pub(super) fn release(admin: &mut Admin<'_>, databases: &[u8]) -> Result<(), Answer> {
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    for database in databases.iter().filter(|it| **it >= DATABASE_COUNT && pinned.contains(it)) {
        let holds =
            |it: &Description| it.databases.contains(database) || it.reserved.contains(database);
        if !admin.list()?.iter().any(holds) {
            ask(&mut ecs, &format!("unpin {database}"))?;
        }
    }
    Ok(())
}

/// Returns whether a change needs the ECS. All other changes work while the ECS is down.
fn needs_placements(present: &Description, options: &Options) -> bool {
    present.stage == Stage::Adding
        || options.database_count.is_some_and(|it| usize::from(it) > present.databases.len())
        || options.is_pinned.is_some()
        || wanted_placement(Some(present), options).is_some_and(|it| it != present.is_pinned())
}

/// Returns those of an application's `databases` whose placement must change, each with the number
/// that clients use for it.
///
/// Adopted databases change their placement only if database 0 does. So database 0 comes last,
/// which lets a repeated command still find the adopted databases that are left.
fn databases_to_change(databases: &[u8], pinned: &[u8], is_pinned: bool) -> Vec<(usize, u8)> {
    let differs = |database: &u8| pinned.contains(database) != is_pinned;
    let includes_adopted = databases.first().is_some_and(differs);
    let must_change = |(_, database): &(usize, u8)| {
        differs(database) && (includes_adopted || *database >= DATABASE_COUNT)
    };
    databases.iter().copied().enumerate().rev().filter(must_change).collect()
}

/// Sends `APP RESERVE`. No client can use a reserved database, so no server has to confirm it.
fn reserve(admin: &mut Admin<'_>, name: &str, options: &Options) -> Result<(), Answer> {
    match admin.change(&["RESERVE", name, &to_json(options)])? {
        Some(failure) if failure.status == Status::Unknown => Err(failure),
        _ => Ok(()),
    }
}

/// Encodes options as the JSON that `APP` takes.
pub fn to_json(options: &Options) -> String {
    // Serializing numbers and names cannot fail.
    serde_json::to_string(options).unwrap_or_default()
}

fn pinned_databases(ecs: &mut Coordinator) -> Result<Vec<u8>, Answer> {
    let status: coordinator::Status = request_json(ecs, "status")?;
    Ok(status.pinned.iter().map(|it| it.database).collect())
}

/// Counts the keys in database `number`, as the clients of `scope` number their databases.
fn key_count(client: &mut Client, scope: &Scope, number: usize) -> io::Result<u64> {
    let mut connection = scope.beside(client)?;
    connection.select(number.try_into().unwrap_or(u32::MAX))?;
    connection.key_count()
}

/// Refuses an in-place change of placement if the stored `database`, which clients call `number`,
/// holds keys.
fn check_empty(
    client: &mut Client,
    present: Option<&Description>,
    number: usize,
    database: u8,
) -> Result<(), Answer> {
    if let Some(present) = present.filter(|it| it.stage == Stage::Ready) {
        if key_count(client, &present.clone().into(), number)? == 0 {
            return Ok(());
        }
        let name = &present.name;
        return Err(refused(format!(
            "database {number} of {name} has just got keys; the same command copies them"
        )));
    }
    // A database that is not a shared one can be adopted only if it has keys, so it needs no count.
    if database < DATABASE_COUNT && key_count(client, &Scope::PLAIN, database.into())? == 0 {
        return Ok(());
    }
    Err(refused(format!(
        "database {database} has keys, and another placement: --queue pins adopted databases, while --store and --cache spread them. \
         Adopt it as it is, without a kind or with --pinned or --spread; `app set` can then change its placement"
    )))
}

/// Sends `pin` or `unpin`. Retries while another database's placement is changing or the ECS does
/// not see a server.
fn set_placement(
    admin: &Admin<'_>,
    ecs: &mut Coordinator,
    database: u8,
    is_pinned: bool,
) -> Result<(), Answer> {
    let line = format!("{} {database}", if is_pinned { "pin" } else { "unpin" });
    let began_at = Instant::now();
    loop {
        match ask(ecs, &line) {
            Ok(_) => return Ok(()),
            Err(why) if why.lines.concat().contains("try again") && admin.may_retry(began_at) => {}
            Err(why) => return Err(refused(format!("cannot {line}: {}", why.lines.concat()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adopted_databases_change_only_with_database_0_which_comes_last() {
        for (databases, pinned, kind, expected) in [
            (&[16, 17][..], &[][..], Kind::Queue, &[(1, 17), (0, 16)][..]),
            (&[16, 17], &[17], Kind::Store, &[(1, 17)]),
            (&[3, 4, 16], &[3], Kind::Queue, &[(2, 16)]),
            (&[3, 4], &[4], Kind::Cache, &[]),
            (&[3, 4], &[], Kind::Queue, &[(1, 4), (0, 3)]),
        ] {
            assert_eq!(
                databases_to_change(databases, pinned, kind.is_pinned()),
                expected,
                "{databases:?} {pinned:?}"
            );
        }
    }
}
