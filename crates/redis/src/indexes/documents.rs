//! Reads a hash or a JSON document for an index, either from a server's records or from the
//! uncommitted writes of a transaction or script.

use collections::Keys;
use collections::collection::{Collection, Database, Head, Kind};
use search::schema::KeyType;
use search::{Body, Document};

use crate::base::failure::Outcome;
use crate::call::CallContext;

/// Reads the parts of a key that an index needs.
#[derive(Clone, Copy, Debug)]
pub struct DocumentReader<'a> {
    /// The database, and the current time for the expiry of fields.
    pub cx: &'a CallContext,
    /// The type of the keys that are documents.
    pub key_type: KeyType,
    /// The hash fields to read. `None` means all.
    pub fields: Option<&'a [&'a [u8]]>,
}

/// Returns whether a value is the head of a collection that stores its elements in further records.
#[must_use]
pub fn has_pages(value: &[u8]) -> bool {
    record_names::PagesId::in_head(value).is_some()
}

impl DocumentReader<'_> {
    /// Reads the document of `key`, whose record holds `value`. Returns `None` if the key is of
    /// another type. The caller fills in the document's version and expiry.
    ///
    /// # Errors
    /// A page of a hash cannot be read, or `keys` refuses the memory.
    pub fn read(&self, key: &[u8], value: &[u8], keys: &mut dyn Keys) -> Outcome<Option<Document>> {
        let document_of =
            |body, changes_at_ms| Document { version: 0, expires_at_ms: None, changes_at_ms, body };
        if self.key_type == KeyType::Json {
            let text = record_names::document::text_in(value);
            return Ok(text.map(|text| document_of(Body::Json(text.to_vec()), None)));
        }
        if Head::parse(value).is_none_or(|head| head.kind != Kind::Hash) {
            return Ok(None);
        }
        let mut document = None;
        Database::with(self.cx.for_collections(), keys, |database| {
            let hash = database.open(key, Kind::Hash)?;
            let pairs = self.pairs_of(&hash);
            let changes_at_ms = pairs.iter().filter_map(|(field, _)| hash.deadline_of(field)).min();
            document = Some(document_of(Body::Hash(pairs), changes_at_ms));
            Ok(())
        })?;
        Ok(document)
    }

    fn pairs_of(&self, hash: &Collection<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut pairs = Vec::new();
        let mut add = |field: &[u8], value: Vec<u8>| {
            hash.hold_item(field.len() + value.len());
            pairs.push((field.to_vec(), value));
        };
        match self.fields {
            None => hash.pass_members(|field, value| add(field, value.to_vec())),
            Some(fields) => {
                for field in fields {
                    hash.value_of(field).into_iter().for_each(|value| add(field, value));
                }
            }
        }
        pairs
    }
}
