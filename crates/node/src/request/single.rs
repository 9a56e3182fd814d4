//! Executes one request in a batch of its own, without a copy of the request.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use cluster::execution::CallKind;
use cluster::execution::batch::{self, BatchMember, BatchTime};
use cluster::{Records, router};

use crate::clock;
use crate::node::Node;
use crate::request::coordinator::Coordinator;
use crate::request::front_end::{AnyWay, ScriptSettings};
use crate::request::outcomes::{OperationOutcome, Outcomes};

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

impl<R: AnyWay> BatchMember for Single<'_, R> {
    /// The bytes stay with the connection.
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

impl Node {
    /// Executes a request and waits for it. Its outcome is the only one of `outcomes`.
    pub(super) fn execute_single<R: AnyWay>(
        self: &Arc<Self>,
        request: &mut R,
        tried: &router::Try,
        quota_len: usize,
        outcomes: &Outcomes,
        raise_claim: &mut dyn FnMut(usize) -> bool,
    ) {
        // Plan the batch, and keep its locks for as long as it runs.
        let plan = self.complete_plan(request.plan(), quota_len);
        let kind = CallKind::of(request.route().shape, &plan.keys);
        let budget = request.batch_budget();
        let kept_locks = self.requests.lock_keeper.add(clock::now());
        let prolonged = kept_locks.clone();
        let scripts = ScriptSettings {
            seed: fastrand::u64(..),
            long_limit: self.requests.long_run_max,
            is_long: false,
            on_long: Rc::new(move || prolonged.set_long_from(clock::now())),
        };

        // Coordinate it on this thread.
        let single = Box::new(Single { request, scripts });
        let batch = batch::Batch::of_one(single, kind, plan, tried, budget, &mut &**self);
        let mut coordinator = Coordinator::<R>::new(self, batch, kept_locks, raise_claim);
        match coordinator.execute() {
            router::TryOutcome::Replied(reply) => {
                outcomes.add([(0, OperationOutcome::Replied(reply))], coordinator.unsynced)
            }
            router::TryOutcome::Large(len) => {
                outcomes.add([(0, OperationOutcome::Large(len))], None)
            }
        }
    }
}
