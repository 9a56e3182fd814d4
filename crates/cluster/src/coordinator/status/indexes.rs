//! The status of the search indexes of an application or a shared database (R124).

use serde::{Deserialize, Serialize};

/// The status of an index, or one server's part of that status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IndexStatus {
    /// The index's database, as its owner numbers it.
    pub database: u8,
    /// The beginning of the index's name, which a client has chosen. A byte that is not UTF-8 is
    /// escaped like `\xff`.
    pub name: String,
    /// The id of the index's definition, in hexadecimal digits.
    pub id: String,
    /// The number of indexed documents.
    pub documents: u64,
    /// The index's memory on all servers together.
    pub memory_bytes: u64,
    /// The documents that are not indexed, because a value does not fit its field.
    pub left_out: u64,
    /// Why one of the documents was left out. The text names a field, so it is not sent to the ECS.
    pub cause: Option<String>,
    /// Whether a server lacks the memory for the index, or cannot read its definition.
    pub is_unloaded: bool,
}

impl IndexStatus {
    /// Adds a server's `parts` to `sums`, and keeps `sums` sorted by database and name.
    pub(super) fn add_all(sums: &mut Vec<Self>, parts: &[Self]) {
        for part in parts {
            let Some(sum) = sums.iter_mut().find(|sum| sum.id == part.id) else {
                sums.push(part.clone());
                continue;
            };
            sum.documents = sum.documents.saturating_add(part.documents);
            sum.memory_bytes = sum.memory_bytes.saturating_add(part.memory_bytes);
            sum.left_out = sum.left_out.saturating_add(part.left_out);
            sum.cause = sum.cause.take().or_else(|| part.cause.clone());
            sum.is_unloaded |= part.is_unloaded;
        }
        sums.sort_by(|one, other| (one.database, &one.name).cmp(&(other.database, &other.name)));
    }
}
