//! Simulates the host of a [`Taker`], the state machine that takes a snapshot. It has a link to
//! each primary that it can reach (R128).

use std::collections::BTreeMap;

use cluster::history::{Reply, Request, SourceId, Take, Taker, TakerAction, TakerEvent};
use cluster::{Map, ServerId, Time};

use super::servers::{Asker, CLUSTER, Work};
use crate::queue::{Nanos, SECOND};
use crate::world::World;

/// A snapshot that a server is taking.
#[derive(Debug)]
pub(super) struct Taking {
    node: usize,
    boot: u32,
    asker: Asker,
    take: Take,
    source: SourceId,
    /// The server's map at the time of the request.
    map: Map,
    links: BTreeMap<ServerId, Link>,
    /// `None` until the links are open.
    taker: Option<Taker>,
    /// The deadline for which a tick is scheduled.
    deadline: Time,
}

/// An open link to a primary. Its messages keep their order.
#[derive(Debug)]
struct Link {
    node: usize,
    boot: u32,
    last_request_at: Nanos,
    last_reply_at: Nanos,
}

impl World {
    /// Opens the links for a snapshot. A link across a partition takes long to fail.
    pub(super) fn open_links(&mut self, node: usize, asker: Asker, take: Take) {
        let machine = self.servers[node].machine.as_ref().unwrap();
        let source = match machine.history_source(CLUSTER) {
            Ok(source) => source,
            Err(refusal) => {
                return self.send_history_reply(node, asker, Some(Reply::Refused(refusal)));
            }
        };
        let map = machine.map().clone();
        let primaries = Taker::primaries(&map);
        let mut links = BTreeMap::new();
        let mut duration = 2 * self.history_delay();
        for (other, host) in self.servers.iter().enumerate() {
            if !primaries.contains(&host.id) {
                continue;
            }
            if self.net.is_cut(node, other) {
                duration = duration.max(self.recording.rng.u64(..SECOND));
            } else if host.machine.is_some() {
                let link =
                    Link { node: other, boot: host.boot, last_request_at: 0, last_reply_at: 0 };
                links.insert(host.id, link);
            }
        }
        let boot = self.servers[node].boot;
        let taking =
            Taking { node, boot, asker, take, source, map, links, taker: None, deadline: Time(0) };
        self.recording.takings.insert(take.id.0, taking);
        self.plan_work(self.now + duration, node, Work::BeginTaking(take.id.0));
    }

    pub(super) fn begin_taking(&mut self, id: u64) {
        let taking = self.recording.takings.get_mut(&id).unwrap();
        let now = self.servers[taking.node].local(self.now);
        let mut actions = Vec::new();
        // Now and then the server has not read yet that a database is relaxed.
        let knows_relaxed = self.plan.has_relaxed && self.recording.rng.u8(..4) > 0;
        let begin = if knows_relaxed { Taker::with_relaxed_databases } else { Taker::new };
        taking.taker = Some(begin(now, taking.take, taking.source, &taking.map, &mut actions));
        self.act_for_taker(id, actions);
    }

    pub(super) fn step_taker(&mut self, id: u64, event: TakerEvent) {
        let Some(taking) = self.recording.takings.get_mut(&id) else { return };
        let host = &self.servers[taking.node];
        let now = host.local(self.now);
        let now_ms = host.beats.agreed.now_ms(now, host.beats.vitals(self.now).wall_ms);
        let mut actions = Vec::new();
        taking.taker.as_mut().unwrap().step(now, now_ms, event, &mut actions);
        if matches!(actions.first(), Some(TakerAction::Send(_, Request::Release(_)))) {
            self.note_instant(id);
        }
        self.act_for_taker(id, actions);
    }

    /// Executes a taker's actions, and schedules a tick for its deadline.
    fn act_for_taker(&mut self, id: u64, actions: Vec<TakerAction>) {
        for action in actions {
            match action {
                TakerAction::Send(to, request) => self.send_to_primary(id, to, request),
                TakerAction::Finish(reply) => return self.end_taking(id, Some(reply)),
            }
        }
        let taking = self.recording.takings.get_mut(&id).unwrap();
        let node = taking.node;
        let deadline = taking.taker.as_ref().unwrap().deadline();
        if std::mem::replace(&mut taking.deadline, deadline) != deadline {
            // Wait a little longer, because the server's clock may be 1 % slow.
            let wait = deadline.since(self.servers[node].local(self.now)).as_nanos() as Nanos;
            self.plan_work(
                self.now + wait * 102 / 100 + 1,
                node,
                Work::Taker(id, TakerEvent::Tick),
            );
        }
    }

    pub(super) fn end_taking(&mut self, id: u64, reply: Option<Reply>) {
        if let Some(Taking { node, asker, .. }) = self.recording.takings.remove(&id) {
            self.send_history_reply(node, asker, reply);
        }
    }

    /// Draws how long a message on a link takes. Late messages prolong a pause, and may arrive
    /// after it has ended.
    fn link_delay(&mut self) -> Nanos {
        let recording = &mut self.recording;
        let is_late = !self.faults.is_over && recording.rng.u8(..3) == 0;
        let lag = if is_late { recording.rng.u64(..=recording.plan.link_lag_max) } else { 0 };
        lag + self.history_delay()
    }

    fn send_to_primary(&mut self, id: u64, to: ServerId, request: Request) {
        let delay = self.link_delay();
        let taking = self.recording.takings.get_mut(&id).unwrap();
        let from = taking.node;
        let link = taking.links.get_mut(&to).filter(|it| self.servers[it.node].boot == it.boot);
        let Some(link) = link else {
            return self.plan_work(self.now, from, Work::Taker(id, TakerEvent::Failed(to)));
        };
        if self.net.is_blocked(from, link.node) {
            taking.links.remove(&to);
            return;
        }
        let delay = if link.node == from { 0 } else { delay };
        link.last_request_at = link.last_request_at.max(self.now + delay);
        let at = link.last_request_at;
        let node = link.node;
        self.plan_work(at, node, Work::Request(Asker::Taker(id), request));
    }

    /// Sends a taker the reply of a primary, or the news that their link has failed.
    pub(super) fn answer_taker(&mut self, id: u64, from: usize, reply: Option<Reply>) {
        let delay = self.link_delay();
        let peer = self.servers[from].id;
        let Some(taking) = self.recording.takings.get_mut(&id) else { return };
        let node = taking.node;
        let boot = taking.boot;
        let Some(link) = taking.links.get_mut(&peer) else { return };
        if self.net.is_blocked(from, node) || self.servers[node].boot != boot {
            taking.links.remove(&peer);
            return;
        }
        let delay = if from == node { 0 } else { delay };
        link.last_reply_at = link.last_reply_at.max(self.now + delay);
        let at = link.last_reply_at;
        let event = reply.map_or(TakerEvent::Failed(peer), |it| TakerEvent::Answered(peer, it));
        self.plan_work(at, node, Work::Taker(id, event));
    }
}
