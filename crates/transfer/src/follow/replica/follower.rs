//! `import --follow`: makes the first copy or resumes at the checkpoint, and then applies changes.
//!
//! To resume after a kill, the Redis's backlog must still hold the changes that were received but
//! not applied. Before Redis 7.4, only the Redis's log confirms that it dropped this replica at the
//! output buffer limit.

use terminal::show;

use super::first_copy;
use super::link::{self, Link};
use super::stream::Stream;
use crate::follow::libraries;
use crate::follow::options::Options;
use crate::follow::report::{IDLE_PAUSE, Report, say};
use crate::inventory::Inventory;
use crate::inventory::gaps::Kind;
use crate::migrations::checkpoint::Phase;
use crate::migrations::stop::Stop;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// Follows the Redis until the migration is finished.
pub(in crate::follow) fn follow(
    inventory: &Inventory,
    target: &mut Target,
    options: &Options,
) -> Result<(), Stop> {
    let redis = &inventory.redis;
    let start_offset = link::offset_of(redis)?;
    let mut stream = match target.checkpoint.clone() {
        Some(stored) if stored.phase == Phase::Following && !options.start_over => {
            let link = Link::resume(redis, &stored.replication_id, stored.position.offset)?;
            let stream = Stream::start(redis, link, stored.position.database)?;
            // Take the checkpoint over, because the last batch of a killed follower may still be in
            // flight.
            target.take_over(|_| {})?;
            say(&format!("following as a replica; continuing at offset {}", target.offset()));
            stream
        }
        _ => first_copy::run(inventory, target, options)?,
    };
    let goal_offset = link::offset_of(redis).unwrap_or(start_offset);
    apply(inventory, &mut stream, target, goal_offset)
}

/// Applies changes until the follower is stopped or fails. Reports "caught up" no earlier than at
/// `goal_offset`.
fn apply(
    inventory: &Inventory,
    stream: &mut Stream,
    target: &mut Target,
    goal_offset: u64,
) -> Result<(), Stop> {
    let mut report = Report::default();
    loop {
        let offset_before = target.offset();
        let collected = collect(inventory, stream, target);
        // Even if collecting failed, apply the changes that arrived before the failure.
        target.flush()?;
        let is_drained = collected?;
        let offset = target.offset();
        if offset == offset_before {
            let stored = target.read_checkpoint()?;
            if stored != target.checkpoint {
                return Err(Stop::Superseded(stored.map(Box::new)));
            }
        }
        let mut state = stream.state();
        state.applied_offset = offset;
        let lag = state.received_offset.max(goal_offset).saturating_sub(offset);
        let lag = state.is_connected.then_some(lag);
        let is_to_replica = state.is_to_replica;
        drop(state);
        adopt_id(stream, target)?;
        if is_drained && lag.is_some() && offset >= goal_offset {
            report.catch_up();
        }
        match lag {
            None => report.show_unknown_lag("the Redis is not connected"),
            Some(_) if is_to_replica => report.show_unknown_lag("the Redis is a replica now"),
            Some(len) => report.show_lag(show::count(len, "byte")),
        }
    }
}

/// Passes changes to the target until a batch is complete. Returns `true` if the changes ran out
/// first.
fn collect(inventory: &Inventory, stream: &mut Stream, target: &mut Target) -> Result<bool, Stop> {
    let mut wait = IDLE_PAUSE;
    let mut is_all_applied = true;
    while let Some(change) = stream.next(std::mem::take(&mut wait))? {
        // Skip a change that another follower applied between this follower's `PSYNC` and its
        // takeover of the checkpoint.
        if change.end.offset <= target.offset() {
            continue;
        }
        // Count a change without commands as applied at once, unless earlier changes are
        // uncommitted. A client's `WAIT` produces such a change, and waits for its acknowledgement.
        is_all_applied &= change.is_empty();
        if is_all_applied {
            stream.state().applied_offset = change.end.offset;
        }
        adopt_id(stream, target)?;
        // Delete the keys first, so that the checkpoint advances past a flush only after the flush
        // is complete.
        for database in change.flushed {
            target.clear(database)?;
        }
        if inventory.without.wants(Kind::Functions) {
            for words in &change.functions {
                libraries::apply(&inventory.redis, target, words)?;
            }
        }
        if target.push(Unit { commands: change.commands, end: Some(change.end), key: None })? {
            return Ok(false);
        }
        if !change.functions.is_empty() {
            // Commit now, so that a restart replays only the last `FUNCTION` change. Replaying an
            // earlier change could conflict with the last one.
            target.flush()?;
            return Ok(false);
        }
    }
    Ok(true)
}

/// Commits the new replication id that a Redis gets after a restart or a failover. This must
/// precede the changes under that id, because the Redis accepts the old id only with an old offset.
fn adopt_id(stream: &Stream, target: &mut Target) -> Result<(), Stop> {
    let id = &stream.replication_id;
    if target.checkpoint.as_ref().is_some_and(|stored| stored.replication_id != *id) {
        target.update(|checkpoint| checkpoint.replication_id.clone_from(id))?;
    }
    Ok(())
}
