//! Tracks the end of the *chain* (the unbroken sequence of increments) that a recorder is
//! extending, and decides when a new base is due.

use std::time::Duration;

use cluster::history::Position;

use super::interface::Config;
use crate::files::{FileName, FileReader, Folder, Head, Kind, Link};
use crate::reading::{Catalog, Fault};

/// The state of a chain after its last increment.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) last: Link,
    /// The last increment's head. Its `incomplete` mask, the databases that files omit, refers to
    /// the newest base, even if that base is newer than the increment.
    pub(super) head: Head,
    pub(super) positions: Vec<Position>,
    /// The `incomplete` mask of the second-newest base, for as long as the next restore point still
    /// needs that base.
    pub(super) older_incomplete: u64,
}

pub(super) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

impl Chain {
    /// Reads the last increment of a folder. Returns `None` if there is no chain to continue: the
    /// folder has no increment, or a base needs a later one.
    pub(super) fn resume(folder: &dyn Folder, catalog: &Catalog) -> Result<Option<Self>, Fault> {
        let Some(&file) = catalog.files.keys().rfind(|name| !name.is_base()) else {
            return Ok(None);
        };
        if catalog.files.range(file..).skip(1).any(|(base, _)| !base.follows(file)) {
            return Ok(None);
        }
        let checked = FileReader::open(folder, file).and_then(FileReader::check);
        let (head, end) = checked.map_err(|flaw| Fault { file, flaw })?;
        Ok(Some(Self { last: end.link, head, positions: end.positions, older_incomplete: 0 }))
    }

    /// Returns the number of the next increment.
    pub(super) fn next_number(&self) -> u64 {
        self.last.name.number + 1
    }

    /// Returns whether the newest `base` is still waiting for its first restore point.
    pub(super) fn is_awaited_by(&self, base: FileName) -> bool {
        base.kind >= Kind::Base { first: self.next_number() }
    }

    /// Returns whether the files lack the keys of a database that is no longer in `left_out`.
    pub(super) fn lacks_wanted_keys(&self, left_out: u64) -> bool {
        self.head.incomplete & !left_out != 0
    }

    /// Returns whether the next restore point would lack the keys of a database that is not in
    /// `left_out` (R131).
    pub(super) fn spoils_next_restore_point(&self, left_out: u64) -> bool {
        self.lacks_wanted_keys(left_out) || self.older_incomplete & !left_out != 0
    }

    /// Returns whether a new base is due (R134). `left_out` are the databases that the new base
    /// would omit.
    pub(super) fn needs_base(&self, catalog: &Catalog, left_out: u64, config: &Config) -> bool {
        let base = catalog.newest_base().filter(|base| base.chain == self.last.name.chain);
        let Some(base) = base else { return true };
        if self.is_awaited_by(base) {
            return false;
        }
        let mut files = catalog.files.range(base..);
        let base_len = files.next().map_or(0, |(_, len)| *len);
        let since_base = catalog.ages_ms().take_while(|(increment, _)| *increment > base);
        let age_ms = since_base.last().map_or(0, |(_, age_ms)| age_ms);
        let is_outweighed = files.map(|(_, len)| len).sum::<u64>() > base_len;
        self.lacks_wanted_keys(left_out)
            || age_ms >= millis(config.base_every_max)
            || (age_ms >= millis(config.base_every_min) && is_outweighed)
    }
}
