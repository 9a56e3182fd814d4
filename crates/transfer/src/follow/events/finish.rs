//! `import --finish` for a migration by events: makes the target equal to the source, or fails
//! (R111).
//!
//! Events reveal only some of the changes. So this step compares every key, copies those that
//! differ, and deletes those that the source lacks. Meanwhile `watch` checks that no client still
//! writes.
//!
//! Redis emits no events for data that it loads, or receives in a full synchronization. All streams
//! with consumer groups are copied again, because their digests are partial. A database that the
//! source has not used is left alone. If `watch` cannot rule out a write, all keys are compared
//! twice.

use terminal::exit_status::complain;
use terminal::show;

use super::comparison::Comparison;
use super::copier::{self, state_of};
use super::definitions::{self, Dropped};
use super::fault::Fault;
use super::origin::Origin;
use super::sides::{self, Gaps};
use super::trust::{self, IF_REPLACED};
use super::watch::Watch;
use crate::connections::redis_address::Redis;
use crate::follow::beginning;
use crate::follow::options::Options;
use crate::follow::report::say;
use crate::migrations::checkpoint::{self, Checkpoint, Phase};
use crate::migrations::stop::Stop;
use crate::sources::redis_keys::RedisKeys;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// Finishes the migration.
pub(in crate::follow) fn finish(
    redis: &Redis,
    target: &mut Target,
    options: &Options,
    stored: &Checkpoint,
) -> Result<(), Stop> {
    if options.without_source {
        target.take_over(|_| {})?;
        copier::remove_staging(target)?;
        target.replace(None)?;
        if stored.phase == Phase::Copying {
            return Err("ended the migration, but its first copy was not complete, so keys may be missing; `kvclient compare` names them".into());
        }
        say(
            "finished without the source: the keys are not a snapshot, and may have half a transaction",
        );
        return Ok(());
    }
    let summary = make_equal(redis, target, options).map_err(|fault| match fault {
        Fault::Source(error) => Stop::Failed(format!(
            "not finished: the source: {error}. Run --finish again, with --without-source if the source is lost"
        )),
        Fault::Stop(Stop::Failed(why) | Stop::Refused { why, .. }) => format!("not finished: {why}").into(),
        Fault::Stop(stop) => stop,
    })?;
    target.replace(None)?;
    say(&format!("finished: {summary}; clients may use Ringcask now"));
    Ok(())
}

/// Runs the whole finishing step, except for deleting the checkpoint. Returns a summary for the
/// user.
fn make_equal(redis: &Redis, target: &mut Target, options: &Options) -> Result<String, Fault> {
    // First run the checks that can refuse to finish, so that a refusal leaves the follower
    // (`import --follow`) running.
    let mut origin = Origin::open(redis, target.clock, &options.without)?;
    trust::check_login(&origin, &state_of(target), options)?;
    let relation = sides::check(redis, &origin, target, Gaps::Refuse)?;
    let keys = show::count(origin.key_count(), "key");
    say(&format!("comparing {keys} on both sides; the pause grows with the data"));
    check_real_deadlines(redis, &mut origin)?;
    let mut watch = Watch::begin(&mut origin)?;
    let target_keys = RedisKeys::of_target(target.link.connect().map_err(Stop::from)?);
    let mut comparison =
        Comparison { origin: &mut origin, databases: &redis.databases, target_keys };
    let may_delete = check_trust(&mut comparison, target, options)?;

    // Stop the follower, and repair all differences.
    target.take_over(|checkpoint| checkpoint.phase = Phase::Finishing)?;
    copier::remove_staging(target)?;
    let repaired = comparison.repair_all(target)?;
    let deleted_count = if may_delete { delete_extra_keys(&mut comparison, target)? } else { 0 };
    // Delete first: a new library may define the same functions as a dropped one.
    Dropped::find(comparison.origin, target).delete(target)?;
    definitions::copy(redis, comparison.origin, target, relation)?;

    // Check that nothing has changed meanwhile, with or without an event.
    let evicted = watch.end(comparison.origin)?;
    copier::copy_all(comparison.origin, target, &evicted)?;
    comparison.check_witnesses(&repaired, &evicted)?;
    if let Some(change) = comparison.origin.reopen(redis)?.change_since(comparison.origin) {
        return Err(format!("a client still changes the source ({change})").into());
    }
    if watch.may_have_missed_write {
        let complaint = |key: &str| format!("a client still changes the source (key {key})");
        comparison.check_equal(target, complaint)?;
    }
    note_foreign_databases(redis, target)?;
    Ok(format!(
        "copied {} again, and deleted {}",
        show::count(repaired.copied_count, "key"),
        show::number(deleted_count)
    ))
}

/// Deletes the keys that the source lacks, and returns their number.
fn delete_extra_keys(comparison: &mut Comparison<'_>, target: &mut Target) -> Result<usize, Stop> {
    let mut count = 0;
    comparison.visit_extra_keys(target, |target, database, names| {
        count += names.len();
        names.iter().try_for_each(|name| target.push(Unit::of(database, &[b"DEL", name])).map(drop))
    })?;
    target.flush()?;
    Ok(count)
}

/// Refuses a source that is itself the target of a migration by replication, because its expiry
/// times are shifted.
fn check_real_deadlines(redis: &Redis, origin: &mut Origin) -> Result<(), Fault> {
    for primary in origin.primaries.iter_mut().filter(|primary| primary.info.is_ringcask()) {
        for (database, _) in redis.databases.pairs() {
            let Ok(database) = u8::try_from(database) else { continue };
            let stored = checkpoint::read(primary.keys.connection(), database);
            if stored.ok().flatten().is_some_and(|stored| stored.has_shifted_deadlines()) {
                return Err(format!(
                    "database {database} of the source is the target of another migration; finish that first"
                ).into());
            }
        }
    }
    Ok(())
}

/// Refuses to delete or overwrite keys of the target if the source may have been replaced, and so
/// may simply have lost them (R86). Returns whether keys may be deleted.
fn check_trust(
    comparison: &mut Comparison<'_>,
    target: &mut Target,
    options: &Options,
) -> Result<bool, Fault> {
    // Read the checkpoint again: the follower may have updated it in the meantime.
    let newest = target.read_checkpoint()?;
    if newest
        .as_ref()
        .is_none_or(|newest| newest.events.is_none() || newest.phase == Phase::Copying)
    {
        return Err(Stop::Superseded(newest.map(Box::new)).into());
    }
    target.checkpoint = newest;
    let mut state = state_of(target);
    state.meet(trust::sighting(comparison.origin, &state)?, options.trust_source);
    let is_recognized = !state.source_ids.is_empty();
    if options.trust_source || is_recognized && !state.is_in_doubt {
        return Ok(true);
    }
    let doubt =
        if state.is_in_doubt { "has restarted or been replaced" } else { "cannot be recognized" };
    let refusal = |what: &str| format!("the source {doubt}, and {what}. {IF_REPLACED}");
    if let Some(dropped) = Dropped::find(comparison.origin, target).example() {
        return Err(refusal(&format!("lacks {dropped}")).into());
    }
    if state.is_in_doubt {
        comparison.check_equal(target, |key| refusal(&format!("differs in the key {key}")))?;
    } else {
        comparison.check_none_extra(target, |key| refusal(&format!("lacks the key {key}")))?;
    }
    Ok(false)
}

/// Reports the databases that the source has not used, but a client or another migration has
/// filled.
fn note_foreign_databases(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    let filled = state_of(target).filled;
    for database in redis.databases.targets() {
        if !filled.contains(&database) && beginning::has_keys(target, &redis.databases, database)? {
            complain(&format!(
                "note: the keys of database {database} are not of this migration, and stay"
            ));
        }
    }
    Ok(())
}
