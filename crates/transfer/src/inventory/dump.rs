//! The inventory of a Redis dump, which its first reading takes.

use std::io;

use client::Client;
use terminal::show;

use super::gaps::{Gap, Kind, Without, library_clash};
use crate::connections::redis_connection::unless_refused;
use crate::connections::scope::Scope;

/// What a dump has besides its keys.
#[derive(Debug, Default)]
pub struct DumpInventory {
    /// The source code of its libraries of functions.
    pub(crate) libraries: Vec<Vec<u8>>,
    pub(crate) index_count: u64,
}

impl DumpInventory {
    /// Returns the gap of the indexes, whose definitions only Redis can read.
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

    /// Returns the libraries that would replace another program's in `scope`.
    pub fn library_gaps(
        &self,
        client: &mut Client,
        scope: &Scope,
        without: &Without,
    ) -> io::Result<Vec<Gap>> {
        if self.libraries.is_empty() || !without.wants(Kind::Functions) {
            return Ok(Vec::new());
        }
        // A user who may not list the libraries gets the refusal when one is loaded.
        let listed = scope.beside(client).and_then(|mut target| target.libraries_by_name());
        let present = unless_refused(listed)?.unwrap_or_default();
        let gap_of = |source: &Vec<u8>| {
            library_clash(&present, source).map(|why| Gap::library(source).because(&why))
        };
        Ok(self.libraries.iter().filter_map(gap_of).collect())
    }
}
