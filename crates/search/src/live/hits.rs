//! Searches a live index, and reads the content of the hits from their records.
//!
//! A record may have changed since it was matched. Its new value then replaces its entry in the
//! index, and the search runs again, so that each hit's content matches the query and the page is
//! full. From the second run on, the search holds the backlog's lock and keeps what it has read. So
//! even a document that is written constantly causes only one more run. A slow search first retries
//! once without that lock, because all other searches would wait for it.

use std::collections::BTreeMap;

use super::{LiveIndex, Source};
use crate::document::Document;
use crate::error::Result;
use crate::index::{Found, Place, Scope, Search};
use crate::part::Part;

/// The documents that a search has read.
#[derive(Default)]
struct Loaded {
    documents: BTreeMap<Place, Option<Document>>,
    len: usize,
}

impl Loaded {
    fn get(&self, place: &Place) -> Option<&Document> {
        self.documents.get(place)?.as_ref()
    }

    /// Reads the documents of the hits that are not loaded yet.
    fn complete(
        &mut self,
        found: &Found,
        fields: Option<&[&[u8]]>,
        search: &Search<'_>,
        source: &dyn Source,
    ) -> Result<()> {
        let places = found.sources.iter().map(|(place, _)| place);
        let lacking = places.filter(|place| !self.documents.contains_key(place));
        let lacking: Vec<_> = lacking.cloned().collect();
        let mut rest = &*lacking;
        while !rest.is_empty() {
            search.check_time()?;
            for read in source.read_hits(rest, fields) {
                let document = read?;
                self.len += document.as_ref().map_or(0, Document::memory_len);
                search.check_len(self.len)?;
                self.documents
                    .extend(rest.split_off_first().map(|place| (place.clone(), document)));
            }
        }
        Ok(())
    }
}

impl LiveIndex {
    /// Executes a search. It sees the changes that the index has [taken in](Self::catch_up).
    ///
    /// # Errors
    /// The search has exceeded a limit, or a hit cannot be read.
    pub fn search(&self, search: &Search<'_>, source: &dyn Source) -> Result<Part> {
        let part = self.search_part(search, source)?;
        let is_whole = matches!(search.scope, Scope::Whole);
        Ok(if is_whole { Part::merge(vec![part], search.request) } else { part })
    }

    /// Executes a search like `search`, but may leave the hits not yet cut to the page.
    fn search_part(&self, search: &Search<'_>, source: &dyn Source) -> Result<Part> {
        let mut loaded = Loaded::default();
        let mut backlog = None;
        let mut is_first_run = true;
        loop {
            let found = self.index.find(search, source)?;
            if !search.request.needs_documents() {
                return Ok(found.into_part());
            }
            // Read the schema again in each run: fields can be added until the backlog is locked,
            // and a new entry needs them all.
            let schema = &self.index.schema();
            let fields = search.request.hash_fields(schema);
            loaded.complete(&found, fields.as_deref(), search, source)?;
            let mut changed = Vec::new();
            for (place, version) in &found.sources {
                let document = loaded.get(place);
                if document.is_none_or(|document| document.version != *version) {
                    changed.push((place, document));
                }
            }
            match backlog.as_deref() {
                _ if changed.is_empty() => {
                    let search = &search.beside(loaded.len, loaded.documents.values().flatten())?;
                    return found.with_content(search, schema, |place| loaded.get(place));
                }
                Some(backlog) => self.replace(backlog, &changed, source),
                None if is_first_run && source.is_slow() => {
                    is_first_run = false;
                    self.catch_up(&search.view, source, search.is_late)?;
                    loaded = Loaded::default();
                }
                None => {
                    // Discard the loaded documents, because the index may get newer values before
                    // the lock is taken.
                    backlog = Some(self.await_backlog());
                    loaded = Loaded::default();
                }
            }
        }
    }
}
