//! Tracks which of a history's files the follower knows and has fetched, and decides which it needs
//! next.
//!
//! The follower learns of files from a listing of the history, or from the *news*, a small file
//! that names the newest files. It forgets all files before the applied restore point. So the work
//! for a poll depends on the follower's delay, and not on the history's length (R206).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use super::checked::Checked;
use super::interface::{Applied, Goal, StandbyMetrics, Step};
use super::route::{Progress, route};
use crate::files::{FileName, Kind, News};
use crate::reading::{Catalog, Place, place_of};

/// The maximum number of restore points in one *step*, a set of files that is applied at once. A
/// step's files, and the records that it replaces, need disk space.
const STEP_RESTORE_POINT_COUNT_MAX: usize = 256;

/// A store that is this many bases behind is rebuilt, because the increments then outweigh a base
/// (R134).
const SKIPPED_BASE_COUNT_MIN: usize = 2;

/// The history's files from the applied restore point on.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) applied: Option<Applied>,
    /// The files that news or a listing have named, and those that are fetched.
    known: BTreeSet<FileName>,
    fetched: BTreeMap<FileName, Checked>,
    /// The files whose copy in the history is damaged, each with the time of its next retry.
    damaged: BTreeMap<FileName, Duration>,
    /// The id of the only store that is followed, once it is known (R207).
    store: Option<u128>,
    /// The chains of other stores.
    foreign_chains: BTreeSet<u64>,
    /// The chains of which news or a listing has named at least one file.
    named_chains: BTreeSet<u64>,
}

/// The files that are still to be fetched.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    pub(super) files: Vec<FileName>,
    /// Whether the newest known restore point cannot be reached with the known files.
    pub(super) is_stuck: bool,
}

impl Files {
    pub(super) fn new(applied: Option<Applied>, store: Option<u128>) -> Self {
        Self { applied, store, ..Self::default() }
    }

    fn progress(&self) -> Option<Progress> {
        self.applied.map(|it| it.progress)
    }

    fn position(&self) -> Option<FileName> {
        self.progress().map(|it| it.last)
    }

    fn learn(&mut self, names: impl IntoIterator<Item = FileName>) {
        let position = self.position();
        for name in names {
            self.named_chains.insert(name.chain);
            if Some(name) >= position && !self.foreign_chains.contains(&name.chain) {
                self.known.insert(name);
            }
        }
    }

    /// Adds the files that `news` names. Returns whether they continue the known files without a
    /// gap, so that no listing is needed.
    pub(super) fn take_news(&mut self, news: &News) -> bool {
        let last_known = self.known.iter().copied().rfind(|it| !it.is_base()).or(self.position());
        self.learn(news.0.iter().copied());
        last_known.is_some_and(|last| news.0.iter().any(|it| *it == last || it.follows(last)))
    }

    /// Replaces the known files with a listing. Files after the listing's last one stay known,
    /// because the news may have named them meanwhile. A file that could not be fetched stays known
    /// too, so that a promotion notices its loss (R209).
    pub(super) fn take_listing(&mut self, listed: Vec<FileName>) {
        let last = listed.iter().copied().max();
        self.known.retain(|name| {
            Some(*name) > last || self.fetched.contains_key(name) || self.damaged.contains_key(name)
        });
        self.learn(listed);
    }

    /// Returns whether a file belongs to a chain that was recorded from another store.
    pub(super) fn is_foreign(&self, name: FileName) -> bool {
        self.foreign_chains.contains(&name.chain)
    }

    /// Adds a fetched file. Returns `false` if it belongs to another store, and then ignores its
    /// whole chain.
    pub(super) fn take_file(&mut self, checked: Checked) -> bool {
        let name = checked.link.name;
        if *self.store.get_or_insert(checked.store) != checked.store
            && !mutant!("a follower that turns to another store")
        {
            self.foreign_chains.insert(name.chain);
            self.known.retain(|it| it.chain != name.chain);
            return false;
        }
        self.known.insert(name);
        self.fetched.insert(name, checked);
        true
    }

    /// Forgets a file until news or a listing names it again.
    pub(super) fn note_missing(&mut self, name: FileName) {
        self.known.remove(&name);
    }

    /// Marks a file as damaged, so that it is not used or fetched until `retry_at`.
    pub(super) fn note_damaged(&mut self, name: FileName, retry_at: Duration) {
        self.known.insert(name);
        self.damaged.insert(name, retry_at);
    }

    /// Forgets the fetched copy of a file, so that it is fetched again.
    pub(super) fn forget_copy(&mut self, name: FileName) {
        self.fetched.remove(&name);
    }

    /// Forgets the files before the applied restore point, and returns those of them that were
    /// fetched. The restore point's own increment stays, because a promotion needs its settled
    /// votes (R129).
    pub(super) fn take_obsolete(&mut self) -> Vec<FileName> {
        let Some(position) = self.position() else { return Vec::new() };
        self.known = self.known.split_off(&position);
        let kept = self.fetched.split_off(&position);
        std::mem::replace(&mut self.fetched, kept).into_keys().collect()
    }

    /// Returns the last increment up to `until_ms`. If a clock jump makes several possible, returns
    /// the first, so that a time never leads to a later instant than was meant (R136).
    fn last_until(&self, until_ms: Option<u64>) -> Option<FileName> {
        let mut increments = self.known.iter().copied().filter(|it| !it.is_base());
        let Some(until_ms) = until_ms else { return increments.next_back() };
        match place_of(&Vec::from_iter(increments), until_ms) {
            Place::After(increment) => Some(increment),
            Place::Doubtful(increments) => increments.first().copied(),
            Place::Before => None,
        }
    }

    /// Returns whether a known restore point up to `until_ms` is later than the applied one.
    pub(super) fn lacks_restore_point_until(&self, until_ms: Option<u64>) -> bool {
        let due = self.last_until(until_ms);
        let is_due =
            |it: &FileName| matches!(it.kind, Kind::RestorePoint { .. }) && Some(*it) <= due;
        self.known.iter().copied().rfind(is_due) > self.position()
    }

    /// Returns whether the history contains the applied restore point's chain. If not, it may be
    /// the wrong history.
    pub(super) fn is_in_history(&self) -> bool {
        self.position().is_some_and(|it| self.named_chains.contains(&it.chain))
    }

    /// Returns whether an increment after `until_ms` is known, so that no further one up to that
    /// time can arrive.
    pub(super) fn reaches_past(&self, until_ms: Option<u64>) -> bool {
        self.last_until(until_ms) < self.last_until(None)
    }

    /// Returns the files to fetch to reach the restore point at `until_ms`. Unless the `goal` is to
    /// finish at that restore point, they include all later files too.
    pub(super) fn wanted(&mut self, now: Duration, goal: Goal, until_ms: Option<u64>) -> Wanted {
        self.damaged.retain(|_, retry_at| *retry_at > now);
        let usable: Vec<FileName> =
            self.known.iter().copied().filter(|it| !self.damaged.contains_key(it)).collect();
        let position = self.position();
        let later = || usable.iter().copied().filter(|it| Some(*it) > position);
        let due = self.last_until(until_ms);
        let mut restore_points = match self.progress() {
            Some(progress) => route(Some(progress), later(), &self.fetched),
            None => Vec::new(),
        };
        if self.should_rebuild(&restore_points, due)
            && let Some(base) = newest_base_for(later(), due)
        {
            let rebuilt = route(None, later().filter(|it| *it >= base), &self.fetched);
            // The new base may turn out to lack keys that an older one has, so check that the route
            // uses it.
            if rebuilt.first().is_some_and(|it| it.base == base) || restore_points.is_empty() {
                restore_points = rebuilt;
            }
        }
        let end = match goal {
            Goal::Follow { .. } => self.known.last().copied(),
            Goal::Finish { .. } => due.max(self.applied.and_then(|it| it.begun)),
        };
        restore_points.retain(|it| Some(it.last) <= end);

        let mut files = Vec::from_iter(usable.iter().copied().find(|it| Some(*it) == position));
        for of_base in restore_points.chunk_by(|one, next| one.base == next.base) {
            files.extend(of_base.last().into_iter().flat_map(|it| self.files_to(*it)));
        }
        files.retain(|name| !self.fetched.contains_key(name) && !self.damaged.contains_key(name));
        let is_restore_point =
            |it: &FileName| matches!(it.kind, Kind::RestorePoint { .. }) && Some(*it) <= end;
        let newest = self.known.iter().copied().rfind(is_restore_point);
        Wanted { files, is_stuck: newest > restore_points.last().map(|it| it.last).or(position) }
    }

    /// Returns whether the restore point at `due` should be rebuilt from its newest base, instead
    /// of applied to the existing store.
    fn should_rebuild(&self, restore_points: &[Progress], due: Option<FileName>) -> bool {
        let Some(progress) = self.progress() else { return true };
        let Some(target) = restore_points.iter().rfind(|it| Some(it.last) <= due) else {
            return false;
        };
        let between = || self.known.range(progress.last..=target.last);
        let missing = between().skip_while(|it| it.is_base() || self.fetched.contains_key(it));
        target.base != progress.base
            || missing.filter(|it| it.is_base()).count() >= SKIPPED_BASE_COUNT_MIN
    }

    /// Returns the files that take the store to the restore point `target`. They begin with the
    /// target's base, unless the store was built from that base.
    fn files_to(&self, target: Progress) -> impl Iterator<Item = FileName> {
        let own = self.progress().filter(|it| it.base == target.base);
        let after = own.map_or(target.base, |it| it.last);
        let later = self.known.range((Excluded(after), Unbounded)).copied();
        let increments = later.take_while(move |it| *it <= target.last).filter(|it| !it.is_base());
        own.is_none().then_some(target.base).into_iter().chain(increments)
    }

    /// Returns whether the first increment that `base` needs has been fetched. That increment
    /// proves that the base belongs to the followed store.
    pub(super) fn vouches_for(&self, base: FileName) -> bool {
        self.fetched.range(base..).next().is_some_and(|(name, _)| name.follows(base))
    }

    /// Returns the restore points that can be reached with the fetched files alone.
    fn fetched_restore_points(&self) -> Vec<Progress> {
        let position = self.position();
        let later = self.fetched.keys().copied().filter(|it| Some(*it) > position);
        route(self.progress(), later, &self.fetched)
    }

    /// Returns the next step toward the restore point at `until_ms`, if its files have arrived.
    pub(super) fn next_step(&self, until_ms: Option<u64>) -> Option<Step> {
        // A step that has begun cannot be undone, so it is due regardless of the time.
        let begun = self.applied.and_then(|it| it.begun);
        let due = self.last_until(until_ms).max(begun);
        let mut restore_points = self.fetched_restore_points();
        restore_points.retain(|it| Some(it.last) <= due);
        let base = restore_points.last()?.base;
        let is_build = self.progress().is_none_or(|it| it.base != base);
        restore_points.retain(|it| it.base == base && (is_build || Some(it.last) >= begun));
        restore_points.truncate(STEP_RESTORE_POINT_COUNT_MAX);
        let progress = *restore_points.last()?;
        let mut files: Vec<_> = self.files_to(progress).collect();
        files.retain(|name| self.fetched.contains_key(name));
        Some(Step {
            len: files.iter().filter_map(|name| Some(self.fetched.get(name)?.len)).sum(),
            placements: self.fetched.get(&progress.last)?.placements,
            files,
            progress,
        })
    }

    pub(super) fn metrics(&self) -> StandbyMetrics {
        let position = self.position();
        let waiting = self.fetched.iter().filter(|(name, _)| Some(**name) > position);
        let newest = self.fetched_restore_points().last().map(|it| it.last).or(position);
        StandbyMetrics {
            applied_ms: position.map(FileName::time_ms),
            fetched_ms: newest.map(FileName::time_ms),
            waiting_len: waiting.map(|(_, checked)| checked.len).sum(),
        }
    }
}

/// Returns the newest base from which the last restore point up to `due` can be built. If there is
/// no such restore point, returns the base for the first restore point.
fn newest_base_for(
    files: impl Iterator<Item = FileName>,
    due: Option<FileName>,
) -> Option<FileName> {
    let catalog = Catalog { files: files.map(|name| (name, 0)).collect(), ..Catalog::default() };
    let restore_points = catalog.newest_restore_points();
    let restore_point =
        restore_points.iter().rfind(|it| Some(it.increment) <= due).or(restore_points.first());
    restore_point.map(|it| it.base)
}
