//! Executes one request in a batch of its own. The batch borrows the request instead of copying it.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use cluster::execution_paths::CallKind;
use cluster::execution_paths::batch::{self, BatchMember, BatchTime};
use cluster::{Records, router};

use crate::clock;
use crate::request::coordinator::{Coordinator, complete_plan};
use crate::request::front_end::{AnyPath, ScriptSettings};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::request::server::RequestHost;

/// The only request of a batch.
struct Single<'r, R> {
    request: &'r mut R,
    scripts: ScriptSettings,
}

impl<R> fmt::Debug for Single<'_, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Single")
    }
}

impl<R: AnyPath> BatchMember for Single<'_, R> {
    /// The request's bytes stay with the connection, so the batch counts none.
    fn byte_len(&self) -> usize {
        0
    }

    fn is_abandoned(&self) -> bool {
        false
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.request.fix_time(time);
    }

    fn make_long(&mut self) {
        self.scripts.is_long = true;
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        self.request.run_in_batch(&self.scripts, records)
    }
}

/// Executes a request as a batch, and waits for its outcome, which goes to position 0 of
/// `outcomes`.
pub(super) fn execute_single<H: RequestHost, R: AnyPath>(
    host: &Arc<H>,
    request: &mut R,
    tried: &router::Try,
    quota_len: usize,
    outcomes: &Outcomes,
    raise_claim: &mut dyn FnMut(usize) -> bool,
) {
    // Plan the batch, and keep its locks for as long as it runs.
    let mut shared = host.requests();
    let plan = complete_plan(shared, request.plan(), quota_len);
    let kind = CallKind::of(request.route().shape, &plan.keys);
    let budget = request.batch_budget();
    let kept_locks = shared.lock_keeper.add(clock::now());
    let prolonged = kept_locks.clone();
    let scripts = ScriptSettings {
        seed: fastrand::u64(..),
        long_limit: shared.long_run_max,
        is_long: false,
        on_long: Rc::new(move || prolonged.set_long_from(clock::now())),
    };

    // Coordinate the batch on this thread.
    let single = Box::new(Single { request, scripts });
    let batch = batch::Batch::of_one(single, kind, plan, tried, budget, &mut shared);
    let mut coordinator = Coordinator::<H, R>::new(host, batch, kept_locks, raise_claim);
    match coordinator.execute() {
        router::TryOutcome::Replied(reply) => {
            outcomes.add([(0, OperationOutcome::Replied(reply))], coordinator.unsynced)
        }
        router::TryOutcome::Large(len) => outcomes.add([(0, OperationOutcome::Large(len))], None),
    }
}
