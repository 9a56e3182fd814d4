//! The simulated world: servers, a coordinator, clients, disks and a network in one thread, in
//! virtual time, from one seed.
//!
//! ```text
//!             ┌──────────── queue of (time, what) ◀───────────────┐
//!             ▼                                                   │
//!   World::happen ──▶ a machine's step ──▶ checks ──▶ its actions ┘ with delays, losses, crashes
//! ```
//!
//! Each purpose has its own stream of random numbers, so that an extra draw for one does not shift
//! the others. A run depends only on its plan, and a plan only on its seed.

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::ConnectionId;
use cluster::coordinator::Event as EcsEvent;
use cluster::{Action, Bytes, Map, ServerId, SlotId};
use fastrand::Rng;

use crate::check::early_replies::Promises;
use crate::check::forks::Forks;
use crate::check::history::History;
use crate::check::invariants::SlotTruth;
use crate::check::losses::Losses;
use crate::faults::load::Crowd;
use crate::faults::restarts::Restarter;
use crate::faults::schedule::Faults;
use crate::hosts::asks::Attempt;
use crate::hosts::ecs::EcsHost;
use crate::hosts::feed::Feeds;
use crate::hosts::gossip::Letter;
use crate::hosts::group::{Group, Happening, SIZE_MAX};
use crate::hosts::links::Asked;
use crate::hosts::network::{Network, Parcel, Purpose};
use crate::hosts::node::Host;
use crate::measure::Probes;
use crate::plan::{FAULTS_FROM, Plan, Under};
use crate::queue::{MS, Nanos, Queue, SECOND, What};
use crate::recording::Recording;
use crate::report::{Report, Violation};
use crate::trace::Trace;
use crate::workloads::applications::Applications;
use crate::workloads::clearings::Clearings;
use crate::workloads::client::{Client, ClientAction, ClientEvent, Mix};
use crate::workloads::pairs::Pair;
use crate::workloads::pipelines::Pipelines;
use crate::workloads::transactions::{Threads, Transactions};

/// The number of clients that read all keys at the end.
pub const READER_COUNT: usize = 4;

/// The whole state of a simulated cluster, with its clients, faults and checkers.
#[derive(Debug)]
pub struct World {
    /// The plan of the run.
    pub plan: Plan,
    /// The current virtual time.
    pub now: Nanos,
    /// The scheduled events.
    pub queue: Queue,
    /// The trace of the run.
    pub trace: Trace,
    /// The network.
    pub net: Network,
    /// The random number generator for connections and for clients' requests.
    pub net_rng: Rng,
    /// The gossip messages in flight.
    pub letters: Vec<Option<Letter>>,
    /// The random number generator for gossip.
    pub gossip_rng: Rng,
    /// The servers.
    pub servers: Vec<Host>,
    /// The coordinator.
    pub ecs: EcsHost,
    /// The nodes of a replicated ECS. With them, `ecs` only keeps the committed map.
    pub group: Option<Group>,
    /// The clients.
    pub clients: Vec<Client>,
    /// The parameters of the clients' workload.
    pub mix: Mix,
    /// Whether the final reads of all keys have begun.
    pub is_reading: bool,
    /// The clients' requests and replies.
    pub history: History,
    /// For each client and slot, the number of unanswered attempts, including those that will never
    /// be answered.
    pub unanswered: BTreeMap<(usize, SlotId), u32>,
    /// Every attempt of a client.
    pub attempts: Vec<Attempt>,
    /// When each client was last sent a map.
    pub told_at: BTreeMap<usize, Nanos>,
    /// The connections that servers have requested.
    pub asked: Vec<Asked>,
    /// The faults.
    pub faults: Faults,
    /// The ground truth about each slot.
    pub truth: Vec<SlotTruth>,
    /// The records that each slot has acknowledged before their sync.
    pub promises: Vec<Promises>,
    /// The checker's knowledge of copies that were restored from old disk images, or forged.
    pub forks: Forks,
    /// The values that must survive when copies are restored from old disk images, or forged.
    pub losses: Losses,
    /// The keys whose values a server has logged as possibly deleted (R81).
    pub doubtful_keys: BTreeSet<(SlotId, Bytes)>,
    /// The state of each slot's pair of counters.
    pub pairs: Vec<Pair>,
    /// The connections that send pipelines.
    pub pipelines: Pipelines,
    /// The progress of each slot's clearings.
    pub clearings: Vec<Clearings>,
    /// When a database last changed its placement.
    pub placement_changed_at: Nanos,
    /// The scan of a pinned database that is in progress.
    pub scan: Option<crate::workloads::scans::Scan>,
    /// The applications, with their clients and operators.
    pub applications: Applications,
    /// The connections that send transactions.
    pub transactions: Transactions,
    /// The threads of the connections that send transactions.
    pub threads: Threads,
    /// The feeds of events, and their subscribers.
    pub feeds: Feeds,
    /// The recorder, and the work in progress for it.
    pub recording: Recording,
    /// The writers that generate background load.
    pub crowd: Crowd,
    /// The state of the rolling restarts.
    pub restarter: Restarter,
    /// The probes that measure outages.
    pub probes: Probes,
    /// The first violation.
    pub violation: Option<Violation>,
    /// Counts for the report.
    pub tally: Report,
    /// The number of steps that state machines have taken.
    pub steps: u64,
    /// The number of times that a slot's epoch has changed.
    pub changes: u64,
    /// When the faults ended.
    pub healed_at: Nanos,
    /// The time by which the cluster must have recovered, and later the time by which all keys must
    /// be read.
    pub deadline: Nanos,
    /// Whether the run has come to its end.
    pub is_done: bool,
    /// A reusable buffer for a step's actions.
    pub actions: Vec<Action>,
    /// A reusable buffer for a client's actions.
    pub client_actions: Vec<ClientAction>,
}

/// Returns the id of the server at an index.
pub fn server_id(node: usize) -> ServerId {
    format!("{:032x}", node + 1).parse().expect("an id of 32 digits")
}

impl World {
    /// Makes a world in which nothing has happened yet.
    pub fn new(plan: &Plan) -> Self {
        let count = plan.servers + plan.standbys;
        let first_machine = count + 1 + plan.clients + READER_COUNT + 1;
        let node_count = first_machine + plan.group.as_ref().map_or(0, |_| 2 * SIZE_MAX);
        let map = Map::new(plan.slots, plan.settings.replica_count);
        let host = |node: usize| {
            let rng = plan.rng(100 + node as u64);
            Host::new(server_id(node), node >= plan.servers, map.clone(), plan.storage, rng)
        };
        let mut client_rng = plan.rng(4);
        let ids = (0..count).map(server_id).collect();
        let mix = Mix::draw(&mut client_rng, ids, plan.clients as u32);
        let mix = if plan.storage == Under::Engine { mix.without_expiry() } else { mix };
        let client = |id| Client::new(id as u32, plan.seed, &mix, plan.slots);
        let pair_count = if plan.has_pairs { plan.slots } else { 0 };
        let transactions = Transactions::new(plan);
        Self {
            now: 0,
            queue: Queue::default(),
            trace: Trace::new(plan.is_traced),
            net: Network::new(node_count, plan.rng(1)),
            net_rng: plan.rng(2),
            letters: Vec::new(),
            gossip_rng: plan.rng(7),
            servers: (0..count).map(host).collect(),
            ecs: EcsHost::new(plan.settings.clone(), plan.rng(3)),
            group: plan
                .group
                .clone()
                .map(|it| Group::new(it, first_machine, map.clone(), plan.rng(30))),
            clients: (0..plan.clients).map(client).collect(),
            mix,
            is_reading: false,
            history: History::new(),
            unanswered: BTreeMap::new(),
            attempts: Vec::new(),
            told_at: BTreeMap::new(),
            asked: Vec::new(),
            faults: Faults::new(node_count, plan.rng(5)),
            truth: (0..plan.slots).map(|_| SlotTruth::default()).collect(),
            promises: (0..plan.slots).map(|_| Promises::default()).collect(),
            forks: Forks::default(),
            losses: Losses::default(),
            doubtful_keys: BTreeSet::new(),
            pairs: (0..pair_count).map(|slot| Pair::new(slot, plan.slots)).collect(),
            pipelines: Pipelines::new(plan.rng(21)),
            placement_changed_at: 0,
            scan: None,
            applications: Applications::new(plan),
            clearings: vec![Clearings::default(); usize::from(plan.slots)],
            threads: Threads::new(plan, &transactions),
            transactions,
            feeds: Feeds::new(plan),
            recording: Recording::new(plan),
            crowd: Crowd::default(),
            restarter: Restarter::new(plan.rng(41)),
            probes: Probes::default(),
            violation: None,
            tally: Report { seed: plan.seed, ..Report::default() },
            steps: 0,
            changes: 0,
            healed_at: 0,
            deadline: Nanos::MAX,
            is_done: false,
            actions: Vec::new(),
            client_actions: Vec::new(),
            plan: plan.clone(),
        }
    }

    /// Returns a server's index among the network's nodes.
    pub fn node_of(&self, id: ServerId) -> usize {
        self.servers.iter().position(|host| host.id == id).unwrap()
    }

    /// Returns the coordinator's index among the network's nodes.
    pub fn ecs_node(&self) -> usize {
        self.servers.len()
    }

    /// Returns the network indexes of the ECS: of the coordinator, or of all its replicated nodes.
    pub fn ecs_nodes(&self) -> std::ops::Range<usize> {
        match &self.group {
            Some(group) => {
                group.first_node + group.current().start..group.first_node + group.current().end
            }
            None => self.ecs_node()..self.ecs_node() + 1,
        }
    }

    /// Returns the network indexes of the servers and the ECS.
    pub fn parties(&self) -> Vec<usize> {
        (0..self.servers.len()).chain(self.ecs_nodes()).collect()
    }

    /// Schedules the first events.
    pub fn begin(&mut self) {
        match self.group {
            Some(_) => self.begin_group(),
            None => self.queue.push(0, What::EcsStart { boot: 0 }),
        }
        self.begin_load();
        self.begin_restarts();
        self.begin_pipelines();
        self.begin_transactions();
        self.begin_applications();
        self.begin_recording();
        for node in 0..self.servers.len() {
            let at = self.net_rng.u64(0..=200 * MS);
            self.queue.push(at, What::Start { node, boot: 0 });
        }
        for client in 0..self.clients.len() {
            self.queue.push(300 * MS, What::Wake { client });
        }
        for slot in (0..self.plan.slots).filter(|_| self.plan.has_pairs) {
            self.queue.push(SECOND + u64::from(slot) * MS, What::Pair { slot });
        }
        for slot in (0..self.plan.slots).filter(|_| self.plan.has_clearings) {
            self.queue.push(SECOND, What::Clear { slot });
        }
        if self.plan.has_placement_changes {
            self.queue.push(SECOND, What::Visit);
        }
        if self.plan.has_busy_servers && self.plan.faulty_for > 0 {
            self.queue.push(SECOND, What::Busy { node: 0 });
        }
        if !self.plan.kinds.is_empty() {
            self.queue.push(FAULTS_FROM, What::Fault);
        }
        if self.plan.faulty_for > 0 {
            self.queue.push(FAULTS_FROM + self.plan.faulty_for, What::Heal);
        }
    }

    /// Returns the node that an event is for, if the event must wait while that node is paused.
    fn waits_for(&self, what: &What) -> Option<usize> {
        match *what {
            What::Tick { node, .. }
            | What::Beat { node, .. }
            | What::Terminate { node }
            | What::Applications { node }
            | What::Stopping { node, .. }
            | What::Hear { node, .. }
            | What::Turn { node, .. }
            | What::SealDue { node, .. }
            | What::GossipTick { node, .. }
            | What::WriteDone { node, .. }
            | What::SyncDone { node, .. }
            | What::Persisted { node, .. }
            | What::ReadDone { node, .. }
            | What::Permitted { node, .. }
            | What::PageDone { node, .. }
            | What::SetAside { node, .. }
            | What::Gathered { node, .. }
            | What::EcsConnect { node, .. }
            | What::Group(Happening::LinkClosed { node, .. })
            | What::Transactions(node, _)
            | What::Feed(node, _)
            | What::History { node, .. }
            | What::TellMap { node, .. } => Some(node),
            What::Group(
                Happening::Tick { machine, .. }
                | Happening::Stored { machine, .. }
                | Happening::Message { machine, .. },
            ) => self.group.as_ref().map(|group| group.first_node + machine),
            What::EcsTick { .. } => Some(self.ecs_node()),
            What::Deliver { conn, end, .. } | What::Closed { conn, end } => {
                Some(self.net.conns[conn].nodes[end])
            }
            What::Letter { index } => self.addressee(index),
            What::Request { attempt } => Some(self.attempts[attempt].node),
            _ => None,
        }
    }

    /// Returns the time until which an event must wait because a server's state machine is busy
    /// with a step.
    fn locked_until(&self, node: usize, what: &What) -> Nanos {
        let until = self.servers.get(node).map_or(0, |host| host.locked_until);
        match *what {
            What::Beat { .. } | What::Permitted { .. } => 0,
            What::Deliver { conn, .. } if self.net.conns[conn].purpose == Purpose::Heartbeats => 0,
            // Clients' requests wait one nanosecond longer, because in a real server they wait in
            // the inbox, and threads that sleep at the lock go first.
            What::Request { .. } | What::Turn { .. } if until >= self.now => until + 1,
            _ => until,
        }
    }

    /// Executes one event, or postpones it if its node is paused or busy.
    pub fn happen(&mut self, what: What) {
        let _entered = self.plan.has_transactions.then(|| self.threads.enter(self.now));
        let waits_until = self
            .waits_for(&what)
            .map_or(0, |node| self.faults.paused_until[node].max(self.locked_until(node, &what)));
        if waits_until > self.now {
            return self.queue.push(waits_until, what);
        }
        self.dispatch(what);
    }

    fn dispatch(&mut self, what: What) {
        match what {
            What::Tick { node, boot } => {
                self.tick(node, boot);
                self.step_search(node, cluster::leader_search::Event::Tick);
            }
            What::Group(happening) => self.run_group_event(happening),
            What::Beat { node, boot } => self.beat(node, boot),
            What::Hear { node, boot } => self.hear(node, boot),
            What::Turn { node, boot } if self.is_alive(node, boot) => {
                self.step(node, cluster::Event::Turn)
            }
            What::Turn { .. } => {}
            What::SealDue { node, boot } => self.seal_due(node, boot),
            What::Bulk { writer } => self.write_bulk(writer),
            What::GossipTick { node, boot } => self.tick_gossip(node, boot),
            What::Letter { index } => self.letter(index),
            What::EcsTick { boot } => self.tick_ecs(boot),
            What::Deliver { conn, end, turn } => self.deliver(conn, end, turn),
            What::Closed { conn, end } => self.closed(conn, end),
            What::Connecting { index, is_made } => self.connecting(index, is_made),
            What::EcsConnect { node, boot } => self.connect_ecs(node, boot),
            What::WriteDone { node, boot, position } => self.write_done(node, boot, position),
            What::SyncDone { node, boot, position } => self.sync_done(node, boot, position),
            What::WriteBack { node, boot } => self.write_back(node, boot),
            What::Persisted { node, boot } => self.persisted(node, boot),
            What::ReadDone { node, boot, index } => self.read_done(node, boot, index),
            What::Permitted { node, boot, index } => self.permitted(node, boot, index),
            What::PageDone { node, boot, index } => self.page_done(node, boot, index),
            What::Gathered { node, boot } => self.give_gathered(node, boot),
            What::Request { attempt } => self.request(attempt),
            What::Answer { attempt } => self.answer(attempt),
            What::Lost { attempt } => self.lost(attempt),
            What::Wake { client } => self.wake(client),
            What::TellMap { client, node } => self.tell_map(client, node),
            What::Start { node, boot } if self.servers[node].boot == boot => self.start(node),
            What::Start { .. } => {}
            What::EcsStart { .. } => self.restart_ecs(),
            What::GiveUp { conn, first } => self.give_up(conn, first),
            What::Fault => self.next_fault(),
            What::StrikeMembers { slot } => self.strike_members(slot),
            What::FaultEnd { index } => self.end_fault(index),
            What::Dies { node, boot } => self.dies(node, boot),
            What::Join { node } => self.join(node),
            What::OneWayPartitionCloses => self.close_one_way_partition(),
            What::HangSeen => self.check_hang(),
            What::Operate => self.operate(),
            What::SettleDisputes => self.settle_disputes(),
            What::SetAside { node, boot } => self.set_aside(node, boot),
            What::Heal => self.heal(),
            What::StopClients => self.stop_clients(),
            What::CheckDone => self.look(),
            What::Probe { slot } => self.probe(slot),
            What::Pipeline { index } => self.tick_pipeline(index),
            What::Clear { slot } => self.clear(slot),
            What::Applications { node } => self.run_applications(node),
            What::Visit => self.visit_database(),
            What::Busy { node } => self.keep_busy(node),
            What::Transactions(_, happening) => self.run_transactions_event(happening),
            What::Feed(node, happening) => self.run_feed_event(node, happening),
            What::Recorder(happening) => self.handle_recorder_event(happening),
            What::History { node, index } => self.do_history_task(node, index),
            What::Restart => self.next_restart(),
            What::Terminate { node } => self.terminate(node),
            What::Stopping { node, boot } => self.continue_stop(node, boot),
            What::Strike => self.strike(),
            What::Pair { slot } => self.count_pair(slot),
        }
    }

    fn deliver(&mut self, conn: usize, end: usize, turn: u32) {
        let Some(parcel) = self.net.arrive(conn, end, turn) else { return };
        let c = &self.net.conns[conn];
        let (node, boot) = (c.nodes[end], c.boots[end]);
        if node > self.ecs_node() {
            return self.receive_from_server(conn, Some(parcel));
        }
        if node != self.ecs_node() {
            if self.is_alive(node, boot) {
                self.receive(conn, end, parcel);
            }
            return;
        }
        if self.ecs.machine.is_none() || self.ecs.boot != boot || c.is_closed[1] {
            return;
        }
        let id = ConnectionId(conn as u64);
        match parcel {
            Parcel::Open => {
                self.net.conns[conn].is_met = true;
                self.step_ecs(EcsEvent::Connected(id));
                self.step_ecs(EcsEvent::Level(id, cluster::Level::OWN));
                if let Some(zone) = self.stated_zone(conn) {
                    self.step_ecs(zone);
                }
            }
            Parcel::ToEcs(message) => {
                let from = self.net.conns[conn].nodes[0] + 1;
                crate::tell!(self, "ecs ◀ s{from}  {}", crate::words::to_ecs(&message));
                self.step_ecs(EcsEvent::Received(id, message));
            }
            Parcel::Peer(_) | Parcel::FromEcs(_) | Parcel::Announce(_) => {}
        }
    }

    fn closed(&mut self, conn: usize, end: usize) {
        let c = &mut self.net.conns[conn];
        if c.nodes[end] > self.servers.len() {
            return self.receive_from_server(conn, None);
        }
        if c.nodes[end] != self.servers.len() {
            return self.learn_closed(conn, end);
        }
        c.is_closed[1] = true;
        if c.is_met && c.boots[1] == self.ecs.boot {
            self.step_ecs(EcsEvent::Closed(ConnectionId(conn as u64)));
        }
    }

    fn restart_ecs(&mut self) {
        if self.ecs.is_dying {
            // The coordinator was to die in its next step with actions, but has had none. Crash it
            // now.
            self.crash_ecs();
        }
        self.start_ecs();
    }

    fn wake(&mut self, client: usize) {
        self.step_client(client, ClientEvent::Wake);
    }
}
