//! The lifecycle of a running server: how it begins to serve, leaves the ring, and stops.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Event, LeaveObstacle, SlotId, StopReason};

use crate::clock;
use crate::host::machine::Core;
use crate::node::Node;

/// Pause between two checks whether a standalone server serves.
const BEGIN_CHECK_EVERY: Duration = Duration::from_millis(1);

/// Pause between two counts of a standalone server's open votes. A count visits every slot that has
/// an open vote.
const VOTES_CHECK_EVERY: Duration = Duration::from_millis(20);

/// How long a standalone server may take to start serving.
const BEGIN_MAX: Duration = Duration::from_secs(5);

/// Pause between two checks whether the state machine has stopped: one of its ticks.
const STOP_CHECK_EVERY: Duration = Duration::from_millis(10);

/// Why a server in a cluster stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The state machine decided so.
    StateMachine(StopReason),
    /// The server cannot leave the ring. It has begun to hand over its roles instead (R149), so
    /// another `End` follows.
    Staying(LeaveObstacle),
    /// The node of the ECS at this address runs an older program, at a format level that this
    /// version cannot serve (R155).
    OldNode(String),
    /// The ECS belongs to another cluster.
    OtherCluster,
    /// The server's ECS is a single node, and most of the given addresses belong to another cluster
    /// (R84). The list contains those addresses.
    Contradicted(Vec<String>),
}

impl Node {
    /// Registers a standalone server with itself, and waits until it serves.
    pub fn begin_standalone(self: &Arc<Self>) {
        self.handle(Event::EcsConnected);
        let is_ready = |core: &Core| {
            let mut all = SlotId::all().take(usize::from(self.welcome.slot_count));
            all.all(|slot| core.machine.slot_status(clock::now(), slot).can_write)
        };
        // The step above normally makes every slot writable. If the disk is full or fails, the
        // server waits for `BEGIN_MAX`, and then serves what it can.
        let until = clock::now() + BEGIN_MAX;
        while !self.inspect(is_ready) && clock::now() < until {
            clock::sleep(BEGIN_CHECK_EVERY);
        }
        self.await_stored_votes();
        // The first frame of keyspace events after a start signals a gap in the events, so it must
        // be sent before any client subscribes.
        self.send_events();
    }

    /// Waits until the votes that were open at the last stop are resolved (R69). Until then,
    /// requests for their keys would be refused, and a count of keys could include half a
    /// transaction. Stops waiting after [`BEGIN_MAX`] without progress.
    fn await_stored_votes(&self) {
        let mut open_count = self.transaction_counts().open_count;
        let mut progress_at = clock::now();
        while open_count > 0 && clock::since(progress_at) < BEGIN_MAX {
            clock::sleep(VOTES_CHECK_EVERY);
            let left_count = self.transaction_counts().open_count;
            if left_count < open_count {
                progress_at = clock::now();
            }
            open_count = left_count;
        }
    }

    /// Begins to leave the ring. An [`End`] follows when this server has left, or must stay.
    pub fn begin_leaving(self: &Arc<Self>) {
        self.handle(Event::Leave);
    }

    /// Begins to stop the server. An [`End`] follows when other servers have taken over what they
    /// can.
    pub fn begin_stop(self: &Arc<Self>) {
        self.handle(Event::Stop);
    }

    /// Returns whether the stop has begun.
    pub fn is_stopping(&self) -> bool {
        self.inspect(|core| core.machine.is_stopping())
    }

    /// Reports that all clients have disconnected, and waits until the peers no longer need this
    /// server.
    pub fn finish_stop(self: &Arc<Self>) {
        self.handle(Event::Drained);
        while !self.inspect(|core| core.machine.has_stopped()) {
            clock::sleep(STOP_CHECK_EVERY);
        }
        if !self.is_standalone() {
            // Send a last frame of keyspace events. Otherwise the other servers would treat this
            // server's silence after its last hand-over as a gap.
            self.send_events();
        }
    }

    /// Reports to the process that this server must stop.
    pub(crate) fn report_end(&self, end: End) {
        // The send fails only if the process is ending, so the error is ignored.
        self.host.ends.send(end).unwrap_or_default();
    }

    /// Closes the connections with peers and the ECS.
    pub fn hang_up(&self) {
        self.host.is_ending.store(true, Ordering::Relaxed);
        self.peers.end_forwarding();
        let mut core = self.lock();
        let of_replication = core.links.take_senders();
        let of_ecs = core.ecs.take_senders();
        drop(core);
        let of_heartbeats = self.peers.take_heartbeat_senders();
        for sender in of_replication.into_iter().chain(of_heartbeats).chain(of_ecs) {
            sender.close();
        }
    }

    /// Returns whether [`hang_up`](Self::hang_up) was called. The server then opens no more
    /// connections.
    pub fn is_ending(&self) -> bool {
        self.host.is_ending.load(Ordering::Relaxed)
    }
}
