//! Lists the search indexes of a source.
//!
//! Only Ringcask reports complete index definitions, so only its indexes can be copied. The indexes
//! of any other server are only listed by name, and the user must create them at the target.

use std::io;

use redis::indexes::SavedIndex;
use terminal::show;

use super::gaps::{Gap, Kind};
use super::server::ServerInventory;
use crate::connections::redis_connection::{
    RedisConnection, is_transient, is_unknown_command, unless_refused,
};
use crate::connections::redis_databases::DatabaseMap;
use crate::connections::redis_indexes::IndexName;

/// The indexes of a source, with the numbers that their databases get in Ringcask.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceIndexes {
    /// The complete definitions, if the source is Ringcask.
    pub(crate) defined: Vec<SavedIndex>,
    /// Only the names, if the source is any other server.
    pub(super) named: Vec<IndexName>,
    /// Gaps for the indexes that the server refuses to list, or whose database the target lacks.
    pub(super) gaps: Vec<Gap>,
}

impl SourceIndexes {
    /// Lists the indexes in the wanted databases of a server.
    pub(super) fn list(
        connection: &mut RedisConnection,
        server: &ServerInventory,
    ) -> io::Result<Self> {
        let mut indexes = Self::default();
        let map = &server.redis.databases;
        if server.info.is_ringcask() {
            match indexes.read_definitions(connection, map) {
                Err(error) if !is_transient(&error) => {
                    indexes.add_gap(format!("indexes, if there are any: {error}"));
                }
                read => read?,
            }
        } else if server.info.has_search() || server.info.is_empty() {
            indexes.read_names(connection, server.key_counts.keys().copied(), map)?;
        }
        Ok(indexes)
    }

    fn add_gap(&mut self, what: String) {
        self.gaps.push(Gap { kind: Kind::Indexes, what });
    }

    /// Reads the index definitions of a Ringcask source. Even a database without keys may have
    /// indexes.
    fn read_definitions(
        &mut self,
        connection: &mut RedisConnection,
        map: &DatabaseMap,
    ) -> io::Result<()> {
        for number in 0..connection.database_count()? {
            let Some(target) = map.target_of(number.into()).transpose() else { continue };
            for index in connection.visible_indexes_of(number)? {
                match &target {
                    Ok(database) => self.defined.push(SavedIndex { database: *database, ..index }),
                    Err(why) => self.add_gap(format!("{}: {why}", IndexName::of(&index))),
                }
            }
        }
        Ok(())
    }

    /// Lists the index names in these databases of a source that is not Ringcask.
    fn read_names(
        &mut self,
        connection: &mut RedisConnection,
        databases: impl Iterator<Item = u32>,
        map: &DatabaseMap,
    ) -> io::Result<()> {
        let mut list = |number| connection.select(number).and_then(|()| connection.index_names());
        // Redis has indexes only in database 0, but lists them in every database. So remember the
        // names in database 0, and skip them in the other databases.
        let first = list(0);
        let is_unknown = first.as_ref().is_err_and(is_unknown_command);
        let Some(repeated) = unless_refused(first)? else {
            if let Some(what) = describe_unlisted(connection, is_unknown)? {
                self.add_gap(what);
            }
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
}

/// Describes the indexes of a server that refuses `FT._LIST`. Returns `None` if the server's count
/// of indexes is 0. That case matters because every Redis 8 has the search module, but its ACL
/// category `@read` does not include `FT._LIST`. `is_unknown` means that the server does not know
/// the command: a provider may hide it, and an old Kvrocks has no indexes.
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
