//! Derives a history's chains, gaps and restore points from the names of its files.
//!
//! A restore point can be built from a base of its chain if it was taken after the base was
//! complete (R134), and no increment between the two is missing (R135).

use std::collections::BTreeMap;
use std::io;

use super::timeline::{is_without_jump, recorded_ms};
use crate::files::{FileName, Folder, Kind, News};

/// The longest time between two restore points that does not count as a gap. Even an idle source
/// gets a restore point each minute.
pub(super) const GAP_MS: u64 = 90_000;

/// A restore point, and a base from which it can be built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// The base.
    pub base: FileName,
    /// The increment that ends at the restore point.
    pub increment: FileName,
}

impl RestorePoint {
    /// Returns the restore point's time in Unix milliseconds.
    #[must_use]
    pub fn time_ms(self) -> u64 {
        self.increment.time_ms()
    }
}

/// A run of restore points without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The time of the first restore point.
    pub first_ms: u64,
    /// The time of the last restore point.
    pub last_ms: u64,
    /// The number of restore points.
    pub count: u64,
}

/// The files of a folder.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The bases and increments, with their lengths.
    pub files: BTreeMap<FileName, u64>,
    /// The names of all other files.
    pub foreign: Vec<String>,
}

impl Catalog {
    /// Lists a folder.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn read(folder: &dyn Folder) -> io::Result<Self> {
        folder.list().map(Self::from_listing)
    }

    /// Builds a catalog from the names and lengths of files. If two increments have the same
    /// number, the later one counts, and the other is treated as foreign.
    #[must_use]
    pub fn from_listing(mut listed: Vec<(String, u64)>) -> Self {
        let mut catalog = Self::default();
        listed.sort();
        let mut before: Option<FileName> = None;
        for (text, len) in listed {
            let Some(name) = FileName::parse(&text) else {
                catalog.foreign.push(text);
                continue;
            };
            let is_twin = |it: &FileName| (it.chain, it.number) == (name.chain, name.number);
            if let Some(twin) = before.filter(|it| !it.is_base() && is_twin(it)) {
                catalog.files.remove(&twin);
                catalog.foreign.push(twin.to_string());
            }
            catalog.files.insert(name, len);
            before = Some(name);
        }
        catalog
    }

    /// Returns the news of a history that has these files (R206).
    #[must_use]
    pub fn news(&self) -> News {
        let newest_first = || self.files.keys().rev().copied();
        let base = newest_first().find(|name| name.is_base());
        News(newest_first().take(News::FILE_COUNT).chain(base).collect())
    }

    /// Returns the increments in the order in which they were taken.
    pub(crate) fn increments(&self) -> impl DoubleEndedIterator<Item = FileName> {
        self.files.keys().copied().filter(|name| !name.is_base())
    }

    /// Returns the increments, newest first, each with its age: the time for which a recorder has
    /// run since the increment was taken. The age depends neither on the current time nor on clock
    /// jumps (R134).
    pub(crate) fn ages_ms(&self) -> impl Iterator<Item = (FileName, u64)> {
        let mut later: Option<FileName> = None;
        let mut age_ms = 0;
        self.increments().rev().map(move |name| {
            age_ms += later.replace(name).map_or(0, |later| recorded_ms(name, later));
            (name, age_ms.try_into().unwrap_or(0))
        })
    }

    /// Returns each restore point once for each base from which it can be built. They are sorted by
    /// the order in which they were taken, and then by base.
    #[must_use]
    pub fn restore_points(&self) -> Vec<RestorePoint> {
        let mut restore_points = Vec::new();
        self.visit_restore_points(|increment, bases| {
            restore_points.extend(bases.iter().map(|&base| RestorePoint { base, increment }));
        });
        restore_points
    }

    /// Returns each restore point with its newest base, in the order in which they were taken.
    #[must_use]
    pub fn newest_restore_points(&self) -> Vec<RestorePoint> {
        let mut restore_points = Vec::new();
        self.visit_restore_points(|increment, bases| {
            restore_points.extend(bases.last().map(|&base| RestorePoint { base, increment }));
        });
        restore_points
    }

    /// Calls `visit` with each increment that ends at a restore point, and the bases that can
    /// restore it.
    fn visit_restore_points(&self, mut visit: impl FnMut(FileName, &[FileName])) {
        let mut bases: Vec<FileName> = Vec::new();
        let mut before: Option<FileName> = None;
        for &name in self.files.keys() {
            let follows = before.replace(name).is_some_and(|before| {
                name.follows(before)
                    || (mutant!("a reader that skips a gap") && name.chain == before.chain)
            });
            if !follows {
                bases.clear();
            }
            match name.kind {
                Kind::Base { .. } => bases.push(name),
                Kind::Incomplete { .. } => {}
                Kind::RestorePoint { .. } => {
                    let counts = |base: &FileName| base.kind <= Kind::Base { first: name.number };
                    let count = bases.iter().take_while(|base| counts(base)).count();
                    visit(name, bases.split_at(count).0);
                }
            }
        }
    }

    /// Returns the newest base from which increments lead to the last file without a gap.
    pub(crate) fn newest_base(&self) -> Option<FileName> {
        let mut next: Option<FileName> = None;
        for &name in self.files.keys().rev() {
            if next.is_some_and(|next| !next.follows(name)) {
                return None;
            }
            if name.is_base() {
                return Some(name);
            }
            next = Some(name);
        }
        None
    }

    /// Returns whether some base could restore `increment`, if it were added after the last file.
    pub(crate) fn would_restore(&self, increment: FileName) -> bool {
        let mut next = increment;
        for &name in self.files.keys().rev() {
            if !next.follows(name) {
                return false;
            }
            if matches!(name.kind, Kind::Base { first } if first <= increment.number) {
                return true;
            }
            next = name;
        }
        false
    }

    /// Returns the spans of time that can be restored.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let restore_points = self.newest_restore_points();
        let is_one_span = |one: &RestorePoint, next: &RestorePoint| {
            let between = self.files.range(one.increment..next.increment);
            let increment_count = between.filter(|(name, _)| !name.is_base()).count() as u64;
            one.increment.chain == next.increment.chain
                && one.increment.number + increment_count == next.increment.number
                && is_without_jump(one.increment, next.increment)
        };
        let span = |restore_points: &[RestorePoint]| {
            Some(Span {
                first_ms: restore_points.first()?.time_ms(),
                last_ms: restore_points.last()?.time_ms(),
                count: restore_points.len() as u64,
            })
        };
        restore_points.chunk_by(is_one_span).filter_map(span).collect()
    }

    /// Returns the base and the increments of a restore point, in the order in which they are read.
    #[must_use]
    pub fn files_of(&self, restore_point: RestorePoint) -> Vec<FileName> {
        let between =
            self.files.range(restore_point.base..=restore_point.increment).map(|(name, _)| *name);
        between.filter(|name| *name == restore_point.base || !name.is_base()).collect()
    }

    /// Returns the files that no restore point of the last `keep_ms` needs, oldest first. They all
    /// precede a base that can restore an older restore point, so the last good chain always stays
    /// (R134).
    #[must_use]
    pub fn obsolete(&self, keep_ms: u64) -> Vec<FileName> {
        // Go from the oldest increment to the first that is too young, and ignore all later ones:
        // an increment that was recorded while the clock was behind seems older than those before
        // it.
        let ages_ms: Vec<(FileName, u64)> = self.ages_ms().collect();
        let too_old = ages_ms.into_iter().rev().take_while(|(_, age_ms)| *age_ms >= keep_ms);
        let Some((old, _)) = too_old.last() else { return Vec::new() };
        let mut kept =
            self.newest_restore_points().iter().rfind(|it| it.increment <= old).map(|it| it.base);
        if mutant!("the only base deleted") {
            kept = self.increments().find(|name| *name > old);
        }
        self.files.keys().copied().take_while(|name| Some(*name) < kept).collect()
    }
}
