//! Connections, each a thread with a shipped [`Pipeline`].
//!
//! Until a process has met a fault, it must execute every request. It must always answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use cluster::Reply;
use cluster::execution::Way;
use node::front_end::LocalRequest as _;
use node::simulation::Environment;
use node::{Client, Node, Pipeline};

use super::World;
use super::process::Process;
use crate::queue::{MS, Nanos, SECOND};
use crate::words;
use crate::workloads::transactions::Job;

const CONNECTION_COUNT: usize = 4;

/// Connections send at about the same moments, this far apart, so that few requests meet often.
pub(crate) const BURST_EVERY: Nanos = 20 * MS;

/// Longer than all time limits of a pipeline together.
const ANSWER_MAX: Nanos = 120 * SECOND;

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
            let mut jobs =
                world.state().transactions.draw_jobs(index, scheduler.now(), &world.plan);
            for job in &jobs {
                check_permit(world, node, job);
                world.tell(|| {
                    format!("c{index} sends request {}: {:?}", job.number(), job.request())
                });
            }
            let mut output = Output { world, position: None, held: Vec::new() };
            pipeline.run(&mut jobs, &mut output);
            output.release(node);
            pipeline.end();
        }
        self.finished_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until each connection has had its last reply.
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

/// Checks that nobody can read past an open vote. Replies would show that only in the short time
/// between two of its resolutions.
fn check_permit(world: &World, node: &Node, job: &Job) {
    let state = world.state();
    // After a fault the ledger may have a vote whose append has failed.
    let has_vote = !state.faults.has_begun && state.ledger.has_open_vote(job.route().slot);
    drop(state);
    assert!(!has_vote || job.read(node).is_none(), "R42: a slot with an open vote has a permit");
}

/// The replies to one pipeline.
struct Output<'a> {
    world: &'a World,
    /// What must be synced before the held replies are sent.
    position: Option<u64>,
    held: Vec<(Job, Reply)>,
}

impl Output<'_> {
    fn release(mut self, node: &Node) {
        let is_synced = self.position.is_none_or(|position| node.await_sync(position));
        for (job, reply) in std::mem::take(&mut self.held) {
            self.send(&job, if is_synced { reply } else { reply.given_up() });
        }
    }

    fn send(&self, job: &Job, reply: Reply) {
        let world = self.world;
        if world.has_died() {
            return;
        }
        world.tell(|| format!("request {} is answered: {}", job.number(), words::reply(&reply)));
        let mut state = world.state();
        if matches!(reply, Reply::Refused(_) | Reply::Unknown) {
            // A request with an id of its own may come after a later one of its client.
            let may_fail =
                state.faults.has_begun || job.request().own_id.is_some() || job.is_abandoned();
            assert!(may_fail, "without a fault, request {} got {reply:?}", job.number());
        } else {
            state.report.routed += 1;
            state.report.transactions += u64::from(job.route().way == Way::Batch);
            state.report.permitted += u64::from(matches!(reply, Reply::Value(_)));
        }
        let newest = state.ledger.newest(job.route().slot, job.key());
        state.transactions.end_job(job, world.scheduler.now(), reply, newest);
    }
}

impl Client<Job> for Output<'_> {
    fn reply(&mut self, job: &Job, reply: Reply, may_repeat: bool) {
        if may_repeat && !self.world.has_died() {
            self.world.state().transactions.allow_repeat(job);
        }
        if self.position.is_some() {
            self.held.push((job.clone(), reply));
        } else {
            self.send(job, reply);
        }
    }

    fn hold(&mut self, position: u64) {
        self.position = self.position.max(Some(position));
    }

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}
