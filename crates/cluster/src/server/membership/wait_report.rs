//! Reports to the ECS in which slots this server, after a restart, waits for other copies. The
//! status can then say why those slots are not served (R114). The report travels in requests that
//! are sent anyway.
//!
//! A report lists all waits, and is made when they have changed. Every request carries the report
//! until one of these requests is answered, because the ECS drops a request that a later one has
//! overtaken (R9). On a new connection the ECS assumes that there are no waits.

use crate::message::WaitReport;
use crate::server::server_machine::Server;
use crate::types::Number;

/// The last report on this connection.
#[derive(Debug, Default)]
pub(super) struct ReportedWaits {
    waits: Vec<WaitReport>,
    /// The first request that has carried the report.
    first_request: Number,
}

impl Server {
    /// Returns the report for the request that is being sent, if the ECS may lack it.
    pub(super) fn next_wait_report(&mut self) -> Option<Vec<WaitReport>> {
        let report = |(&slot, &wait)| WaitReport { slot, term: self.map.slot(slot).term, wait };
        let waits: Vec<WaitReport> = self.copy_waits().iter().map(report).collect();
        let ecs = &mut self.membership.ecs;
        if waits != ecs.waits.waits {
            ecs.waits = ReportedWaits { waits, first_request: ecs.last_request };
        }
        (!ecs.is_settled(ecs.waits.first_request)).then(|| ecs.waits.waits.clone())
    }
}
