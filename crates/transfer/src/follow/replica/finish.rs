//! `import --finish` for a migration by replication: waits for the last changes, stops the follower
//! (`import --follow`), and restores the real expiry times. During the migration, expiry times are
//! stored *shifted* far into the future.
//!
//! Before 7.0, Redis replicates relative TTLs, so each TTL is too long by the time that its command
//! waited in the replication backlog. Finishing therefore asks such a Redis for the remaining TTL
//! of its keys.
//!
//! With `--without-source` the Redis cannot be asked, so each TTL stays too long by that wait. That
//! option fails if the first copy was not complete.
//!
//! Finishing reads the expiry time of every key, and rewrites the keys that expire. If any hash
//! field was given an expiry time, or a client used `RESTORE`, it also reads all hashes.

use std::time::{Duration, Instant};
use std::{io, thread};

use resp::Reply;

use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::integer;
use crate::inventory::Inventory;
use crate::keys::entry::{End, Found};
use crate::keys::skew::Skew;
use crate::sources::redis_keys::RedisKeys;
use crate::sources::source::Source as _;
use terminal::exit_status::complain;
use terminal::progress;
use terminal::show;

use super::translate::number;
use super::watch::Watch;
use crate::follow::completeness::Completeness;
use crate::follow::options::Options;
use crate::follow::report::say;
use crate::migrations::checkpoint::{Checkpoint, Phase};
use crate::migrations::deadlines::shift_back;
use crate::migrations::stop::Stop;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// How long the source must be free of client writes. The wait detects a busy writer before
/// anything is lost, but lengthens the time for which the writers are stopped.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// How often the follower's progress is polled.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// The reply of `PTTL` for a key that does not exist.
const NO_KEY: i64 = -2;

const NOT_WATCHED: &str = "note: the Redis does not tell whether a client has written since the first --finish; check with `kvclient compare`";

/// Finishes the migration.
pub(in crate::follow) fn finish(
    redis: &Redis,
    target: &mut Target,
    options: &Options,
    stored: &Checkpoint,
) -> Result<(), Stop> {
    if stored.phase == Phase::Copying {
        return end_first_copy(redis, target);
    }
    let mut watch = None;
    if !options.without_source {
        watch = match stored.phase {
            Phase::Following => {
                let watch = wait_for_last(redis, target, stored)?;
                check_inventory(redis, target, options)?;
                Some(watch)
            }
            // An earlier `--finish` has applied all changes, so the Redis may be gone by now.
            _ => Watch::open(redis, stored).inspect_err(|_| complain(&NOT_WATCHED)).ok(),
        };
    }
    let clock = watch.as_ref().and_then(|watch| watch.clock);
    let skew = clock.map_or(stored.skew, |clock| Skew::between(clock, target.clock));
    target.take_over(|checkpoint| {
        checkpoint.phase = Phase::Finishing;
        checkpoint.skew = skew;
    })?;
    let count = restore_deadlines(redis, target, watch.as_mut())?;
    target.replace(None)?;
    say(&format!(
        "finished: restored {}; clients may use Ringcask now",
        show::count(count, "expiry time")
    ));
    if let Some(write) = watch.as_mut().map_or(Ok(None), |watch| watch.client_write(redis))? {
        return Err(format!(
            "a client wrote to the Redis meanwhile ({write}), which Ringcask may lack; `kvclient compare` names the keys"
        ).into());
    }
    Ok(())
}

/// Ends a migration whose first copy is incomplete, and keeps all keys (R86). The phase stays
/// unchanged, so that a repeated run does not mistake the copy for a complete one.
fn end_first_copy(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    target.take_over(|_| {})?;
    let count = restore_deadlines(redis, target, None)?;
    target.replace(None)?;
    Err(format!(
        "ended the migration and restored {}, but its first copy was not complete, so keys may be missing or cut short; `kvclient compare` names them",
        show::count(count, "expiry time")
    ).into())
}

/// Prepares a migration to continue by events, a method that stores real expiry times. First marks
/// the copy as incomplete, so that the migration cannot resume by replication.
pub(in crate::follow) fn abandon_stream(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    target.take_over(|checkpoint| checkpoint.phase = Phase::Copying)?;
    restore_deadlines(redis, target, None).map(drop)
}

/// Checks, after the last change, that the target also holds the items in the source's inventory
/// that are not keys, such as function libraries.
fn check_inventory(redis: &Redis, target: &mut Target, options: &Options) -> Result<(), Stop> {
    let inventory = Inventory::take(redis, &options.without).map_err(lost)?;
    inventory.print_notes("imported");
    let mut completeness = Completeness::of_replica(&inventory, target)?;
    if completeness.gaps.is_empty() {
        completeness.gaps = inventory.differences(&completeness.present);
    }
    completeness.refuse_gaps()?;
    completeness.copy_event_setting(target)
}

/// Waits until all changes are applied, and checks that no more come.
fn wait_for_last(redis: &Redis, target: &mut Target, stored: &Checkpoint) -> Result<Watch, Stop> {
    let offset = stored.position.offset;
    let mut watch = Watch::open(redis, stored).map_err(|error| {
        format!("not finished. If --follow still shows a lag, wait for 0; if the Redis is lost, add --without-source. The cause: {error}")
    })?;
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
            return Err(Stop::Superseded(newest.map(Box::new)));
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

/// Shifts the expiry times of all keys and fields back, and returns how many it restored.
fn restore_deadlines(
    redis: &Redis,
    target: &mut Target,
    watch: Option<&mut Watch>,
) -> Result<u64, Stop> {
    let has_fields = target.checkpoint.as_ref().is_some_and(|stored| stored.has_field_deadlines);
    let skew = target.checkpoint.as_ref().map(|stored| stored.skew).unwrap_or_default();
    let local_skew = Skew::between(Clock::LOCAL, target.clock);
    let mut old_redis = match watch {
        Some(watch) if watch.has_relative_times => Some((redis.connect().map_err(lost)?, watch)),
        _ => None,
    };
    let bar = progress::bar(progress::KEYS_SO_FAR, "finishing", None);
    let mut count = 0;
    for (source, database) in redis.databases.pairs() {
        target.scan(database, |target, keys| {
            if has_fields {
                count += restore_fields(target, database, &keys, skew)?;
            }
            let mut expiring = Expiring::among(target, database, &keys, skew)?;
            if let Some((connection, watch)) = &mut old_redis {
                let ttls = connection.ask_each(source, b"PTTL", &expiring.keys, integer);
                let ttls = ttls.map_err(lost)?;
                // A missing key counts as expired only if nobody has flushed or restarted the
                // Redis.
                let have_expired = ttls.contains(&NO_KEY) && watch.client_write(redis)?.is_none();
                expiring.shorten(&ttls, have_expired, local_skew.apply(End::after(Duration::ZERO)));
            }
            for (key, at_ms) in expiring.keys.iter().zip(expiring.deadlines_ms) {
                let at = at_ms.to_string();
                target.push(Unit::of(database, &[b"PEXPIREAT", key, at.as_bytes()]))?;
                count += 1;
            }
            bar.inc(keys.len() as u64);
            Ok(())
        })?;
    }
    target.flush()?;
    bar.finish_and_clear();
    Ok(count)
}

fn lost(error: io::Error) -> Stop {
    format!("not finished: the Redis: {error}. Run --finish again, with --without-source if the Redis is lost").into()
}

/// Keys whose expiry times are shifted, with their real expiry times.
#[derive(Default)]
struct Expiring {
    keys: Vec<Vec<u8>>,
    deadlines_ms: Vec<u64>,
}

impl Expiring {
    fn among(
        target: &mut Target,
        database: u8,
        keys: &[Vec<u8>],
        skew: Skew,
    ) -> Result<Self, Stop> {
        let all = target.retry(|it| it.ask_each(database.into(), b"PEXPIRETIME", keys, integer))?;
        let mut expiring = Self::default();
        for (key, stored_ms) in keys.iter().zip(all) {
            if let Some(at_ms) = u64::try_from(stored_ms).ok().and_then(|ms| shift_back(ms, skew)) {
                expiring.keys.push(key.clone());
                expiring.deadlines_ms.push(at_ms);
            }
        }
        Ok(expiring)
    }

    /// Corrects the expiry times with the Redis's replies to `PTTL`. `have_expired` tells whether
    /// missing keys count as expired. Both the stored time and the time derived from `PTTL` can
    /// only be too late, so the earlier one is used.
    fn shorten(&mut self, ttls_ms: &[i64], have_expired: bool, End(now_ms): End) {
        for (at_ms, &ttl_ms) in self.deadlines_ms.iter_mut().zip(ttls_ms) {
            if ttl_ms >= 0 || ttl_ms == NO_KEY && have_expired {
                *at_ms = now_ms.saturating_add_signed(ttl_ms).min(*at_ms);
            }
        }
    }
}

/// Shifts back the expiry times of the fields in the hashes among `keys`, and returns how many it
/// restored.
fn restore_fields(
    target: &mut Target,
    database: u8,
    keys: &[Vec<u8>],
    skew: Skew,
) -> Result<u64, Stop> {
    let is_hash = |reply: &Reply<'_>| Some(*reply == Reply::Simple(b"hash"));
    let are_hashes = target.retry(|it| it.ask_each(database.into(), b"TYPE", keys, is_hash))?;
    let hashes = keys.iter().zip(are_hashes).filter(|(_, is_hash)| *is_hash);
    let mut reader = RedisKeys::of_target(target.link.connect()?);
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
            let Some(at_ms) = number(stored_ms).ok().and_then(|ms| shift_back(ms, skew)) else {
                continue;
            };
            let at = at_ms.to_string();
            target.push(Unit::of(
                database,
                &[b"HPEXPIREAT", &piece.key, at.as_bytes(), b"FIELDS", b"1", field],
            ))?;
            count += 1;
        }
    }
}
