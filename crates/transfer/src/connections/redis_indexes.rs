//! How messages and checkpoints name a search index.

use std::fmt;

use redis::indexes::SavedIndex;
use serde::{Deserialize, Serialize};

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
