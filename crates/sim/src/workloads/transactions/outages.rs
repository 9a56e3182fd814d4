//! A workload in which workers wait for jobs while a part of the cluster is down for minutes (R57).
//!
//! Two connections push jobs, and the others pop them with the time limits of blocked clients. The
//! outage begins just when such a pop, or its commit, arrives at its primary. It is the only fault.
//!
//! | rule | what must hold |
//! |---|---|
//! | R57 | in an outage of 90 s each worker learns the outcome of its pop, unless its own server dies |
//! | R24, R47 | no write is sent again once its slot may have forgotten the first try |
//! | R24, R47 | a worker is answered by then, unless its own server stands still |
//!
//! The checks of lists apply too, so no pop is executed twice, and no refused pop is executed at
//! all. After two minutes each slot remembers only its newest request, as if it had thousands of
//! clients.

use cluster::coordinator::Settings;
use cluster::{Config, Reply, SlotId};

use super::Transactions;
use super::lists::element;
use super::workload::Request;
use crate::faults::schedule::Active;
use crate::hosts::asks::Owner;
use crate::hosts::disk::Crash;
use crate::plan::{FAULTS_FROM, Plan};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// The longest outage in which no job may be lost.
pub const SHORT: Nanos = 90 * SECOND;

/// An outage so long that every slot that still accepts writes forgets a request.
pub const LONG: Nanos = 260 * SECOND;

/// The minimum time for which a slot remembers a request and its reply.
const REMEMBERED_FOR: Nanos = 120 * SECOND;

/// The longest time for which a request waits for a primary.
const BEFORE_FIRST_TRY_MAX: Nanos = 30 * SECOND;

/// The number of connections, counted from the first, that push jobs.
const PRODUCER_COUNT: usize = 2;

/// The number of keys, counted from the first, that are lists of jobs.
const QUEUE_COUNT: usize = 2;

/// The outage begins within this time, provided that a pop writes something.
const BEGINS_WITHIN: Nanos = 5 * SECOND;

/// An outage of a part of the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    /// Which machines are down.
    absent: Absent,
    /// How long the outage lasts.
    time: Nanos,
}

/// Which machines an outage affects. "The pop" below is the request at whose arrival the outage
/// begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absent {
    /// The ECS and a replica of the pop's slot lose power. The pop stays pending.
    EcsAndReplica,
    /// The ECS and the pop's primary lose power while the primary executes the pop.
    EcsAndPrimary,
    /// The ECS and a replica are paused.
    FrozenEcsAndReplica,
    /// The worker's own server is cut off, while the other servers keep running.
    WorkersServer,
    /// All machines but the worker's own server lose power.
    AllOthers,
}

impl World {
    /// Returns the world of a seed with an outage of this length. In half of the seeds, requests
    /// form groups.
    pub fn with_outage(seed: u64, time: Nanos) -> Self {
        let calm = Plan::calm(seed);
        let mut rng = calm.rng(83);
        let kinds = [
            Absent::EcsAndReplica,
            Absent::EcsAndPrimary,
            Absent::FrozenEcsAndReplica,
            Absent::WorkersServer,
            Absent::AllOthers,
        ];
        let absent = kinds[(seed % kinds.len() as u64) as usize];
        let slots = 4;
        let mut world = Self::new(&Plan {
            servers: rng.usize(3..=5),
            slots,
            settings: Settings { slot_count: slots, ..calm.settings },
            config: Config { lasting_request_count: 1, ..calm.config },
            clients: 0,
            has_transactions: true,
            has_lists: true,
            has_crowds: rng.bool(),
            // Leave the cluster time to recover by itself, before the end of the faults restarts
            // every machine.
            faulty_for: BEGINS_WITHIN + time + 5 * SECOND,
            ..calm
        });
        world.transactions.outage = Some(Outage { absent, time });
        world.transactions.message_fault_rate = 0;
        world
    }
}

impl Transactions {
    /// Draws the next request of the connection at `index`.
    pub(super) fn draw_push_or_pop(&mut self, index: usize) -> Request {
        let number = self.requests.len();
        let queue = self.rng.usize(..QUEUE_COUNT);
        if index < PRODUCER_COUNT {
            let jobs = (0..self.rng.usize(1..=3)).map(|at| element(number, at)).collect();
            return self.workload.list_request("LPUSH", vec![queue], jobs);
        }
        let pop = if self.rng.u8(..8) == 0 {
            let ends = ["RIGHT", "LEFT"].map(str::to_owned).to_vec();
            self.workload.list_request("LMOVE", vec![queue, (queue + 1) % QUEUE_COUNT], ends)
        } else {
            self.workload.list_request("RPOP", vec![queue], Vec::new())
        };
        Request { is_blocked: true, is_apart: self.rng.u8(..4) == 0, ..pop }
    }

    /// Returns the waiting time and the reply of each blocked client that was answered after the
    /// outage had begun.
    pub fn waits_in_outage(&self) -> impl Iterator<Item = (Nanos, &Reply)> {
        let pops = self.sent.iter().filter(|sent| self.requests[sent.request].is_blocked);
        pops.filter_map(|sent| {
            let (at, reply) = sent.reply.as_ref()?;
            (*at > self.outage_at?).then_some((at - sent.call, reply))
        })
    }
}

impl World {
    /// Begins the outage, with a chance of one half, if this write comes from a server that has a
    /// blocked client.
    pub(super) fn begin_outage_at_pop(&mut self, attempt: usize) {
        let Some(Outage { absent, time }) = self.transactions.outage else { return };
        let arrived = &self.attempts[attempt];
        let Owner::Transactions(own) = arrived.owner else { return };
        let (primary, slot) = (arrived.node, arrived.slot);
        let all = &mut self.transactions;
        let is_due = (FAULTS_FROM + SECOND..FAULTS_FROM + BEGINS_WITHIN).contains(&self.now);
        let at_own = self.threads.connections.iter().filter(|it| it.node == own);
        let has_pop = at_own
            .flat_map(|it| it.pipeline.clone())
            .any(|id| all.requests[all.sent[id].request].is_blocked);
        if all.outage_at.is_some() || !is_due || !has_pop || all.rng.bool() {
            return;
        }
        all.outage_at = Some(self.now);
        self.note(format!("{absent:?} is away for {} ms", time / MS));

        let replica = self.other_replica(slot, [primary, own]);
        match absent {
            Absent::EcsAndReplica => {
                self.cut_power_of_ecs(time);
                self.crash(replica, Crash::Power, Some(time));
            }
            Absent::EcsAndPrimary => {
                self.cut_power_of_ecs(time);
                self.servers[primary].dying = Some((Crash::Power, Some(time)));
            }
            Absent::FrozenEcsAndReplica => {
                for node in [self.ecs_node(), replica] {
                    self.faults.paused_until[node] = self.now + time;
                }
            }
            Absent::WorkersServer => self.isolate_for(own, time),
            Absent::AllOthers => {
                self.cut_power_of_ecs(time);
                for node in (0..self.servers.len()).filter(|node| *node != own) {
                    if node == primary {
                        self.servers[node].dying = Some((Crash::Power, Some(time)));
                    } else {
                        self.crash(node, Crash::Power, Some(time));
                    }
                }
            }
        }
    }

    /// Returns a member of a slot other than the two servers in `spared`.
    fn other_replica(&self, slot: SlotId, spared: [usize; 2]) -> usize {
        let is_member = |node: &usize| self.ecs.map.slot(slot).is_member(self.servers[*node].id);
        let mut others = (0..self.servers.len()).filter(|node| !spared.contains(node));
        others.find(is_member).expect("a slot has three members")
    }

    fn cut_power_of_ecs(&mut self, time: Nanos) {
        self.crash_ecs();
        self.queue.push(self.now + time, What::EcsStart { boot: self.ecs.boot });
    }

    /// Blocks all traffic between a server and all other machines for `time`.
    fn isolate_for(&mut self, node: usize, time: Nanos) {
        let others = self.parties().into_iter().filter(|other| *other != node);
        let ways: Vec<_> = others.flat_map(|other| [(node, other), (other, node)]).collect();
        for &(from, to) in &ways {
            self.net.block(from, to);
        }
        // The isolated server's connections time out.
        for conn in self.net.of(node) {
            self.queue.push(self.now + 10 * SECOND, What::GiveUp { conn, first: 0 });
        }
        self.phase(format!("s{} is cut off", node + 1), Active::Blocked(ways), time, time);
    }

    /// Checks that an arriving write is not a retry of a request that its slot may already have
    /// forgotten.
    pub(super) fn check_repetition(&mut self, attempt: usize) {
        let arrived = &self.attempts[attempt];
        let Some(request) = arrived.request() else { return };
        if self.transactions.outage.is_none() {
            return;
        }
        let first = *self.transactions.first_tries.entry(request).or_insert(arrived.sent_at);
        if arrived.sent_at >= first + REMEMBERED_FOR {
            self.fail(format!("R24: {request:?} is repeated after its slot could forget it"));
        }
    }

    /// Checks the reply to a blocked client's pop, which was sent as `id` to the server `node`.
    /// Other requests are ignored.
    pub(super) fn check_waiting_client(&mut self, node: usize, id: usize, reply: &Reply) {
        let Some(outage) = self.transactions.outage else { return };
        let sent = &self.transactions.sent[id];
        let (number, waited) = (sent.request, self.now - sent.call);
        let has_stood_still = self.faults.paused_until[node] > sent.call;
        if !self.transactions.requests[number].is_blocked {
            return;
        }
        let has_outcome = matches!(reply, Reply::Updated { .. } | Reply::Refused(_));
        if !has_outcome && outage.time <= SHORT {
            let waited_ms = waited / MS;
            self.fail(format!(
                "R57: a job may be lost: pop {number} got {reply:?} after {waited_ms} ms"
            ));
        }
        let ran_for = if has_stood_still { waited.saturating_sub(outage.time) } else { waited };
        // The slot remembers a pop from its first try on, and `check_repetition` checks that time.
        // The limit here is longer, because before its first try the pop may have waited for a
        // primary.
        if ran_for >= BEFORE_FIRST_TRY_MAX + REMEMBERED_FOR {
            self.fail(format!("R24: pop {number} is sought after its slot could forget it"));
        }
    }
}
