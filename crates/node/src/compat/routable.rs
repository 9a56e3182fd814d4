//! Keeps the released trait [`Routable`] working, by implementing the node's current
//! [traits](crate::front_end) for it.

use std::time::Duration;

use cluster::execution::batch::BatchTime;
use cluster::execution::read::Unanswered;
use cluster::txn::Plan;
use cluster::{Records, router};

use crate::node::Node;
use crate::request::front_end::{
    Attempt, BatchRequest, LocalRequest, RoutedRequest, ScriptSettings,
};
use crate::request::operations::Task;
use crate::request::outcomes::OperationOutcome;

/// A request of a front end that can be executed at any server.
pub trait Routable {
    /// Returns what the router must know of the request.
    fn command(&self) -> router::Command;

    /// Returns the first key, which is empty if there is none.
    fn key(&self) -> &[u8];

    /// Gives each key whose value the request reads to `visit`.
    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8]));

    /// Returns the request as an update.
    fn task(&self, attempt: Attempt) -> Task<'_>;

    /// Returns the reply to the request as a read, unless this server may not answer now.
    fn read(&self, node: &Node) -> Option<Vec<u8>>;

    /// Appends the request as another server expects it, in Redis's protocol.
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>);

    /// Returns what an outcome means for the router.
    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome;

    /// Updates the request's time after it has waited.
    fn set_time(&mut self, now_ms: u64);

    /// Fixes the time for the request's runs in a transaction, in microseconds since 1970-01-01
    /// UTC.
    fn fix_time(&mut self, now_us: u64) {
        self.set_time(now_us / 1000);
    }

    /// Returns the request's keys and what it does with them, if it must run as a transaction.
    fn plan(&self) -> Plan {
        Plan::default()
    }

    /// Calls `run`, which runs the request outside the state machine's lock, for `limit` if it has
    /// proved long. All runs of a transaction have the same seed.
    fn run_apart<T>(&self, _limit: Option<Duration>, _seed: u64, run: impl FnOnce() -> T) -> T {
        run()
    }
}

impl<R: Routable> LocalRequest for R {
    fn route(&self) -> router::Route {
        self.command().into()
    }

    fn key(&self) -> &[u8] {
        Routable::key(self)
    }

    fn plan(&self) -> Plan {
        Routable::plan(self)
    }

    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        Routable::visit_read_keys(self, visit);
    }

    fn task(&self, attempt: Attempt) -> Task<'_> {
        Routable::task(self, attempt)
    }

    fn read(&self, node: &Node, attempt: Attempt) -> Result<Vec<u8>, Unanswered> {
        if attempt.is_update || self.command().access != router::Access::Read {
            return Err(Unanswered::NotNow);
        }
        Routable::read(self, node).ok_or(Unanswered::NotNow)
    }
}

impl<R: Routable> RoutedRequest for R {
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        Routable::write_forwarded(self, attempt, out);
    }

    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome {
        Routable::understand(self, outcome)
    }

    fn set_time(&mut self, now_ms: u64) {
        Routable::set_time(self, now_ms);
    }
}

impl<R: Routable> BatchRequest for R {
    fn fix_time(&mut self, time: BatchTime) {
        Routable::fix_time(self, time.now_us);
    }

    fn run_in_batch(&self, scripts: &ScriptSettings, records: &mut dyn Records) -> Vec<u8> {
        let Task::Run { key, program, .. } = Routable::task(self, Attempt::default()) else {
            unreachable!("a put needs no batch")
        };
        let limit = if scripts.is_long { Some(scripts.long_limit) } else { None };
        self.run_apart(limit, scripts.seed, || program.run(records.slot_of(key), key, records))
    }
}
