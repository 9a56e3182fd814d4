//! The end of the chain that a recorder extends.

use std::time::Duration;

use cluster::history::Position;

use super::interface::Config;
use crate::files::{FileName, FileReader, Folder, Head, Kind, Link};
use crate::reading::{Catalog, Fault};

/// What the last increment says.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) last: Link,
    /// Its head. `incomplete` is that of the newest base, also if that is newer.
    pub(super) head: Head,
    pub(super) positions: Vec<Position>,
    /// `incomplete` of the base before the newest, while the next moment still needs that base.
    pub(super) older_incomplete: u64,
}

pub(super) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

impl Chain {
    /// Reads the last increment of a folder. There is no chain to go on with if the folder has
    /// none, or if a base needs a later one.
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

    /// Returns whether the newest base has still to get its first moment.
    pub(super) fn is_awaited_by(&self, base: FileName) -> bool {
        base.kind >= Kind::Base { first: self.next_number() }
    }

    /// Returns whether the files lack keys of a database that is no longer among those `left_out`.
    pub(super) fn lacks_wanted_keys(&self, left_out: u64) -> bool {
        self.head.incomplete & !left_out != 0
    }

    /// Returns whether the next moment would lack keys of a database that is not `left_out` (R131).
    pub(super) fn spoils_next_moment(&self, left_out: u64) -> bool {
        self.lacks_wanted_keys(left_out) || self.older_incomplete & !left_out != 0
    }

    /// Returns whether a new base is to begin (R134). `left_out` are the databases that it would lack.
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
