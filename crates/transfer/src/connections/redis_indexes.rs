//! Names a search index in messages and checkpoints, and checks whether the index can be searched.

use std::{fmt, io};

use redis::indexes::SavedIndex;
use resp::Reply;
use serde::{Deserialize, Serialize};

use super::redis_connection::RedisConnection;

/// The explanation to show for an index that [`is_unloaded`].
pub(crate) const UNLOADED: &str = "it is defined, but does not fit into memory, so its searches get OOM; raise the servers' --max-memory";

/// Identifies an index. It is shown as in `the index books of database 0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexName {
    pub(crate) database: u8,
    pub(crate) name: Vec<u8>,
}

impl IndexName {
    /// Returns the name of the index that `index` defines.
    pub fn of(index: &SavedIndex) -> Self {
        Self { database: index.database, name: index.name.clone() }
    }

    /// Returns a message that says that the index is not copied, and how to rebuild it.
    pub fn left_out(&self) -> String {
        format!("{self} is left out; FT.CREATE builds it from the keys")
    }
}

impl fmt::Display for IndexName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the index {} of database {}", self.name.escape_ascii(), self.database)
    }
}

/// Returns whether a server has unloaded an index for lack of memory (R175).
pub(crate) fn is_unloaded(target: &mut RedisConnection, index: &SavedIndex) -> io::Result<bool> {
    target.select(index.database.into())?;
    target.call(&[b"FT.INFO", &index.name], has_memory_failure)
}

fn has_memory_failure(info: &Reply<'_>) -> Option<bool> {
    let Reply::Array(items) = info else { return None };
    let mut pairs = items.as_chunks().0.iter();
    let [_, errors] = pairs.find(|[name, _]| *name == Reply::Bulk(b"Index Errors"))?;
    let Reply::Array(errors) = errors else { return None };
    let failure = [Reply::Bulk(b"background indexing status"), Reply::Bulk(b"OOM failure")];
    Some(errors.as_chunks().0.contains(&failure))
}
