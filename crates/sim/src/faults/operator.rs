//! The simulated operator: restarts servers that have failed, adds and removes servers, and takes
//! lost servers off the ring.
//!
//! A cluster can depend on the operator to take lost servers off the ring. While the coordinator
//! sees fewer than half of the servers, it changes nothing by itself, because the coordinator
//! itself is probably cut off (`docs/internals/membership.md`). The operator knows which servers
//! are gone for good, and removes them with `leave`. Each slot keeps its remaining members, and
//! rebuilds its lost copies on other servers. The operator never forces the recovery of a slot
//! whose last complete copy is gone.

use cluster::coordinator::Command;
use cluster::{ServerId, Standing};

use crate::hosts::disk::Crash;
use crate::hosts::node::State;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;

/// The time from the end of the faults until the operator inspects the cluster.
pub const OPERATOR_AFTER: Nanos = 15 * SECOND;

impl World {
    /// Takes permanently lost servers off the ring, unless the cluster has done so itself.
    pub fn operate(&mut self) {
        let is_gone = |id: &ServerId| {
            // A server that has left and exited counts too: it may have been told to join again.
            let is_lost = |host: &&crate::hosts::node::Host| {
                host.id == *id && matches!(host.state, State::Lost | State::Out)
            };
            self.servers.iter().find(is_lost).is_some()
        };
        let map = &self.ecs.map;
        let on_ring = map.ring().servers();
        // If only one server remains, remove the absent servers too. A write needs two copies while
        // they still count (R150), so the last server takes no writes until they have left.
        let is_alone = on_ring.iter().filter(|id| !is_gone(id)).count() < 2;
        let known = map.known_servers().iter();
        let away = known.filter(|(_, it)| is_alone && it.standing == Standing::Away);
        let gone: Vec<ServerId> =
            on_ring.into_iter().chain(away.map(|(id, _)| *id)).filter(is_gone).collect();
        for id in gone {
            self.note(format!(
                "{} never comes back: the operator takes it off the ring",
                crate::words::name(id)
            ));
            self.command(Command::LeaveWithLoss(id));
        }
    }

    /// Schedules the restart of a server that has reported a fatal error, in 1 to 5 s.
    pub fn call_operator(&mut self, node: usize) {
        let boot = self.servers[node].boot;
        let after = self.faults.span(SECOND, 5 * SECOND);
        self.queue.push(self.now + after, What::Dies { node, boot });
    }

    /// Kills and restarts a failed server, unless it has ended or restarted since `boot`.
    pub fn dies(&mut self, node: usize, boot: u32) {
        if self.is_alive(node, boot) {
            self.crash(node, Crash::Kill, Some(100 * MS));
        }
    }

    /// Makes a server join if it is off the ring, and otherwise leave, by a command or a signal.
    /// The operator first runs `spread` if a server may have changed its zone.
    pub fn change_ring(&mut self, node: usize) {
        self.spread();
        let id: ServerId = self.servers[node].id;
        let map = &self.ecs.map;
        if !map.ring().contains(id) {
            self.faults.leaving.remove(&node);
            self.note(format!("s{} is asked onto the ring", node + 1));
            return self.command(Command::Join(id));
        }
        if self.staying(id) == 0 {
            return;
        }
        self.faults.leaving.insert(node);
        if self.faults.rng.bool() {
            self.note(format!("s{} is asked to leave", node + 1));
            self.command(Command::Leave(id));
        } else {
            self.note(format!("s{} is told to leave", node + 1));
            self.step(node, cluster::Event::Leave);
        }
    }

    /// Handles the exit of a server that has left. While faults last, it usually restarts as a
    /// standby and joins again.
    pub fn has_left(&mut self, node: usize) {
        if self.faults.is_over || self.faults.rng.u8(0..10) < 3 {
            return;
        }
        let host = &mut self.servers[node];
        host.state = State::Down;
        host.is_standby = true;
        let boot = host.boot;
        let after = self.faults.span(300 * MS, 5 * SECOND);
        self.queue.push(self.now + after, What::Start { node, boot });
        self.queue.push(self.now + 2 * after + SECOND, What::Join { node });
    }

    /// Tells a standby server to join the ring.
    pub fn join(&mut self, node: usize) {
        let id = self.servers[node].id;
        self.faults.leaving.remove(&node);
        self.note(format!("s{} is asked onto the ring", node + 1));
        self.command(Command::Join(id));
    }
}
