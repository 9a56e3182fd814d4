//! The definition of a search index as a line of JSON.
//!
//! ```text
//!   {"database":1,"index":"books","definition":["ON","JSON","SCHEMA","$.year","NUMERIC"]}
//! ```
//!
//! `definition` holds the arguments of `FT.CREATE` that follow the index's name. An index with
//! aliases also has `"aliases":["shelf"]`. Such a line has no `key` field, so no earlier version
//! mistakes it for a key.

use redis::indexes::SavedIndex;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::json_pieces::{read_column, write_word};
use crate::keys::piece::Column;

/// The names of the JSON fields other than `database`.
pub(crate) const INDEX: &str = "index";
pub(crate) const DEFINITION: &str = "definition";
pub(crate) const ALIASES: &str = "aliases";

/// The serialized form of an index.
#[derive(Serialize)]
pub(crate) struct IndexLine {
    database: u8,
    index: Value,
    definition: Vec<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<Value>,
}

impl From<&SavedIndex> for IndexLine {
    fn from(index: &SavedIndex) -> Self {
        Self {
            database: index.database,
            index: write_word(&index.name, Column::Bytes),
            definition: index.args.iter().map(|arg| write_word(arg, Column::Bytes)).collect(),
            aliases: index.aliases.iter().map(|alias| write_word(alias, Column::Bytes)).collect(),
        }
    }
}

/// Parses the array of words in a field. `items` describes the expected contents for the error
/// message.
fn read_words(json: &RawValue, field: &str, items: &str) -> Result<Vec<Vec<u8>>, String> {
    let words: Vec<&RawValue> = serde_json::from_str(json.get())
        .map_err(|_error| format!("{field} is no array of {items}"))?;
    words.into_iter().map(|word| read_column(word, (field, Column::Bytes))).collect()
}

/// Parses an index from the fields [`INDEX`], [`DEFINITION`] and [`ALIASES`].
pub(crate) fn read(
    database: u8,
    name: &RawValue,
    definition: &RawValue,
    aliases: Option<&RawValue>,
) -> Result<SavedIndex, String> {
    let name = read_column(name, (INDEX, Column::Bytes))?;
    let args = read_words(definition, DEFINITION, "the arguments of FT.CREATE")?;
    let aliases = aliases.map(|json| read_words(json, ALIASES, "names")).transpose()?;
    let aliases = aliases.into_iter().flatten().collect();
    let index = SavedIndex { database, name, aliases, args };
    // Validate now: the server must not refuse the definition after it has dropped the old index.
    index.check().map_err(|why| format!("{DEFINITION}: {why}"))?;
    Ok(index)
}
