//! Finds the search indexes of a source.
//!
//! Only a Ringcask tells their whole definitions, so only its indexes can be copied. Those of any
//! other server are named, and `compare` fails until Ringcask has indexes of these names.

use std::{fmt, io};

use redis::indexes::SavedIndex;
use serde::{Deserialize, Serialize};
use terminal::show;

use super::redis_connection::{RedisConnection, is_unknown_command, unless_refused};
use super::redis_databases::DatabaseMap;

/// Identifies an index. It is shown as in `the index books of database 0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexName {
    pub(crate) database: u8,
    pub(crate) name: Vec<u8>,
}

impl IndexName {
    /// Returns the name of a definition.
    pub fn of(index: &SavedIndex) -> Self {
        Self { database: index.database, name: index.name.clone() }
    }

    /// Says that the index is not copied, and what helps.
    pub fn left_out(&self) -> String {
        format!("{self} is left out; FT.CREATE builds it from the keys")
    }
}

impl fmt::Display for IndexName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the index {} of database {}", self.name.escape_ascii(), self.database)
    }
}

/// The indexes of a source, with the numbers that their databases get in Ringcask.
#[derive(Debug, Default)]
pub(crate) struct SourceIndexes {
    /// The indexes of a Ringcask.
    pub(crate) defined: Vec<SavedIndex>,
    /// The indexes of any other server.
    pub(crate) named: Vec<IndexName>,
    /// Describes the indexes of a server that refuses to name them.
    pub(crate) unlisted: Option<String>,
}

impl SourceIndexes {
    /// Reads the indexes of a Ringcask's wanted databases. A database without keys may have some.
    /// Returns a line for each index whose database the target lacks.
    pub(super) fn read_definitions(
        &mut self,
        connection: &mut RedisConnection,
        map: &DatabaseMap,
    ) -> io::Result<Vec<String>> {
        let mut left_out = Vec::new();
        for number in 0..connection.database_count()? {
            let Some(target) = map.target_of(number.into()).transpose() else { continue };
            for index in connection.visible_indexes_of(number)? {
                match &target {
                    Ok(database) => self.defined.push(SavedIndex { database: *database, ..index }),
                    Err(why) => left_out.push(format!("{}: {why}", IndexName::of(&index))),
                }
            }
        }
        Ok(left_out)
    }

    /// Lists the indexes of these databases of another server.
    pub(super) fn read_names(
        &mut self,
        connection: &mut RedisConnection,
        databases: impl Iterator<Item = u32>,
        map: &DatabaseMap,
    ) -> io::Result<()> {
        let mut list = |number| connection.select(number).and_then(|()| connection.index_names());
        // Redis has indexes only in database 0, and lists these in every database.
        let first = list(0);
        let is_unknown = first.as_ref().is_err_and(is_unknown_command);
        let Some(repeated) = unless_refused(first)? else {
            self.unlisted = describe_unlisted(connection, is_unknown)?;
            return Ok(());
        };
        for number in databases {
            let Ok(Some(database)) = map.target_of(number) else { continue };
            let listed = unless_refused(list(number))?.into_iter().flatten();
            let own = listed.filter(|name| number == 0 || !repeated.contains(name));
            self.named.extend(own.map(|name| IndexName { database, name }));
        }
        Ok(())
    }

    /// Returns a line for each index that no move copies.
    pub(crate) fn notes(&self) -> Vec<String> {
        let unlisted = self.unlisted.iter().map(|indexes| format!("not imported: {indexes}"));
        self.named.iter().map(IndexName::left_out).chain(unlisted).collect()
    }
}

/// Describes the indexes of a server that refuses `FT._LIST`, unless it counts none. Every Redis 8
/// has the module for search, and its `@read` lacks that command. `is_unknown` says that the server
/// has no such command: a provider may hide it, and an old Kvrocks has no indexes.
fn describe_unlisted(
    connection: &mut RedisConnection,
    is_unknown: bool,
) -> io::Result<Option<String>> {
    let modules = unless_refused(connection.info_of(b"MODULES"))?;
    let indexes = match modules.and_then(|info| info.number("search_number_of_indexes")) {
        Some(0) => return Ok(None),
        Some(count) => format!("search indexes ({})", show::number(count)),
        None if is_unknown => return Ok(None),
        None => "search indexes, if there are any".to_owned(),
    };
    Ok(Some(format!("{indexes}; to name them, the source's user needs +ft._list")))
}
