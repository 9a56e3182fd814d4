//! The fault schedule: draws random faults from the plan, starts them, and ends them after a random
//! time.

use std::collections::BTreeSet;

use cluster::coordinator::elastic::By;
use cluster::coordinator::{Command, Entry};
use cluster::{ServerId, SlotId};
use fastrand::Rng;

use crate::faults::hang::Watch;
use crate::faults::one_way_partition::OneWayPartition;
use crate::faults::operator::OPERATOR_AFTER;
use crate::hosts::disk::Crash;
use crate::hosts::node::{Host, State};
use crate::plan::{FAULTS_FROM, Kind};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

/// A fault in progress.
#[derive(Clone, Debug)]
pub enum Active {
    /// These links are blocked, each given as (sender, receiver).
    Blocked(Vec<(usize, usize)>),
    /// Every message is slow.
    SlowNet,
    /// A server's disk is slow.
    SlowDisk(usize),
    /// The disk of a node of the ECS is slow.
    SlowEcsDisk(usize),
    /// A server's disk is full.
    FullDisk(usize),
    /// A server's keys are near its memory limit.
    FullMemory(usize),
    /// A server's disk hangs.
    Hung(usize),
    /// A server's state machine makes no step.
    Stuck,
    /// Nothing passes on a server's data connections.
    Choked(usize),
    /// A server's time of day is wrong.
    WrongClock(usize),
}

/// The faults of a run.
#[derive(Debug)]
pub struct Faults {
    /// The random number generator for all faults.
    pub rng: Rng,
    active: Vec<Option<Active>>,
    /// The time until which each node is paused.
    pub paused_until: Vec<Nanos>,
    /// A description of each fault so far, for the report.
    pub told: Vec<String>,
    lost_count: usize,
    lost_at: Nanos,
    /// Servers that were asked to leave.
    pub leaving: BTreeSet<usize>,
    /// The one-way partition in progress.
    pub one_way_partition: Option<OneWayPartition>,
    /// The stall that is being watched. No other fault starts meanwhile.
    pub watch: Option<Watch>,
    /// When a fault last followed an early reply.
    pub struck_at: Nanos,
    /// Whether faults have ended for good.
    pub is_over: bool,
}

/// The minimum time between two permanent losses of servers.
const RESTORE_MIN: Nanos = 12 * SECOND;

impl Faults {
    /// Returns the initial state, without faults.
    pub fn new(node_count: usize, rng: Rng) -> Self {
        Self {
            rng,
            active: Vec::new(),
            paused_until: vec![0; node_count],
            told: Vec::new(),
            lost_count: 0,
            lost_at: 0,
            leaving: BTreeSet::new(),
            one_way_partition: None,
            watch: None,
            struck_at: 0,
            is_over: false,
        }
    }

    /// Draws a log-uniform duration between `from` and `to`, so that short ones are more likely.
    pub fn span(&mut self, from: Nanos, to: Nanos) -> Nanos {
        let share = self.rng.f64();
        (from as f64 * (to as f64 / from as f64).powf(share)) as Nanos
    }

    fn pick(&mut self, kinds: &[(Kind, u32)]) -> Kind {
        let mut draw = self.rng.u32(0..kinds.iter().map(|(_, weight)| weight).sum());
        for (kind, weight) in kinds {
            match draw.checked_sub(*weight) {
                None => return *kind,
                Some(rest) => draw = rest,
            }
        }
        unreachable!("the draw is below the sum")
    }
}

impl World {
    /// Records a fault in the trace and in the report.
    pub fn note(&mut self, what: String) {
        tell!(self, "FAULT {what}");
        self.faults.told.push(format!("{:.3} s  {what}", self.now as f64 / 1e9));
    }

    /// Starts the next fault, and schedules the one after it.
    pub fn next_fault(&mut self) {
        if self.faults.is_over {
            return;
        }
        let gap = -(self.faults.rng.f64().max(1e-9)).ln() * self.plan.fault_every as f64;
        self.queue.push(self.now + MS + gap as Nanos, What::Fault);
        if self.faults.watch.is_some() {
            return;
        }
        let kind = self.faults.pick(&self.plan.kinds);
        let node = self.faults.rng.usize(0..self.servers.len());
        match kind {
            Kind::Kill => self.down(node, Crash::Kill),
            Kind::Power => self.down(node, Crash::Power),
            Kind::PowerAll => self.all_down(),
            Kind::Pause => self.pause(),
            Kind::Partition => self.partition(),
            Kind::Isolate => self.isolate(),
            Kind::Split => self.split(),
            Kind::Break => self.break_some(),
            Kind::SlowNet => {
                self.net.slow += 1;
                self.phase("messages are slow".to_owned(), Active::SlowNet, 200 * MS, 4 * SECOND);
            }
            Kind::SlowDisk => {
                self.servers[node].slow_disk += 1;
                let what = format!("disk of s{} is slow", node + 1);
                self.phase(what, Active::SlowDisk(node), 200 * MS, 4 * SECOND);
            }
            Kind::FullDisk if self.plan.seed % 7 < 3 => self.limit_memory(node),
            Kind::FullDisk => {
                self.servers[node].full += 1;
                self.servers[node].disk.set_full(true);
                let what = format!("disk of s{} is full", node + 1);
                self.phase(what, Active::FullDisk(node), 300 * MS, 5 * SECOND);
            }
            Kind::FailDisk => self.fail_disk(node),
            Kind::EcsCrash if self.group.is_some() => self.strike_group(),
            Kind::EcsCrash => self.down_ecs(),
            Kind::Leave => self.change_ring(node),
            Kind::Rebalance => {
                self.note("rebalance".to_owned());
                self.command(Command::Rebalance(By::Bytes));
            }
            Kind::RaiseLevel => {
                self.note("the format level may rise".to_owned());
                self.command(Command::RaiseLevel);
            }
            Kind::Lose => self.lose(node),
            Kind::Hang | Kind::Stuck | Kind::Choke => self.stall(kind, node),
            Kind::WrongClock => self.set_clock_wrong(),
            Kind::Image => self.strike_disk(node),
            Kind::Damage if self.plan.has_rot => self.rot(),
            Kind::Damage => self.damage(node),
        }
    }

    /// Registers an active fault, and schedules its end after a random duration. Returns the
    /// duration.
    pub fn phase(&mut self, what: String, active: Active, from: Nanos, to: Nanos) -> Nanos {
        let span = self.faults.span(from, to);
        self.note(format!("{what} for {} ms", span / MS));
        let index = self.faults.active.len();
        self.faults.active.push(Some(active));
        self.queue.push(self.now + span, What::FaultEnd { index });
        span
    }

    /// Ends a fault.
    pub fn end_fault(&mut self, index: usize) {
        let Some(active) = self.faults.active[index].take() else { return };
        tell!(self, "FAULT ENDS {active:?}");
        match active {
            Active::Blocked(ways) => {
                for (from, to) in ways {
                    self.net.unblock(from, to, self.now, &mut self.queue);
                }
            }
            Active::SlowNet => self.net.slow -= 1,
            Active::SlowDisk(node) => self.servers[node].slow_disk -= 1,
            Active::SlowEcsDisk(machine) => self.group().machines[machine].slow_disk -= 1,
            Active::Hung(node) => self.unhang(node),
            Active::Stuck => {}
            Active::Choked(node) => self.net.unchoke(node, self.now, &mut self.queue),
            Active::WrongClock(node) => self.servers[node].beats.wrong_by_ms = 0,
            Active::FullMemory(node) => self.servers[node].memory = None,
            Active::FullDisk(node) => {
                let host = &mut self.servers[node];
                host.full -= 1;
                host.disk.set_full(host.full > 0);
            }
        }
    }

    /// Kills a server in its next step, or at once.
    pub fn down(&mut self, node: usize, crash: Crash) {
        if self.servers[node].machine.is_none() {
            return;
        }
        let after = self.faults.span(100 * MS, 15 * SECOND);
        self.note(format!("s{} {crash:?}, back in {} ms", node + 1, after / MS));
        match self.faults.rng.u8(0..4) {
            0 => self.crash(node, crash, Some(after)),
            _ => self.servers[node].dying = Some((crash, Some(after))),
        }
    }

    fn all_down(&mut self) {
        self.note("power cut".to_owned());
        for node in 0..self.servers.len() {
            let after = self.faults.span(100 * MS, 3 * SECOND);
            self.crash(node, Crash::Power, Some(after));
        }
        if self.group.is_some() {
            self.crash_group();
        } else if self.faults.rng.bool() {
            self.crash_ecs();
            let after = self.faults.span(100 * MS, 3 * SECOND);
            self.queue.push(self.now + after, What::EcsStart { boot: self.ecs.boot });
        }
    }

    fn down_ecs(&mut self) {
        let after = self.faults.span(100 * MS, 10 * SECOND);
        if self.ecs.machine.is_none() {
            return;
        }
        self.note(format!("ecs crashes, back in {} ms", after / MS));
        if self.faults.rng.bool() {
            self.crash_ecs();
        } else {
            self.ecs.is_dying = true;
        }
        self.queue.push(self.now + after, What::EcsStart { boot: self.ecs.boot });
    }

    /// Picks a random server or node of the ECS.
    fn any_party(&mut self) -> usize {
        let parties = self.parties();
        parties[self.faults.rng.usize(0..parties.len())]
    }

    fn pause(&mut self) {
        let node = self.any_party();
        self.pause_node(node);
    }

    /// Pauses a process for a random time.
    pub fn pause_node(&mut self, node: usize) {
        let span = self.faults.span(100 * MS, 3 * SECOND);
        self.note(format!("{} stands still for {} ms", self.node_name(node), span / MS));
        let until = &mut self.faults.paused_until[node];
        *until = (*until).max(self.now + span);
    }

    /// Returns a node's name in the trace.
    pub fn node_name(&self, node: usize) -> String {
        if let Some(machine) = self.group.as_ref().and_then(|it| node.checked_sub(it.first_node)) {
            return crate::hosts::group::address(machine);
        }
        match node.checked_sub(self.servers.len()) {
            None => format!("s{}", node + 1),
            Some(0) => "ecs".to_owned(),
            Some(client) => format!("client {}", client - 1),
        }
    }

    fn partition(&mut self) {
        let count = self.servers.len();
        if self.group.is_some() && self.faults.rng.bool() {
            let (a, b) = (self.any_party(), self.faults.rng.usize(self.ecs_nodes()));
            return if a != b {
                self.separate(vec![(a, b)])
            };
        }
        let a = self.faults.rng.usize(0..count);
        let others = count + 1 + self.clients.len();
        // The other end is usually a server, and sometimes the coordinator or a client.
        let b = match self.faults.rng.u8(0..10) {
            0..6 => self.faults.rng.usize(0..count),
            6..9 => count,
            _ => self.faults.rng.usize(count..others),
        };
        if a != b {
            self.separate(vec![(a, b)]);
        }
    }

    fn isolate(&mut self) {
        let node = self.any_party();
        self.cut_off(node);
    }

    /// Cuts a node off from all servers and the ECS.
    pub fn cut_off(&mut self, a: usize) {
        self.separate(self.parties().into_iter().filter(|b| *b != a).map(|b| (a, b)).collect());
    }

    /// Partitions the servers and the coordinator into two random sides.
    fn split(&mut self) {
        let parties = self.parties();
        let count = parties.len();
        let sides: Vec<bool> = (0..count).map(|_| self.faults.rng.bool()).collect();
        let across = |a: usize| {
            let others =
                (a + 1..count).filter(|b| sides[a] != sides[*b]).map(|b| (parties[a], parties[b]));
            others.collect::<Vec<_>>()
        };
        let pairs: Vec<_> = (0..count).flat_map(across).collect();
        if !pairs.is_empty() {
            let left =
                (0..count).filter(|node| sides[*node]).map(|node| self.node_name(parties[node]));
            let left: Vec<String> = left.collect();
            self.note(format!("the next cut parts {} from the rest", left.join(", ")));
            self.separate(pairs);
        }
    }

    /// Returns whether a new fault may start. None may while the effect of a single fault is being
    /// watched.
    pub fn is_time_for_faults(&self) -> bool {
        self.now >= FAULTS_FROM && !self.faults.is_over && self.faults.watch.is_none()
    }

    /// Returns whether no fault is active, apart from wrong clocks.
    pub fn is_calm(&self) -> bool {
        self.faults.active.iter().flatten().all(|active| matches!(active, Active::WrongClock(_)))
            && self.faults.paused_until.iter().all(|until| *until <= self.now)
            && self
                .group
                .as_ref()
                .map_or(self.ecs.machine.is_some(), crate::hosts::group::Group::is_well)
            && !self.ecs.is_dying
            && self.servers.iter().all(|host| host.is_well())
    }

    /// Now and then cuts off one of a slot's holders just as the coordinator changes the slot's
    /// holders. That server keeps serving clients with its old map, while the others continue with
    /// the new one. This is where other systems have lost most of their data.
    pub fn strike_at_change(&mut self, entry: &Entry) {
        let is_time = self.is_time_for_faults();
        if !is_time || self.faults.rng.u8(0..100) >= self.plan.cut_percent {
            return;
        }
        let slots = &entry.delta.slots;
        if slots.is_empty() {
            return;
        }
        let (slot, listed) = &slots[self.faults.rng.usize(0..slots.len())];
        let before: Vec<ServerId> = self.ecs.map.slot(*slot).holders().collect();
        let holders: Vec<ServerId> = before.into_iter().chain(listed.holders()).collect();
        if holders.is_empty() {
            return;
        }
        let id = holders[self.faults.rng.usize(0..holders.len())];
        let Some(a) = self.servers.iter().position(|host| host.id == id) else { return };
        self.cut_off(a);
    }

    pub fn separate(&mut self, pairs: Vec<(usize, usize)>) {
        let way = self.faults.rng.u8(0..4);
        let mut ways = Vec::new();
        for (a, b) in &pairs {
            if way != 0 {
                ways.push((*a, *b));
            }
            if way != 1 {
                ways.push((*b, *a));
            }
        }
        let (a, b) = (self.node_name(pairs[0].0), self.node_name(pairs[0].1));
        let what = match (pairs.len(), way) {
            (1, 0) => format!("{b} ⇏ {a}"),
            (1, 1) => format!("{a} ⇏ {b}"),
            (1, _) => format!("{a} ⇎ {b}"),
            (_, 0) => format!("{a} hears nobody"),
            (_, 1) => format!("nobody hears {a}"),
            _ => format!("{a} is cut off"),
        };
        for (from, to) in &ways {
            self.net.block(*from, *to);
        }
        self.phase(what, Active::Blocked(ways), 20 * MS, 6 * SECOND);
        for (a, b) in pairs {
            self.schedule_timeouts(a, b);
        }
    }

    /// Schedules the timeout of each connection across a partition. Usually one end gives up first.
    fn schedule_timeouts(&mut self, a: usize, b: usize) {
        for conn in self.net.between(a, b) {
            let after = self.faults.span(50 * MS, 3 * SECOND);
            let first = self.faults.rng.usize(0..2);
            self.queue.push(self.now + after, What::GiveUp { conn, first });
        }
    }

    /// Makes one end give up a connection, if the partition still blocks it.
    pub fn give_up(&mut self, conn: usize, first: usize) {
        let [a, b] = self.net.conns[conn].nodes;
        if self.net.is_cut(a, b) {
            let later = self.faults.span(50 * MS, 6 * SECOND);
            self.net.cut(conn, first, later, self.now, &mut self.queue);
        }
    }

    fn break_some(&mut self) {
        let others = self.servers.len() + 1 + self.clients.len();
        let node = self.faults.rng.usize(0..others);
        if let Some(client) = node.checked_sub(self.servers.len() + 1) {
            return self.break_client(client);
        }
        self.note(format!("connections of {} break", self.node_name(node)));
        let all = self.faults.rng.bool();
        for conn in self.net.of(node) {
            if all || self.faults.rng.u8(0..3) == 0 {
                let first = self.faults.rng.usize(0..2);
                let later = [5 * MS, 200 * MS][self.faults.rng.usize(0..2)];
                self.net.cut(conn, first, later, self.now, &mut self.queue);
            }
        }
    }

    /// Makes a record on a server's disk unreadable, if another member has it. Only one record is
    /// damaged at a time, as in a cluster that scrubs its disks regularly.
    fn damage(&mut self, node: usize) {
        if self.is_any_damaged() {
            return;
        }
        let id = self.servers[node].id;
        let is_fit = |(_, slot): &(SlotId, &cluster::Slot)| {
            let others = slot.members().filter(|other| *other != id && self.is_up(*other)).count();
            slot.is_member(id) && others > 0
        };
        let fit: Vec<SlotId> = self.ecs.map.slots().filter(is_fit).map(|(at, _)| at).collect();
        let Some(slot) = self.faults.rng.choice(fit) else { return };
        if let Some(key) = self.servers[node].disk.damage(slot) {
            self.note_damage(node, slot, &key);
            let key = String::from_utf8_lossy(&key).into_owned();
            self.note(format!("s{} cannot read {key} of slot {}", node + 1, slot.index()));
        }
    }

    /// Returns whether any server has an unreadable record.
    fn is_any_damaged(&self) -> bool {
        let is_torn = |host: &Host| self.ecs.map.slots().any(|(id, _)| host.disk.is_damaged(id));
        self.servers.iter().any(is_torn)
    }

    fn fail_disk(&mut self, node: usize) {
        if self.servers[node].machine.is_some() {
            self.servers[node].fails_sync = true;
            self.note(format!("the next sync of s{} fails", node + 1));
        }
    }

    /// Returns how many other servers are on the ring, are not lost, and were not asked to leave.
    pub fn staying(&self, id: ServerId) -> usize {
        let stays = |(node, host): &(usize, &Host)| {
            let is_on = self.ecs.map.ring().contains(host.id);
            host.id != id
                && is_on
                && host.state != State::Lost
                && !self.faults.leaving.contains(node)
        };
        self.servers.iter().enumerate().filter(stays).count()
    }

    /// Destroys a server permanently, if enough remain. Fewer servers are lost than a slot has
    /// copies.
    fn lose(&mut self, node: usize) {
        let copies = self.plan.settings.replica_count;
        let is_early = self.faults.lost_count > 0 && self.now < self.faults.lost_at + RESTORE_MIN;
        let map = &self.ecs.map;
        let id = self.servers[node].id;
        let is_alone = |slot: &cluster::Slot| {
            slot.is_member(id) && !slot.members().any(|other| other != id && self.is_up(other))
        };
        if is_early
            || self.faults.lost_count + 1 >= copies
            || self.staying(id) < 2
            || map.slots().any(|(_, slot)| is_alone(slot))
            || self.is_any_damaged()
        {
            return;
        }
        self.note(format!("s{} is lost for good", node + 1));
        self.crash(node, Crash::Power, None);
        self.servers[node].state = State::Lost;
        self.faults.lost_count += 1;
        self.faults.lost_at = self.now;
    }

    /// Returns whether a server's process runs.
    pub fn is_up(&self, id: ServerId) -> bool {
        self.servers.iter().any(|host| host.id == id && host.state == State::Up)
    }

    /// Ends all faults and restarts all processes.
    pub fn heal(&mut self) {
        tell!(self, "HEAL");
        self.faults.is_over = true;
        for index in 0..self.faults.active.len() {
            self.end_fault(index);
        }
        for until in &mut self.faults.paused_until {
            *until = (*until).min(self.now);
        }
        for node in 0..self.servers.len() {
            let host = &mut self.servers[node];
            host.dying = None;
            host.fails_sync = false;
            if host.disk.is_failed() {
                self.crash(node, Crash::Power, None);
            }
            self.start(node);
        }
        self.ecs.is_dying = false;
        match self.group {
            Some(_) => self.heal_group(),
            None => self.start_ecs(),
        }
        self.healed_at = self.now;
        self.deadline = self.now + self.plan.heal_max;
        self.queue.push(self.now + SECOND, What::StopClients);
        self.queue.push(self.now + OPERATOR_AFTER, What::Operate);
        if self.plan.has_images {
            self.queue.push(self.now + OPERATOR_AFTER, What::SettleDisputes);
        }
    }
}
