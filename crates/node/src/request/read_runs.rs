//! Executes a request that reads several records, without taking the state machine's lock. The
//! [read path](cluster::execution_paths::read) implements the logic, and this file connects it to
//! the server's store, permits and clock.

use std::sync::Arc;

use cluster::execution_paths::read::{Copies, Reader, Unanswered};
use cluster::router::Access;
use cluster::txn::READ_LEN_MAX;
use cluster::{Compute, Current, Entry, Refusal, Reply, SlotId, Time};
use net::LARGE_REPLY_LEN;
use record_names::token_of;

use crate::clock;
use crate::node::Node;
use crate::request::front_end::{Attempt, LocalRequest};
use crate::request::optimistic_reads::{Published, may_report_miss};
use crate::request::outcomes::OperationOutcome;
use crate::request::steps::want_permits;
use crate::simulation::{self, Delay};

/// A read may use this many times the memory that it has claimed: for a value, a working copy, and
/// the reply.
const CLAIMED_COPY_COUNT: usize = 3;

/// Published records, as a read sees them.
pub struct PublishedCopies<'a, P> {
    /// The records.
    pub records: &'a P,
    /// The clock of leases.
    pub now: &'a dyn Fn() -> Time,
    /// Returns whether a slot's visible writes are durable.
    pub is_durable: &'a dyn Fn(SlotId) -> bool,
    /// Memory for a value.
    pub buf: &'a mut Vec<u8>,
}

impl<P: Published> Copies for PublishedCopies<'_, P> {
    fn now(&self) -> Time {
        (self.now)()
    }

    fn now_ms(&self) -> u64 {
        self.records.now_ms()
    }

    fn value(
        &mut self,
        slot: SlotId,
        name: &[u8],
        len_max: usize,
    ) -> Result<Option<Current<'_>>, Unanswered> {
        simulation::delay(Delay::Preemption);
        self.records.live_value(slot, name, len_max, self.buf).or(Err(Unanswered::NotNow))
    }

    fn outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
    ) -> Result<Option<Current<'_>>, Unanswered> {
        simulation::delay(Delay::Preemption);
        self.records.live_outline(slot, key, len_max, self.buf).or(Err(Unanswered::NotNow))
    }

    fn version(&self, slot: SlotId, key: &[u8]) -> Result<Entry, Unanswered> {
        let records = self.records;
        let lsn = records.newest_lsn(slot, key);
        let is_live = lsn.is_some() && records.is_live(slot, key).or(Err(Unanswered::NotNow))?;
        if !is_live && !may_report_miss(records, slot, key) {
            return Err(Unanswered::NotNow);
        }
        let newest = lsn.map(|lsn| Entry { lsn, is_live });
        Ok(Entry { lsn: Entry::version(newest, || records.horizon(slot)), is_live })
    }

    fn is_durable(&self, slot: SlotId) -> bool {
        (self.is_durable)(slot)
    }
}

impl Node {
    /// Runs a request as a read, with the permits that this server has. `buf` is memory for values.
    ///
    /// # Errors
    /// `NotNow` if this server may not answer now, or must claim memory first. `Left` if the
    /// request needs a batch.
    pub fn run_as_read(
        &self,
        request: &(impl LocalRequest + Compute),
        attempt: Attempt,
        buf: &mut Vec<u8>,
    ) -> Result<Vec<u8>, Unanswered> {
        let map = self.borrow_map();
        if !self.may_begin_read(request, attempt) {
            return Err(Unanswered::NotNow);
        }
        let mut allowance = request.budget().read;
        if attempt.may_be_large && request.may_run_long() {
            // The claim covers the values or the reply. A run that needs far more memory, for
            // example for a parsed document, is handed over to a batch, which claims what it uses
            // (R78).
            let claimed_len = attempt.quota.share_len.saturating_mul(CLAIMED_COPY_COUNT);
            allowance.memory_len = claimed_len.min(READ_LEN_MAX);
        } else if attempt.may_be_large {
            allowance.memory_len = READ_LEN_MAX;
        } else if request.may_run_long() || request.route().access == Access::Write {
            allowance.memory_len = allowance.memory_len.min(attempt.quota.round_len);
        }
        // Do not wait for a sync here. A read of an unsynced slot is left to the state machine,
        // whose replies are held until their sync, so a whole pipeline waits for only one.
        let is_durable = &|slot| self.is_slot_synced(slot);
        let copies =
            &mut PublishedCopies { records: &self.store, now: &clock::now, is_durable, buf };
        let reader = Reader { copies, permits: &self.permits, ring: map.ring(), allowance };
        reader.run(request.route().slot, request.key(), request)
    }

    /// Runs a write as a read, and returns its reply if it changes nothing. First requests any
    /// missing permits, because no other read of these slots may have done so.
    pub fn run_as_no_op(
        self: &Arc<Self>,
        request: &(impl LocalRequest + Compute),
        attempt: Attempt,
        buf: &mut Vec<u8>,
    ) -> Option<Vec<u8>> {
        self.want_permits_of(request);
        self.run_as_read(request, attempt, buf).ok()
    }

    /// Asks for the permits that a request's declared keys lack.
    fn want_permits_of(self: &Arc<Self>, request: &impl LocalRequest) {
        let route = request.route();
        if route.key.is_some() {
            want_permits(self, std::iter::once(route.slot));
        } else {
            want_permits(self, request.plan().keys.iter().map(|key| self.slot_of(token_of(key))));
        }
    }

    /// Returns whether the declared keys can be read now, and without a further claim of memory.
    fn may_begin_read(&self, request: &impl LocalRequest, attempt: Attempt) -> bool {
        if request.is_plain_command() {
            // Only the sync is checked here, because the command's first read checks the permit and
            // the length.
            return self.is_slot_synced(request.route().slot);
        }
        let now = clock::now();
        let mut is_ready = true;
        self.visit_keys(request, |slot, key| {
            is_ready &= self.permits.snapshot(slot, now).is_some()
                && self.permits.covers(slot, key)
                && self.is_slot_synced(slot);
        });
        is_ready && (attempt.may_be_large || self.stored_len(request) < LARGE_REPLY_LEN)
    }

    /// Returns the outcome of a try as a read, unless this server may not answer it now. An update,
    /// or a request that is more than a plain read, first asks for the permits that it lacks.
    pub(super) fn try_as_read(
        self: &Arc<Self>,
        request: &impl LocalRequest,
        attempt: Attempt,
    ) -> Option<OperationOutcome> {
        if attempt.is_update || request.route().access != Access::Read {
            self.want_permits_of(request);
        }
        match request.read(self, attempt) {
            Ok(reply) => Some(OperationOutcome::Replied(Reply::Updated {
                reply: reply.into(),
                has_written: false,
            })),
            Err(Unanswered::Left(why)) => Some(OperationOutcome::refused(Refusal::Left(why))),
            Err(Unanswered::NotNow) => None,
        }
    }
}
