//! Answers an index query for the slots that this server leads (R176).
//!
//! The query first waits until the slots' published keys are complete (R77). The index then applies
//! all changes recorded up to that point, so it includes every write that was acknowledged before
//! the query.

use std::time::Duration;

use access::Login;
use cluster::{Feature, SlotId, SlotSet};
use node::Node;
use record_names::Pinned;
use redis::indexes::{Definition, failure_of};
use redis::memory_limits::request_len_max;
use search::schema::KeyType;
use search::{Hit, LiveIndex, Progress, Request, Scope, Search, Source as _, Summary, View};

use super::copies::{IndexedCopies, timer};
use super::question::{IndexAnswer, IndexTask, QuestionHead};
use super::registry::IndexState;
use crate::context::server_context::ServerContext;

/// How long a query may spend applying changes. If more remain, the requester repeats the query, so
/// that the queries behind it on its link get their turn.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// How long a query may spend indexing added fields. All other searches of the index wait
/// meanwhile.
const COMPLETION_MAX: Duration = Duration::from_millis(10);

/// Delays the answer for an index that waits for memory, because the requester retries at once.
const EVICTION_PAUSE: Duration = Duration::from_millis(10);

/// Time limit of one search at one primary: half of the requesting server's timeout.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// A query for an index that this server knows.
struct Asked<'a> {
    head: &'a QuestionHead<'a>,
    definition: &'a Definition,
    state: IndexState,
    args: &'a [&'a [u8]],
    login: Option<Login>,
    /// Whether all servers can read a hit that contains JSON's `null` (R48).
    may_send_nulls: bool,
}

/// Returns the encoded answer; `None` if the query is malformed.
pub(crate) fn answer(
    context: &ServerContext,
    node: &Node,
    head: &[u8],
    args: &[&[u8]],
) -> Option<Vec<u8>> {
    let head = &QuestionHead::from_bytes(head)?;
    let login = head.permissions.map(Login::with_forwarded_permissions).transpose().ok()?;
    let indexes = &context.indexes;
    let known = || indexes.get(head.id).filter(|(it, _)| it.schema.revision >= head.revision);
    if known().is_none() {
        // The definition is unknown here, but a client of this server may have read it already.
        // Update the indexes from the cached catalog.
        indexes.follow(&context.redis.indexes, &context.store);
        indexes.wake();
    }
    if head.task != IndexTask::Summary {
        indexes.revive(head.id);
    }
    let Some((definition, state)) = known() else {
        return Some(IndexAnswer::NotNow.to_bytes());
    };
    // Refuse if the requester wrongly believes that the database is pinned: it has missed a change
    // of placement, and would skip the other slots (R106).
    let pinned = Pinned::from_iter([definition.database]);
    if head.is_pinned && !node.placements().admits(&pinned.name(definition.database, b"")) {
        return Some(IndexAnswer::NotNow.to_bytes());
    }

    let may_send_nulls = node.map().allows(Feature::SearchAnswers);
    let asked = Asked { head, definition: &definition, state, args, login, may_send_nulls };
    let look = |slots: &SlotSet, now_ms| {
        definition.check()?;
        let has_pages = definition.schema.key_type == KeyType::Hash;
        if has_pages && indexes.note_pages(&context.store, &timer(CATCH_UP_MAX)) != Progress::Done {
            return Ok(None);
        }
        asked.look(slots, now_ms, IndexedCopies::at(now_ms, context, node, &definition))
    };
    let answer = match node.list_together(&head.slots, look) {
        None => IndexAnswer::NotNow,
        Some((_, Ok(None))) => {
            if !IndexedCopies::now(context, node, &definition).has_room() {
                std::thread::sleep(EVICTION_PAUSE);
            }
            IndexAnswer::Building
        }
        Some((_, Err(failure))) => IndexAnswer::Failed(failure.0.into_owned()),
        Some((slots, Ok(Some(bytes)))) => IndexAnswer::Given(Box::new(slots), bytes),
    };
    Some(answer.to_bytes())
}

impl Asked<'_> {
    /// Returns an encoded partial result or summary; `None` if the index has not caught up with
    /// these slots yet.
    fn look(
        &self,
        slots: &SlotSet,
        now_ms: u64,
        records: IndexedCopies<'_>,
    ) -> redis::Outcome<Option<Vec<u8>>> {
        let Self { head, login, .. } = self;
        // Hide the keys that the user may not read, and those that the transaction or script has
        // overwritten.
        let has_key = |key: &[u8]| {
            login.as_ref().is_none_or(|login| login.may_read(key))
                && head.hidden_keys.binary_search(&key).is_err()
        };
        let has_all_keys = login.is_none() && head.hidden_keys.is_empty();
        let view = View {
            has_slot: &|slot| SlotId::new(slot).is_some_and(|slot| slots.contains(slot)),
            has_key: if has_all_keys { None } else { Some(&has_key) },
            now_ms,
        };
        // A search needs a complete index, but a summary does not.
        let scope = match &head.task {
            IndexTask::Summary => return Ok(Some(self.summary(slots, &view, &records))),
            IndexTask::Whole if slots.count() == head.slots.count() => Scope::Whole,
            IndexTask::Whole => Scope::Partial(None),
            IndexTask::Partial(counts) => Scope::Partial(counts.as_ref()),
        };
        let IndexState::Live(index) = &self.state else {
            let name = self.definition.name.escape_ascii();
            return Err(
                format!("OOM the index {name} needs more memory than --max-memory leaves").into()
            );
        };
        self.search(index, view, scope, records).map_err(|error| failure_of(&error))
    }

    fn search(
        &self,
        index: &LiveIndex,
        view: View<'_>,
        scope: Scope<'_>,
        records: IndexedCopies<'_>,
    ) -> search::Result<Option<Vec<u8>>> {
        let request = &Request::parse(self.args, &self.definition.schema)?;
        if index.complete_fields(request, &view, &records, &timer(COMPLETION_MAX)) != Progress::Done
            || index.catch_up(&view, &records, &timer(CATCH_UP_MAX))? != Progress::Done
        {
            return Ok(None);
        }
        let len_max = request_len_max().min(redis::REPLY_LEN_MAX / 2);
        let len_max = len_max.min(self.head.len_max.unwrap_or(usize::MAX));
        let search = Search { request, view, scope, is_late: &timer(SEARCH_MAX), len_max };
        let mut part = index.search(&search, &records.for_search(len_max))?;
        // Allow the hits only half of the limit, because encoding them needs the same memory again.
        // `RETURN` can make hits far larger than their documents.
        if part.hits.iter().map(Hit::memory_len).sum::<usize>() > len_max / 2 {
            return Err(search::Error::TooLarge);
        }
        if !self.may_send_nulls {
            part.drop_nulls();
        }
        let mut bytes = Vec::new();
        part.put(&mut bytes);
        Ok(Some(bytes))
    }

    fn summary(&self, slots: &SlotSet, view: &View<'_>, records: &IndexedCopies<'_>) -> Vec<u8> {
        let slot_count = slots.count().into();
        let summary = match &self.state {
            IndexState::Live(index) => {
                // Ignore errors: a document that cannot be read is an error only for searches.
                drop(index.catch_up(view, records, &timer(CATCH_UP_MAX)));
                index.summary(view)
            }
            IndexState::Unloaded(_) | IndexState::Invalid => {
                Summary { unfinished_count: slot_count, is_unloaded: true, ..Summary::default() }
            }
        };
        let mut bytes = Vec::new();
        Summary { slot_count, ..summary }.put(&mut bytes);
        bytes
    }
}
