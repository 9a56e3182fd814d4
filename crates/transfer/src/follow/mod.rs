//! Live migration (`import --follow` and `--finish`): copies a source that stays in use, and then
//! the source's changes.
//!
//! | method | source | copies |
//! |---|---|---|
//! | `replica/` | a Redis that allows `PSYNC` | a snapshot, and then each change exactly once (R74) |
//! | `events/` | any other Redis, a Redis Cluster, or Ringcask | each key that a scan or a keyspace event names (R111) |
//!
//! A migration keeps all its state in its *checkpoint*: a key at the target that is written
//! atomically with each batch of changes. So both commands may be killed at any time, and need no
//! signal handler. The running `import --follow` is called the *follower*.
//!
//! **Owns** the choice of method, the start of a migration, and the migrated function libraries.
//!
//! **May call** `compare/`, `connections/`, `inventory/`, `keys/`, `migrations/`, `preflight/`,
//! `sources/` and `writer/`.

mod beginning;
mod completeness;
mod events;
mod libraries;
mod options;
mod replica;
mod report;

use client::Client;

pub use options::Options;

use crate::connections::redis_address::Redis;
use crate::inventory::Inventory;
use crate::migrations::checkpoint::Phase;
use crate::migrations::stop::Stop;
use crate::preflight::{self, Way};
use crate::writer::target::Target;
use options::BY_EVENTS;
use report::say;

/// The end of the advice to add `--accept-risks`. A migration needs the flag on both commands.
const TO_BOTH: &str = " to both --follow and --finish";

/// Follows a source until the migration is finished.
pub fn follow(client: &mut Client, redis: &Redis, options: &Options) -> Result<(), String> {
    let mut target = Target::open(client, &redis.databases).map_err(explain)?;
    let begun = target.checkpoint.as_ref().filter(|_| !options.start_over);
    let is_by_events = options.by_events || begun.is_some_and(|stored| stored.events.is_some());
    let way = if is_by_events { Way::Events } else { Way::ReplicaIfAllowed };
    let inventory = Inventory::take(redis, &options.without).map_err(|error| error.to_string())?;
    let risks =
        preflight::before_copy(client, &inventory, way).map_err(|error| error.to_string())?;
    // Risks never stop a migration that has already begun.
    risks.report(begun.is_some() || options.accept_risks, TO_BOTH)?;
    match follow_by_either_method(&inventory, &mut target, options) {
        Err(Stop::Superseded(None)) => {
            say("stopped: the migration is finished, or its checkpoint was deleted");
        }
        Err(Stop::Superseded(Some(stored))) if stored.phase == Phase::Finishing => {
            say("stopped: the migration is being finished");
        }
        other => other.map_err(explain)?,
    }
    Ok(())
}

fn follow_by_either_method(
    inventory: &Inventory,
    target: &mut Target,
    options: &Options,
) -> Result<(), Stop> {
    // A migration that has begun keeps its method.
    let stored = target.checkpoint.as_ref().filter(|_| !options.start_over);
    // A partly finished migration by replication cannot resume, because finishing has irreversibly
    // changed its expiry times. A migration by events can resume.
    if stored.is_some_and(|stored| stored.phase == Phase::Finishing && stored.events.is_none()) {
        return Err("this migration is partly finished; run --finish again".into());
    }
    let reason = if stored.is_some_and(|stored| stored.events.is_some()) {
        "the migration has begun that way".to_owned()
    } else if options.by_events {
        "--by-events is given".to_owned()
    } else {
        let can_change_method = stored.is_none_or(|stored| stored.phase == Phase::Copying);
        match replica::follow(inventory, target, options) {
            Err(Stop::NoReplication(reason)) if can_change_method => reason,
            Err(Stop::Failed(why) | Stop::Refused { why, .. }) if is_about_key(&why) => {
                return Err(format!("{why}. {BY_EVENTS}").into());
            }
            outcome => return outcome,
        }
    };
    events::follow(&inventory.redis, target, options, &reason)
}

/// Returns whether a migration by replication has stopped at a key or command that it cannot skip.
fn is_about_key(why: &str) -> bool {
    why.starts_with("cannot apply ") || why.starts_with("cannot copy ")
}

/// Finishes a migration after the source's writers have stopped.
pub fn finish(client: &mut Client, redis: &Redis, options: &Options) -> Result<(), String> {
    let mut target = Target::open(client, &redis.databases).map_err(explain)?;
    let stored = target.checkpoint.clone();
    let stored =
        stored.ok_or("no migration is under way: it is finished, or --follow has not begun one")?;
    if stored.phase == Phase::Copying && !options.without_source {
        return Err("the first copy is not complete; let --follow catch up, or add --without-source to keep only the keys that are there".into());
    }
    // Ignore an unreachable source here: the finishing step reports that itself, and may not need
    // the source.
    if !options.without_source
        && let Ok(inventory) = Inventory::take(redis, &options.without)
        && let Ok(risks) = preflight::before_finish(client, &inventory)
    {
        risks
            .report(options.accept_risks, TO_BOTH)
            .map_err(|why| format!("not finished: {why}"))?;
    }
    let work = if stored.events.is_some() { events::finish } else { replica::finish };
    work(redis, &mut target, options, &stored).map_err(explain)
}

fn explain(stop: Stop) -> String {
    match stop {
        Stop::Failed(why) | Stop::Refused { why, .. } | Stop::NoReplication(why) => why,
        Stop::Superseded(_) => "another kvclient has taken over this migration".to_owned(),
    }
}
