//! `import --follow` and `--finish`: copies a source that stays in use, and then its changes.
//!
//! | way | source | copies |
//! |---|---|---|
//! | `replica/` | a Redis that allows `PSYNC` | a snapshot, and then each change exactly once (R74) |
//! | `events/` | any other Redis, a Redis Cluster, or Ringcask | each key that a scan or a keyspace event names (R111) |
//!
//! All that a move must remember is its checkpoint, a key that commits with each batch. So both commands
//! may be killed at any moment, and handle no signal.
//!
//! **Owns** the choice of the way, and the beginning of a move.
//!
//! **May call** `compare/`, `connections/`, `keys/`, `moves/`, `sources/` and `writer/`.

mod beginning;
mod events;
mod options;
mod replica;
mod report;

use client::Client;

pub use options::Options;

use crate::connections::redis_address::Redis;
use crate::moves::checkpoint::Phase;
use crate::moves::stop::Stop;
use crate::writer::target::Target;
use report::say;

/// Follows a source until the move is finished.
pub fn follow(client: &mut Client, redis: &Redis, options: &Options) -> Result<(), String> {
    let mut target = Target::open(client, &redis.databases).map_err(explain)?;
    match follow_either_way(redis, &mut target, options) {
        Err(Stop::Superseded(None)) => {
            say("stopped: the move is finished, or its checkpoint was deleted");
        }
        Err(Stop::Superseded(Some(stored))) if stored.phase == Phase::Finishing => {
            say("stopped: the move is being finished");
        }
        other => other.map_err(explain)?,
    }
    Ok(())
}

fn follow_either_way(redis: &Redis, target: &mut Target, options: &Options) -> Result<(), Stop> {
    // A move that has begun keeps its way.
    let stored = target.checkpoint.as_ref().filter(|_| !options.start_over);
    if stored.is_some_and(|stored| stored.phase == Phase::Finishing) {
        return Err("this move is partly finished; run --finish again".into());
    }
    let reason = if stored.is_some_and(|stored| stored.events.is_some()) {
        "the move has begun that way".to_owned()
    } else {
        let can_change_way = stored.is_none_or(|stored| stored.phase == Phase::Copying);
        match replica::follow(redis, target, options) {
            Err(Stop::NoReplication(reason)) if can_change_way => reason,
            outcome => return outcome,
        }
    };
    events::follow(redis, target, options, &reason)
}

/// Ends a move after its writers have stopped.
pub fn finish(client: &mut Client, redis: &Redis, options: &Options) -> Result<(), String> {
    let mut target = Target::open(client, &redis.databases).map_err(explain)?;
    let stored = target.checkpoint.clone();
    let stored =
        stored.ok_or("no move is under way: it is finished, or --follow has not begun one")?;
    if stored.phase == Phase::Copying && !options.without_source {
        return Err("the first copy is not complete; let --follow catch up, or add --without-source to keep only the keys that are there".into());
    }
    let work = if stored.events.is_some() { events::finish } else { replica::finish };
    work(redis, &mut target, options, &stored).map_err(explain)
}

fn explain(stop: Stop) -> String {
    match stop {
        Stop::Failed(why) | Stop::Refused(why) | Stop::NoReplication(why) => why,
        Stop::Superseded(_) => "another kvclient has taken over this move".to_owned(),
    }
}
