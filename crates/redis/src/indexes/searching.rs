//! The part of a search that runs on the client's server (R176).
//!
//! If one primary holds all slots, a search takes one round. Otherwise a search that needs scores
//! takes two: the first sums the BM25 statistics, and the second sends the sums to each primary.

use std::sync::Arc;

use collections::Keys as _;
use search::{Counts, Part, Request, Scope, Search, View};

use super::catalog::Definition;
use super::claims::with_enough_memory;
use super::documents::DocumentReader;
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::{check_request, request_len_max};
use crate::call::Call;
use crate::connection::session::Context;
use crate::host::IndexQuestion;
use crate::queries::{Inquiry, OwnIndex, RunView};
use crate::run_state::keyspace::Keyspace;

/// A client's parsed search of an existing index.
pub(crate) struct ParsedSearch<'a> {
    pub(crate) definition: Arc<Definition>,
    pub(crate) request: Request,
    /// The arguments after the index's name.
    args: Vec<&'a [u8]>,
    now_ms: u64,
    /// Whether the search also matches keys that its user may not read. The reply must not reveal
    /// such keys.
    pub(crate) is_unrestricted: bool,
}

/// Converts an error of the crate `search` into an error reply.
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
    /// Parses the arguments after an index's name.
    pub(crate) fn new(
        definition: Arc<Definition>,
        args: Vec<&'a [u8]>,
        now_ms: u64,
    ) -> Outcome<Self> {
        definition.check()?;
        let request = Request::parse(&args, &definition.schema).map_err(|it| failure_of(&it))?;
        Ok(Self { definition, request, args, now_ms, is_unrestricted: false })
    }

    /// Runs the search outside a transaction or script, and returns the merged result. The
    /// connection reserves the memory, and reruns its command if it must wait for the reservation.
    pub(crate) fn run_on_connection(&self, cx: &mut Context<'_>) -> Outcome<Part> {
        with_enough_memory(|memory| {
            cx.reserve(memory.claimed_len)?;
            self.run(None, memory.len_max, &cx.inquiry())
        })
    }

    /// Runs a search that returns only a few keys without content, and so needs no memory
    /// reservation.
    pub(crate) fn run_unclaimed(&self, cx: &Inquiry<'_>) -> Outcome<Part> {
        self.run(None, None, cx)
    }

    /// Runs the search inside a transaction or script, and returns the merged result. The request's
    /// uncommitted writes override the servers' copies of those keys (R88).
    pub(crate) fn run_in_request(
        &self,
        view: &mut RunView<'_>,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<Part> {
        let Definition { id, database, schema, .. } = &*self.definition;
        for prefix in &schema.prefixes {
            view.lock(prefix, call, keyspace)?;
        }
        let mut own = view.take_index(*database, *id, schema);
        self.read_changes(&mut own, view, call, keyspace)?;
        let answer = with_enough_memory(|memory| {
            keyspace.reserve_for_command(own.overlay.memory_len() + memory.claimed_len)?;
            view.ask(call, keyspace, |cx| self.run(Some(&own), memory.len_max, cx))
        });
        view.keep_index(*database, *id, own);
        answer
    }

    /// Adds to `own` the documents that the transaction or script has written since its last
    /// search.
    fn read_changes(
        &self,
        own: &mut OwnIndex,
        view: &RunView<'_>,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<()> {
        let schema = &self.definition.schema;
        own.include(self.request.hash_fields(schema).as_deref());
        let fields = own.fields.as_ref().map(|all| Vec::from_iter(all.iter().map(Vec::as_slice)));
        let reader =
            DocumentReader { cx: &call.cx, key_type: schema.key_type, fields: fields.as_deref() };
        let unread = std::mem::take(&mut own.unread_keys).into_iter();
        for key in unread.filter(|key| schema.covers(key) && view.may_read(key)) {
            own.keys.insert(key.clone());
            let name = call.cx.name(&key);
            own.overlay.remove(&name);
            let mut value = None;
            keyspace
                .read(&name, &mut |it| value = call.cx.alive(it).map(|it| it.value.to_vec()))?;
            let Some(value) = value else { continue };
            if let Some(document) = reader.read(&key, &value, keyspace)? {
                let len = document.memory_len() + document.parsed_len();
                keyspace.reserve_for_command(own.overlay.memory_len() + len)?;
                own.overlay.add(&name, document);
            }
        }
        Ok(())
    }

    fn run(
        &self,
        own: Option<&OwnIndex>,
        len_max: Option<usize>,
        cx: &Inquiry<'_>,
    ) -> Outcome<Part> {
        let own = own.filter(|own| !own.keys.is_empty());
        let first_scope = if own.is_some() { Scope::Partial(None) } else { Scope::Whole };
        let mut parts = self.parts(first_scope, own, len_max, cx)?;
        // Each primary parses the query itself. If scoring needs cluster-wide counts, the primary
        // returns its own counts instead of hits.
        if parts.iter().any(|part| !part.counts.frequencies.is_empty()) {
            let mut counts = Counts::default();
            parts.iter().for_each(|part| counts.add(&part.counts));
            parts = self.parts(Scope::Partial(Some(&counts)), own, len_max, cx)?;
        }
        check_request(parts.iter().flat_map(|part| &part.hits).map(|it| it.memory_len()).sum())?;
        Ok(Part::merge(parts, &self.request))
    }

    fn parts(
        &self,
        scope: Scope<'_>,
        own: Option<&OwnIndex>,
        len_max: Option<usize>,
        cx: &Inquiry<'_>,
    ) -> Outcome<Vec<Part>> {
        let hidden_keys = Vec::from_iter(own.iter().flat_map(|own| &own.keys).map(Vec::as_slice));
        let question = IndexQuestion {
            definition: &self.definition,
            permissions: if self.is_unrestricted { None } else { cx.limited_permissions() },
            hidden_keys: &hidden_keys,
        };
        let mut parts = cx.caches().indexes().search(question, &self.args, scope, len_max)?;
        if let Some(own) = own {
            let search = Search {
                request: &self.request,
                view: View { has_slot: &|_| true, has_key: None, now_ms: self.now_ms },
                scope,
                is_late: &|| crate::script::check_time().is_err(),
                len_max: len_max.unwrap_or_else(request_len_max),
            };
            parts.push(own.overlay.search(&search).map_err(|error| failure_of(&error))?);
        }
        Ok(parts)
    }
}
