//! A test bench that runs nodes in virtual time. Messages and syncs are instantaneous, unless a
//! test says otherwise.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::time::Duration;

use cluster::coordinator::{self, ConnectionId, Ticket};
use cluster::{Epoch, Level, Map, Planted, ServerId, Time, ToEcs, Version};
use consensus::{
    Action, Event, Message, Node, NodeId, Outcome, Settings, State, Stop, Stored, Write,
};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// A folder: the lines of its snapshot and of its log.
pub(crate) type Folder = (Vec<String>, Vec<String>);

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) node: Option<Node>,
    pub(crate) folder: Folder,
    pub(crate) flags: BTreeMap<String, String>,
    /// The machine's `--join`. By default a machine joins through machine 0, and machine 0 through
    /// machine 1.
    pub(crate) join: Option<Vec<String>>,
    pub(crate) stop: Option<Stop>,
    /// The notes and warnings that the machine's node has logged.
    pub(crate) log: Vec<String>,
    writing: Option<(Write, Time)>,
}

/// A set of numbered machines that each run one node. Machine 3 has the address `n3`.
#[derive(Default)]
pub(crate) struct Bench {
    pub(crate) machines: BTreeMap<usize, Machine>,
    pub(crate) now: Time,
    pub(crate) sync_time: Duration,
    /// Machines whose messages are lost, in both directions.
    pub(crate) cut: BTreeSet<usize>,
    pub(crate) messages: VecDeque<(usize, Message)>,
    pub(crate) answers: BTreeMap<Ticket, Outcome>,
    /// The actions that nodes have issued for servers' connections.
    pub(crate) to_servers: Vec<Action>,
    /// Machines whose hellos name the format level of the last release.
    pub(crate) old: BTreeSet<usize>,
    count: u64,
}

/// Asserts that `ends_well` returns `true` normally, and `false` when the named defect is planted
/// (switched on in the code under test).
pub(crate) fn assert_needs(defect: &'static str, ends_well: impl Fn() -> bool) {
    assert!(ends_well(), "without a defect");
    let _planted = Planted::new(defect);
    assert!(!ends_well(), "{defect}");
}

/// Returns a message as a node of the last release would send it.
fn of_last_release(message: &Message) -> Message {
    let [own, old] =
        [Level::OWN, Level::OLDEST].map(|level| format!(r#"}},"level":{}}}"#, level.0));
    Message::from_line(message.to_line().replace(&own, &old).as_bytes()).unwrap()
}

impl Bench {
    /// Returns a group of `size` nodes that all vote. Machine 0 is the leader.
    pub(crate) fn of(size: usize) -> Self {
        Self::from(size, |_| ())
    }

    /// Like `of`, but `edit` changes the group's first state.
    pub(crate) fn from(size: usize, edit: impl FnOnce(&mut State)) -> Self {
        let (mut bench, id) = (Self::default(), NodeId(NonZeroU64::MAX));
        let mut state = State::first(7, 0, Map::new(4, 2), id, "n0".into());
        edit(&mut state);
        bench
            .machines
            .entry(0)
            .or_default()
            .keep(Write::Replace(Stored::new(id, Some(state)).snapshot()));
        (0..size).for_each(|machine| bench.start(machine));
        bench.wait(SECOND);
        assert_eq!(bench.voters(0).len(), size);
        bench
    }

    /// Starts a machine from its folder. A machine with an empty folder joins the group.
    pub(crate) fn start(&mut self, at: usize) {
        self.count += 1;
        let (machine, id) =
            (self.machines.entry(at).or_default(), NodeId(self.count.try_into().unwrap()));
        if machine.folder.0.is_empty() {
            machine.keep(Write::Replace(Stored::new(id, None).snapshot()));
        }
        let settings = Settings {
            coordinator: coordinator::Settings::default(),
            address: format!("n{at}"),
            zone: None,
            join: machine
                .join
                .clone()
                .unwrap_or_else(|| vec![format!("n{}", usize::from(at == 0))]),
            flags: machine.flags.clone(),
            program: "test".into(),
            seed: self.count,
        };
        let stored = Stored::read(&machine.folder.0, &machine.folder.1).unwrap();
        (machine.node, machine.stop, machine.writing) =
            (Some(Node::new(self.now, settings, stored)), None, None);
    }

    pub(crate) fn machine(&mut self, at: usize) -> &mut Machine {
        self.machines.entry(at).or_default()
    }

    pub(crate) fn node(&self, at: usize) -> &Node {
        self.machines[&at].node.as_ref().unwrap()
    }

    /// Returns the voters' addresses, as a machine knows them.
    pub(crate) fn voters(&self, at: usize) -> Vec<&str> {
        let members = &self.node(at).state().unwrap().members;
        let mut voters: Vec<_> =
            members.voters.iter().map(|id| members.addresses[id].as_str()).collect();
        voters.sort_unstable();
        voters
    }

    /// Returns the machine that leads and is not cut off.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads =
            |machine: &Machine| machine.node.as_ref().is_some_and(|it| it.coordinator().is_some());
        self.machines.iter().find(|(at, it)| leads(it) && !self.cut.contains(at)).map(|(at, _)| *at)
    }

    /// Gives a machine an event with a new ticket.
    pub(crate) fn ask(&mut self, at: usize, event: impl FnOnce(Ticket) -> Event) -> Ticket {
        self.count += 1;
        let ticket = Ticket(self.count);
        self.step(at, event(ticket));
        ticket
    }

    /// Asks the leader at machine `at` to remove the node `id`, and returns the answer.
    pub(crate) fn remove(&mut self, at: usize, id: NodeId) -> Outcome {
        let ticket = self.ask(at, |ticket| Event::Remove(ticket, id));
        self.wait(SECOND);
        self.answers[&ticket]
    }

    pub(crate) fn connect(&mut self, at: usize) -> ConnectionId {
        self.count += 1;
        let connection = ConnectionId(self.count);
        self.step(at, Event::Connected(connection));
        connection
    }

    /// Registers a new process of a server at a machine.
    pub(crate) fn register(&mut self, at: usize, server: u128) {
        self.register_with(at, server, Level::OWN);
    }

    /// Like `register`, for a server that states this format level.
    pub(crate) fn register_with(&mut self, at: usize, server: u128, level: Level) {
        let connection = self.connect(at);
        self.step(at, Event::Coordinator(coordinator::Event::Level(connection, level)));
        let message = ToEcs::Register {
            server: ServerId(server),
            address: format!("s{server}:1"),
            life: self.count,
            is_complete: true,
            is_standby: false,
            version: Version(0),
            brings: Epoch(0),
            pinned: cluster::Pinned::NONE,
        };
        self.step(at, Event::Received(connection, message));
    }

    pub(crate) fn step(&mut self, at: usize, event: Event) {
        let (mut actions, Some(machine)) = (Vec::new(), self.machines.get_mut(&at)) else { return };
        if let Some(node) = &mut machine.node {
            node.step(self.now, event, &mut actions);
        }
        for action in actions {
            match action {
                Action::Store(write) => machine.writing = Some((write, self.now + self.sync_time)),
                Action::ToNode(to, message) => {
                    let to = to.strip_prefix('n').and_then(|number| number.parse().ok());
                    let to = to.filter(|to| !self.cut.contains(to) && !self.cut.contains(&at));
                    let message = match self.old.contains(&at) {
                        true => of_last_release(&message),
                        false => *message,
                    };
                    self.messages.extend(to.map(|to| (to, message)));
                }
                Action::Answer(ticket, outcome) => {
                    assert_eq!(self.answers.insert(ticket, outcome), None)
                }
                Action::Stop(why) => (machine.node, machine.stop) = (None, Some(why)),
                Action::Note(line) | Action::Warn(line) => machine.log.push(line),
                Action::Decided(_) => {}
                action => self.to_servers.push(action),
            }
        }
    }

    /// Finishes the writes that are due, and delivers one message. Returns whether there was anything to do.
    pub(crate) fn advance(&mut self) -> bool {
        let now = self.now;
        let due = self.machines.iter_mut().find_map(|(at, machine)| {
            let (write, _) = machine.writing.take_if(|(_, due)| *due <= now)?;
            machine.keep(write);
            Some((*at, Event::Stored { is_long: machine.folder.1.len() > 20 }))
        });
        let next = due
            .or_else(|| self.messages.pop_front().map(|(to, it)| (to, Event::FromNode(it.into()))));
        next.map(|(at, event)| self.step(at, event)).is_some()
    }

    /// Advances time by one tick, without delivering any message.
    pub(crate) fn tick(&mut self) {
        self.now = self.now + Node::TICK;
        self.machines
            .keys()
            .copied()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|at| self.step(at, Event::Tick));
    }

    pub(crate) fn wait(&mut self, time: Duration) {
        let until = self.now + time;
        loop {
            while self.advance() {}
            if self.now >= until {
                return;
            }
            self.tick();
        }
    }
}

impl Machine {
    fn keep(&mut self, write: Write) {
        match write {
            Write::Append(line) => self.folder.1.push(line),
            Write::Replace(text) | Write::Compact(text) => {
                self.folder = (text.lines().map(str::to_owned).collect(), Vec::new());
            }
        }
    }
}
