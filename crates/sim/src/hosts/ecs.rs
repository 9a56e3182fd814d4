//! The coordinator's host, which simulates its durable log, its connections and its crashes.
//!
//! The log is written synchronously: the actions that follow a log entry are executed only once the
//! entry is durable. A crash in the middle of a step may keep or lose the entry that was being
//! written.

use std::time::Duration;

use cluster::coordinator::{
    Action, Answer, Command, ConnectionId, Coordinator, Entry, Event, Settings, Ticket,
};
use cluster::{FromEcs, Map, SlotLoad, Time, ToEcs, Version};
use fastrand::Rng;

use crate::hosts::network::Parcel;
use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::world::World;

/// The coordinator and its folder.
#[derive(Debug)]
pub struct EcsHost {
    /// The state machine, while the process runs.
    pub machine: Option<Coordinator>,
    /// The log, as it is on the disk.
    log: Vec<Entry>,
    /// The snapshot, as it is on the disk.
    snapshot: Option<String>,
    /// The map that results from the log.
    pub map: Map,
    /// The number of the process's current incarnation.
    pub boot: u32,
    /// Whether the process dies in its next step that has any actions.
    pub is_dying: bool,
    settings: Settings,
    rate_ppm: i64,
    offset: u64,
    ticket: u64,
    /// The last answer to an operator.
    pub answer: Option<Answer>,
    /// Whether an operator has recovered slots.
    pub has_recovered: bool,
    /// The map's version when the operator last looked for copies that differ.
    pub version_at_last_look: Version,
    actions: Vec<Action>,
    /// The host's own random number generator.
    pub rng: Rng,
}

impl EcsHost {
    /// Returns a coordinator that has not been started yet.
    pub fn new(settings: Settings, mut rng: Rng) -> Self {
        Self {
            machine: None,
            log: Vec::new(),
            snapshot: None,
            map: Map::new(settings.slot_count, settings.replica_count),
            boot: 0,
            is_dying: false,
            settings,
            rate_ppm: rng.i64(-10_000..=10_000),
            offset: rng.u64(..1 << 40),
            ticket: 0,
            answer: None,
            has_recovered: false,
            version_at_last_look: Version(0),
            actions: Vec::new(),
            rng,
        }
    }

    /// Returns the time on the host's clock.
    pub fn local(&self, now: Nanos) -> Time {
        local(now, self.rate_ppm, self.offset)
    }
}

/// Returns the time on a clock that runs `ppm` parts per million fast.
pub fn local(now: Nanos, ppm: i64, offset: u64) -> Time {
    let drift = now as i64 * ppm / 1_000_000;
    Time(now.wrapping_add_signed(drift) + offset)
}

impl World {
    /// Starts the coordinator's process.
    pub fn start_ecs(&mut self) {
        let ecs = &mut self.ecs;
        if ecs.machine.is_some() {
            return;
        }
        ecs.offset = ecs.rng.u64(..1 << 40);
        ecs.is_dying = false;
        ecs.machine = Some(match (&ecs.snapshot, ecs.log.is_empty()) {
            (None, true) => Coordinator::new(ecs.settings.clone()),
            (snapshot, _) => restore(&ecs.settings, snapshot.as_deref(), &ecs.log),
        });
        let at = ecs.machine.as_ref().map(|m| m.map().version());
        assert_eq!(at, Some(ecs.map.version()), "the coordinator's log gives another map");
        if ecs.rng.u8(0..4) == 0 && !ecs.log.is_empty() {
            // Now and then write a snapshot, and sometimes keep the log. A crash between the
            // snapshot and the log's truncation leaves entries that the snapshot covers.
            ecs.snapshot = Some(ecs.machine.as_ref().unwrap().snapshot());
            if ecs.rng.bool() {
                ecs.log.clear();
            }
        }
        let boot = ecs.boot;
        tell!(self, "ecs starts");
        self.queue.push(self.now + MS, What::EcsTick { boot });
    }

    /// Crashes the coordinator's process.
    pub fn crash_ecs(&mut self) {
        if self.ecs.machine.take().is_none() {
            return;
        }
        tell!(self, "ecs crashes");
        self.ecs.boot += 1;
        self.ecs.is_dying = false;
        let node = self.ecs_node();
        let is_silent = self.ecs.rng.bool();
        self.net.abandon(node, is_silent, self.now, &mut self.queue);
    }

    /// Gives the coordinator an operator's command.
    pub fn command(&mut self, command: Command) {
        tell!(self, "operator → ecs  {command:?}");
        self.order(|ticket| Event::Command(ticket, command));
    }

    /// Gives the coordinator an event that it answers.
    pub fn order(&mut self, event: impl FnOnce(Ticket) -> Event) {
        self.ecs.ticket += 1;
        let ticket = Ticket(self.ecs.ticket);
        match self.group {
            Some(_) => self.command_group(event(ticket)),
            None => self.step_ecs(event(ticket)),
        }
    }

    /// Gives the coordinator a tick, and schedules the next one.
    pub fn tick_ecs(&mut self, boot: u32) {
        if self.ecs.machine.is_some() && self.ecs.boot == boot {
            self.queue.push(self.now + 99 * MS, What::EcsTick { boot });
            self.step_ecs(Event::Tick);
        }
    }

    /// Replaces the slot loads in a server's request with the plan's *tide*, a load that rises and
    /// falls, if the plan has one.
    fn with_tide_loads(&self, event: Event) -> Event {
        match event {
            Event::Received(
                connection,
                ToEcs::Request {
                    server,
                    incarnation,
                    number,
                    version,
                    is_full,
                    changes,
                    waits,
                    ..
                },
            ) if self.plan.tide.is_some() => {
                let all = self.ecs.map.slots();
                let loads = all
                    .map(|(id, _)| (id, SlotLoad::of_len(self.plan.load(id.index(), self.now))))
                    .collect();
                let told = ToEcs::Request {
                    server,
                    incarnation,
                    number,
                    version,
                    is_full,
                    changes,
                    loads,
                    waits,
                };
                Event::Received(connection, told)
            }
            other => other,
        }
    }

    /// Steps the coordinator and executes its actions.
    pub fn step_ecs(&mut self, event: Event) {
        let event = self.with_tide_loads(event);
        let now = self.ecs.local(self.now);
        let mut actions = std::mem::take(&mut self.ecs.actions);
        let Some(machine) = self.ecs.machine.as_mut() else { return };
        machine.step(now, event, &mut actions);
        self.steps += 1;
        let is_dying = self.ecs.is_dying && !actions.is_empty();
        let count = if is_dying { self.ecs.rng.usize(0..actions.len()) } else { actions.len() };
        for (index, action) in actions.drain(..).enumerate() {
            if index < count {
                self.act_ecs(action);
            } else {
                if let Action::Log(entry) = action
                    && self.ecs.rng.bool()
                {
                    self.log(entry);
                }
                break;
            }
        }
        self.ecs.actions = actions;
        if is_dying {
            self.crash_ecs();
        }
    }

    fn act_ecs(&mut self, action: Action) {
        match action {
            Action::Log(entry) => self.log(entry),
            Action::Send(to, FromEcs::RejoinGrace(grace)) => self.state_grace(to, grace),
            Action::Send(ConnectionId(id), message) => {
                let conn = id as usize;
                tell!(
                    self,
                    "ecs → s{}  {}",
                    self.net.conns[conn].nodes[0] + 1,
                    crate::words::from_ecs(&message)
                );
                let is_ours = self.net.conns[conn].boots[1] == self.ecs.boot;
                if is_ours && !self.net.conns[conn].is_closed[1] {
                    self.net.send(conn, 0, Parcel::FromEcs(message), self.now, &mut self.queue);
                }
            }
            Action::Close(ConnectionId(id)) => {
                self.net.close(id as usize, 1, self.now, &mut self.queue);
            }
            Action::Note(note) => tell!(self, "ecs notes  {note}"),
            Action::Answer(_, answer) => {
                tell!(self, "ecs → operator  {answer:?}");
                self.ecs.answer = Some(answer);
                assert!(matches!(
                    answer,
                    Answer::Done
                        | Answer::Already
                        | Answer::NoServer
                        | Answer::NotNow
                        | Answer::WouldLoseData
                ));
            }
        }
    }

    /// Tells a registering server the rejoin grace. The line is sent together with the reply, so it
    /// has no delay of its own.
    pub fn state_grace(&mut self, ConnectionId(id): ConnectionId, grace: Duration) {
        let node = self.net.conns[id as usize].nodes[0];
        self.servers[node].stated_grace = Some(grace);
    }

    /// Checks a decision, appends it to the durable log, and applies it to the map.
    pub fn log(&mut self, entry: Entry) {
        tell!(self, "ecs logs  {}: {}", entry.why, crate::words::delta(&entry.delta));
        self.tally.elastic += u64::from(entry.why.starts_with("elastic"));
        self.tally.preferences += u64::from(entry.why.starts_with("the clients of slot"));
        self.strike_at_change(&entry);
        self.one_way_partition(&entry);
        self.ecs.has_recovered |= entry.why.starts_with("operator: recover");
        self.check_decision(&entry);
        self.check_marks(&entry);
        self.check_new_members(&entry);
        self.check_placement_change(&entry);
        self.check_own_leave(&entry);
        let needed_two = self.ecs.map.needs_two_copies();
        self.ecs.map.apply(&entry.delta).expect("the log has a gap");
        self.check_need_for_copies(&entry, needed_two);
        if entry.delta.ring.is_some() {
            self.check_zones();
        }
        self.ecs.log.push(entry);
    }
}

fn restore(settings: &Settings, snapshot: Option<&str>, log: &[Entry]) -> Coordinator {
    Coordinator::restore(settings.clone(), snapshot, log.iter().cloned())
        .expect("the coordinator's folder is whole")
}
