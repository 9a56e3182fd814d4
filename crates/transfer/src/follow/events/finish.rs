//! `import --finish` of a move by events: makes both sides equal, or fails (R111).
//!
//! Events show only a part of what has happened. So this compares every key, copies those that differ,
//! and deletes those that the source lacks. Meanwhile `watch` looks for a client that still writes.

use std::collections::{BTreeMap, HashMap};
use std::panic::resume_unwind;
use std::time::Duration;
use std::{io, thread};

use terminal::{progress, show};

use super::backlog::{Cause, Round, SourceKey};
use super::copier;
use super::fault::{Fault, check_all_read};
use super::origin::{Origin, Page};
use super::sides::{self, IF_REPLACED};
use super::watch::Watch;
use crate::compare::summary::{Summary, difference, summarize};
use crate::connections::redis_address::Redis;
use crate::follow::options::Options;
use crate::follow::report::say;
use crate::keys::entry::End;
use crate::keys::piece::shown_key;
use crate::moves::checkpoint::{self, Checkpoint, Phase};
use crate::moves::event_move::Trust;
use crate::moves::stop::Stop;
use crate::sources::redis_keys::RedisKeys;
use crate::sources::source::Source as _;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// By how much deadlines may differ if the source tells only times to live, as before Redis 7.0.
const TTL_TOLERANCE: Duration = Duration::from_secs(1);

/// A key that expires so soon may be gone on one side only, because clocks differ.
const EXPIRING_SOON: Duration = Duration::from_secs(5);

/// So many keys that differ are copied together.
const ROUND_COUNT: usize = 20_000;

/// Finishes the move.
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
            return Err("ended the move, but its first copy was not complete, so keys may be missing; `kvclient compare` names them".into());
        }
        say(
            "finished without the source: the keys are not of one moment, and may have half a transaction",
        );
        return Ok(());
    }
    let summary = make_equal(redis, target, options).map_err(|fault| match fault {
        Fault::Source(error) => Stop::Failed(format!(
            "not finished: the source: {error}. Run --finish again, with --without-source if the source is lost"
        )),
        Fault::Stop(Stop::Failed(why) | Stop::Refused(why)) => format!("not finished: {why}").into(),
        Fault::Stop(stop) => stop,
    })?;
    target.replace(None)?;
    say(&format!("finished: {summary}; clients may use Ringcask now"));
    Ok(())
}

/// Does all but delete the checkpoint. Returns what it has done, for the user.
fn make_equal(redis: &Redis, target: &mut Target, options: &Options) -> Result<String, Fault> {
    // All that can refuse the step comes first, while the follower still runs.
    let mut origin = Origin::open(redis)?;
    let is_same_store = sides::check(redis, &origin, target)?;
    if !is_same_store {
        sides::note_other_databases(&origin);
    }
    let keys = show::count(origin.key_count(), "key");
    say(&format!("comparing {keys} on both sides; the pause grows with the data"));
    check_real_deadlines(redis, &mut origin)?;
    let mut watch = Watch::begin(&mut origin)?;
    check_trust(redis, &mut origin, target, options)?;

    // Stop the follower, and mend all differences.
    target.take_over(|checkpoint| checkpoint.phase = Phase::Finishing)?;
    copier::remove_staging(target)?;
    let target_keys = RedisKeys::on_demand(target.connect().map_err(Stop::from)?);
    let mut comparison = Comparison { origin: &mut origin, target_keys };
    let mended = comparison.mend_all(target)?;
    let mut deleted_count = 0_u64;
    visit_extra_keys(redis, comparison.origin, target, |target, database, name| {
        deleted_count += 1;
        target.push(Unit::of(database, &[b"DEL", name])).map(drop)
    })?;
    target.flush()?;
    if !is_same_store {
        for name in copier::copy_libraries(comparison.origin, target)? {
            target.change_functions(&[b"FUNCTION".into(), b"DELETE".into(), name.into()])?;
        }
    }

    // Check that nothing has changed meanwhile, with or without an event.
    let evicted = watch.end(comparison.origin)?;
    copier::copy_round(comparison.origin, target, &evicted, &mut |_, _| {})?;
    comparison.check_witnesses(&mended.witnesses)?;
    Ok(format!(
        "copied {} again, and deleted {}",
        show::count(mended.copied_count, "key"),
        show::number(deleted_count)
    ))
}

/// Refuses a source that is itself the target of a replica's move, whose deadlines are shifted.
fn check_real_deadlines(redis: &Redis, origin: &mut Origin) -> Result<(), Fault> {
    for primary in origin.primaries.iter_mut().filter(|primary| primary.info.is_ringcask()) {
        for (database, _) in redis.databases.pairs() {
            let Ok(database) = u8::try_from(database) else { continue };
            let stored = checkpoint::read(primary.keys.connection(), database);
            if stored.ok().flatten().is_some_and(|stored| stored.has_shifted_deadlines()) {
                return Err(format!(
                    "database {database} of the source is the target of another move; finish that first"
                ).into());
            }
        }
    }
    Ok(())
}

/// Refuses to delete or overwrite what a source that was replaced may only have lost (R86).
fn check_trust(
    redis: &Redis,
    origin: &mut Origin,
    target: &mut Target,
    options: &Options,
) -> Result<(), Fault> {
    // The follower may have noted more since the checkpoint was read.
    let newest = target.read_checkpoint()?;
    if newest
        .as_ref()
        .is_none_or(|newest| newest.events.is_none() || newest.phase == Phase::Copying)
    {
        return Err(Stop::Superseded(newest).into());
    }
    target.checkpoint = newest;
    let state = sides::meet(redis, origin, target, options.trust_source)?;
    let refusal = |what: &str| {
        Stop::Failed(format!(
            "the source has restarted or been replaced, and {what}. {IF_REPLACED}"
        ))
    };
    match state.trust {
        Trust::Full => Ok(()),
        Trust::Depleted => Err(refusal("came back with far fewer keys").into()),
        Trust::Replaced => visit_extra_keys(redis, origin, target, |_, database, name| {
            let is_staging = state.staging.as_ref().is_some_and(|(_, staging)| staging == name);
            if is_staging {
                return Ok(());
            }
            Err(refusal(&format!("lacks the key {}", shown_key(database, name))))
        }),
    }
}

/// Visits the keys that only the target has, each with its database there.
fn visit_extra_keys(
    redis: &Redis,
    origin: &mut Origin,
    target: &mut Target,
    mut visit: impl FnMut(&mut Target, u8, &[u8]) -> Result<(), Stop>,
) -> Result<(), Fault> {
    for (source_database, database) in redis.databases.pairs() {
        target.scan(database, |target, names| {
            let missing = origin.missing(source_database, names);
            let missing = missing.map_err(|error| format!("the source: {error}"))?;
            missing.iter().try_for_each(|name| visit(target, database, name))
        })?;
    }
    Ok(())
}

/// What the comparison of all keys has done.
#[derive(Default)]
struct Mended {
    copied_count: usize,
    /// Keys that would show a change without an event: each stream with consumer groups, and the
    /// longest-lived key of each database, which a flush or `SWAPDB` would take.
    witnesses: Vec<SourceKey>,
}

/// The summaries of the same keys on both sides.
struct Summaries {
    source: HashMap<Vec<u8>, Summary>,
    target: HashMap<Vec<u8>, Summary>,
    tolerance: Duration,
}

impl Summaries {
    fn differ(&self, name: &[u8]) -> bool {
        match self.source.get(name) {
            Some(source) => difference(source, self.target.get(name), self.tolerance).is_some(),
            None => self.target.contains_key(name),
        }
    }
}

/// Reads the same keys from both sides.
struct Comparison<'o> {
    origin: &'o mut Origin,
    target_keys: RedisKeys,
}

impl Comparison<'_> {
    /// Copies each key of the source that differs in the target.
    fn mend_all(&mut self, target: &mut Target) -> Result<Mended, Fault> {
        let bar = progress::bar(progress::RECORDS, "comparing", Some(self.origin.key_count()));
        let mut mended = Mended::default();
        let mut longest_lived = BTreeMap::<(usize, u32), (End, SourceKey)>::new();
        let mut round = Round::new();
        let mut scan = self.origin.begin_scan();
        while let Some(page) = self.origin.scan(&mut scan)? {
            let summaries = self.summarize(&page)?;
            bar.inc(page.names.len() as u64);
            for name in page.names {
                let source = summaries.source.get(&name);
                let end = source.map_or(End(0), |source| source.end.unwrap_or(End(u64::MAX)));
                // The digest leaves out counts and times of deliveries, so such a stream is always copied.
                let has_groups = source.is_some_and(|source| source.has_groups);
                let key = SourceKey { database: page.database, name };
                if has_groups {
                    mended.witnesses.push(key.clone());
                }
                if has_groups || summaries.differ(&key.name) {
                    round.insert(key.clone(), Cause::Change);
                }
                let place = (page.primary_index, page.database);
                if longest_lived.get(&place).is_none_or(|(latest, _)| end > *latest) {
                    longest_lived.insert(place, (end, key));
                }
            }
            if round.len() >= ROUND_COUNT {
                mended.copied_count += self.copy(target, &mut round)?;
            }
        }
        mended.copied_count += self.copy(target, &mut round)?;
        mended.witnesses.extend(longest_lived.into_values().map(|(_, key)| key));
        bar.finish_and_clear();
        Ok(mended)
    }

    /// Copies and empties a round. Returns the number of its keys.
    fn copy(&mut self, target: &mut Target, round: &mut Round) -> Result<usize, Fault> {
        copier::copy_round(self.origin, target, round, &mut |_, _| {})?;
        Ok(std::mem::take(round).len())
    }

    /// Fails if a key that was equal differs again.
    fn check_witnesses(&mut self, witnesses: &[SourceKey]) -> Result<(), Fault> {
        for page in self.origin.pages_of(witnesses.iter())? {
            let summaries = self.summarize(&page)?;
            let soon = End::after(EXPIRING_SOON);
            for name in page.names.iter().filter(|name| summaries.differ(name)) {
                let either = summaries.source.get(name).or(summaries.target.get(name));
                if either.is_some_and(|summary| !summary.has_deadline_before(soon)) {
                    let key = show::key(name);
                    return Err(format!("a client still changes the source (key {key})").into());
                }
            }
        }
        Ok(())
    }

    /// Reads a page on both sides at the same time.
    fn summarize(&mut self, page: &Page) -> Result<Summaries, Fault> {
        let primary = self.origin.primary(page.primary_index);
        let database = primary.redis.databases.target_of(page.database)?.unwrap_or_default();
        let read = |keys: &mut RedisKeys, database: u32| -> io::Result<_> {
            keys.demand(database, page.names.iter().cloned())?;
            summarize(keys)
        };
        let target_keys = &mut self.target_keys;
        let (source, target) = thread::scope(|scope| {
            let target = scope.spawn(|| read(target_keys, database.into()));
            let source = read(&mut primary.keys, page.database);
            (source, target.join().unwrap_or_else(|panic| resume_unwind(panic)))
        });
        let source = source?;
        check_all_read(primary.keys.left_out())?;
        let target =
            target.map_err(|error| format!("Ringcask: {error}; it is safe to run this again"))?;
        let tolerance = if primary.keys.has_own_clock() { Duration::ZERO } else { TTL_TOLERANCE };
        Ok(Summaries { source, target, tolerance })
    }
}
