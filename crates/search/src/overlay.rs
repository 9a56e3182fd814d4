//! Searches the documents that a transaction or a script has changed, and that no server has yet.
//! They form one more part of the answer, and the servers leave their keys out.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::document::Document;
use crate::error::Result;
use crate::index::{Index, Place, Search};
use crate::part::Part;
use crate::schema::Schema;

/// A few documents with their own index.
#[derive(Debug)]
pub struct Overlay {
    schema: Arc<Schema>,
    index: Index,
    documents: BTreeMap<Place, Document>,
    documents_len: usize,
}

impl Overlay {
    /// Returns an empty overlay.
    #[must_use]
    pub fn new(schema: &Arc<Schema>) -> Self {
        Self {
            schema: Arc::clone(schema),
            index: Index::new(schema),
            documents: BTreeMap::new(),
            documents_len: 0,
        }
    }

    /// Adds or replaces the document that has this [stored name](record_names).
    pub fn add(&mut self, name: &[u8], document: Document) {
        self.remove(name);
        self.documents_len += document.memory_len();
        let place = Place { slot: 0, name: name.to_vec() };
        self.index.put(&place, &document, document.entry(&self.schema));
        self.documents.insert(place, document);
    }

    /// Removes the document that has this stored name, if there is one.
    pub fn remove(&mut self, name: &[u8]) {
        let place = Place { slot: 0, name: name.to_vec() };
        self.index.remove(&place);
        self.documents_len -= self.documents.remove(&place).map_or(0, |it| it.memory_len());
    }

    /// Returns about how many bytes of memory the overlay holds.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        self.documents_len + self.index.memory_len()
    }

    /// Executes a search.
    ///
    /// # Errors
    /// The search has exceeded a limit.
    pub fn search(&self, search: &Search<'_>) -> Result<Part> {
        let found = self.index.find(search)?;
        if !search.request.needs_documents() {
            return Ok(found.into_part());
        }
        let hits = found.sources.iter().filter_map(|(place, _)| self.documents.get(place));
        let search = &search.beside(0, hits)?;
        found.with_content(search, &self.schema, |place| self.documents.get(place))
    }
}
