//! Executes tries at this server, for its own clients and for those of other servers alike.
//!
//! ```text
//! an update ─▶ are its values small, or is memory claimed? ─ yes ─▶ submit
//!                                                          └ no ──▶ Large, and the updates behind it are refused
//! a read ────▶ by a permit ─ none ─▶ ask the state machine for one ─▶ by the permit, as an update, or refused
//! ```
//!
//! A request of a few bytes can read, return or rewrite a value of megabytes: `GET`, `EXPIRE`,
//! `APPEND`. A batch of them would fill the memory and hold the lock for long. So each is postponed
//! until the client's server has claimed memory for it.

use std::sync::Arc;
use std::time::Duration;

use bitcask::Intent;
use cluster::txn::Plan;
use cluster::{Event, Refusal, Reply, SlotId, Write, router};
use names::token_of;
use net::LARGE_REPLY_LEN;
use smallvec::SmallVec;

use crate::clock;
use crate::node::Node;
use crate::request::batch::{Batch, Outcome};
use crate::request::operations::{Operation, Task};
use crate::request::transactions::batch_of;
use crate::storage::adapter::engine_slot;

/// Longest record that the engine's cache keeps.
const CACHED_LEN_MAX: usize = 4096;

/// Lists of up to so many requests stay on the stack. It is a usual depth of pipelines.
const USUAL_COUNT: usize = 16;

/// How long reads wait for the state machine: far longer than it lets them wait for leases.
const PERMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// How a request is tried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    /// Whether it is executed in order with writes. Otherwise it is a read.
    pub is_update: bool,
    /// The client's id and number (R24).
    pub request: Option<(u64, u64)>,
    /// Whether an earlier try may have been executed, or may still be.
    pub is_retry: bool,
    /// Whether memory for large values is claimed.
    pub may_be_large: bool,
    /// Whether it is the first of those that a connection sends to this server together.
    pub is_first: bool,
}

/// A request of a front end that can be executed at any server.
pub trait Routable {
    /// Returns what the router must know of it.
    fn command(&self) -> router::Command;

    /// Returns its first key; it is empty if there is none.
    fn key(&self) -> &[u8];

    /// Gives each key whose value it reads to `visit`.
    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8]));

    /// Returns it as an update.
    fn task(&self, attempt: Attempt) -> Task<'_>;

    /// Returns the reply to it as a read, unless this server may not answer now.
    fn read(&self, node: &Node) -> Option<Vec<u8>>;

    /// Appends it as another server expects it: one request of Redis's protocol.
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>);

    /// Returns what an outcome means for it.
    fn understand(&self, outcome: Outcome) -> router::Outcome;

    /// Tells it the time, because it has waited.
    fn set_time(&mut self, now_ms: u64);

    /// Fixes the time for its runs in a transaction, in microseconds since 1970-01-01 UTC.
    fn fix_time(&mut self, now_us: u64) {
        self.set_time(now_us / 1000);
    }

    /// Returns its keys and what it does with them, if it must run as a transaction.
    fn plan(&self) -> Plan {
        Plan::default()
    }

    /// Calls `run`, which runs it outside the state machine's lock, for `limit` if it has proved long.
    /// All runs of a transaction have the same seed.
    fn run_apart<T>(&self, _limit: Option<Duration>, _seed: u64, run: impl FnOnce() -> T) -> T {
        run()
    }
}

impl Attempt {
    /// Returns the task of a put that does not depend on the present value.
    #[must_use]
    pub fn put<'a>(self, key: &'a [u8], value: &'a [u8], expires_at_ms: Option<u64>) -> Task<'a> {
        Task::Put(Write {
            key,
            value: Some(value),
            expires_at_ms,
            condition: None,
            request: self.request,
        })
    }
}

fn refused(refusal: Refusal) -> Outcome {
    Outcome::Replied(Reply::Refused(refusal))
}

impl Node {
    /// Executes tries. Each has the position of its outcome in `batch`. `is_cut` says whether an update
    /// was postponed, and is kept from call to call: those behind it must not overtake it.
    pub fn try_here<'r, R: Routable + 'r>(
        self: &Arc<Self>,
        tries: impl Iterator<Item = (usize, &'r R, Attempt)> + Clone,
        batch: &Arc<Batch>,
        is_cut: &mut bool,
    ) {
        let slot = |request: &R| request.command().slot;
        self.prefetch(
            tries.clone().map(|(_, request, _)| (slot(request), request.key())),
            Intent::Write,
        );
        let mut updates = SmallVec::<[Operation<'_>; USUAL_COUNT]>::new();
        let (mut reads, mut ended, mut buf) = (Vec::new(), Vec::new(), Vec::new());
        for (index, request, attempt) in tries {
            *is_cut &= !attempt.is_first;
            let task = attempt.is_update.then(|| request.task(attempt));
            let len = match task {
                Some(Task::Put(_)) => 0,
                Some(_) => self.fetch_short_values(request, &mut buf),
                None => self.stored_len(request),
            };
            if len >= LARGE_REPLY_LEN && !attempt.may_be_large {
                *is_cut = true;
                ended.push((index, Outcome::Large(len)));
            } else if *is_cut {
                ended.push((index, refused(Refusal::Stopped)));
            } else if let Some(task) = task {
                if len > CACHED_LEN_MAX && request.command().is_script {
                    self.fetch_long_values(request, &mut buf);
                }
                updates.push(Operation { index, slot: slot(request), task });
            } else {
                reads.push((index, request));
            }
        }
        if !updates.is_empty() {
            self.submit(updates.iter().copied(), batch);
        }
        self.read_in_order(&reads, &mut ended, batch);
        if !ended.is_empty() {
            batch.add(ended, None);
        }
    }

    /// Gives the keys whose values a request reads to `visit`, each with its slot.
    fn visit_keys(&self, request: &impl Routable, mut visit: impl FnMut(SlotId, &[u8])) {
        let command = request.command();
        request.visit_read_keys(&mut |key| {
            visit(
                if command.key.is_some() { command.slot } else { self.slot_of(token_of(key)) },
                key,
            );
        });
    }

    fn stored_len(&self, request: &impl Routable) -> usize {
        let mut len = 0;
        self.visit_keys(request, |slot, key| len += self.record_len(slot, key));
        len
    }

    /// Reads an update's short values into the engine's cache, so that the lock is not held while a
    /// file is read. Returns the bytes of all its values.
    fn fetch_short_values(&self, request: &impl Routable, buf: &mut Vec<u8>) -> usize {
        let mut len = 0;
        self.visit_keys(request, |slot, key| {
            len += match self.store.get_up_to(engine_slot(slot), key, CACHED_LEN_MAX, buf) {
                Ok(found) => found.map_or(0, |it| key.len() + it.value.len()),
                // Damage shows when the value is needed.
                Err(_) => self.record_len(slot, key),
            };
        });
        len
    }

    /// Reads each long value once. The engine does not keep it, but the operating system does.
    fn fetch_long_values(&self, request: &impl Routable, buf: &mut Vec<u8>) {
        let mut fetched = std::collections::BTreeSet::new();
        self.visit_keys(request, |slot, key| {
            if self.record_len(slot, key) > CACHED_LEN_MAX && fetched.insert(key.to_vec()) {
                drop(self.store.get(engine_slot(slot), key, buf));
            }
        });
    }

    /// Answers reads. From the first one that has no permit on, all wait, so that none overtakes it.
    fn read_in_order<R: Routable>(
        self: &Arc<Self>,
        reads: &[(usize, &R)],
        ended: &mut Vec<(usize, Outcome)>,
        batch: &Arc<Batch>,
    ) {
        let answer = |request: &R| {
            let reply = request.read(self)?.into();
            Some(Outcome::Replied(Reply::Updated { reply, has_written: false }))
        };
        let begin = ended.len();
        ended.extend(reads.iter().map_while(|(index, request)| Some((*index, answer(request)?))));
        let rest = reads.get(ended.len() - begin..).unwrap_or_default();
        if rest.is_empty() {
            return;
        }
        let mut refusals = self.ask_for_permits(rest).into_iter();
        for (position, (index, request)) in rest.iter().enumerate() {
            let outcome = answer(request).or(refusals.next().flatten());
            let is_primary =
                || self.map().slot(request.command().slot).primary_id() == Some(self.id);
            if outcome.is_none() && !request.key().is_empty() && is_primary() {
                // A slot with an open vote has no permit, and in a busy one that may last (R42).
                let updates = rest.iter().skip(position).map(|(index, request)| {
                    let (slot, task) = (request.command().slot, request.task(Attempt::default()));
                    Operation { index: *index, slot, task }
                });
                return self.submit(updates, batch);
            }
            ended.push((*index, outcome.unwrap_or(refused(Refusal::Stopped))));
        }
    }

    /// Asks the state machine to permit these reads, and returns for each why it does not.
    ///
    /// The state machine reads the key itself at a primary, where it can wait for leases. It also does
    /// where a read has failed in spite of a permit, so that it replaces a damaged copy (R4).
    fn ask_for_permits<R: Routable>(
        self: &Arc<Self>,
        reads: &[(usize, &R)],
    ) -> Vec<Option<Outcome>> {
        let (map, now, mut gets, mut wanted) = (self.map(), clock::now(), Vec::new(), Vec::new());
        for (position, (_, request)) in
            reads.iter().enumerate().filter(|(_, it)| !it.1.key().is_empty())
        {
            let slot = request.command().slot;
            let needs_get = match self.permits.snapshot(slot, now) {
                Some(_) => request.read(self).is_none(),
                None => map.slot(slot).primary_id() == Some(self.id),
            };
            match needs_get {
                true => gets.push((
                    position,
                    Operation { index: gets.len(), slot, task: Task::Get(request.key()) },
                )),
                false => wanted.push(Event::PermitWanted(slot)),
            }
        }
        if !wanted.is_empty() {
            self.run(|core| core.step_all(wanted));
        }
        let mut refusals: Vec<_> = reads.iter().map(|_| None).collect();
        if !gets.is_empty() {
            let batch = batch_of(gets.len());
            self.submit(gets.iter().map(|(_, get)| *get), &batch);
            while !batch.wait(PERMIT_WAIT_MAX) && clock::now().since(now) < PERMIT_WAIT_MAX {}
            batch.take(|index, outcome| {
                let place = gets.get(index).and_then(|(position, _)| refusals.get_mut(*position));
                let is_refused = !matches!(outcome, Outcome::Replied(Reply::Value(_)));
                if let Some(place) = place.filter(|_| is_refused) {
                    *place = Some(outcome);
                }
            });
        }
        refusals
    }
}
