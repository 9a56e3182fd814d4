//! What the names of a folder's files tell: chains, gaps and moments.
//!
//! A moment can be restored from a base of its chain if the base counts by then (R134), and no
//! increment between them is missing (R135).

use std::collections::BTreeMap;
use std::io;

use crate::files::{FileName, Folder, Kind};

/// The longest time between two moments that is no gap. An idle source gets a moment each minute.
pub(super) const GAP_MS: u64 = 90_000;

/// A moment, and a base from which it can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The base.
    pub base: FileName,
    /// The increment that ends at the moment.
    pub increment: FileName,
}

impl Moment {
    /// Returns its time in Unix milliseconds.
    #[must_use]
    pub fn time_ms(self) -> u64 {
        self.increment.time_ms()
    }
}

/// Moments that follow each other without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The time of the first.
    pub first_ms: u64,
    /// The time of the last.
    pub last_ms: u64,
    /// How many there are.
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
    /// Lists a folder. Of two increments with one number the later counts, and the other is foreign.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn read(folder: &dyn Folder) -> io::Result<Self> {
        let mut catalog = Self::default();
        let mut listed = folder.list()?;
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
        Ok(catalog)
    }

    /// Returns each moment once for each base from which it can be restored. They are in the order
    /// of their times, and then of their bases.
    #[must_use]
    pub fn moments(&self) -> Vec<Moment> {
        let mut moments = Vec::new();
        self.visit_moments(|increment, bases| {
            moments.extend(bases.iter().map(|&base| Moment { base, increment }));
        });
        moments
    }

    /// Returns each moment with its newest base, in the order of their times.
    #[must_use]
    pub fn newest_moments(&self) -> Vec<Moment> {
        let mut moments = Vec::new();
        self.visit_moments(|increment, bases| {
            moments.extend(bases.last().map(|&base| Moment { base, increment }));
        });
        moments
    }

    /// Shows `visit` each increment that ends at a moment, with the bases that count for it.
    fn visit_moments(&self, mut visit: impl FnMut(FileName, &[FileName])) {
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
                Kind::Void { .. } => {}
                Kind::Moment { .. } => {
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

    /// Returns whether a base counts for an increment that follows the last file.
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

    /// Returns the times that can be restored.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let moments = self.newest_moments();
        let is_one_span = |one: &Moment, next: &Moment| {
            let between = self.files.range(one.increment..next.increment);
            let increment_count = between.filter(|(name, _)| !name.is_base()).count() as u64;
            one.increment.chain == next.increment.chain
                && one.increment.number + increment_count == next.increment.number
                && next.time_ms().saturating_sub(one.time_ms()) <= GAP_MS
        };
        let span = |moments: &[Moment]| {
            Some(Span {
                first_ms: moments.first()?.time_ms(),
                last_ms: moments.last()?.time_ms(),
                count: moments.len() as u64,
            })
        };
        moments.chunk_by(is_one_span).filter_map(span).collect()
    }

    /// Returns the base and the increments of a moment, in the order in which they are read.
    #[must_use]
    pub fn files_of(&self, moment: Moment) -> Vec<FileName> {
        let between = self.files.range(moment.base..=moment.increment).map(|(name, _)| *name);
        between.filter(|name| *name == moment.base || !name.is_base()).collect()
    }

    /// Returns the files that no moment from `since_ms` on needs, the oldest first. They lie before
    /// a base that restores an earlier moment, so the last good chain always stays (R134).
    #[must_use]
    pub fn obsolete(&self, since_ms: u64) -> Vec<FileName> {
        let moments = self.newest_moments();
        let mut kept = moments.iter().rfind(|it| it.time_ms() <= since_ms).map(|it| it.base);
        if mutant!("the only base deleted") {
            let is_recent = |name: &&FileName| name.time_ms() > since_ms;
            kept = self.files.keys().find(is_recent).copied();
        }
        self.files.keys().copied().take_while(|name| Some(*name) < kept).collect()
    }
}
