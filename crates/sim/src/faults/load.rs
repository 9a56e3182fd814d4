//! Simulates heavy load: writers of large values, long scripts, steps that take time, and disks
//! that are always slow.
//!
//! | checked in a run with load and no faults | rule |
//! |---|---|
//! | no server is accused, and so none is removed | R16, R28 |
//! | no outcome is unknown | R26 |
//! | records do not pile up on the way to a peer | R26 |
//! | small writes get through while large ones wait | R26 |
//!
//! Every twentieth seed has heavy load and no fault.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::{
    Ask, Bytes, Cause, Compute, NewState, Records, Refusal, Reply, ServerId, SlotId, Update,
};

use crate::hosts::asks::Owner;
use crate::plan::FAULTS_FROM;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::words;
use crate::workloads::client::slot_of;
use crate::world::World;

/// A writer's pause after each reply.
const PAUSE: Nanos = 100 * MS;

/// The number of syncs needed to start a new data file. The state machine makes no step during
/// them.
const NEW_FILE_SYNC_COUNT: u64 = 5;

/// The state of the clients that generate the load.
#[derive(Debug, Default)]
pub struct Crowd {
    value: Option<Bytes>,
    /// The number of scripts that have run, but whose time has not been added to their server's
    /// busy time yet.
    script_count: Arc<AtomicU64>,
    /// Whether a write was sent while its slot lacked a member. If so, the backlog is not checked.
    has_met_joins: bool,
    /// The number of writes that were not refused.
    pub done_count: u64,
}

/// A script that changes one key.
#[derive(Debug)]
struct Script(Bytes, Arc<AtomicU64>);

impl Compute for Script {
    fn byte_len(&self) -> usize {
        self.0.len()
    }

    fn may_run_long(&self) -> bool {
        true
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        if records.read(slot, &self.0, &mut |_| {}).is_ok() {
            self.1.fetch_add(1, Ordering::Relaxed);
            records.write(slot, &self.0, NewState::Value { value: vec![1], expires_at_ms: None });
        }
        Vec::new()
    }
}

impl World {
    /// Schedules the writers' first writes.
    pub fn begin_load(&mut self) {
        self.net.bandwidth = self.plan.strain.bandwidth;
        self.crowd.value = Some(vec![b'v'; self.plan.strain.value_len].into());
        for writer in 0..self.plan.strain.writer_count {
            self.queue.push(FAULTS_FROM, What::Bulk { writer });
        }
    }

    /// Sends a writer's next write to its key's primary.
    pub fn write_bulk(&mut self, writer: usize) {
        if self.faults.is_over {
            return;
        }
        let key = Bytes::from(format!("bulk{writer}").into_bytes());
        let slot = slot_of(&key, self.plan.slots);
        let primary = self.ecs.map.slot(slot).primary_id();
        self.crowd.has_met_joins |= !self.ecs.map.is_ideal(slot);
        let node = self.servers.iter().position(|host| Some(host.id) == primary).unwrap_or(0);
        let ask = if self.plan.strain.script_cost > 0 {
            let script = Script(key.clone(), Arc::clone(&self.crowd.script_count));
            Ask::Update { update: Update(Arc::new(script)), request: None }
        } else {
            let value = self.crowd.value.clone().unwrap();
            Ask::Put { value, expires_at_ms: None, condition: None, request: None }
        };
        self.ask(Owner::Bulk(writer), 0, node, slot, key, ask);
    }

    /// Handles the reply to a writer, and checks that no records pile up on the way to a peer.
    pub fn bulk_answered(&mut self, writer: usize, attempt: usize, reply: &Reply) {
        self.crowd.done_count += u64::from(!matches!(reply, Reply::Refused(_)));
        self.queue.push(self.now + PAUSE, What::Bulk { writer });
        let strain = &self.plan.strain;
        // Skip the check after a join, because a replica that joins under load is sent all pending
        // records at once.
        let Some(bandwidth) = strain.bandwidth.filter(|_| !self.crowd.has_met_joins) else {
            return;
        };
        // Allow a backlog of four values. The send window covers one value's round trip. One more
        // value may start, and each epoch may resend one.
        let slowest_sync = strain.syncs.into_iter().max().unwrap_or(0);
        let backlog_max =
            4 * (strain.value_len as u64 * SECOND / bandwidth + slowest_sync) + SECOND;
        let from = self.attempts[attempt].node;
        let backlogs = (0..self.servers.len()).map(|to| self.net.backlog(from, to, self.now));
        if let Some(backlog) = backlogs.max().filter(|backlog| *backlog > backlog_max) {
            self.fail(format!("R26: records of s{} queue for {} ms", from + 1, backlog / MS));
        }
    }

    /// Keeps a server's state machine busy for the duration of the step that it has just made.
    pub fn charge_step(&mut self, node: usize) {
        let (strain, host) = (&self.plan.strain, &mut self.servers[node]);
        host.beats.step_count += 1;
        let scripts = self.crowd.script_count.swap(0, Ordering::Relaxed) * strain.script_cost;
        if strain.step_cost > 0 {
            let cost = host.rng.u64(0..=strain.step_cost) + scripts;
            host.locked_until = host.locked_until.max(self.now) + cost;
        }
    }

    /// Returns the minimum duration of a server's syncs.
    pub fn least_sync(&self, node: usize) -> Nanos {
        let node =
            if self.plan.has_relaxed && !self.plan.strain.is_load_alone { node % 3 } else { node };
        self.plan.strain.syncs.get(node).copied().filter(|_| !self.faults.is_over).unwrap_or(0)
    }

    /// Now and then makes a server with a slow disk start a new data file.
    pub fn begin_data_file(&mut self, node: usize) {
        let (each, host) = (self.least_sync(node), &mut self.servers[node]);
        if each > 0 && host.locked_until < self.now + MS && host.rng.u8(0..10) == 0 {
            host.locked_until = self.now + NEW_FILE_SYNC_COUNT * each;
            host.beats.locked_syncs = Some((self.now..host.locked_until, each));
            tell!(self, "s{} begins a data file", node + 1);
        }
    }

    /// Fails the run if a server accuses a peer although load or an orderly stop is the only cause.
    pub fn check_accusation(&mut self, node: usize, peer: ServerId, cause: Cause) {
        let what = format!("s{} accuses {}: {cause}", node + 1, words::name(peer));
        tell!(self, "{what}");
        if self.plan.strain.is_load_alone || self.is_blame_for_stop(node, peer) {
            self.fail(format!("no fault, no removal: {what}"));
        }
    }

    /// Checks that a reply is one that load without faults is allowed to cause.
    pub fn check_outcome(&mut self, attempt: usize, reply: &Reply) {
        let (strain, attempt) = (&self.plan.strain, &self.attempts[attempt]);
        let is_small = matches!(attempt.owner, Owner::Client(_));
        let is_crowd_alone =
            strain.syncs == [0; 3] && strain.writer_count > 1 && strain.value_len > 0;
        let wrong = match reply {
            _ if !strain.is_load_alone => return,
            Reply::Unknown if !is_small => "does not know the outcome of a write",
            Reply::Refused(Refusal::Busy) if is_small && is_crowd_alone => "refuses a small write",
            _ => return,
        };
        self.fail(format!("R26: s{} {wrong} under load", attempt.node + 1));
    }
}
