//! Starts `import --follow` by events: begins a new migration, resumes one, or takes over one that
//! began by replication.

use terminal::exit_status::complain;

use super::copier::{state_of, update_state};
use super::feed::Feed;
use super::follower::Follower;
use super::origin::Origin;
use super::sides::{self, Gaps};
use super::subscription::SWITCH_ON;
use super::trust::{self, UNRECOGNIZABLE};
use crate::connections::redis_address::Redis;
use crate::follow::options::{BY_FILE, Options};
use crate::follow::report::say;
use crate::follow::{beginning, replica};
use crate::migrations::checkpoint::{Checkpoint, Phase};
use crate::migrations::event_migration::EventMigration;
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// Follows the source until the migration is finished. `reason` explains why replication is not
/// used.
pub(in crate::follow) fn follow(
    redis: &Redis,
    target: &mut Target,
    options: &Options,
    reason: &str,
) -> Result<(), Stop> {
    let origin = Origin::open(redis, target.clock, &options.without)?;
    let is_continued =
        |it: &Checkpoint| !options.start_over && (it.events.is_some() || options.by_events);
    let continued = target.checkpoint.clone().filter(is_continued);
    let gaps = if continued.is_some() { Gaps::Warn } else { Gaps::Refuse };
    let relation = sides::check(redis, &origin, target, gaps)?;
    if continued.is_none() {
        beginning::check(redis, target, options)?;
    } else {
        trust::check_login(&origin, &state_of(target), options)?;
    }
    let feed = Feed::start(&origin).map_err(|error| {
        format!("{reason}, and its keyspace events cannot be followed: {error}. Or migrate by file: {BY_FILE}")
    })?;
    say(&format!("following by keyspace events, because {reason}"));
    if !feed.are_all_confirmed() {
        complain(&format!(
            "note: the source does not tell whether events are on. If not, {SWITCH_ON}"
        ));
    }
    if origin.ids().is_empty() {
        complain(&UNRECOGNIZABLE);
    }

    match continued {
        None => {
            // Keep the list of the earlier copy's indexes: starting over deletes only keys, so
            // `import --finish` must still know them.
            let EventMigration { indexes, .. } = state_of(target);
            let events =
                EventMigration { source_ids: origin.ids(), indexes, ..EventMigration::default() };
            let first = Checkpoint {
                databases: redis.databases.clone(),
                application: redis.scope().name().map(str::to_owned),
                events: Some(Box::new(events)),
                ..Checkpoint::default()
            };
            beginning::begin(redis, target, options, &first)?;
        }
        Some(stored) if stored.events.is_none() => {
            take_over_from_replica(redis, &origin, target, &stored.replication_id)?;
        }
        // Take the checkpoint over, because the last batch of a killed follower, or of
        // `import --finish`, may still be in flight.
        Some(_) => target.take_over(|checkpoint| {
            if checkpoint.phase == Phase::Finishing {
                checkpoint.phase = Phase::Following;
            }
        })?,
    }
    update_state(target, |state| state.source_user = origin.user())?;
    Follower::new(redis, target, origin, feed, relation).run(options.trust_source)
}

/// Converts a migration by replication into one by events, whose first scan then replaces all keys.
fn take_over_from_replica(
    redis: &Redis,
    origin: &Origin,
    target: &mut Target,
    replication_id: &str,
) -> Result<(), Stop> {
    replica::abandon_stream(redis, target)?;
    let has_history =
        origin.primaries.iter().all(|it| it.info.field("master_replid") == Some(replication_id));
    let mut events = EventMigration {
        source_ids: origin.ids(),
        is_in_doubt: !has_history,
        ..EventMigration::default()
    };
    for database in redis.databases.targets() {
        if beginning::has_keys(target, &redis.databases, database)? {
            events.filled.insert(database);
        }
    }
    target.update(|checkpoint| checkpoint.events = Some(Box::new(events.clone())))
}
