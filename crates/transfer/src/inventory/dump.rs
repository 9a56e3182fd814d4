//! The inventory of a Redis dump file, which is taken in the first pass over the file.

use std::io;

use client::Client;
use terminal::show;

use super::gaps::{Gap, Kind, Without, library_clash};
use crate::connections::redis_connection::unless_refused;
use crate::connections::scope::Scope;

/// What a dump contains besides its keys.
#[derive(Debug, Default)]
pub struct DumpInventory {
    /// The source code of the dump's function libraries.
    pub(crate) libraries: Vec<Vec<u8>>,
    pub(crate) index_count: u64,
}

impl DumpInventory {
    /// Returns a gap for the dump's search indexes, whose definitions only Redis can read.
    pub fn index_gap(&self, without: &Without) -> Option<Gap> {
        if self.index_count == 0 || !without.wants(Kind::Indexes) {
            return None;
        }
        let what = format!(
            "the dump's search indexes, {} in all. Their definitions cannot be read, so send each FT.CREATE to Ringcask, and then leave them out",
            show::number(self.index_count)
        );
        Some(Gap { kind: Kind::Indexes, what })
    }

    /// Returns a gap for each library that would replace another program's library in `scope`.
    pub fn library_gaps(
        &self,
        client: &mut Client,
        scope: &Scope,
        without: &Without,
    ) -> io::Result<Vec<Gap>> {
        if self.libraries.is_empty() || !without.wants(Kind::Functions) {
            return Ok(Vec::new());
        }
        // If the user may not list the libraries, skip the check. The refusal then comes when a
        // library is loaded.
        let listed = scope.beside(client).and_then(|mut target| target.libraries_by_name());
        let present = unless_refused(listed)?.unwrap_or_default();
        let gap_of = |source: &Vec<u8>| {
            library_clash(&present, source).map(|why| Gap::library(source).because(&why))
        };
        Ok(self.libraries.iter().filter_map(gap_of).collect())
    }
}
