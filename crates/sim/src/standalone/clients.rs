//! Simulates the standalone server's client connections. Each is a thread with a production
//! [`Pipeline`].
//!
//! A server process must answer every request. Until it has had a fault, it must also execute every
//! request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use cluster::{Refusal, Reply, Write};
use node::simulation::Environment;
use node::{Client, KeyRead, Node, Operation, OperationOutcome, Outcomes, Pipeline, Task};

use super::World;
use super::process::Process;
use crate::queue::{MS, Nanos, SECOND};
use crate::words;
use crate::workloads::transactions::{Drawn, Kind, decode};

const CONNECTION_COUNT: usize = 4;

/// Connections send in bursts this far apart, so that even a few requests often overlap.
pub(crate) const BURST_EVERY: Nanos = 20 * MS;

/// How long to wait for a reply. It is longer than all timeouts of a pipeline together.
const ANSWER_MAX: Nanos = 120 * SECOND;

/// How often a client of the line protocol tries a refused put, and the pause between the attempts.
const PUT_TRY_COUNT: usize = 400;
const PUT_PAUSE: Nanos = 10 * MS;

/// The connections of one process.
#[derive(Default)]
pub(super) struct Clients {
    is_finishing: AtomicBool,
    finished_count: AtomicUsize,
}

/// Starts the connections' threads.
pub(super) fn start(process: &Process, node: &Arc<Node>) -> Arc<Clients> {
    let all = Arc::new(Clients::default());
    for index in 0..CONNECTION_COUNT {
        let world = Arc::clone(&process.world);
        let node = Arc::clone(node);
        let all = Arc::clone(&all);
        process.spawn(Box::new(move || all.send_pipelines(&world, &node, index)));
    }
    all
}

impl Clients {
    fn send_pipelines(&self, world: &World, node: &Arc<Node>, index: usize) {
        let scheduler = &world.scheduler;
        let mut pipeline = Pipeline::new(node, index as u64);
        while !self.is_finishing.load(Ordering::Relaxed)
            && world.state().transactions.has_requests_for(index)
        {
            let until_burst = BURST_EVERY - scheduler.now() % BURST_EVERY;
            scheduler.pause(until_burst + world.rng().u64(..3 * MS));
            let drawn =
                world.state().transactions.draw_pipeline(index, scheduler.now(), &world.plan);
            for one in &drawn {
                check_permit(world, node, one);
                world.tell(|| format!("c{index} sends request {}: {:?}", one.number, one.request));
            }
            let mut output = Output {
                world,
                drawn: &drawn,
                position: None,
                replies: Vec::new(),
                sent_count: 0,
                has_failure: false,
            };
            match &drawn[..] {
                [put] if put.request.kind == Kind::Put => put_by_line(node, put, &mut output),
                _ => world.workload.execute(&**node, &mut pipeline, &drawn, &mut output),
            }
            output.release(node);
            pipeline.end();
        }
        self.finished_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Tells the connections to stop, and waits until each has received its last reply.
    pub fn finish(&self, world: &World) -> Result<(), String> {
        self.is_finishing.store(true, Ordering::Relaxed);
        let deadline = world.scheduler.now() + ANSWER_MAX;
        while self.finished_count.load(Ordering::Relaxed) < CONNECTION_COUNT {
            if world.scheduler.now() > deadline {
                return Err("no progress in time: a pipeline is not answered".to_owned());
            }
            world.scheduler.pause(BURST_EVERY);
        }
        Ok(())
    }
}

/// Executes a put of the line protocol. Such a put bypasses the router, and its reply says whether
/// it replaced a value.
fn put_by_line(node: &Arc<Node>, put: &Drawn, output: &mut Output<'_>) {
    let workload = &output.world.workload;
    let (slot, key) = &workload.keys[put.request.keys[0]];
    let value = workload.log_put(put.number, put.request.keys[0]);
    let expires_at_ms = put.request.expires_at_ms;
    let write =
        Write { key, value: Some(value.as_bytes()), expires_at_ms, condition: None, request: None };
    let mut outcomes = Arc::default();
    let mut reply = Reply::Unknown;
    for _ in 0..PUT_TRY_COUNT {
        Outcomes::renew(&mut outcomes, 1, put.id as u64);
        node.submit([Operation::new(0, *slot, Task::Write(write))].into_iter(), &outcomes);
        while !outcomes.wait(Duration::from_secs(1)) {}
        outcomes.take(|_, outcome| {
            reply =
                if let OperationOutcome::Replied(reply) = outcome { reply } else { Reply::Unknown };
        });
        if !matches!(reply, Reply::Refused(refusal) if refusal.is_transient()) {
            break;
        }
        output.world.scheduler.pause(PUT_PAUSE);
    }
    output.position = outcomes.unsynced();
    output.reply(put, reply, false);
}

/// Checks that a slot with an open vote has no permit for reads. The check is direct, because
/// replies would reveal such a bug only in the short time between two of the transaction's
/// resolutions.
fn check_permit(world: &World, node: &Node, drawn: &Drawn) {
    let (slot, key) = &world.workload.keys[drawn.request.keys[0]];
    let state = world.state();
    // Skip the check after a fault, because the ledger may then contain a vote whose append has
    // failed.
    let has_vote = !state.faults.has_begun && state.ledger.has_open_vote(*slot);
    drop(state);
    let read = KeyRead { slot: *slot, key, begun_at: node.now() };
    assert!(
        !has_vote || node.contains_by_permit(read).is_none(),
        "R42: a slot with an open vote has a permit"
    );
}

/// The replies to one pipeline.
struct Output<'a> {
    world: &'a World,
    drawn: &'a [Drawn],
    /// The position in the server's log up to which it must sync before the held replies are sent.
    position: Option<u64>,
    /// The held replies. `sent_count` is the number of replies sent before them.
    replies: Vec<Reply>,
    sent_count: usize,
    /// Whether one of the sent replies was a failure, which may halt the pipeline (R183).
    has_failure: bool,
}

impl Output<'_> {
    fn release(mut self, node: &Node) {
        let is_synced = self.position.is_none_or(|position| node.await_sync(position));
        for reply in std::mem::take(&mut self.replies) {
            self.send(if is_synced { reply } else { reply.given_up() });
        }
    }

    fn send(&mut self, reply: Reply) {
        let world = self.world;
        let Drawn { id, number, request, .. } = &self.drawn[self.sent_count];
        self.sent_count += 1;
        if world.has_died() {
            return;
        }
        let reply = decode(reply);
        world.tell(|| format!("request {number} is answered: {}", words::reply(&reply)));
        let mut state = world.state();
        if matches!(reply, Reply::Refused(_) | Reply::Unknown) {
            // A request with its own id may be refused, because it may arrive after a later request
            // of the same client.
            let may_fail =
                state.faults.has_begun || request.own_id.is_some() || request.is_abandoned;
            let is_halted = self.has_failure && reply == Reply::Refused(Refusal::AfterFailure);
            assert!(may_fail || is_halted, "without a fault, request {number} got {reply:?}");
            self.has_failure = true;
        } else {
            state.report.routed += 1;
            state.report.permitted += u64::from(matches!(reply, Reply::Value(_)));
        }
        let (slot, key) = &world.workload.keys[request.keys[0]];
        let newest = state.ledger.newest(*slot, key);
        let was_batch = state.transactions.end_request(*id, world.scheduler.now(), reply, newest);
        state.report.transactions += u64::from(was_batch);
    }
}

impl<R> Client<R> for Output<'_> {
    fn reply(&mut self, _: &R, reply: Reply, may_repeat: bool) {
        if may_repeat && !self.world.has_died() {
            let first = self.drawn[0].id;
            self.world.state().transactions.allow_repeat(first..first + self.drawn.len());
        }
        if self.position.is_some() {
            self.replies.push(reply);
        } else {
            self.send(reply);
        }
    }

    fn hold(&mut self, position: u64) {
        self.position = self.position.max(Some(position));
    }

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}
