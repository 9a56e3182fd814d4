//! Caches the answers that the servers have given to one request's queries, such as `SCAN` in a
//! script. A request may run several times, and its later runs reuse the answers.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use resp::{Protocol, Writer};

use super::inquiry::{Describe, Inquiry};
use super::listing::{Filter, Listing};
use crate::base::failure::Outcome;
use crate::base::memory_limits::check_request;
use crate::call::Call;
use crate::host::KeySearch;
use crate::queries::keys::{PAGE_COUNT, walk};
use crate::run_state::keyspace::Keyspace;

/// Maximum size of one request's answers. It equals the limit on a script's own memory.
const LEN_MAX: usize = 256 << 20;

/// The memory overhead of a key or a page.
pub(super) const ITEM_HEAD_LEN: usize = 64;

/// The cost charged for each question besides its bytes. Each question goes to all servers, so this
/// limits their number.
const QUESTION_HEAD_LEN: usize = 16 << 10;

/// A request that has waited this long for answers may ask no more questions. The request holds its
/// locks while it waits, and waiting does not count against its scripts' time limit.
const WAIT_MAX: Duration = Duration::from_secs(20);

const TOO_MUCH: &str =
    "ERR this request lists too many keys or channels; use one step of SCAN in each";

/// The cache key for a call whose reply does not depend on the request's changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReplyKey {
    args: Vec<Vec<u8>>,
    is_resp3: bool,
    database: u8,
}

impl ReplyKey {
    pub(super) fn of(call: &Call<'_>) -> Self {
        let args = call.args.iter().map(|arg| arg.to_vec()).collect();
        Self { args, is_resp3: call.protocol() == Protocol::Resp3, database: call.cx.database }
    }
}

/// The bytes and the time that the answers have taken.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AnswerCost {
    len: usize,
    waited: Duration,
}

impl AnswerCost {
    pub(super) fn take(&mut self, len: usize) -> Outcome<()> {
        self.len += len;
        if self.len > LEN_MAX {
            return Err(TOO_MUCH.into());
        }
        check_request(self.len)
    }

    pub(super) fn take_question(&mut self, call: &Call<'_>) -> Outcome<()> {
        if self.waited > WAIT_MAX {
            return Err(TOO_MUCH.into());
        }
        let args_len = call.byte_len() + ITEM_HEAD_LEN * call.args.len();
        self.take(QUESTION_HEAD_LEN + 2 * args_len)
    }
}

/// The answers for one request. Few requests need any, so the cache is allocated lazily.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedAnswers(OnceLock<Arc<Mutex<Answers>>>);

impl CachedAnswers {
    pub(super) fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.get_or_init(Arc::default).lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The answers for one request. They contain only what the request's user may read. Each `fetch`
/// method does nothing if its answer is already cached.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub(super) key_counts: BTreeMap<u8, usize>,
    pub(super) keys: BTreeMap<Filter, Vec<Vec<u8>>>,
    pub(super) listings: BTreeMap<Filter, Listing>,
    pub(super) replies: BTreeMap<ReplyKey, Outcome<Vec<u8>>>,
    /// The seed of `RANDOMKEY`, fixed at the first run.
    pub(super) seed: Option<u64>,
    /// The attempt of the request's transaction under whose locks the keys and counts were fetched.
    attempt: Option<u64>,
    footprint: AnswerCost,
}

impl Answers {
    /// Locks the keys of a database that contain `needle`, if the request may write. Forgets the
    /// keys and counts of an earlier attempt, whose locks have ended (R193).
    pub(super) fn lock(
        &mut self,
        database: u8,
        needle: &[u8],
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<()> {
        let attempt = keyspace.lock_listing(database, needle)?;
        if attempt != self.attempt {
            *self = Self { attempt, seed: self.seed, ..Self::default() };
        }
        Ok(())
    }

    /// Blocks the run while `fetch` asks the servers. The run must be allowed to block even if the
    /// answer is cached, because a run that may not block may not list keys either.
    pub(super) fn ask(
        &mut self,
        keyspace: &mut Keyspace<'_>,
        fetch: impl Fn(&mut Self, &mut Inquiry<'_>) -> Outcome<()>,
    ) -> Outcome<()> {
        keyspace.inquire(&mut |cx| {
            let begun_at = Instant::now();
            let fetched = fetch(self, cx);
            self.footprint.waited += begun_at.elapsed();
            fetched
        })
    }

    /// Blocks the run while it fetches an answer that is not cached. An error from `ask` fails only
    /// the command, not the request.
    pub(super) fn ask_uncached<T>(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        ask: impl Fn(&Inquiry<'_>) -> Outcome<T>,
    ) -> Outcome<T> {
        let answer = Cell::new(None);
        self.ask(keyspace, |answers, cx| {
            answers.footprint.take_question(call)?;
            answer.set(Some(ask(cx)));
            Ok(())
        })?;
        answer.take().unwrap_or_else(|| unreachable!("it was asked for"))
    }

    pub(super) fn fetch_key_count(&mut self, database: u8, cx: &mut Inquiry<'_>) -> Outcome<()> {
        if let Entry::Vacant(entry) = self.key_counts.entry(database) {
            entry.insert(cx.servers.key_count(database)?);
        }
        Ok(())
    }

    /// Fetches at least the keys of one step of a scan.
    pub(super) fn fetch_step(
        &mut self,
        filter: &Filter,
        cursor: u64,
        count: usize,
        call: &Call<'_>,
        cx: &mut Inquiry<'_>,
    ) -> Outcome<()> {
        if self.listings.get(filter).is_some_and(|it| it.end_of_step(cursor, count).is_some()) {
            return Ok(());
        }
        self.footprint.take_question(call)?;
        let listing = self.listings.entry(filter.clone()).or_insert(Listing::new(filter.clone()));
        listing.extend(cursor, count, call, cx, &mut self.footprint)
    }

    pub(super) fn fetch_reply(
        &mut self,
        describe: Describe,
        call: &Call<'_>,
        cx: &Inquiry<'_>,
    ) -> Outcome<()> {
        if self.replies.contains_key(&ReplyKey::of(call)) {
            return Ok(());
        }
        self.footprint.take_question(call)?;
        let mut reply = Vec::new();
        let ran = describe(call, cx, &mut Writer::new(&mut reply, call.protocol()));
        self.footprint.take(reply.len())?;
        self.replies.insert(ReplyKey::of(call), ran.map(|()| reply));
        Ok(())
    }

    pub(super) fn fetch_keys(
        &mut self,
        filter: &Filter,
        call: &Call<'_>,
        cx: &mut Inquiry<'_>,
    ) -> Outcome<()> {
        if self.keys.contains_key(filter) {
            return Ok(());
        }
        self.footprint.take_question(call)?;
        let mut found = Vec::new();
        let mut taken = Ok(());
        let needle = filter.needle();
        let search = KeySearch { database: filter.database, cursor: 0, count: PAGE_COUNT, needle };
        walk(cx, search, |mut page| {
            page.keys.retain(|key| filter.matches(key));
            taken =
                self.footprint.take(page.keys.iter().map(|key| ITEM_HEAD_LEN + key.len()).sum());
            found.append(&mut page.keys);
            if taken.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        taken?;
        self.keys.insert(filter.clone(), found);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::CallContext;

    #[test]
    fn a_request_may_query_the_servers_until_its_wait_limit_is_reached_r88() {
        let cx = CallContext::new(protocol::Limits::default());
        let call = Call::parse(vec![b"info"[..].into()], cx).unwrap();
        let may_ask = |waited| AnswerCost { len: 0, waited }.take_question(&call).is_ok();
        assert_eq!([WAIT_MAX, WAIT_MAX + Duration::from_nanos(1)].map(may_ask), [true, false]);
    }
}
