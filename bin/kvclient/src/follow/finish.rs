//! `import --finish`: waits for the last changes, stops the follower, and shifts deadlines back.
//!
//! It reads the replication stream too, but only to see what the follower must still apply, and
//! whether a client has written after the command began.

use std::thread;
use std::time::{Duration, Instant};

use resp::Reply;

use crate::data::entry::Found;
use crate::data::redis_address::Redis;
use crate::data::redis_connection::integer;
use crate::data::redis_keys::RedisKeys;
use crate::data::source::Source as _;
use crate::{progress, show};

use super::batches::Unit;
use super::checkpoint::{Checkpoint, Phase};
use super::deadlines::shift_back;
use super::link::{self, Link, SILENCE_MAX};
use super::stream::Stream;
use super::target::Target;
use super::translate::number;
use super::units::Change;
use super::{FollowArgs, Stop, say};

/// How long no client may have written. It finds a busy writer while nothing is lost yet, and is
/// part of the producers' pause.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// The time between two looks at the follower's progress.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// Finishes the move.
pub(super) fn run(redis: &Redis, target: &mut Target, args: &FollowArgs) -> Result<(), Stop> {
    let stored = target.checkpoint.clone();
    let stored =
        stored.ok_or("no move is under way: it is finished, or --follow has not begun one")?;
    let watch = match stored.phase {
        Phase::Copying => {
            return Err("the first copy is not complete; let --follow catch up".into());
        }
        Phase::Following if !args.without_source => Some(wait_for_last(redis, target, &stored)?),
        Phase::Following | Phase::Finishing => None,
    };
    target.take_over(|checkpoint| checkpoint.phase = Phase::Finishing)?;
    let count = restore_deadlines(target, &redis.databases.targets())?;
    target.replace(None)?;
    say(&format!(
        "finished: restored {}; clients may use Ringcask now",
        show::count(count, "expiry time")
    ));
    if let Some(write) = watch.map_or(Ok(None), |mut watch| watch.client_write(redis))? {
        return Err(format!(
            "a client wrote to the Redis meanwhile ({write}), which Ringcask may lack; `kvclient compare` names the keys"
        ).into());
    }
    Ok(())
}

/// The changes of the Redis since the checkpoint.
struct Watch {
    stream: Stream,
    offset: u64,
}

impl Watch {
    /// Visits the changes that the Redis has made up to now.
    fn advance(&mut self, redis: &Redis, mut visit: impl FnMut(&Change)) -> Result<(), Stop> {
        let goal_offset = link::offset_of(redis)?;
        while self.offset < goal_offset {
            let change = self.stream.next(SILENCE_MAX)?.ok_or("the Redis sends no changes")?;
            self.offset = change.end.offset;
            visit(&change);
        }
        Ok(())
    }

    /// Names the first write of a client since the last call.
    fn client_write(&mut self, redis: &Redis) -> Result<Option<String>, Stop> {
        let mut first = None;
        self.advance(redis, |change| first = first.take().or_else(|| change.client_write()))?;
        Ok(first)
    }
}

/// Waits until all changes are applied, and checks that no more come.
fn wait_for_last(redis: &Redis, target: &mut Target, stored: &Checkpoint) -> Result<Watch, Stop> {
    let offset = stored.position.offset;
    let link = Link::resume(redis, &stored.replication_id, offset).map_err(|error| {
        format!("not finished. If --follow still shows a lag, wait for 0; if the Redis is lost, add --without-source. The cause: {error}")
    })?;
    let mut watch = Watch { stream: Stream::start(redis, link, stored.position.database)?, offset };
    let mut goal_offset = offset;
    watch.advance(redis, |change| {
        if !change.is_empty() {
            goal_offset = change.end.offset;
        }
    })?;
    let begun_at = Instant::now();
    if goal_offset > offset {
        say(&format!(
            "waiting for --follow to apply {}",
            show::count(goal_offset - offset, "byte")
        ));
    }
    let mut advanced_at = begun_at;
    while target.offset() < goal_offset || begun_at.elapsed() < QUIET_TIME {
        thread::sleep(POLL_PAUSE);
        let newest = target.read_checkpoint()?;
        if newest.as_ref().is_none_or(|newest| newest.phase != Phase::Following) {
            return Err(Stop::Superseded(newest));
        } else if newest != target.checkpoint {
            target.checkpoint = newest;
            advanced_at = Instant::now();
        } else if target.offset() < goal_offset && advanced_at.elapsed() > redis.timeout {
            return Err(
                "not finished: the last changes are not applied; is --follow running?".into()
            );
        }
    }
    match watch.client_write(redis)? {
        Some(write) => {
            Err(format!("not finished: a client still writes to the Redis ({write})").into())
        }
        None => Ok(watch),
    }
}

/// Shifts the deadlines of all keys and fields back, and returns their number.
fn restore_deadlines(target: &mut Target, databases: &[u8]) -> Result<u64, Stop> {
    let has_fields = target.checkpoint.as_ref().is_some_and(|stored| stored.has_field_deadlines);
    let bar = progress::bar(progress::KEYS_SO_FAR, "finishing", None);
    let mut count = 0;
    for &database in databases {
        target.scan(database, |target, keys| {
            if has_fields {
                count += restore_fields(target, database, &keys)?;
            }
            let deadlines =
                target.retry(|it| it.ask_each(database.into(), b"PEXPIRETIME", &keys, integer))?;
            for (key, stored_ms) in keys.iter().zip(deadlines) {
                if let Some(at_ms) = u64::try_from(stored_ms).ok().and_then(shift_back) {
                    target.push(Unit::of(
                        database,
                        &[b"PEXPIREAT", key, at_ms.to_string().as_bytes()],
                    ))?;
                    count += 1;
                }
            }
            bar.inc(keys.len() as u64);
            Ok(())
        })?;
    }
    target.flush()?;
    bar.finish_and_clear();
    Ok(count)
}

/// Shifts back the deadlines of fields in the hashes among `keys`, and returns their number.
fn restore_fields(target: &mut Target, database: u8, keys: &[Vec<u8>]) -> Result<u64, Stop> {
    let is_hash = |reply: &Reply<'_>| Some(*reply == Reply::Simple(b"hash"));
    let are_hashes = target.retry(|it| it.ask_each(database.into(), b"TYPE", keys, is_hash))?;
    let hashes = keys.iter().zip(are_hashes).filter(|(_, is_hash)| *is_hash);
    let mut reader = RedisKeys::on_demand(target.connect()?);
    reader.demand(database.into(), hashes.map(|(key, _)| key.clone()))?;
    let mut count = 0;
    loop {
        let piece = match reader.next()? {
            Found::Piece(piece) => piece,
            Found::End => return reader.left_out().pop().map_or(Ok(count), |why| Err(why.into())),
            _ => continue,
        };
        for row in &piece.rows {
            let [field, _, stored_ms] = row.as_slice() else { continue };
            let Some(at_ms) = number(stored_ms).ok().and_then(shift_back) else { continue };
            let at = at_ms.to_string();
            target.push(Unit::of(
                database,
                &[b"HPEXPIREAT", &piece.key, at.as_bytes(), b"FIELDS", b"1", field],
            ))?;
            count += 1;
        }
    }
}
