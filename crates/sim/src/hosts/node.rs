//! The host of one server. It simulates the server's process, clock, disk and connections, and
//! executes the state machine's actions.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use cluster::{
    Action, Change, Config, Delta, Event, FromEcs, Identity, Link, Map, PageTicket, Position,
    Server, ServerId, StopReason, Time, ToEcs, Version,
};
use fastrand::Rng;

use crate::faults::images::Image;
use crate::hosts::disk::{Crash, Disk, Renewals, SimStorage};
use crate::hosts::engine::EngineStorage;
use crate::hosts::gossip::Talk;
use crate::hosts::heartbeats::Beats;
use crate::hosts::memory::Memory;
use crate::hosts::network::{Parcel, Purpose};
use crate::hosts::reads::Reads;
use crate::hosts::watch::Watch;
use crate::plan::{Policy, Under};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

/// The longest delay of a sync of relaxed records (R170).
const SYNC_DELAY_MAX: Duration = Duration::from_millis(25);

/// The state of a server's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The process runs.
    Up,
    /// The process is down, and will be started again.
    Down,
    /// The server is lost permanently.
    Lost,
    /// The server has left the ring and exited.
    Out,
}

/// A server's host.
#[derive(Debug)]
pub struct Host {
    /// The server's id.
    pub id: ServerId,
    /// The state of the server's process.
    pub state: State,
    /// The number of the current incarnation. Events for an earlier incarnation are dropped.
    pub boot: u32,
    /// The state machine, while the process runs.
    pub machine: Option<Server>,
    /// The server's gossip state.
    pub talk: Talk,
    /// The server's heartbeats, and the measurements that they report.
    pub beats: Beats,
    /// The time until which the state machine is busy with a step.
    pub locked_until: Nanos,
    /// Whether the computer went down with the process, and so does not even refuse connections.
    pub is_powered_off: bool,
    /// The disk.
    pub disk: Box<dyn Disk>,
    /// The map on the disk.
    pub map: Map,
    persists: VecDeque<Delta>,
    persisted_at: Nanos,
    /// The connections to other servers.
    pub links: Vec<(Link, usize)>,
    /// The connection to the coordinator.
    pub ecs_conn: Option<usize>,
    /// The connections to the nodes of a replicated ECS.
    pub ecs_links: crate::hosts::group::links::EcsLinks,
    /// The address at which this incarnation listens.
    pub address: String,
    /// Whether the next incarnation waits in standby.
    pub is_standby: bool,
    /// Whether an earlier incarnation lost records that it may have acknowledged, and the
    /// coordinator has not been told yet.
    pub owes: bool,
    /// Whether the server has ever started with damage of unknown extent in a slot that had no
    /// other member to compare with.
    pub was_unverifiable: bool,
    is_complete: bool,
    /// The copies whose transfer was unfinished at the last start, as stored in the server's
    /// folder.
    pub unfinished: Vec<cluster::UnfinishedCopy>,
    /// Old snapshots of the disk, to which a fault may roll it back.
    pub images: Vec<Image>,
    /// A snapshot of the disk that was taken while the server was copying a slot.
    pub image_of_copy: Option<Image>,
    /// When the process started.
    pub started_at: Nanos,
    /// The rejoin grace, which arrives with the reply to the server's registration.
    pub stated_grace: Option<Duration>,
    /// The run id, a random number that each incarnation draws.
    pub life: u64,
    /// The reads in progress.
    pub reads: Reads,
    pages: Vec<Option<PageTicket>>,
    /// Attempts not answered yet.
    pub ops: BTreeSet<usize>,
    /// The position up to which records are written, and whether a write call is in progress.
    pub(super) written_upto: u64,
    pub(super) is_writing: bool,
    is_syncing: bool,
    sync_begun: u64,
    /// Since when the state machine has delayed the next sync, by this host's clock (R170).
    sync_delayed_since: Option<Time>,
    /// The last position for which the state machine has forced a sync.
    forced_upto: u64,
    /// Whether the sync in progress reaches the disk. Otherwise it stands for a plain write.
    is_sync_real: bool,
    writes_back: bool,
    /// If set, the process dies in its next step, with this kind of crash and this delay before a
    /// restart.
    pub dying: Option<(Crash, Option<Nanos>)>,
    /// The stop in progress, after a SIGTERM.
    pub stop: Option<crate::faults::restarts::Stop>,
    /// Whether the next sync fails.
    pub fails_sync: bool,
    /// The number of active faults that slow the disk.
    pub slow_disk: u32,
    /// The number of active faults that hang the disk.
    pub hung: u32,
    /// The syncs of the log and of maps that wait for a hung disk.
    held: Vec<What>,
    /// Events that the host's threads have gathered for one step of the state machine.
    pub gathered: Vec<Event>,
    /// The number of active faults that fill the disk.
    pub full: u32,
    /// The model of the process's memory, or `None` if memory has no limit.
    pub memory: Option<Memory>,
    rate_ppm: i64,
    offset: u64,
    /// The server's state when it was last checked.
    pub seen: crate::check::invariants::Seen,
    /// The host's own random number generator.
    pub rng: Rng,
}

impl Host {
    /// Returns the host of a server that was never started.
    pub fn new(id: ServerId, is_standby: bool, map: Map, kind: Under, mut rng: Rng) -> Self {
        let disk: Box<dyn Disk> = match kind {
            Under::Model => Box::new(SimStorage::new(map.slot_count(), rng.fork())),
            Under::Engine => Box::new(EngineStorage::new(map.slot_count(), rng.fork())),
        };
        let seen = crate::check::invariants::Seen::new(map.slot_count());
        Self {
            id,
            state: State::Down,
            boot: 0,
            machine: None,
            talk: Talk::default(),
            beats: Beats::default(),
            locked_until: 0,
            is_powered_off: false,
            disk,
            map,
            persists: VecDeque::new(),
            persisted_at: 0,
            links: Vec::new(),
            ecs_conn: None,
            ecs_links: Default::default(),
            address: String::new(),
            is_standby,
            owes: false,
            was_unverifiable: false,
            is_complete: true,
            unfinished: Vec::new(),
            images: Vec::new(),
            image_of_copy: None,
            started_at: 0,
            stated_grace: None,
            life: 0,
            reads: Reads::default(),
            pages: Vec::new(),
            ops: BTreeSet::new(),
            written_upto: 0,
            is_writing: false,
            is_syncing: false,
            sync_begun: 0,
            sync_delayed_since: None,
            forced_upto: 0,
            is_sync_real: false,
            writes_back: false,
            dying: None,
            stop: None,
            fails_sync: false,
            slow_disk: 0,
            hung: 0,
            held: Vec::new(),
            gathered: Vec::new(),
            full: 0,
            memory: None,
            rate_ppm: rng.i64(-10_000..=10_000),
            offset: 0,
            seen,
            rng,
        }
    }

    /// Returns whether the server runs, its disk has not failed, and no crash, stop or failed sync
    /// is pending.
    pub fn is_well(&self) -> bool {
        let is_dying = self.dying.is_some() || self.stop.is_some() || self.fails_sync;
        self.machine.is_some() && !is_dying && !self.disk.is_failed()
    }

    /// Returns the time on the host's clock.
    pub fn local(&self, now: Nanos) -> Time {
        crate::hosts::ecs::local(now, self.rate_ppm, self.offset)
    }

    /// Returns the link of a connection.
    pub fn link(&self, conn: usize) -> Option<Link> {
        self.links.iter().find(|(_, c)| *c == conn).map(|(link, _)| *link)
    }

    /// Returns the connection of a link.
    pub fn conn(&self, link: Link) -> Option<usize> {
        self.links.iter().find(|(l, _)| *l == link).map(|(_, conn)| *conn)
    }

    /// Draws how long a sync takes, which is never less than `least`.
    fn sync_takes(&mut self, least: Nanos) -> Nanos {
        least
            + match self.slow_disk > 0 {
                true => self.rng.u64(5 * MS..=800 * MS),
                false => self.rng.u64(100_000..=MS),
            }
    }

    fn identity(&self) -> Identity {
        Identity {
            server: self.id,
            address: self.address.clone(),
            life: self.life,
            is_complete: self.is_complete,
            is_standby: self.is_standby,
            brings: cluster::Epoch(0),
            pinned: cluster::Pinned::NONE,
        }
    }
}

/// Stores a value in the first free place of `places`, and returns its index.
pub fn put<T>(places: &mut Vec<Option<T>>, what: T) -> usize {
    match places.iter().position(Option::is_none) {
        Some(index) => {
            places[index] = Some(what);
            index
        }
        None => {
            places.push(Some(what));
            places.len() - 1
        }
    }
}

impl World {
    /// Starts a server's process.
    pub fn start(&mut self, node: usize) {
        let is_durable_when_written = self.plan.policy != Policy::Always;
        let config = Config { is_durable_when_written, ..self.plan.config_of(node) };
        if self.servers[node].state != State::Down || self.servers[node].machine.is_some() {
            return;
        }
        let can_verify = self.hide_damage(node);
        let host = &mut self.servers[node];
        host.state = State::Up;
        host.started_at = self.now;
        (host.locked_until, host.is_powered_off) = (0, false);
        host.offset = host.rng.u64(..1 << 40);
        host.life = host.rng.u64(1..);
        if host.address.is_empty() || host.rng.u8(0..5) == 0 {
            host.address = format!("10.0.0.{}:{}", node + 1, 7000 + host.boot);
        }
        host.owes |= !can_verify;
        host.was_unverifiable |= !can_verify;
        host.is_complete = !host.owes;
        host.disk.set_full(host.full > 0);
        if self.plan.has_relaxed {
            host.disk.write(Position(0));
        }
        host.memory = host.memory.as_ref().map(Memory::restarted);
        let identity = host.identity();
        let mut machine = Server::new(config, identity, host.map.clone(), &*host.disk);
        host.unfinished = machine.recall_unfinished(&host.unfinished);
        // In half of all incarnations, writes that find the disk full are retried (R93).
        machine.note_evictable(host.life.is_multiple_of(2));
        host.machine = Some(machine);
        let boot = host.boot;
        let at = self.now + host.rng.u64(0..=20 * MS);
        let is_complete = host.is_complete;
        tell!(self, "s{} starts, complete: {is_complete}", node + 1);
        self.queue.push(self.now, What::Tick { node, boot });
        self.queue.push(self.now, What::GossipTick { node, boot });
        self.queue.push(at, What::EcsConnect { node, boot });
        self.watch_memory(node);
        self.begin_heartbeats(node);
        self.begin_feed(node);
        self.check_start(node);
    }

    /// Crashes a server's process, and schedules its restart if `restart_in` is set.
    pub fn crash(&mut self, node: usize, crash: Crash, restart_in: Option<Nanos>) {
        let policy = self.plan.policy;
        let host = &mut self.servers[node];
        let Some(machine) = host.machine.take() else { return };
        // After a failed sync the page cache cannot be trusted, so treat any crash as a power cut.
        let crash = if host.disk.is_failed() { Crash::Power } else { crash };
        tell!(self, "s{} ends: {crash:?}", node + 1);
        self.note_end_for_chains(node);
        let host = &mut self.servers[node];
        if !host.is_complete && machine.incarnation().0 > 0 {
            host.owes = false;
        }
        host.owes |= crash == Crash::Power && policy != Policy::Always;
        host.boot += 1;
        host.state = State::Down;
        host.is_powered_off = crash == Crash::Power;
        for _ in 0..host.rng.usize(0..=host.persists.len()) {
            let delta = host.persists.pop_front().unwrap();
            host.map.apply(&delta).expect("a map that was persisted has a gap");
        }
        host.persists.clear();
        host.persisted_at = 0;
        host.links.clear();
        (host.ecs_conn, host.ecs_links.search) = (None, None);
        host.reads = Reads::default();
        host.pages.clear();
        (host.is_syncing, host.sync_begun, host.writes_back) = (false, 0, false);
        host.sync_delayed_since = None;
        host.forced_upto = 0;
        host.written_upto = 0;
        host.is_writing = false;
        (host.dying, host.fails_sync) = (None, false);
        host.stop = None;
        host.held.clear();
        host.gathered.clear();
        host.talk = Talk::default();
        let written = self.written_records(node);
        self.servers[node].disk.crash(crash);
        if crash == Crash::Power {
            self.note_power_cut(node, &written);
        }
        let host = &mut self.servers[node];
        let ops = std::mem::take(&mut host.ops);
        let (boot, is_silent) = (host.boot, crash == Crash::Power);
        for attempt in ops {
            let within = if is_silent { SECOND } else { 20 * MS };
            self.lose_attempt(attempt, within);
        }
        self.net.abandon(node, is_silent, self.now, &mut self.queue);
        if let Some(after) = restart_in {
            self.queue.push(self.now + after, What::Start { node, boot });
        }
    }

    /// Returns whether this incarnation of a server still runs.
    pub fn is_alive(&self, node: usize, boot: u32) -> bool {
        let host = &self.servers[node];
        host.boot == boot && host.machine.is_some()
    }

    /// Handles a server's tick, and schedules the next one.
    pub fn tick(&mut self, node: usize, boot: u32) {
        if !self.is_alive(node, boot) {
            return;
        }
        self.watch_memory(node);
        self.give_tick(node);
        if self.is_alive(node, boot) {
            if self.servers[node].rng.u8(0..16) == 0 {
                let renewals = Renewals::of(self.servers.iter().filter_map(|it| it.disk.model()));
                let disk = &mut self.servers[node].disk;
                if let Some(model) = disk.model_mut() {
                    model.renewals = renewals;
                }
                disk.merge();
                self.scrub(node);
                self.compare_copies(node);
            }
            let next = 18 * MS + self.servers[node].rng.u64(0..=MS);
            self.queue.push(self.now + next, What::Tick { node, boot });
        }
    }

    /// Steps a server's state machine and executes its actions.
    pub fn give(&mut self, node: usize, events: impl IntoIterator<Item = Event>) {
        let host = &mut self.servers[node];
        let grace = host.stated_grace.take_if(|_| host.machine.is_some());
        let grace = grace.map(|it| Event::FromEcs(FromEcs::RejoinGrace(it)));
        self.run_machine(node, |machine, now, storage, actions| {
            machine.step_all(now, grace.into_iter().chain(events), storage, actions);
        });
        self.check_sync_delay(node);
    }

    /// Checks that a state machine which has just seen the time delays no sync for too long.
    fn check_sync_delay(&mut self, node: usize) {
        let host = &self.servers[node];
        let now = host.local(self.now);
        let is_overdue = host.sync_delayed_since.is_some_and(|at| now.since(at) > SYNC_DELAY_MAX);
        if is_overdue && !host.disk.is_failed() {
            self.fail(format!("R170: s{} delays a sync for over 25 ms", node + 1));
        }
    }

    /// Calls a server's state machine, checks what it has done, and executes its actions.
    pub fn run_machine(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut Server, Time, &mut Watch<'_>, &mut Vec<Action>),
    ) {
        self.servers[node].disk.set_clock(self.now / MS);
        let had_many_tombstones = self.has_many_tombstones(node);
        let host = &mut self.servers[node];
        let now = host.local(self.now);
        let Some(machine) = host.machine.as_mut() else { return };
        let mut actions = std::mem::take(&mut self.actions);
        assert!(actions.is_empty());
        let slots = self.ecs.map.slots().map(|(slot, _)| slot);
        let mut watch = Watch::new(&mut *host.disk, machine, now, slots);
        call(machine, now, &mut watch, &mut actions);
        let wrong = watch.wrong;
        host.disk.end_step();
        self.steps += 1;
        self.charge_step(node);
        if let Some((slot, what)) = wrong {
            let (slot, server) = (slot.index(), node + 1);
            self.fail(format!("slot {slot}: s{server} {what} while it permits reads"));
        }
        self.watch_doubtful_keys(node, &actions);
        self.log_shared_batches(&actions);
        self.watch_floors(node, had_many_tombstones);
        self.check_step(node);
        self.check_promises_at(node);
        let host = &mut self.servers[node];
        let dying = host.dying.take();
        let count = if dying.is_some() { host.rng.usize(0..=actions.len()) } else { actions.len() };
        let boot = host.boot;
        for action in actions.drain(..).take(count) {
            if self.is_alive(node, boot) {
                self.act(node, action);
            }
        }
        self.actions = actions;
        if let Some((crash, restart_in)) = dying {
            self.crash(node, crash, restart_in);
        } else if self.is_alive(node, boot) {
            self.write_and_sync(node);
        }
    }

    fn act(&mut self, node: usize, action: Action) {
        let now = self.now;
        let (late_map_percent, least) = (self.plan.late_map_percent, self.least_sync(node));
        match action {
            Action::Connect { link, address } => self.connect(node, link, address, Purpose::Data),
            Action::ConnectHeartbeats { link, address } => {
                self.connect(node, link, address, Purpose::Heartbeats);
            }
            Action::SendBeacon(link, beacon) => {
                self.send(node, link, cluster::Message::Beacon(beacon))
            }
            Action::Settle(settlement) => self.settle(node, settlement),
            Action::ForceSync(position) => self.servers[node].forced_upto = position.0,
            Action::WantTurn => {
                self.queue.push(now, What::Turn { node, boot: self.servers[node].boot })
            }
            Action::Mute(is_muted) => self.servers[node].beats.state.mute(is_muted),
            Action::SetTime(agreed) => self.servers[node].beats.agreed = agreed,
            Action::Accused { peer, cause } => self.check_accusation(node, peer, cause),
            Action::Notice(notice) => tell!(self, "s{} logs {notice:?}", node + 1),
            Action::SetAside => {
                let host = &mut self.servers[node];
                let done = What::SetAside { node, boot: host.boot };
                self.queue.push(now + host.rng.u64(MS..=500 * MS), done);
            }
            Action::Close(link) => self.close(node, link),
            Action::Send(link, message) => self.send(node, link, message),
            Action::ToEcs(message) => {
                tell!(self, "s{} → ecs  {}", node + 1, crate::words::to_ecs(&message));
                self.note_reports(node, &message);
                if is_giving_up(&message) {
                    self.call_operator(node);
                }
                if let Some(conn) = self.servers[node].ecs_conn {
                    self.net.send(conn, 1, Parcel::ToEcs(message), now, &mut self.queue);
                }
            }
            Action::CloseEcs => self.hang_up_ecs(node),
            Action::PersistMap(delta) => {
                let host = &mut self.servers[node];
                let mut takes = host.sync_takes(least);
                if host.rng.u8(0..100) < late_map_percent {
                    let late = host.rng.u64(50 * MS..=900 * MS);
                    // No map is late after the faults have ended, because the cluster cannot
                    // recover while maps are late.
                    takes += if self.faults.is_over { 0 } else { late };
                }
                host.persisted_at = host.persisted_at.max(now + takes);
                host.persists.push_back(delta);
                host.beats.map_sync = Some(now..host.persisted_at);
                let boot = host.boot;
                self.queue.push(host.persisted_at, What::Persisted { node, boot });
            }
            Action::Sealed(..) => {}
            Action::Reply(op, reply) => self.reply(node, op, reply),
            Action::Read { ticket, key } => self.begin_read(node, ticket, key),
            Action::ReadPage(ticket) => {
                let host = &mut self.servers[node];
                let takes = host.rng.u64(5_000..=2 * MS);
                let index = put(&mut host.pages, ticket);
                let boot = host.boot;
                self.queue.push(now + takes, What::PageDone { node, boot, index });
            }
            Action::MapChanged(version) => {
                tell!(self, "s{} now has map {version}", node + 1);
                self.check_map(node, version);
            }
            Action::Stay(obstacle) => self.stay(node, obstacle),
            Action::Stop(reason) => self.stop(node, reason),
        }
    }

    fn stop(&mut self, node: usize, reason: StopReason) {
        tell!(self, "s{} stops: {reason:?}", node + 1);
        let again = self.servers[node].rng.u64(100 * MS..=3 * SECOND);
        match reason {
            StopReason::Superseded => self.crash(node, Crash::Kill, Some(again)),
            // An operator restarts the server. Treat that as a power cut, because after a failed
            // sync the page cache cannot be trusted.
            StopReason::Failed => self.crash(node, Crash::Power, Some(again)),
            StopReason::Asked => self.begin_drain(node),
            StopReason::OldCluster => {
                self.fail("R155: the ECS has answered with an outdated map".into())
            }
            StopReason::Left => {
                self.send_events(node);
                self.end_gossip(node);
                self.crash(node, Crash::Kill, None);
                self.servers[node].state = State::Out;
                self.has_left(node);
            }
        }
    }

    /// Tries to connect a server to the coordinator.
    pub fn connect_ecs(&mut self, node: usize, boot: u32) {
        if !self.is_alive(node, boot) || self.servers[node].ecs_conn.is_some() {
            return;
        }
        if self.group.is_some() {
            return self.begin_search(node);
        }
        let ecs = self.ecs_node();
        if self.ecs.machine.is_none() || self.net.is_cut(node, ecs) {
            let again = self.net_rng.u64(50 * MS..=200 * MS);
            self.queue.push(self.now + again, What::EcsConnect { node, boot });
            return;
        }
        let conn = self.net.open([node, ecs], [boot, self.ecs.boot], None);
        self.net.send(conn, 1, Parcel::Open, self.now, &mut self.queue);
        self.servers[node].ecs_conn = Some(conn);
        self.step(node, Event::EcsConnected);
    }

    /// Closes a server's connection to the coordinator.
    fn hang_up_ecs(&mut self, node: usize) {
        tell!(self, "s{} hangs up on the ecs", node + 1);
        let boot = self.servers[node].boot;
        let Some(conn) = self.servers[node].ecs_conn.take() else { return };
        self.net.close(conn, 0, self.now, &mut self.queue);
        if self.group.is_some() {
            return self.lose_link(node, conn);
        }
        let again = self.net_rng.u64(50 * MS..=200 * MS);
        self.queue.push(self.now + again, What::EcsConnect { node, boot });
    }

    /// Completes the sync of a map.
    pub fn persisted(&mut self, node: usize, boot: u32) {
        if !self.is_alive(node, boot) || self.is_held(node, What::Persisted { node, boot }) {
            return;
        }
        let host = &mut self.servers[node];
        let delta = host.persists.pop_front().expect("a map in writing");
        host.map.apply(&delta).expect("a map that was persisted has a gap");
        let version: Version = delta.to;
        let sync = host.beats.map_sync.take();
        host.beats.note_sync(sync, self.now);
        self.step(node, Event::MapPersisted(version));
    }

    /// Completes setting a server's files aside, which fails if the disk is full.
    pub fn set_aside(&mut self, node: usize, boot: u32) {
        if self.is_alive(node, boot) {
            let is_done = self.servers[node].full == 0;
            if is_done {
                self.note_set_aside(node);
            }
            self.step(node, Event::SetAside(is_done));
        }
    }

    /// Now and then makes a server compare its replicas with their primaries, as after a scrub.
    fn compare_copies(&mut self, node: usize) {
        let host = &mut self.servers[node];
        let is_idle = host.machine.as_ref().is_some_and(|it| it.verification().left.is_empty());
        if self.plan.has_comparisons && is_idle && host.rng.u8(0..8) == 0 {
            self.step(node, Event::Verify);
        }
    }

    /// Completes the read of a page.
    pub fn page_done(&mut self, node: usize, boot: u32, index: usize) {
        if !self.is_alive(node, boot) {
            return;
        }
        let host = &mut self.servers[node];
        let ticket = host.pages[index].take().expect("a page");
        let page = host.disk.page(ticket.slot, ticket.above, ticket.len_max);
        self.step(node, Event::PageDone(ticket, page));
    }

    /// Begins a sync if there is something to sync and no sync is in progress.
    pub(super) fn sync(&mut self, node: usize) {
        let (policy, least) = (self.plan.policy, self.least_sync(node));
        let host = &mut self.servers[node];
        let written = host.written_upto;
        if host.is_syncing || written <= host.sync_begun || host.disk.is_failed() {
            return;
        }
        let target =
            host.machine.as_ref().map_or(written, |it| it.sync_target(Position(written)).0);
        if policy == Policy::Always && target <= host.sync_begun {
            let now = host.local(self.now);
            host.sync_delayed_since.get_or_insert(now);
            return;
        }
        host.sync_delayed_since = None;
        host.is_syncing = true;
        host.is_sync_real = policy == Policy::Always || host.forced_upto > host.sync_begun;
        host.sync_begun = written;
        let boot = host.boot;
        let takes =
            if host.is_sync_real { host.sync_takes(least) } else { host.rng.u64(5_000..=50_000) };
        host.beats.log_sync = Some(self.now..self.now + takes);
        self.queue.push(self.now + takes, What::SyncDone { node, boot, position: written });
        if policy != Policy::Always && !host.writes_back {
            host.writes_back = true;
            let later = match policy {
                Policy::Interval => host.rng.u64(100 * MS..=300 * MS),
                _ => host.rng.u64(500 * MS..=10 * SECOND),
            };
            self.queue.push(self.now + later, What::WriteBack { node, boot });
        }
    }

    /// Completes a sync of the log.
    pub fn sync_done(&mut self, node: usize, boot: u32, position: u64) {
        let what = What::SyncDone { node, boot, position };
        if !self.is_alive(node, boot) || self.is_held(node, what) {
            return;
        }
        let host = &mut self.servers[node];
        host.is_syncing = false;
        let sync = host.beats.log_sync.take();
        host.beats.note_sync(sync, self.now);
        if std::mem::take(&mut host.fails_sync) {
            host.disk.fail();
            tell!(self, "s{} disk fails", node + 1);
            self.call_operator(node);
            self.step(node, Event::StorageFailed);
            return;
        }
        if host.is_sync_real {
            host.disk.synced(Position(position));
        }
        host.disk.tell(Position(position));
        self.step(node, Event::Durable(Position(position)));
        self.begin_data_file(node);
    }

    /// Returns whether the server's disk hangs. If so, holds the event back until the disk resumes.
    fn is_held(&mut self, node: usize, what: What) -> bool {
        let host = &mut self.servers[node];
        let is_hung = host.hung > 0;
        if is_hung {
            let beats = &mut host.beats;
            let sync = if matches!(what, What::SyncDone { .. }) {
                &mut beats.log_sync
            } else {
                &mut beats.map_sync
            };
            sync.iter_mut().for_each(|sync| sync.end = Nanos::MAX);
            host.held.push(what);
        }
        is_hung
    }

    /// Ends one hang of a disk. If it was the last, releases the held events in order.
    pub fn unhang(&mut self, node: usize) {
        let host = &mut self.servers[node];
        host.hung -= 1;
        if host.hung == 0 {
            for what in std::mem::take(&mut host.held) {
                self.queue.push(self.now, what);
            }
        }
    }

    /// Simulates the kernel's write-back: the writes that no sync waited for reach the disk.
    pub fn write_back(&mut self, node: usize, boot: u32) {
        if self.is_alive(node, boot) {
            let host = &mut self.servers[node];
            host.writes_back = false;
            if !host.disk.is_failed() {
                host.disk.synced(Position(host.sync_begun));
            }
        }
    }
}

/// Returns whether a message reports that its server has failed and cannot continue.
fn is_giving_up(message: &ToEcs) -> bool {
    matches!(message, ToEcs::Request { changes, .. } if changes.contains(&Change::Fail))
}
