//! Searches the documents that a transaction or a script has changed, and that no server has yet.
//! They are one more part of the answer, and the servers leave their keys out.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::document::Document;
use crate::error::Result;
use crate::index::{Index, Place, Search};
use crate::part::Part;
use crate::schema::Schema;

/// A few documents with an index of their own.
#[derive(Debug)]
pub struct Overlay {
    schema: Arc<Schema>,
    index: Index,
    documents: BTreeMap<Place, Document>,
}

impl Overlay {
    /// Returns one without documents.
    #[must_use]
    pub fn new(schema: &Arc<Schema>) -> Self {
        Self { schema: Arc::clone(schema), index: Index::new(schema), documents: BTreeMap::new() }
    }

    /// Adds the document that has this [stored name](names).
    pub fn add(&mut self, name: &[u8], document: Document) {
        let place = Place { slot: 0, name: name.to_vec() };
        self.index.put(&place, &document, document.entry(&self.schema));
        self.documents.insert(place, document);
    }

    /// Executes a search.
    ///
    /// # Errors
    /// The search has passed a limit.
    pub fn search(&self, search: &Search<'_>) -> Result<Part> {
        let found = self.index.find(search)?;
        if !search.request.has_content {
            return Ok(found.part);
        }
        found.with_content(search, &self.schema, |place| self.documents.get(place))
    }
}
