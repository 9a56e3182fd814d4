//! `import --follow`: makes the first copy or continues at the checkpoint, and applies changes.
//!
//! After a kill, the Redis's backlog must also have the changes that had been received but not
//! applied. Before Redis 7.4, only the Redis's log confirms that it has dropped this replica for
//! its output buffer.

use terminal::show;

use super::first_copy;
use super::link::{self, Link};
use super::stream::Stream;
use crate::follow::libraries;
use crate::follow::options::Options;
use crate::follow::report::{IDLE_PAUSE, Report, say};
use crate::inventory::Inventory;
use crate::inventory::gaps::Kind;
use crate::moves::checkpoint::Phase;
use crate::moves::stop::Stop;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// Follows the Redis until the move is finished.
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
            // The last batch of a follower that was killed may still be on its way.
            target.take_over(|_| {})?;
            say(&format!("following as a replica; continuing at offset {}", target.offset()));
            stream
        }
        _ => first_copy::run(inventory, target, options)?,
    };
    let goal_offset = link::offset_of(redis).unwrap_or(start_offset);
    apply(inventory, &mut stream, target, goal_offset)
}

/// Applies changes until something stops it. It has not caught up before `goal_offset`.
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
        // What came before a failure is applied all the same.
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

/// Gives changes to the target until a batch is full. Returns `true` if they have run out before.
fn collect(inventory: &Inventory, stream: &mut Stream, target: &mut Target) -> Result<bool, Stop> {
    let mut wait = IDLE_PAUSE;
    let mut is_all_applied = true;
    while let Some(change) = stream.next(std::mem::take(&mut wait))? {
        // Another follower has applied it between this one's `PSYNC` and its taking over.
        if change.end.offset <= target.offset() {
            continue;
        }
        // A client's `WAIT` waits for a change without commands, which needs no commit.
        is_all_applied &= change.is_empty();
        if is_all_applied {
            stream.state().applied_offset = change.end.offset;
        }
        adopt_id(stream, target)?;
        // The checkpoint passes a flush only after its last delete.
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
            // Only the last such change may be repeated: an earlier one could clash with it.
            target.flush()?;
            return Ok(false);
        }
    }
    Ok(true)
}

/// Commits a new replication id, which a Redis has after a restart or a failover. That must precede
/// its changes: the Redis accepts the old id only with an old offset.
fn adopt_id(stream: &Stream, target: &mut Target) -> Result<(), Stop> {
    let id = &stream.replication_id;
    if target.checkpoint.as_ref().is_some_and(|stored| stored.replication_id != *id) {
        target.update(|checkpoint| checkpoint.replication_id.clone_from(id))?;
    }
    Ok(())
}
