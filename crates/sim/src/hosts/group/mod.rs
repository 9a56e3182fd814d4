//! The host of the replicated ECS, here called the *group*: its nodes, their folders, and the
//! messages between them.
//!
//! A plan with a [`GroupPlan`] runs these nodes instead of the bare coordinator of `ecs`. Their
//! messages are lost, duplicated and reordered, which TCP would not do.
//!
//! | file | what |
//! |---|---|
//! | `links` | the servers' connections to the nodes, and their search for the leader |
//! | `faults` | crashes, slow disks, lost folders, changes of nodes, a rebuild |
//! | `checks` | what must not happen |
//!
//! **Owns** the ECS's nodes, their folders and their messages.
//!
//! **May call** the network of `hosts/`.

mod checks;
mod faults;
pub mod links;

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use cluster::coordinator::{self, Ticket};
use cluster::leader_search::LinkId;
use cluster::lines::Leadership;
use cluster::{Map, Time, Version};
use consensus::{Action, Event, Message, Node, NodeId, Settings, State, Stop, Stored, Write};
use fastrand::Rng;

use crate::hosts::network::Parcel;
use crate::hosts::node::put;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

/// The most machines in one group. The same number are reserved for the group that a rebuild
/// creates.
pub const SIZE_MAX: usize = 5;

/// The configuration of a run's replicated ECS.
#[derive(Clone, Debug)]
pub struct GroupPlan {
    /// The number of nodes. The first founds the group, and the others join.
    pub size: usize,
    /// The number of lines in a node's log after which a snapshot is due.
    pub log_count_max: usize,
    /// Whether `ecs rebuild` may replace the group while it still runs.
    pub has_rebuild: bool,
    /// Whether only the ECS's nodes fail, so that servers and clients must notice nothing.
    pub is_only_victim: bool,
}

/// A scheduled event of the replicated ECS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Happening {
    Start {
        machine: usize,
    },
    Tick {
        machine: usize,
        boot: u32,
    },
    Stored {
        machine: usize,
        boot: u32,
    },
    Message {
        machine: usize,
        index: usize,
    },
    /// An operator queries every node that believes itself the leader.
    Question,
    /// A server learns that a link has failed.
    LinkClosed {
        node: usize,
        boot: u32,
        link: LinkId,
    },
}

/// A simulated computer that runs one node and holds its folder.
#[derive(Debug, Default)]
pub struct Machine {
    pub node: Option<Node>,
    pub boot: u32,
    /// The lines of the folder's two files. Without a snapshot the folder is empty.
    snapshot: Vec<String>,
    log: Vec<String>,
    /// The write in progress.
    writing: Option<Write>,
    /// If set, the node dies during its next write, and stays down for this long.
    dying: Option<Nanos>,
    /// The number of active faults that slow the disk.
    pub slow_disk: u32,
    /// The highest term and index that the node has confirmed to others.
    promised: (u64, u64),
    clock: (i64, u64),
}

/// The nodes of the ECS.
#[derive(Debug)]
pub struct Group {
    pub plan: GroupPlan,
    pub machines: Vec<Machine>,
    /// The network's number for the first machine.
    pub first_node: usize,
    /// How often the group was rebuilt. Machines of an earlier generation keep running.
    pub generation: usize,
    messages: Vec<Option<Box<Message>>>,
    /// Every committed map, by version.
    maps: Vec<Map>,
    leaders: BTreeMap<Leadership, NodeId>,
    /// The operator's unanswered queries: the version that the node showed, and the version that
    /// was committed at that time.
    questions: BTreeMap<Ticket, (Version, Version)>,
    /// The ticket and the machine of an unanswered command to remove a node.
    removal: Option<(Ticket, usize)>,
    ticket_count: u64,
    rng: Rng,
}

/// Returns the address of a machine.
pub fn address(machine: usize) -> String {
    format!("ecs{}", machine + 1)
}

fn machine_at(address: &str) -> Option<usize> {
    address.strip_prefix("ecs")?.parse::<usize>().ok()?.checked_sub(1)
}

impl Group {
    pub fn new(plan: GroupPlan, first_node: usize, map: Map, rng: Rng) -> Self {
        Self {
            plan,
            machines: (0..2 * SIZE_MAX).map(|_| Machine::default()).collect(),
            first_node,
            generation: 0,
            messages: Vec::new(),
            maps: vec![map],
            leaders: BTreeMap::new(),
            questions: BTreeMap::new(),
            removal: None,
            ticket_count: 1 << 32,
            rng,
        }
    }

    /// Returns the machines of the current generation.
    pub fn current(&self) -> std::ops::Range<usize> {
        self.generation * SIZE_MAX..self.generation * SIZE_MAX + self.plan.size
    }

    /// Returns the machine that leads in the highest term.
    pub fn leader(&self) -> Option<usize> {
        let node = |machine: &usize| self.machines[*machine].node.as_ref();
        let leading =
            self.current().filter(|it| node(it).is_some_and(|it| it.coordinator().is_some()));
        leading.max_by_key(|it| node(it).and_then(Node::state).map(|state| state.term))
    }

    fn ticket(&mut self) -> Ticket {
        self.ticket_count += 1;
        Ticket(self.ticket_count)
    }

    /// Creates the folder of a new node. With a map, the node is the first of its group.
    fn found(&mut self, machine: usize, map: Option<Map>) {
        let id = NodeId(NonZeroU64::new(self.rng.u64(1..)).unwrap());
        let state =
            map.map(|map| State::first(7, self.generation as u64, map, id, address(machine)));
        self.machines[machine].keep(&Write::Replace(Stored::new(id, state).snapshot()));
    }
}

impl Machine {
    fn keep(&mut self, write: &Write) {
        match write {
            Write::Append(line) => self.log.push(line.clone()),
            Write::Replace(text) | Write::Compact(text) => {
                (self.snapshot, self.log) = (text.lines().map(str::to_owned).collect(), Vec::new());
            }
        }
    }

    fn empty(&mut self) {
        (self.snapshot, self.log, self.promised) = Default::default();
    }

    fn local(&self, now: Nanos) -> Time {
        crate::hosts::ecs::local(now, self.clock.0, self.clock.1)
    }
}

impl World {
    /// Returns the group. The plan must have one.
    pub fn group(&mut self) -> &mut Group {
        self.group.as_mut().expect("a plan with a group")
    }

    fn plan_group(&mut self, after: Nanos, happening: Happening) {
        self.queue.push(self.now + after, What::Group(happening));
    }

    /// Founds the current generation from the committed map.
    pub fn begin_group(&mut self) {
        let (map, machines) = (self.ecs.map.clone(), self.group().current());
        self.group().found(machines.start, Some(map));
        machines.for_each(|machine| self.plan_group(0, Happening::Start { machine }));
        if self.group().generation == 0 {
            self.plan_group(SECOND, Happening::Question);
        }
    }

    pub fn run_group_event(&mut self, happening: Happening) {
        match happening {
            Happening::Start { machine } => self.start_node(machine),
            Happening::Tick { machine, boot } if self.group().machines[machine].boot == boot => {
                self.plan_group(25 * MS, happening);
                self.step_node(machine, Event::Tick);
            }
            Happening::Stored { machine, boot } if self.group().machines[machine].boot == boot => {
                self.finish_write(machine);
            }
            Happening::Tick { .. } | Happening::Stored { .. } => {}
            Happening::Message { machine, index } => {
                let message = self.group().messages[index].take().unwrap();
                self.step_node(machine, Event::FromNode(message));
            }
            Happening::Question => self.ask_leaders(),
            Happening::LinkClosed { node, boot, link } => self.link_failed(node, boot, link),
        }
    }

    /// Starts a machine's node. If its folder is empty, the node joins the group.
    pub fn start_node(&mut self, machine: usize) {
        let group = self.group();
        if group.machines[machine].node.is_some() || !group.current().contains(&machine) {
            return;
        }
        if group.machines[machine].snapshot.is_empty() {
            group.found(machine, None);
        }
        let join = group.current().filter(|other| *other != machine).map(address).collect();
        let (seed, clock) =
            (group.rng.u64(..), (group.rng.i64(-10_000..=10_000), group.rng.u64(1 << 36..1 << 40)));
        let host = &group.machines[machine];
        let stored = Stored::read(&host.snapshot, &host.log).expect("a node's folder is whole");
        tell!(self, "{} starts", address(machine));
        self.check_folder(machine, &stored);
        let (now, coordinator) = (self.now, self.plan.settings.clone());
        let (flags, program) = Default::default();
        let settings = Settings {
            coordinator,
            address: address(machine),
            zone: None,
            join,
            flags,
            program,
            seed,
        };
        let host = &mut self.group().machines[machine];
        if seed % 2 == 0 {
            host.keep(&Write::Compact(stored.snapshot()));
        }
        host.clock = clock;
        host.node = Some(Node::new(host.local(now), settings, stored));
        let boot = host.boot;
        self.plan_group(MS, Happening::Tick { machine, boot });
    }

    /// Crashes a machine's node. A write in progress is kept, lost, or half done.
    pub fn crash_node(&mut self, machine: usize, restart_in: Nanos) {
        let group = self.group();
        let (host, fate) = (&mut group.machines[machine], group.rng.u8(0..3));
        if host.node.take().is_none() {
            return;
        }
        (host.boot, host.dying) = (host.boot + 1, None);
        if let Some(write) = host.writing.take().filter(|_| fate > 0) {
            let log = host.log.clone();
            host.keep(&write);
            if fate == 1 && !matches!(write, Write::Append(_)) {
                host.log = log;
            }
        }
        group.removal.take_if(|(_, at)| *at == machine);
        let (node, is_silent) = (group.first_node + machine, group.rng.bool());
        tell!(self, "{} ends", address(machine));
        self.net.abandon(node, is_silent, self.now, &mut self.queue);
        self.plan_group(restart_in, Happening::Start { machine });
    }

    fn finish_write(&mut self, machine: usize) {
        let group = self.group();
        let host = &mut group.machines[machine];
        if let Some(after) = host.dying {
            return self.crash_node(machine, after);
        }
        let write = host.writing.take().unwrap();
        host.keep(&write);
        let is_long = host.log.len() > group.plan.log_count_max;
        self.step_node(machine, Event::Stored { is_long });
    }

    /// Gives the leader an operator's command, if there is a leader.
    pub fn command_group(&mut self, event: coordinator::Event) {
        if let Some(leader) = self.group().leader() {
            self.step_node(leader, Event::Coordinator(event));
        }
    }

    /// Steps a node and executes its actions.
    pub fn step_node(&mut self, machine: usize, event: Event) {
        let (now, mut actions) = (self.now, Vec::new());
        let host = &mut self.group().machines[machine];
        let now = host.local(now);
        let Some(node) = &mut host.node else { return };
        node.step(now, event, &mut actions);
        actions.into_iter().for_each(|action| self.act_for_node(machine, action));
    }

    fn act_for_node(&mut self, machine: usize, action: Action) {
        if self.group().current().contains(&machine) {
            self.check_action(machine, &action);
        }
        match action {
            Action::Store(write) => self.begin_write(machine, write),
            Action::ToNode(to, message) => {
                self.send_to_node(machine, machine_at(&to).unwrap(), message)
            }
            Action::Announce(to, announcement) => {
                self.send_to_server(to, Parcel::Announce(announcement))
            }
            Action::ToServer(to, cluster::FromEcs::RejoinGrace(grace)) => {
                self.state_grace(to, grace);
            }
            Action::ToServer(to, message) => self.send_to_server(to, Parcel::FromEcs(message)),
            Action::AskCluster(to) | Action::Object(to, ..) | Action::Close(to) => {
                self.net.close(to.0 as usize, 1, self.now, &mut self.queue);
            }
            Action::Note(note) | Action::Warn(note) => {
                tell!(self, "{} notes  {note}", address(machine))
            }
            Action::Stop(why) => {
                // The operator empties a removed node's folder, and lets the node join again.
                let after = self.faults.span(100 * MS, 3 * SECOND);
                self.crash_node(machine, after);
                if why == Stop::Removed {
                    self.group().machines[machine].empty();
                }
            }
            Action::Welcome(..) | Action::Answer(..) | Action::Decided(_) => {}
        }
    }

    fn begin_write(&mut self, machine: usize, write: Write) {
        let group = self.group();
        let host = &mut group.machines[machine];
        assert!(host.writing.replace(write).is_none(), "two writes at once");
        let takes = match host.slow_disk {
            0 => group.rng.u64(100_000..=3 * MS),
            _ => group.rng.u64(5 * MS..=600 * MS),
        };
        let boot = host.boot;
        self.plan_group(takes, Happening::Stored { machine, boot });
    }

    fn send_to_node(&mut self, from: usize, machine: usize, mut message: Box<Message>) {
        let first = self.group().first_node;
        let draw = self.group().rng.u8(..);
        if self.net.is_blocked(first + from, first + machine) || draw == 0 && !self.faults.is_over {
            return;
        }
        if draw < 8 {
            *message = Message::from_line(message.to_line().as_bytes())
                .expect("a node's message is valid");
        }
        let late = (draw == 1).then(|| (message.clone(), self.group().rng.u64(..SECOND)));
        for (message, delay) in late.into_iter().chain([(message, self.net.delay())]) {
            let index = put(&mut self.group().messages, message);
            self.plan_group(delay, Happening::Message { machine, index });
        }
    }
}
