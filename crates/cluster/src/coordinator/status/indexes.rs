//! What the status says of the search indexes of an application or a plain database (R124).

use serde::{Deserialize, Serialize};

/// An index, or one server's part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IndexStatus {
    /// Its database, by its owner's number.
    pub database: u8,
    /// The beginning of its name, which a client has chosen. A byte that is not UTF-8 is `\xff`.
    pub name: String,
    /// The id of its definition, in hexadecimal digits.
    pub id: String,
    /// The documents in it.
    pub documents: u64,
    /// Its memory at all servers together.
    pub memory_bytes: u64,
    /// The documents that it leaves out, because a value does not fit its field.
    pub left_out: u64,
    /// What is wrong with one of those. That names a field, so the ECS does not get it.
    pub cause: Option<String>,
    /// Whether a server lacks the memory for it, or cannot read its definition.
    pub is_unloaded: bool,
}

impl IndexStatus {
    /// Adds a server's parts to the sums, which are in the order of databases and names.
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
