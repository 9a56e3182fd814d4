//! What a front end implements to have its requests executed anywhere in the cluster.

use std::rc::Rc;
use std::time::Duration;

use cluster::execution::Budget;
use cluster::execution::batch::{BatchTime, Member};
use cluster::txn::Plan;
use cluster::{Compute, Records, Reply, Write, router};

use crate::node::Node;
use crate::request::batch::Outcome;
use crate::request::operations::Task;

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

/// How the scripts of a batch of one run.
#[doc(hidden)]
pub struct ScriptSettings {
    /// All runs of the request draw the same random numbers (R60).
    pub seed: u64,
    /// The processor time of a long script.
    pub long_limit: Duration,
    /// Whether the request has proved long before this run.
    pub is_long: bool,
    /// Says that it proves long during the run, so its locks must be prolonged (R61).
    pub on_long: Rc<dyn Fn()>,
}

/// A request of a front end that can be executed at any server.
pub trait Routable {
    /// Returns what the router must know of it.
    fn command(&self) -> router::Command;

    /// Returns its first key; it is empty if there is none.
    fn key(&self) -> &[u8];

    /// Gives each key whose value it reads to `visit`.
    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8]));

    /// Returns whether it is a command that needs only the outline of its key's string.
    #[doc(hidden)]
    fn needs_only_outline(&self) -> bool {
        false
    }

    /// Returns those of its keys for which the outline of a long string will probably do, sorted.
    #[doc(hidden)]
    fn outline_keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Returns about how many bytes it reads from the pages of a string, if its key has this value.
    #[doc(hidden)]
    fn paged_read_len(&self, _value: &[u8]) -> usize {
        0
    }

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

    /// Returns the thresholds of a batch that has only this request.
    #[doc(hidden)]
    fn batch_budget(&self) -> Budget {
        Budget::USUAL
    }

    /// Returns whether it may run in a group. It then needs a [`plan`](Self::plan).
    #[doc(hidden)]
    fn may_join(&self) -> bool {
        false
    }

    /// Gives the keys of its [`plan`](Self::plan) to `visit`, without copying them.
    #[doc(hidden)]
    fn visit_planned_keys<'s>(&'s self, _visit: impl FnMut(&'s [u8])) {
        unreachable!("it may not join a group")
    }

    /// Returns a copy that another connection's thread can run.
    #[doc(hidden)]
    fn to_member(&self) -> Box<dyn Member + Send> {
        unreachable!("it may not join a group")
    }

    /// Returns the thresholds of a group that it leads.
    #[doc(hidden)]
    fn group_budget(&self) -> Budget {
        Budget::USUAL
    }

    /// Returns whether it is one command for one key, and no script.
    #[doc(hidden)]
    fn is_plain_command(&self) -> bool {
        false
    }

    /// Returns whether it changes a part of a string.
    #[doc(hidden)]
    fn is_edit(&self) -> bool {
        false
    }

    /// Gives it to `run`, if it may run as a read now.
    #[doc(hidden)]
    fn with_read<T>(&self, _run: impl FnOnce(&dyn Compute) -> T) -> Option<T> {
        None
    }

    /// Fixes the time for its runs in a batch.
    #[doc(hidden)]
    fn fix_batch_time(&mut self, time: BatchTime) {
        self.fix_time(time.now_us);
    }

    /// Runs it as the only request of a batch, and returns its reply.
    #[doc(hidden)]
    fn run_in_batch(&self, scripts: &ScriptSettings, records: &mut dyn Records) -> Vec<u8> {
        let Task::Run { key, program, .. } = self.task(Attempt::default()) else {
            unreachable!("a put needs no batch")
        };
        let limit = if scripts.is_long { Some(scripts.long_limit) } else { None };
        self.run_apart(limit, scripts.seed, || program.run(records.slot_of(key), key, records))
    }

    /// Calls `wait` in the middle of a run. Meanwhile this thread may run other requests.
    #[doc(hidden)]
    fn suspend_run<T>(wait: impl FnOnce() -> T) -> T {
        wait()
    }

    /// Calls `run`, which runs it outside the state machine's lock, for `limit` if it has proved long.
    /// All runs of a transaction have the same seed.
    fn run_apart<T>(&self, _limit: Option<Duration>, _seed: u64, run: impl FnOnce() -> T) -> T {
        run()
    }
}

impl Attempt {
    /// Returns how the router's try is made, at this position among those for the same server.
    pub(super) fn of(tried: &router::Try, position: usize) -> Self {
        let router::Try { is_update, request, is_retry, may_be_large, .. } = *tried;
        Self { is_update, request, is_retry, may_be_large, is_first: position == 0 }
    }

    /// Returns the task of a put that does not depend on the present value.
    #[must_use]
    pub fn put<'a>(self, key: &'a [u8], value: &'a [u8], expires_at_ms: Option<u64>) -> Task<'a> {
        Task::Put(Write { expires_at_ms, ..self.write(key, value) })
    }

    /// Returns the same with a time to live, which counts from when the value is stored.
    #[must_use]
    pub fn timed_put<'a>(self, key: &'a [u8], value: &'a [u8], ttl_ms: u64) -> Task<'a> {
        Task::Timed { write: self.write(key, value), ttl_ms, is_blind: true }
    }

    fn write<'a>(self, key: &'a [u8], value: &'a [u8]) -> Write<'a> {
        let request = self.request;
        Write { key, value: Some(value), expires_at_ms: None, condition: None, request }
    }
}

/// The front end of a connection.
pub trait Client<R> {
    /// Takes the reply to the next request. `may_repeat` says that it is a refusal after which the
    /// client may send its whole pipeline again.
    fn reply(&mut self, request: &R, reply: Reply, may_repeat: bool);

    /// Says that the replies that follow must not be sent before this position is synced.
    fn hold(&mut self, position: u64);

    /// Waits for memory for the next reply. Returns `false` if the client is gone.
    fn claim(&mut self, len: usize) -> bool;

    /// Raises the claim for the next reply to `len`, if that needs no waiting. Returns whether it has.
    #[doc(hidden)]
    fn raise_claim(&mut self, _len: usize) -> bool {
        false
    }
}
