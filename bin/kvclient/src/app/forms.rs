//! Gives an application its databases, and has the ECS pin or spread them (R106).

use std::time::Instant;

use applications::{Description, Kind, Options, Stage};
use client::{Client, Coordinator};
use cluster::coordinator;
use names::DATABASE_COUNT;

use super::admin::Admin;
use super::refused;
use crate::answer::Answer;
pub(super) use crate::cluster::is_cluster;
use crate::cluster::{ask, ecs_of, request_json};
use terminal::exit_status::Status;
use terminal::show;
use transfer::connections::redis_connection::RedisConnection;

/// Reserves the databases that `options` ask for, and gives them their form. `present` is the
/// application as it is now.
pub(super) fn prepare(
    admin: &mut Admin<'_>,
    name: &str,
    options: &Options,
    present: Option<&Description>,
) -> Result<(), Answer> {
    let has_work = present.is_none_or(|present| needs_forms(present, options));
    if !has_work || !is_cluster(admin.client)? {
        return reserve(admin, name, options);
    }

    // What would be refused later is refused now, so that nothing is left half done.
    let mut ecs = ecs_of(admin.client)?;
    let pinned = pinned_databases(&mut ecs)?;
    let in_use = match present {
        Some(present) if present.stage == Stage::Ready => Some(&present.databases),
        _ => options.adopted.as_ref(),
    };
    if let Some((databases, kind)) = in_use.zip(options.kind) {
        for (number, database) in changing(databases, &pinned, kind) {
            check_empty(admin.client, name, number, database)?;
        }
    }

    reserve(admin, name, options)?;
    let entry = admin.get(name)?;
    let kind = options.kind.unwrap_or(entry.kind);
    let held = [&entry.databases[..], &entry.reserved].concat();
    let keeps_forms = entry.stage == Stage::Ready && options.kind.is_none();
    let kept_count = if keeps_forms { entry.databases.len() } else { 0 };
    let verb = if kind == Kind::Queue { "pin" } else { "unpin" };
    for (number, database) in changing(&held, &pinned_databases(&mut ecs)?, kind) {
        if number >= kept_count {
            order(admin, &mut ecs, &format!("{verb} {database}")).map_err(|answer| {
                let why = answer.lines.concat();
                refused(format!("cannot {verb} database {number} of {name}: {why}"))
            })?;
        }
    }
    Ok(())
}

/// Spreads those of `databases` that no application has any more, so that the status lists no
/// pinned database without an owner. Nothing depends on it: `add` sets each form itself.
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

/// Returns whether a change needs the ECS. All others work while it is down.
fn needs_forms(present: &Description, options: &Options) -> bool {
    let is_pinned = |kind| kind == Kind::Queue;
    present.stage == Stage::Adding
        || options.database_count.is_some_and(|it| usize::from(it) > present.databases.len())
        || options.kind.is_some_and(|kind| is_pinned(kind) != is_pinned(present.kind))
}

/// Returns those of an application's `databases` whose form must change for `kind`, each with the
/// number that its clients use.
///
/// Adopted databases keep their forms as long as database 0 does. So that one comes last, and a
/// repeated command still finds the others.
fn changing(databases: &[u8], pinned: &[u8], kind: Kind) -> Vec<(usize, u8)> {
    let differs = |database: &u8| pinned.contains(database) != (kind == Kind::Queue);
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

/// Returns options as `APP` takes them.
pub(super) fn to_json(options: &Options) -> String {
    // Numbers and names can always be written as JSON.
    serde_json::to_string(options).unwrap_or_default()
}

fn pinned_databases(ecs: &mut Coordinator) -> Result<Vec<u8>, Answer> {
    let status: coordinator::Status = request_json(ecs, "status")?;
    Ok(status.pinned.iter().map(|it| it.database).collect())
}

/// Refuses a change of form if the stored `database`, which clients call `number`, has keys.
fn check_empty(client: &mut Client, name: &str, number: usize, database: u8) -> Result<(), Answer> {
    let mut connection = RedisConnection::beside(client)?;
    if database < DATABASE_COUNT {
        connection.select(database.into())?;
    } else {
        connection.call(&[b"APP", b"USE", name.as_bytes()], |_| Some(()))?;
        connection.select(number.try_into().unwrap_or(u32::MAX))?;
    }
    let key_count = connection.key_count()?;
    if key_count == 0 {
        return Ok(());
    }
    let adopted =
        if database < DATABASE_COUNT { format!(" (--adopt {database})") } else { String::new() };
    Err(refused(format!(
        "database {number} of {name} has keys{adopted}: {} in all. Only an empty database changes its form, and --queue is pinned while --store and --cache are spread",
        show::number(key_count)
    )))
}

/// Sends `pin` or `unpin`, and waits while another database changes or a server is not seen.
fn order(admin: &Admin<'_>, ecs: &mut Coordinator, line: &str) -> Result<(), Answer> {
    let began_at = Instant::now();
    loop {
        match ask(ecs, line) {
            Err(why) if why.lines.concat().contains("try again") && admin.may_retry(began_at) => {}
            result => return result.map(drop),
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
            assert_eq!(changing(databases, pinned, kind), expected, "{databases:?} {pinned:?}");
        }
    }
}
