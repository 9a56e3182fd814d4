//! The traits that keep the path of a request independent of any client protocol. A front end
//! implements them, and can then have its requests executed anywhere in the cluster.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::execution_paths::Budget;
use cluster::execution_paths::batch::{BatchMember, BatchTime};
use cluster::execution_paths::read::Unanswered;
use cluster::router::{Grouping, Route};
use cluster::txn::Plan;
use cluster::{Durability, Records, Reply, Write, router};
use net::SMALL_REPLY_LEN;

use crate::node::Node;
use crate::request::operations::Task;
use crate::request::outcomes::{OperationOutcome, Outcomes};
pub use crate::request::quota::RoundQuota;
use crate::request::server::ServerView;

/// The parameters of one try of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    /// Whether the request is executed in order with writes. Otherwise it is a read.
    pub is_update: bool,
    /// The client's id and the request's number, by which a retry is executed only once (R24).
    pub request: Option<(u64, u64)>,
    /// Whether an earlier try may have been executed, or may still be.
    pub is_retry: bool,
    /// Whether the connection has reserved (*claimed*) memory for large values.
    pub may_be_large: bool,
    /// Whether this is the first of the tries that a connection sends to this server together.
    pub is_first: bool,
    /// The memory that the reply may take.
    pub quota: RoundQuota,
}

/// The script settings of a request that runs alone in its batch.
pub struct ScriptSettings {
    /// The seed of random numbers, so that all runs of the request draw the same ones (R60).
    pub seed: u64,
    /// The processor time limit of a long script.
    pub long_limit: Duration,
    /// Whether the request has proved long before this run.
    pub is_long: bool,
    /// Called when the request proves long during the run, so that its locks are prolonged (R61).
    pub on_long: Rc<dyn Fn()>,
}

/// What this server needs from a request to execute it as a read or a short write.
pub trait LocalRequest {
    /// Returns what the router must know of the request.
    fn route(&self) -> Route;

    /// Returns the first key, which is empty if there is none.
    fn key(&self) -> &[u8];

    /// Returns the declared keys, and what the request does with them.
    fn plan(&self) -> Plan;

    /// Calls `visit` with each key whose value the request reads.
    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8]));

    /// Returns whether the request is one command for one key, and no script.
    fn is_plain_command(&self) -> bool {
        false
    }

    /// Returns whether the request's reads count as uses of their keys, for eviction (R94).
    fn is_use(&self) -> bool {
        true
    }

    /// Returns whether the request is a command that needs only the outline (the length and expiry)
    /// of its key's string.
    fn needs_only_outline(&self) -> bool {
        false
    }

    /// Returns the keys for which the outline of a long string is probably enough, sorted.
    fn outline_keys(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Returns about how many bytes the request reads from pages, if its key has this value.
    fn paged_read_len(&self, _value: &[u8]) -> usize {
        0
    }

    /// Returns when the request's writes may be acknowledged.
    fn durability(&self) -> Durability {
        Durability::Synced
    }

    /// Returns the request as an operation of the state machine.
    fn task(&self, attempt: Attempt) -> Task<'_>;

    /// Executes the request as a read, by this server's permits, and returns the reply.
    ///
    /// # Errors
    /// `NotNow` if this server may not answer now, or needs a claim of memory first. `Left` if the
    /// request needs a batch.
    fn read(&self, node: &Node, attempt: Attempt) -> Result<Vec<u8>, Unanswered>;
}

/// What a connection's router needs from a request.
pub trait RoutedRequest {
    /// Appends the request as another server expects it, in Redis's protocol.
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>);

    /// Appends the tries of a round that go to one server. An implementation may write their common
    /// parts only once.
    fn write_round<'r>(tries: impl Iterator<Item = (&'r Self, Attempt)>, out: &mut Vec<u8>)
    where
        Self: Sized + 'r,
    {
        for (request, attempt) in tries {
            request.write_forwarded(attempt, out);
        }
    }

    /// Returns whether the request searches an index. Other reads must not wait behind a search.
    fn is_search(&self) -> bool {
        false
    }

    /// Returns what the outcome of a try means for the router.
    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome;

    /// Updates the request's time after it has waited.
    fn set_time(&mut self, now_ms: u64);

    /// Renames the request's keys if a database's placement, pinned or spread, has changed (R106).
    /// Returns whether the placement has changed, in which case the route may have changed too.
    fn follow_placements(&mut self, _server: &impl ServerView) -> bool {
        false
    }
}

/// What a batch needs from a request. The defaults are those of a request that never joins a group.
pub trait BatchRequest {
    /// Returns the thresholds of a batch that has only this request.
    fn batch_budget(&self) -> Budget {
        Budget::USUAL
    }

    /// Fixes the time for the request's runs in a batch.
    fn fix_time(&mut self, time: BatchTime);

    /// Runs the request as the only one of its batch, and returns the reply.
    fn run_in_batch(&self, scripts: &ScriptSettings, records: &mut dyn Records) -> Vec<u8>;

    /// Calls `wait` in the middle of a run. Meanwhile this thread may run other requests.
    fn suspend_run<T>(wait: impl FnOnce() -> T) -> T {
        wait()
    }

    /// Returns whether the request may run in a group.
    fn grouping(&self) -> Grouping {
        Grouping::Never
    }

    /// Returns whether the request changes a part of a string. This is cheaper than `grouping`.
    fn is_edit(&self) -> bool {
        false
    }

    /// Returns the thresholds of a group that the request leads.
    fn group_budget(&self) -> Budget {
        Budget::USUAL
    }

    /// Calls `visit` with each key of the request's plan, without copying the keys.
    fn visit_planned_keys<'s>(&'s self, _visit: impl FnMut(&'s [u8])) {
        unreachable!("the request joins no group")
    }

    /// Returns a copy that another connection's thread can run.
    fn to_member(&self) -> Box<dyn BatchMember + Send> {
        unreachable!("the request joins no group")
    }
}

/// A request that any server can execute on any path: as a read, a short write or a batch.
pub trait AnyPath: LocalRequest + RoutedRequest + BatchRequest {}

impl<R: LocalRequest + RoutedRequest + BatchRequest> AnyPath for R {}

/// The tries of a round that go to one server, in the client's order.
pub struct Tries<'t, R> {
    /// The router's tries.
    pub tries: &'t [router::Try],
    /// The outcomes of the round.
    pub outcomes: &'t Arc<Outcomes>,
    pub(super) first_index: usize,
    pub(super) requests: &'t [R],
    pub(super) quota: RoundQuota,
}

impl<'t, R> Tries<'t, R> {
    /// Returns each try's position in the outcomes, its request, and its [`Attempt`].
    pub fn iter(&self) -> impl Iterator<Item = (usize, &'t R, Attempt)> + Clone + use<'t, R> {
        let Self { tries, first_index, requests, quota, .. } = *self;
        tries.iter().enumerate().map(move |(position, tried)| {
            let router::Try { id, is_update, request, is_retry, claimed_len, .. } = *tried;
            let attempt = Attempt {
                is_update,
                request,
                is_retry,
                // A small reply that was only postponed to this round does not count as having
                // claimed memory.
                may_be_large: claimed_len >= SMALL_REPLY_LEN,
                is_first: position == 0,
                quota: RoundQuota {
                    share_len: quota.share_len.saturating_add(claimed_len),
                    ..quota
                },
            };
            let Some(request) = requests.get(id.index) else { unreachable!("it was submitted") };
            (first_index + position, request, attempt)
        })
    }
}

impl Attempt {
    /// Returns the task of a put that does not depend on the key's current value.
    #[must_use]
    pub fn put<'a>(self, key: &'a [u8], value: &'a [u8], expires_at_ms: Option<u64>) -> Task<'a> {
        Task::Put(Write { expires_at_ms, ..self.write(key, value) })
    }

    /// Like [`put`](Self::put), with a time to live that counts from when the value is stored.
    #[must_use]
    pub fn timed_put<'a>(self, key: &'a [u8], value: &'a [u8], ttl_ms: u64) -> Task<'a> {
        Task::Timed { write: self.write(key, value), ttl_ms, is_blind: true }
    }

    fn write<'a>(self, key: &'a [u8], value: &'a [u8]) -> Write<'a> {
        let request = self.request;
        Write { key, value: Some(value), expires_at_ms: None, condition: None, request }
    }
}

/// The front end of a connection, which receives the replies and provides memory for them.
pub trait Client<R> {
    /// Receives the reply to the next request. If `may_repeat` is set, the reply is a refusal after
    /// which the client may send its whole pipeline again.
    fn reply(&mut self, request: &R, reply: Reply, may_repeat: bool);

    /// Holds the following replies back until a standalone server's writes are synced up to this
    /// position.
    fn hold(&mut self, position: u64);

    /// Returns how many bytes the next round's replies may take without a claim.
    fn quota_len(&mut self) -> usize {
        usize::MAX
    }

    /// Waits for memory for the next reply. Returns `false` if the client is gone.
    fn claim(&mut self, len: usize) -> bool;

    /// Raises the claim for the next reply to `len`, if that needs no waiting. Returns whether the
    /// claim was raised.
    fn raise_claim(&mut self, _len: usize) -> bool {
        false
    }
}
