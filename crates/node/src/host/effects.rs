//! Executes the actions that are too slow to execute under the state machine's lock: replies,
//! writes to sockets, file reads and syncs. A step collects them as [`Effects`], and the same
//! thread executes them after it has released the lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bitcask::Error;
use cluster::txn::{Settlement, Urgency};
use cluster::{
    Bytes, Cause, Event, Link, Notice, PageTicket, ReadTicket, ServerId, StopReason, Version,
};
use smallvec::SmallVec;

use crate::host::lifecycle::End;
use crate::host::open_operations::Answers;
use crate::node::Node;
use crate::simulation::{self, Delay};
use crate::storage::conversions::engine_slot;
use crate::storage::sync::SyncBy;

/// What the thread must do after it has released the lock.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// Outcomes for clients.
    pub(super) answers: Answers,
    /// Whether a reply reveals a write that may not be synced yet.
    pub(super) has_unsynced_outcome: bool,
    /// Attempts of transactions to settle.
    pub(super) settlements: Vec<Settlement>,
    /// Reads whose results the state machine needs.
    pub(super) reads: Vec<(ReadTicket, Bytes)>,
    /// The connections with queued messages. A write usually goes to two replicas.
    pub(super) senders: SmallVec<net::Sender, 2>,
    /// Whether scripts wait in the state machine for their turn to run.
    pub(super) wants_turn: bool,
    /// The position in this server's sequence of writes up to which records need a sync, if any do.
    pub(super) unsynced: Option<u64>,
    /// How soon this step's records need their sync. Only a cluster sets it.
    pub(super) urgency: Option<Urgency>,
    rare: Option<Box<RareEffects>>,
}

/// The effects that ordinary requests never cause. They are boxed, so that an ordinary step need
/// not move and drop them.
#[derive(Debug, Default)]
pub(super) struct RareEffects {
    /// Pages of records that the state machine needs for learners.
    pub(super) pages: Vec<PageTicket>,
    /// Connections to open.
    pub(super) dials: Vec<(Link, String)>,
    /// Heartbeat connections to open.
    pub(super) heartbeat_dials: Vec<(Link, String)>,
    /// The peers that this server asks the ECS to replace, for the log.
    pub(super) accused: Vec<(ServerId, Cause)>,
    /// Findings about this server's copies, for the log.
    pub(super) notices: Vec<Notice>,
    /// Whether the files must be linked into an `aside` folder before a copy is dropped.
    pub(super) must_set_aside: bool,
    /// Connections to close.
    pub(super) closes: Vec<net::Sender>,
    /// The version of the new map, if this step has put one in force.
    pub(super) version: Option<Version>,
    /// What prevents the server from leaving the ring, if it has given up the attempt.
    pub(super) leave_obstacle: Option<cluster::LeaveObstacle>,
    /// Why the server must stop, if it must.
    pub(super) stop: Option<StopReason>,
    /// The disk's error, if it failed.
    pub(super) failure: Option<bitcask::Error>,
}

impl Effects {
    pub(super) fn rare(&mut self) -> &mut RareEffects {
        self.rare.get_or_insert_default()
    }
}

impl Node {
    /// Executes the effects of a step, and those of the steps that they lead to.
    #[inline]
    pub(super) fn execute(self: &Arc<Self>, effects: Effects, sync_by: SyncBy) {
        let mut reads = self.execute_all_but_reads(effects, sync_by);
        while !reads.is_empty() {
            reads = self.execute_all_but_reads(self.read(&reads), sync_by);
        }
    }

    /// Executes the effects of one step, and returns its reads.
    fn execute_all_but_reads(
        self: &Arc<Self>,
        mut effects: Effects,
        sync_by: SyncBy,
    ) -> Vec<(ReadTicket, Bytes)> {
        simulation::delay(Delay::Preemption);
        if effects.rare.as_ref().is_some_and(|rare| rare.failure.is_some()) {
            // Record the failure before other servers learn of it, because they may then continue
            // without this server.
            self.record_disk_failure();
        }
        // Send the queued messages first, so that other servers work while this one syncs.
        for sender in &effects.senders {
            sender.flush();
        }
        for sender in effects.rare.iter().flat_map(|rare| &rare.closes) {
            sender.close();
        }
        // Deliver the outcomes. On a standalone server, replies may have to wait for a sync.
        let must_wait = self.disk.holds_replies()
            && effects.has_unsynced_outcome
            && !mutant!("a reply before its sync");
        effects.answers.deliver(if must_wait { effects.unsynced } else { None });
        // Start the work that the step has asked for.
        for settlement in effects.settlements {
            self.settle(settlement);
        }
        if effects.wants_turn {
            self.host.inbox.push_turn();
        }
        if let Some(rare) = effects.rare.take() {
            self.execute_rare(*rare);
        }
        // Sync last, because it may block this thread.
        if let Some(upto) = effects.unsynced {
            // Wake the helper, so that the writes of clients that arrived meanwhile are appended
            // without waiting for this sync.
            self.host.inbox.wake_helper();
            self.sync(upto, effects.urgency, sync_by);
        }
        effects.reads
    }

    #[cold]
    fn execute_rare(self: &Arc<Self>, mut effects: RareEffects) {
        for (link, address) in effects.dials.drain(..) {
            self.dial_peer(link, address);
        }
        for (link, address) in effects.heartbeat_dials.drain(..) {
            self.dial_heartbeats(link, address);
        }
        for ticket in effects.pages.drain(..) {
            // The send fails only if the process is ending, so the error is ignored.
            self.host.pages.send(ticket).unwrap_or_default();
        }
        if effects.must_set_aside {
            self.set_files_aside();
        }
        self.report(&effects);
    }

    /// Logs what the step has found, updates `has_sole_copies` for a new map, and reports a stop to
    /// the process.
    fn report(&self, effects: &RareEffects) {
        if let Some(error) = &effects.failure {
            log::error!("the disk failed, so this server refuses writes: {error}");
        }
        for (peer, cause) in &effects.accused {
            let map = self.map();
            let address = map.known_servers().get(peer).map_or("", |server| &server.address);
            log::warn!("asking the ECS to replace server {peer} at {address}: {cause}");
        }
        for notice in &effects.notices {
            self.log_notice(notice);
        }
        if let Some(version) = effects.version {
            log::debug!("map {version} is in force");
            let server_count = self.map().servers().count();
            let has_sole_copies = server_count == 1 || self.welcome.replica_count == 1;
            self.host.has_sole_copies.store(has_sole_copies, Ordering::Relaxed);
            self.report_placements();
        }
        if let Some(obstacle) = effects.leave_obstacle {
            self.report_end(End::Staying(obstacle));
        }
        if let Some(reason) = effects.stop {
            self.report_end(End::StateMachine(reason));
        }
    }

    /// Executes reads, and gives the results to the state machine.
    fn read(self: &Arc<Self>, reads: &[(ReadTicket, Bytes)]) -> Effects {
        let mut buf = Vec::new();
        let mut results = Vec::with_capacity(reads.len());
        for (ticket, key) in reads {
            let found = self.store.get(engine_slot(ticket.slot), key, &mut buf);
            let copied = found.map(|found| found.map(|it| (Bytes::from(it.value), it.lsn)));
            results.push((ticket.clone(), copied));
        }
        // The files were read without the lock. Take it now, once for all results.
        let effects = Self::step(self.lock(), |core| {
            for (ticket, result) in results {
                core.note_value_read(ticket.slot);
                match result {
                    Ok(value) => core.step(Event::ReadDone { ticket, value }),
                    Err(error) => {
                        log::error!("slot {}: a read failed: {error}", ticket.slot.index());
                        match error {
                            Error::Corrupt { .. } | Error::Io { .. } => {
                                core.step(Event::ReadFailed(ticket));
                            }
                            error => core.fail(ticket.op, error.to_string()),
                        }
                    }
                }
            }
        });
        self.host.inbox.wake_helper();
        effects
    }
}
