//! Handles the requests that a server gets from a recorder, or from a *taker*: the server that
//! coordinates a snapshot.
//!
//! As in a real server, a read of the history has three steps: the state machine admits it, the
//! storage chooses its entries a little later, and the entries are read later still. Writes and
//! merges come between these steps.
//!
//! A snapshot may delay a commit only for the pause that it has requested (R128). A simulated
//! server usually ticks half as often as a real one. To end the pause on time, it ticks at the real
//! rate while it is paused.

use cluster::history::{Answer, Job, Reply, Request, TakerEvent};
use history::Ticket;
use node::PreparedHistory;

use crate::hosts::node::put;
use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::world::World;

/// The id of the simulated cluster.
pub(super) const CLUSTER: u128 = 1;

/// The time between two ticks of a real server.
const TICK: Nanos = 10 * MS;

/// The sender of a request, which waits for the reply.
#[derive(Clone, Copy, Debug)]
pub(super) enum Asker {
    Recorder {
        boot: u32,
        ticket: Ticket,
    },
    /// The taker of the snapshot with this id.
    Taker(u64),
}

/// A piece of work that a server's host must do.
#[derive(Debug)]
pub(super) enum Work {
    Request(Asker, Request),
    /// A job that the state machine has left to the host.
    Job(Asker, Job),
    /// The reads of a page whose entries the engine has chosen.
    Reads(Asker, PreparedHistory),
    /// Begins to take the snapshot with this id, whose links are now open.
    BeginTaking(u64),
    Taker(u64, TakerEvent),
    TickOfPause,
}

/// Work for one incarnation of a server.
#[derive(Debug)]
pub(super) struct Task {
    boot: u32,
    work: Work,
}

impl World {
    /// Schedules work for a server's current incarnation.
    pub(super) fn plan_work(&mut self, at: Nanos, node: usize, work: Work) {
        let index = put(&mut self.recording.tasks, Task { boot: self.servers[node].boot, work });
        self.queue.push(at, What::History { node, index });
    }

    /// Makes a server do a task. If the server has exited meanwhile, the waiting sender is told of
    /// the failure.
    pub fn do_history_task(&mut self, node: usize, index: usize) {
        let Task { boot, work } = self.recording.tasks[index].take().unwrap();
        let is_alive = self.is_alive(node, boot);
        match work {
            Work::Request(asker, _) | Work::Job(asker, _) | Work::Reads(asker, _) if !is_alive => {
                self.send_history_reply(node, asker, None);
            }
            Work::BeginTaking(id) | Work::Taker(id, _) if !is_alive => self.end_taking(id, None),
            Work::TickOfPause if !is_alive => {}
            Work::Request(asker, Request::Take(take)) => self.open_links(node, asker, take),
            Work::Request(asker, request) => self.answer_history(node, asker, request),
            Work::Job(asker, job) => self.do_job(node, asker, job),
            Work::Reads(asker, prepared) => {
                let reply = prepared.finish(self.servers[node].disk.engine().unwrap());
                self.send_history_reply(node, asker, Some(reply));
            }
            Work::BeginTaking(id) => self.begin_taking(id),
            Work::Taker(id, event) => self.step_taker(id, event),
            Work::TickOfPause => self.tick_pause(node),
        }
    }

    pub(super) fn send_history_reply(&mut self, node: usize, asker: Asker, reply: Option<Reply>) {
        tell!(self, "s{} answers {asker:?}: {reply:?}", node + 1);
        match asker {
            Asker::Recorder { boot, ticket } => self.answer_recorder(boot, ticket, reply),
            Asker::Taker(id) => self.answer_taker(id, node, reply),
        }
    }

    fn answer_history(&mut self, node: usize, asker: Asker, request: Request) {
        tell!(self, "s{} ◀ {asker:?}: {request:?}", node + 1);
        let boot = self.servers[node].boot;
        let limits = self.recording.plan.limits;
        let is_memory_short = self.recording.plan.is_memory_short;
        let pause_max =
            if let Request::Pause(take) = request { Some(take.pause_max_ms * MS) } else { None };
        let report = request.report().cloned();
        let has_hung_up =
            matches!(asker, Asker::Recorder { boot, .. } if boot != self.recording.host.boot);
        let mut answer = None;
        self.run_machine(node, |machine, now, storage, actions| {
            machine.limit_history(limits);
            if is_memory_short {
                machine.note_memory_short(true);
            }
            answer = Some(machine.answer_history(now, request, CLUSTER, storage, actions));
            if let Some(report) = report.as_ref().filter(|_| has_hung_up) {
                machine.note_recorder_hung_up(report.recorder);
            }
        });
        if let (Some(report), Some(Answer::Later(_))) = (&report, &answer)
            && self.is_alive(node, boot)
        {
            self.note_stored(node, report);
        }
        self.check_permits(node);
        match answer.filter(|_| self.is_alive(node, boot)) {
            None => self.send_history_reply(node, asker, None),
            Some(Answer::Now(reply)) => {
                if let Some(pause_max) = pause_max.filter(|_| reply == Reply::Done) {
                    let until = self.recording.paused_until.entry(node).or_default();
                    // Allow 1 % more, because the server measures the pause by its own clock, which
                    // may be slow.
                    *until = (*until).max(self.now + pause_max * 100 / 99);
                    let at = self.now + self.recording.rng.u64(..TICK);
                    self.plan_work(at, node, Work::TickOfPause);
                }
                self.send_history_reply(node, asker, Some(reply));
            }
            Some(Answer::Later(job)) => {
                let at = self.now + self.recording.rng.u64(..2 * MS);
                self.plan_work(at, node, Work::Job(asker, job));
            }
        }
    }

    fn do_job(&mut self, node: usize, asker: Asker, job: Job) {
        let disk = &mut self.servers[node].disk;
        // Force a merge now and then. The engine's usual merges are too rare to coincide with a
        // kept entry.
        if disk.engine().is_some() && self.recording.rng.u8(..8) == 0 {
            disk.merge();
        }
        if let Some(store) = disk.engine() {
            let prepared = PreparedHistory::new(store, job);
            let at = self.now + self.recording.rng.u64(..5 * MS);
            return self.plan_work(at, node, Work::Reads(asker, prepared));
        }
        let reply = disk.model_mut().unwrap().do_history_job(job);
        self.send_history_reply(node, asker, Some(reply));
    }

    fn is_paused(&self, node: usize) -> bool {
        let machine = self.servers[node].machine.as_ref();
        machine.is_some_and(|machine| machine.is_paused() && !machine.has_stopped())
    }

    /// Gives a paused server a tick, and checks that the pause will not exceed its limit by the
    /// next tick.
    fn tick_pause(&mut self, node: usize) {
        if self.is_paused(node) {
            self.give_tick(node);
        }
        if !self.is_paused(node) {
            return;
        }
        // The next tick comes a little early, so that the drift of the server's clock cannot make
        // it late.
        let next_at = self.now + TICK * 94 / 100;
        let excess = next_at.saturating_sub(self.recording.paused_until[&node]);
        if excess > 0 {
            self.fail(format!(
                "R128: the commits of s{} wait {} µs too long",
                node + 1,
                excess / 1_000
            ));
        }
        self.plan_work(next_at, node, Work::TickOfPause);
    }
}
