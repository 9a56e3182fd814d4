//! A search as its client's server runs it (R176).
//!
//! One primary that has all slots answers at once. Otherwise a search that needs scores takes two
//! rounds: the first sums the counts of BM25, and the second brings them to each primary.

use std::sync::Arc;

use collections::Keys as _;
use search::{Counts, Overlay, Part, Request, Scope, Search, View};

use super::catalog::Definition;
use super::documents::DocumentReader;
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::{check_request, request_len_max};
use crate::call::Call;
use crate::host::IndexQuestion;
use crate::queries::Inquiry;
use crate::run_state::keyspace::Keyspace;

/// A client's search, for an index that exists.
pub(crate) struct ParsedSearch<'a> {
    pub(crate) definition: Arc<Definition>,
    pub(crate) request: Request,
    /// The arguments behind the index's name.
    args: Vec<&'a [u8]>,
    now_ms: u64,
    /// Whether it also finds the keys that its user may not read. No reply may show them then.
    pub(crate) is_unrestricted: bool,
}

/// The keys of an index that a run has written, and the documents that they hold now.
pub(crate) struct OwnChanges<'a> {
    keys: Vec<&'a [u8]>,
    overlay: Overlay,
}

/// Returns the reply to an error of the crate `search`.
#[must_use]
pub fn failure_of(error: &search::Error) -> Failure {
    let code = match error {
        search::Error::TooLarge => "OOM",
        search::Error::Busy => "TRYAGAIN",
        _ => "ERR",
    };
    format!("{code} {error}").into()
}

impl<'a> ParsedSearch<'a> {
    /// Parses the arguments behind an index's name.
    pub(crate) fn new(
        definition: Arc<Definition>,
        args: Vec<&'a [u8]>,
        now_ms: u64,
    ) -> Outcome<Self> {
        let request = Request::parse(&args, &definition.schema).map_err(|it| failure_of(&it))?;
        Ok(Self { definition, request, args, now_ms, is_unrestricted: false })
    }

    /// Reads the documents of the keys that a run has written.
    pub(crate) fn own_changes<'k>(
        &self,
        written: impl Iterator<Item = &'k [u8]>,
        may_read: impl Fn(&[u8]) -> bool,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<OwnChanges<'k>> {
        let schema = &self.definition.schema;
        let fields = self.request.hash_fields(schema);
        let reader =
            DocumentReader { cx: &call.cx, key_type: schema.key_type, fields: fields.as_deref() };
        let keys: Vec<_> = written.filter(|key| schema.covers(key) && may_read(key)).collect();
        let mut overlay = Overlay::new(schema);
        let mut len = 0;
        for key in &keys {
            let name = call.cx.name(key);
            let mut value = None;
            keyspace
                .read(&name, &mut |it| value = call.cx.alive(it).map(|it| it.value.to_vec()))?;
            let Some(value) = value else { continue };
            if let Some(document) = reader.read(key, &value, keyspace)? {
                len += document.memory_len();
                keyspace.reserve_for_command(len)?;
                overlay.add(&name, document);
            }
        }
        Ok(OwnChanges { keys, overlay })
    }

    /// Returns the whole answer.
    pub(crate) fn run(&self, own: Option<&OwnChanges<'_>>, cx: &Inquiry<'_>) -> Outcome<Part> {
        let own = own.filter(|own| !own.keys.is_empty());
        let first_scope = if own.is_some() { Scope::Partial(None) } else { Scope::Whole };
        let mut parts = self.parts(first_scope, own, cx)?;
        // Each primary parses the query itself, and sends counts in place of hits if it needs them.
        if parts.iter().any(|part| !part.counts.frequencies.is_empty()) {
            let mut counts = Counts::default();
            parts.iter().for_each(|part| counts.add(&part.counts));
            parts = self.parts(Scope::Partial(Some(&counts)), own, cx)?;
        }
        check_request(parts.iter().flat_map(|part| &part.hits).map(|it| it.memory_len()).sum())?;
        Ok(Part::merge(parts, &self.request))
    }

    fn parts(
        &self,
        scope: Scope<'_>,
        own: Option<&OwnChanges<'_>>,
        cx: &Inquiry<'_>,
    ) -> Outcome<Vec<Part>> {
        let question = IndexQuestion {
            definition: &self.definition,
            rights: if self.is_unrestricted { None } else { cx.limited_rights() },
            hidden_keys: own.map_or(&[], |own| &own.keys),
        };
        let mut parts = cx.caches().indexes().search(question, &self.args, scope)?;
        if let Some(own) = own {
            let search = Search {
                request: &self.request,
                view: View { has_slot: &|_| true, has_key: None, now_ms: self.now_ms },
                scope,
                is_late: &|| crate::script::check_time().is_err(),
                len_max: request_len_max(),
            };
            parts.push(own.overlay.search(&search).map_err(|error| failure_of(&error))?);
        }
        Ok(parts)
    }
}
