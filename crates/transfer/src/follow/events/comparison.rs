//! Compares all keys of the source and the target, and repairs the differences, for
//! `import --finish` (R111).

use std::collections::{BTreeMap, HashMap};
use std::panic::resume_unwind;
use std::time::Duration;
use std::{io, thread};

use terminal::{progress, show};

use super::backlog::{Cause, Round, SourceKey};
use super::copier::{self, state_of};
use super::fault::{Fault, transient_cause};
use super::origin::{Origin, Page};
use crate::compare::summary::{Summary, difference, summarize};
use crate::connections::redis_connection::integer;
use crate::connections::redis_databases::DatabaseMap;
use crate::keys::entry::End;
use crate::keys::piece::shown_key;
use crate::migrations::stop::Stop;
use crate::sources::redis_keys::RedisKeys;
use crate::writer::target::Target;

/// A key that expires within this time may be gone on only one side, because clocks differ.
const EXPIRING_SOON: Duration = Duration::from_secs(5);

/// The reply of `PTTL` for a key that does not expire.
const NO_TTL: i64 = -1;

/// The number of differing keys that are copied in one round.
const ROUND_COUNT: usize = 20_000;

/// The result of comparing and repairing all keys.
#[derive(Default)]
pub(super) struct Repaired {
    pub(super) copied_count: usize,
    /// The *witnesses*, with their expiry times: keys that are compared again at the end, to detect
    /// a change that emits no event. They are each stream with consumer groups, and the
    /// longest-lived key of each database, which a flush or `SWAPDB` would remove.
    witnesses: HashMap<SourceKey, End>,
}

/// The summaries of the same keys on both sides.
struct Summaries {
    source: HashMap<Vec<u8>, Summary>,
    target: HashMap<Vec<u8>, Summary>,
    tolerance: Duration,
    /// A key that expires before this time may be gone on only one side.
    soon: End,
}

impl Summaries {
    fn differ(&self, name: &[u8]) -> bool {
        match self.source.get(name) {
            Some(source) => difference(source, self.target.get(name), self.tolerance).is_some(),
            None => self.target.contains_key(name),
        }
    }

    /// Returns whether a key differs in a way that expiry does not explain.
    fn differ_beyond_expiry(&self, name: &[u8]) -> bool {
        let either = self.source.get(name).or(self.target.get(name));
        self.differ(name) && either.is_some_and(|summary| !summary.has_deadline_before(self.soon))
    }
}

/// Reads the same keys from both sides.
pub(super) struct Comparison<'o> {
    pub(super) origin: &'o mut Origin,
    pub(super) databases: &'o DatabaseMap,
    pub(super) target_keys: RedisKeys,
}

impl Comparison<'_> {
    /// Visits, in batches, the keys that exist only at the target, with their target database.
    /// Covers only the databases that the migration has written to.
    pub(super) fn visit_extra_keys(
        &mut self,
        target: &mut Target,
        mut visit: impl FnMut(&mut Target, u8, Vec<Vec<u8>>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let filled = state_of(target).filled;
        for (source_database, database) in self.databases.pairs() {
            if !filled.contains(&database) {
                continue;
            }
            target.scan(database, |target, names| {
                let missing = self.origin.missing(source_database, names);
                let missing = missing.map_err(|error| format!("the source: {error}"))?;
                visit(target, database, missing)
            })?;
        }
        Ok(())
    }

    /// Fails at the first key that differs, and changes nothing. `complaint` builds the error from
    /// the key's name.
    pub(super) fn check_equal(
        &mut self,
        target: &mut Target,
        complaint: impl Fn(&str) -> String,
    ) -> Result<(), Fault> {
        let mut scan = self.origin.begin_scan();
        while let Some(page) = self.origin.scan(&mut scan)? {
            let summaries = self.summarize(&page)?;
            if let Some(name) = page.names.iter().find(|name| summaries.differ_beyond_expiry(name))
            {
                let database = self.databases.target_of(page.database)?.unwrap_or_default();
                return Err(complaint(&shown_key(database, name)).into());
            }
        }
        Ok(self.check_none_extra(target, complaint)?)
    }

    /// Fails at the first key that exists only at the target and is not about to expire. Changes
    /// nothing. `complaint` builds the error from the key's name.
    pub(super) fn check_none_extra(
        &mut self,
        target: &mut Target,
        complaint: impl Fn(&str) -> String,
    ) -> Result<(), Stop> {
        let staging = state_of(target).staging;
        self.visit_extra_keys(target, |target, database, mut names| {
            names.retain(|name| staging.as_ref().is_none_or(|(_, staging)| staging != name));
            let ttls_ms =
                target.retry(|it| it.ask_each(database.into(), b"PTTL", &names, integer))?;
            let is_lasting = |ttl_ms: i64| {
                ttl_ms == NO_TTL
                    || ttl_ms.try_into().is_ok_and(|ms| Duration::from_millis(ms) > EXPIRING_SOON)
            };
            match names.iter().zip(ttls_ms).find(|(_, ttl_ms)| is_lasting(*ttl_ms)) {
                Some((name, _)) => Err(complaint(&shown_key(database, name)).into()),
                None => Ok(()),
            }
        })
    }

    /// Copies each key of the source that differs in the target.
    pub(super) fn repair_all(&mut self, target: &mut Target) -> Result<Repaired, Fault> {
        let bar = progress::bar(progress::RECORDS, "comparing", Some(self.origin.key_count()));
        let mut repaired = Repaired::default();
        let mut longest_lived = BTreeMap::<(usize, u32), (End, SourceKey)>::new();
        let mut round = Round::new();
        let mut scan = self.origin.begin_scan();
        while let Some(page) = self.origin.scan(&mut scan)? {
            let summaries = self.summarize(&page)?;
            bar.inc(page.names.len() as u64);
            for name in page.names {
                let source = summaries.source.get(&name);
                let end = source.map_or(End(0), |source| source.end.unwrap_or(End(u64::MAX)));
                // The digest omits delivery counts and times, so a stream with consumer groups is
                // always copied.
                let has_groups = source.is_some_and(|source| source.has_groups);
                let key = SourceKey { database: page.database, name };
                if has_groups {
                    repaired.witnesses.insert(key.clone(), end);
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
                repaired.copied_count += self.copy(target, &mut round)?;
            }
        }
        repaired.copied_count += self.copy(target, &mut round)?;
        repaired.witnesses.extend(longest_lived.into_values().map(|(end, key)| (key, end)));
        bar.finish_and_clear();
        Ok(repaired)
    }

    /// Copies a round's keys and clears the round. Returns the number of keys.
    fn copy(&mut self, target: &mut Target, round: &mut Round) -> Result<usize, Fault> {
        copier::copy_all(self.origin, target, round)?;
        Ok(std::mem::take(round).len())
    }

    /// Fails if a witness key differs again, or has vanished from the source before its expiry.
    pub(super) fn check_witnesses(
        &mut self,
        repaired: &Repaired,
        evicted: &Round,
    ) -> Result<(), Fault> {
        let witnesses = repaired.witnesses.keys().filter(|key| !evicted.contains_key(key));
        for page in self.origin.pages_of(witnesses)? {
            let summaries = self.summarize(&page)?;
            for name in page.names {
                let key = SourceKey { database: page.database, name };
                let is_lasting =
                    repaired.witnesses.get(&key).is_some_and(|end| *end > summaries.soon);
                // Comparing both sides is not enough: a key that has vanished from the source may
                // since have been deleted from the target as an extra key.
                let has_vanished = is_lasting && !summaries.source.contains_key(&key.name);
                if has_vanished || summaries.differ_beyond_expiry(&key.name) {
                    let key = show::key(&key.name);
                    return Err(format!("a client still changes the source (key {key})").into());
                }
            }
        }
        Ok(())
    }

    /// Summarizes a page of keys on both sides in parallel.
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
        if let Some((_, why)) = primary.keys.take_unread().pop() {
            return Err(
                transient_cause(&why).map_or(format!("cannot copy {why}").into(), Fault::Source)
            );
        }
        let target =
            target.map_err(|error| format!("Ringcask: {error}; it is safe to run this again"))?;
        let times = primary.keys.times();
        Ok(Summaries {
            source,
            target,
            tolerance: times.tolerance(),
            soon: times.after(EXPIRING_SOON),
        })
    }
}
