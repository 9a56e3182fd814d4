//! Orderly restarts: servers get SIGTERM while clients use them, and are then started again (R58).
//!
//! | checked | in |
//! |---|---|
//! | a stopping server accuses nobody | every run |
//! | a stop finishes in time | runs without faults, even if the ECS is down or all servers stop |
//! | no server is accused, unless it was still a member when it exited | runs without faults |
//! | a server stays a member at its exit only where it is the last one or writes need it | rolling restarts |
//! | the ring stays as it is, and no other server becomes a learner | rolling restarts |
//! | no routed command has an unknown outcome | rolling restarts with a copy to spare |
//!
//! In every fourth seed, servers get SIGTERM among the faults. Every twentieth seed has only
//! restarts: rolling ones, of all servers together, or while the ECS is down.

use cluster::coordinator::Settings;
use cluster::{Event, LeaveObstacle, Reply, ServerId};
use fastrand::Rng;

use crate::hosts::disk::Crash;
use crate::hosts::node::{Host, State};
use crate::plan::{FAULTS_FROM, Plan};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// How often the host of a stopping server checks its clients and its state machine.
const CHECK_EVERY: Nanos = 10 * MS;

/// The longest time that a host spends draining its clients.
const DRAIN_MAX: Nanos = 10 * SECOND;

/// How long a stop may take without faults, besides the drain.
const STOP_MAX: Nanos = 4 * SECOND;

/// The kind of restarts in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restarts {
    /// One server at a time, once the cluster has fully recovered. There are no faults.
    Rolling,
    /// All servers at nearly the same moment. There are no faults.
    Together,
    /// One server, while the ECS is down. There are no other faults.
    WithoutEcs,
    /// Any server at any moment.
    AmongFaults,
}

/// The stop of one process.
#[derive(Clone, Copy, Debug)]
pub struct Stop {
    due_at: Nanos,
    clients: Clients,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Clients {
    Served,
    Draining { since: Nanos },
    Gone,
}

/// The state of a run's restarts.
#[derive(Debug)]
pub struct Restarter {
    rng: Rng,
    /// The servers that were still members when they last exited. Other servers may accuse them.
    ended_as_members: Vec<ServerId>,
    /// Whether a server has stopped because it could not leave.
    has_any_stayed: bool,
}

impl Restarter {
    pub fn new(rng: Rng) -> Self {
        Self { rng, ended_as_members: Vec::new(), has_any_stayed: false }
    }
}

impl Host {
    /// Returns whether a connection may send another pipeline.
    pub fn takes_requests(&self) -> bool {
        self.machine.is_some() && self.stop.is_none_or(|stop| stop.clients == Clients::Served)
    }
}

impl Plan {
    /// Returns a plan with restarts and without faults.
    pub fn restarted(seed: u64) -> Self {
        let calm = Self::calm(seed);
        let mut rng = calm.rng(40);
        let restarts = match rng.u8(..6) {
            0 => Restarts::Together,
            1 => Restarts::WithoutEcs,
            _ => Restarts::Rolling,
        };
        let min_copies = [None, Some(1), None, Some(2), Some(3)][rng.usize(..5)];
        Self {
            restarts: Some(restarts),
            servers: rng.usize(min_copies.unwrap_or(1).max(2)..=6),
            faulty_for: 15 * SECOND,
            has_pipelines: true,
            settings: Settings { min_copies, ..calm.settings },
            ..calm
        }
    }

    /// Returns this plan with restarts among its faults, if any of its faults affects servers.
    pub fn with_restarts(self) -> Self {
        if self.kinds.is_empty() || self.group.as_ref().is_some_and(|it| it.is_only_victim) {
            return self;
        }
        Self { restarts: Some(Restarts::AmongFaults), ..self }
    }

    pub fn has_only_restarts(&self) -> bool {
        self.restarts.is_some_and(|restarts| restarts != Restarts::AmongFaults)
    }
}

impl World {
    pub fn begin_restarts(&mut self) {
        if self.plan.restarts.is_some() {
            self.queue.push(FAULTS_FROM, What::Restart);
        }
    }

    /// Sends the next signals, if the plan allows them now.
    pub fn next_restart(&mut self) {
        if self.faults.is_over {
            return;
        }
        self.queue.push(self.now + self.restarter.rng.u64(MS..2 * SECOND), What::Restart);
        let is_whole = self.ecs.map.slots().all(|(slot, _)| self.ecs.map.is_ideal(slot))
            && self.ecs.map.known_servers().values().all(|server| !server.is_stopping)
            && self.is_calm();
        if !self.is_time_for_faults() || self.plan.has_only_restarts() && !is_whole {
            return;
        }
        if self.plan.restarts == Some(Restarts::Together) {
            for node in 0..self.servers.len() {
                let at = self.now + self.restarter.rng.u64(..200 * MS);
                self.queue.push(at, What::Terminate { node });
            }
            return;
        }
        if self.plan.restarts == Some(Restarts::WithoutEcs) {
            self.crash_ecs();
            self.queue.push(self.now + 2 * STOP_MAX, What::EcsStart { boot: self.ecs.boot });
        }
        let node = self.restarter.rng.usize(..self.servers.len());
        self.queue.push(self.now, What::Terminate { node });
    }

    /// Sends SIGTERM to a server.
    pub fn terminate(&mut self, node: usize) {
        // Send no signal during a watched stall, which must be the only fault. One may have begun
        // since the signal was scheduled.
        let host = &self.servers[node];
        if host.machine.is_none() || host.stop.is_some() || !self.is_time_for_faults() {
            return;
        }
        self.begin_stop(node);
        self.note(format!("s{} gets SIGTERM", node + 1));
        self.give(node, [Event::Stop]);
    }

    /// Stops a server that was told to leave but must stay on the ring (R149).
    pub fn stay(&mut self, node: usize, obstacle: LeaveObstacle) {
        self.note(format!("s{} stops without leaving: {obstacle}", node + 1));
        self.faults.leaving.remove(&node);
        self.restarter.has_any_stayed = true;
        if self.servers[node].stop.is_none() {
            self.begin_stop(node);
        }
    }

    fn begin_stop(&mut self, node: usize) {
        let host = &mut self.servers[node];
        host.stop = Some(Stop { due_at: self.now + STOP_MAX, clients: Clients::Served });
        self.queue.push(self.now + CHECK_EVERY, What::Stopping { node, boot: host.boot });
    }

    /// Starts draining a server's clients, at the request of its state machine.
    pub fn begin_drain(&mut self, node: usize) {
        let stop = self.servers[node].stop.as_mut().expect("it was told to stop");
        stop.clients = Clients::Draining { since: self.now };
        // The server must have handed over its roles by now, because clients of the line protocol
        // could not reach a primary that is draining.
        self.check_roles(node);
    }

    /// Executes the next step of a server's stop.
    pub fn continue_stop(&mut self, node: usize, boot: u32) {
        if !self.is_alive(node, boot) {
            return;
        }
        self.queue.push(self.now + CHECK_EVERY, What::Stopping { node, boot });
        let is_busy = self.pipelines.are_busy_at(node) || self.threads.are_busy_at(node);
        let host = &mut self.servers[node];
        let stop = host.stop.as_mut().expect("it was told to stop");
        if let Clients::Draining { since } = stop.clients {
            if !is_busy || self.now >= since + DRAIN_MAX {
                stop.clients = Clients::Gone;
                stop.due_at += self.now - since;
                self.step(node, Event::Drained);
            }
        } else if host.machine.as_ref().is_some_and(cluster::Server::has_stopped) {
            self.check_roles(node);
            self.note_stopped(node);
            self.send_events(node);
            self.end_gossip(node);
            let after = self.restarter.rng.u64(20 * MS..2 * SECOND);
            self.crash(node, Crash::Kill, Some(after));
        } else if self.plan.has_only_restarts() && self.now > stop.due_at {
            self.fail(format!("R58: s{} does not stop in time", node + 1));
        }
    }

    /// Returns whether a server is stopping, or is not back from its stop.
    pub fn is_restarting(&self) -> bool {
        let is_away = |host: &Host| host.stop.is_some() || host.state == State::Down;
        let has_stops = self.plan.restarts.is_some() || self.restarter.has_any_stayed;
        has_stops && self.servers.iter().any(is_away)
    }

    /// Returns whether slots still take writes when one of their servers is down.
    fn has_spare_copy(&self) -> bool {
        // Without a setting, one copy is enough here, because the default minimum of two copies
        // applies only where there are three.
        let min_copies = self.plan.settings.min_copies.unwrap_or(1);
        self.plan.servers.min(self.plan.settings.replica_count) > min_copies
    }

    fn note_stopped(&mut self, node: usize) {
        let id = self.servers[node].id;
        let map = &self.ecs.map;
        self.restarter.ended_as_members.retain(|other| *other != id);
        if map.slots().any(|(_, slot)| slot.is_member(id)) {
            self.restarter.ended_as_members.push(id);
        }
    }

    /// Checks that a stopping server has given up the roles that it should, and no others.
    fn check_roles(&mut self, node: usize) {
        let id = self.servers[node].id;
        let map = &self.ecs.map;
        if self.plan.restarts != Some(Restarts::Rolling) {
            return;
        }
        let wrong = map.slots().find(|(at, slot)| {
            let stays = |member: &&ServerId| **member != id || !self.has_spare_copy();
            let expected: Vec<_> = map.ideal(*at).iter().filter(stays).collect();
            slot.primary_id() == Some(id)
                || slot.holders().count() != expected.len()
                || !expected.into_iter().all(|member| slot.is_member(*member))
        });
        if wrong.is_some() || !map.ring().contains(id) {
            self.fail(format!("R58: s{} stops with {wrong:?}", node + 1));
        }
    }

    /// Returns whether an accusation is one that an orderly stop must never cause.
    pub fn is_blame_for_stop(&self, node: usize, accused: ServerId) -> bool {
        self.servers[node].stop.is_some()
            || self.plan.has_only_restarts() && !self.restarter.ended_as_members.contains(&accused)
    }

    /// Checks the reply to a routed command.
    pub fn check_reply_in_restart(&mut self, reply: &Reply) {
        let is_rolling = self.plan.restarts == Some(Restarts::Rolling);
        if is_rolling && self.has_spare_copy() && *reply == Reply::Unknown {
            self.fail("R58: a restart leaves the outcome of a command unknown".to_owned());
        }
    }
}
