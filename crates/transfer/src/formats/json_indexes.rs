//! The definition of a search index as a line of JSON.
//!
//! ```text
//!   {"database":1,"index":"books","definition":["ON","JSON","SCHEMA","$.year","NUMERIC"]}
//! ```
//!
//! The definition has the arguments of `FT.CREATE` behind the name. Such a line has no key, so no
//! earlier version takes it for one.

use redis::indexes::SavedIndex;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::json_pieces::{read_column, write_word};
use crate::keys::piece::Column;

/// The names of the fields beside the database.
pub(crate) const INDEX: &str = "index";
pub(crate) const DEFINITION: &str = "definition";

/// An index as it is written.
#[derive(Serialize)]
pub(crate) struct IndexLine {
    database: u8,
    index: Value,
    definition: Vec<Value>,
}

impl From<&SavedIndex> for IndexLine {
    fn from(index: &SavedIndex) -> Self {
        Self {
            database: index.database,
            index: write_word(&index.name, Column::Bytes),
            definition: index.args.iter().map(|arg| write_word(arg, Column::Bytes)).collect(),
        }
    }
}

/// Parses an index from the fields [`INDEX`] and [`DEFINITION`].
pub(crate) fn read(
    database: u8,
    name: &RawValue,
    definition: &RawValue,
) -> Result<SavedIndex, String> {
    let name = read_column(name, (INDEX, Column::Bytes))?;
    let args: Vec<&RawValue> = serde_json::from_str(definition.get())
        .map_err(|_error| format!("{DEFINITION} is no array of the arguments of FT.CREATE"))?;
    let args = args.into_iter().map(|arg| read_column(arg, (DEFINITION, Column::Bytes)));
    let index = SavedIndex { database, name, args: args.collect::<Result<_, _>>()? };
    // The server must not refuse it after it has dropped the old index.
    index.check().map_err(|why| format!("{DEFINITION}: {why}"))?;
    Ok(index)
}
