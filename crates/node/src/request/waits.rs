//! Reports to primaries which keys this server's blocked clients wait for, so that a blocked client
//! goes before a write that would take its element (R90). The [`WaitReporter`] decides what to
//! report, and this file sends it.

use std::sync::{Arc, MutexGuard, PoisonError};

use cluster::execution_paths::{ClientWait, WaitReporter};

use crate::clock;
use crate::node::Node;
use crate::request::steps::{Steps, send_in_background};

/// The waits of one blocked client. They end when this is dropped.
struct ReportedWaits {
    node: Arc<Node>,
    waits: Vec<ClientWait>,
}

impl Drop for ReportedWaits {
    fn drop(&mut self) {
        self.node.wait_reporter().end(clock::now(), &self.waits);
    }
}

impl Node {
    /// Reports to the primaries what a client waits for. The waits end when the result is dropped.
    pub fn report_waits(self: &Arc<Self>, mut waits: Vec<ClientWait>) -> impl Sized + use<> {
        self.send_reports(|reporter| reporter.begin(&mut waits));
        ReportedWaits { node: Arc::clone(self), waits }
    }

    /// Sends the renewals and the ends of waits that are due.
    pub(crate) fn renew_waits(self: &Arc<Self>) {
        self.send_reports(|reporter| reporter.tick(clock::now()));
    }

    fn wait_reporter(&self) -> MutexGuard<'_, WaitReporter> {
        self.requests.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_reports(self: &Arc<Self>, reports_of: impl FnOnce(&mut WaitReporter) -> Steps) {
        // The steps are sent under this lock, so the end of a wait does not overtake its beginning.
        let mut reporter = self.wait_reporter();
        let steps = reports_of(&mut reporter);
        if !steps.is_empty() {
            send_in_background(self, steps, &self.map());
        }
    }
}
