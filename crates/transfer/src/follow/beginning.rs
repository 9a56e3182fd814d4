//! Starts a migration's first copy, either into empty databases or, on request, after deleting an
//! earlier copy (R86).

use super::options::{Options, START_OVER};
use super::report::say;
use crate::connections::redis_address::Redis;
use crate::connections::redis_databases::DatabaseMap;
use crate::migrations::checkpoint::{self, Checkpoint};
use crate::migrations::mutants::is_planted;
use crate::migrations::stop::Stop;
use crate::writer::eviction_pause;
use crate::writer::target::Target;

fn may_delete(target: &Target, options: &Options) -> bool {
    let starts_over = options.start_over || is_planted("a first copy deletes without a flag");
    starts_over && target.checkpoint.is_some()
}

/// Checks that a first copy may begin, before the source does any work for it.
pub(super) fn check(redis: &Redis, target: &mut Target, options: &Options) -> Result<(), Stop> {
    if may_delete(target, options) { Ok(()) } else { check_empty(redis, target) }
}

/// Stores the first checkpoint, the key in which a migration records its state. On success the
/// target databases hold no other key.
pub(super) fn begin(
    redis: &Redis,
    target: &mut Target,
    options: &Options,
    first: &Checkpoint,
) -> Result<(), Stop> {
    eviction_pause::pause_until_checkpoint_is_seen(&target.link);
    if target.checkpoint.is_none() {
        check_empty(redis, target)?;
        return target.replace(Some(first.clone()));
    }
    // Take the checkpoint over, so that no late batch of the earlier copy can add a key.
    let may_delete = may_delete(target, options);
    target.take_over(|checkpoint| {
        let has_field_deadlines = checkpoint.has_field_deadlines && !may_delete;
        // Keep the list of the earlier copy's libraries: starting over deletes only keys, so the
        // migration still owns them.
        let libraries = std::mem::take(&mut checkpoint.libraries);
        *checkpoint = Checkpoint { has_field_deadlines, libraries, ..first.clone() };
    })?;
    if !may_delete {
        return check_empty(redis, target);
    }
    say("deleting the earlier copy");
    redis.databases.targets().into_iter().try_for_each(|database| target.clear(database))
}

/// Returns whether a target database holds keys besides the migration's checkpoint.
pub(super) fn has_keys(
    target: &mut Target,
    databases: &DatabaseMap,
    database: u8,
) -> Result<bool, Stop> {
    let has_checkpoint = database == checkpoint::home(databases) && target.checkpoint.is_some();
    Ok(target.key_count(database)? > u64::from(has_checkpoint))
}

/// Checks that the target is empty, so that the migration cannot delete or change a key. Keys of an
/// earlier copy look the same as keys that clients have written since, so both count (R86).
fn check_empty(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    for database in redis.databases.targets() {
        if !has_keys(target, &redis.databases, database)? {
            continue;
        }
        let why = match target.checkpoint {
            None if redis.scope().name().is_some() => ", and --follow needs it empty".to_owned(),
            None => ", and --follow needs it empty; --map-db chooses other databases".to_owned(),
            Some(_) => format!(
                " of a first copy that is not complete, or of clients. --finish --without-source keeps them and ends the migration. {START_OVER}"
            ),
        };
        let owner = redis.scope().name().unwrap_or("Ringcask");
        return Err(format!("database {database} of {owner} has keys{why}").into());
    }
    Ok(())
}
