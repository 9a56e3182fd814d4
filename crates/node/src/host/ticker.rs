//! The thread `tick`. The state machine has no clock, so this thread gives it the time, and the
//! messages that have arrived on heartbeat connections. Leases depend on this thread, so it never
//! syncs records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Event, Time, Vitals, router};
use crossbeam_channel::Receiver;

use crate::host::accept_watch::AcceptWatch;
use crate::host::machine::Core;
use crate::metrics::sync_times;
use crate::node::Node;
use crate::{clock, simulation, wall_clock};

/// Interval of the ticks. The state machine requires 10 ms.
const TICK: Duration = Duration::from_millis(10);

/// What the thread remembers from one tick to the next.
struct Ticker {
    accept_watch: AcceptWatch,
    /// Whether the disk had failed at the last tick.
    was_failed: bool,
    /// Whether the metadata says that a loss of records must still be reported to the ECS.
    has_unreported_loss: bool,
}

/// Ticks until the server stops. `renewals` signals that lease renewals have arrived.
pub(super) fn run(
    node: &Arc<Node>,
    accept_watch: AcceptWatch,
    renewals: &Receiver<()>,
    stopped: &Receiver<()>,
) {
    let has_unreported_loss = node.disk.has_unreported_loss();
    let mut ticker = Ticker { accept_watch, was_failed: false, has_unreported_loss };
    while simulation::is_on() {
        clock::sleep(TICK);
        ticker.tick(node);
    }
    let ticks = crossbeam_channel::tick(TICK);
    loop {
        crossbeam_channel::select_biased! {
            recv(stopped) -> _ => return,
            recv(ticks) -> _ => ticker.tick(node),
            recv(renewals) -> _ => node.run_without_sync(Core::step_heartbeats),
        }
    }
}

impl Ticker {
    fn tick(&mut self, node: &Arc<Node>) {
        // Check this server's own health: its disk and its accept loop.
        let has_failed = node.store.poison_cause().is_some();
        let is_new_failure = has_failed && !self.was_failed;
        self.was_failed = has_failed;
        if is_new_failure {
            // Record the failure here, because a sync or merge in the background may have been the
            // first to find it.
            node.record_disk_failure();
        }
        let accepting = self.accept_watch.tick();
        // End the inbox's pause at each tick: during a slow sync, writes must still reach the state
        // machine, which may have to refuse them.
        node.host.inbox.resume();
        // Step the state machine, and publish what other threads read without the lock.
        let mut is_registered = false;
        node.run_without_sync(|core| {
            if let Some(accepting) = accepting {
                core.step(Event::Accepting(accepting));
            }
            if is_new_failure {
                core.fail_storage();
            }
            core.step_heartbeats();
            core.step_all([Event::Vitals(node.vitals()), Event::Tick]);
            node.host.is_throttled.store(core.machine.throttled_count() > 0, Ordering::Relaxed);
            node.host.has_full_peer.store(core.machine.has_full_peer(), Ordering::Relaxed);
            if core.machine.is_all_well(clock::now()) {
                node.host.well_at.store(clock::now().0, Ordering::Relaxed);
            }
            is_registered = core.machine.incarnation().0 > 0;
        });
        // Drive the timers that are outside the state machine.
        node.tick_ecs();
        node.keep_locks();
        node.renew_waits();
        if self.has_unreported_loss && is_registered && !has_failed {
            // The registration has told the ECS that records may be missing, so the note in the
            // metadata can be cleared.
            match node.disk.clear_unreported_loss() {
                Ok(()) => self.has_unreported_loss = false,
                Err(error) => log::warn!("{error}"),
            }
        }
    }
}

impl Node {
    /// Returns the signs of health that this server sends to its peers.
    pub(crate) fn vitals(&self) -> Vitals {
        Vitals {
            syncs: sync_times::times(),
            wall_ms: wall_clock::own_ms(),
            step_count: self.host.turns.step_count(),
        }
    }

    /// Returns when this server and all its peers last made progress.
    pub(crate) fn well_at(&self) -> Time {
        Time(self.host.well_at.load(Ordering::Relaxed))
    }

    /// Returns whether writes are waiting for other servers. A client's further writes should then
    /// be held back until its earlier ones are answered.
    pub fn is_throttled(&self) -> bool {
        self.host.is_throttled.load(Ordering::Relaxed)
    }
}

impl Node {
    /// Returns the current time of the monotonic clock, by which waits are measured.
    pub fn now(&self) -> Time {
        clock::now()
    }

    /// Returns whether a wait that began at `since` has timed out: the cluster has made no progress
    /// for `limit`, or the wait has reached the router's overall limit.
    pub fn has_timed_out(&self, since: Time, limit: Duration) -> bool {
        router::Router::has_timed_out(clock::now(), since, self.well_at(), limit)
    }

    /// Returns whether this server's disk or memory is full, or a server that shares slots with it
    /// has reported being full.
    #[inline]
    pub fn knows_of_full_disk(&self) -> bool {
        self.store.is_full()
            || self.store.is_memory_full()
            || self.host.has_full_peer.load(Ordering::Relaxed)
    }
}
