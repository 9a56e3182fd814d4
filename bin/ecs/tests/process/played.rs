//! A fake server. It keeps a map, and as a primary requests the changes that a real server would
//! request once its copies are ready.

use cluster::coordinator::{Status, WholeMap};
use cluster::lines::{
    Announcement, GroupHandshake, Secret, Welcome, read_from_ecs, read_welcome, write_level,
    write_to_ecs,
};
use cluster::{Change, Delta, FromEcs, Incarnation, Map, Number, ServerId, ToEcs};

use crate::common::{Ecs, Line};

/// ECS flags with timeouts so long that none expires during a test.
pub(crate) const LONG_TIMEOUTS: [&str; 4] = ["--grace-ms", "600000", "--rejoin-grace-ms", "600000"];

/// Starts an ECS with few slots, whose timeouts never expire during a test.
pub(crate) fn start(dir: &std::path::Path) -> Ecs {
    Ecs::start(dir, &[&["--slots", "16"], &LONG_TIMEOUTS[..]].concat())
}

/// Starts an ECS with one copy of each slot, so that its first server gets all slots at once,
/// without waiting for other servers.
pub(crate) fn start_for_one(dir: &std::path::Path) -> Ecs {
    Ecs::start(dir, &[&["--slots", "16", "--replicas", "1"], &LONG_TIMEOUTS[..]].concat())
}

#[derive(Debug)]
pub(crate) struct FakeServer {
    pub(crate) id: ServerId,
    pub(crate) life: u64,
    pub(crate) is_standby: bool,
    pub(crate) address: String,
    pub(crate) incarnation: Incarnation,
    pub(crate) map: Map,
    number: Number,
    line: Line,
}

impl FakeServer {
    /// Connects to the ECS, and reads its welcome.
    pub(crate) fn welcomed(ecs: &Ecs, name: u128) -> Self {
        let (line, welcome) = open(ecs, name, None);
        Self {
            id: ServerId(name),
            life: 1,
            is_standby: false,
            address: address(ServerId(name)),
            incarnation: Incarnation(0),
            map: Map::new(welcome.slot_count, welcome.replica_count),
            number: Number(0),
            line,
        }
    }

    /// Connects and registers.
    pub(crate) fn start(ecs: &Ecs, name: u128) -> Self {
        let mut played = Self::welcomed(ecs, name);
        played.register();
        played
    }

    /// Reconnects, possibly to a new ECS process.
    pub(crate) fn reconnect(&mut self, ecs: &Ecs) {
        self.line = open(ecs, self.id.0, None).0;
    }

    /// Sends a message.
    pub(crate) fn say(&mut self, message: &ToEcs) {
        let mut line = Vec::new();
        write_to_ecs(&mut line, message);
        self.line.write(&line);
    }

    /// Returns the server's registration message.
    pub(crate) fn registration(&self) -> ToEcs {
        ToEcs::Register {
            server: self.id,
            address: self.address.clone(),
            life: self.life,
            is_complete: true,
            is_standby: self.is_standby,
            version: self.map.version(),
            brings: cluster::Epoch(0),
            pinned: cluster::Pinned::NONE,
        }
    }

    /// Registers, and applies the map in the answer.
    pub(crate) fn register(&mut self) {
        self.say(&self.registration());
        loop {
            if let FromEcs::Registered { life, incarnation, .. } = self.hear() {
                assert_eq!(life, self.life);
                self.incarnation = incarnation;
                return;
            }
        }
    }

    /// Waits for the next message, and applies any changes of the map in it.
    pub(crate) fn hear(&mut self) -> FromEcs {
        let line = self.line.message();
        let message = read_from_ecs(line.as_bytes()).unwrap_or_else(|e| panic!("{e}: {line}"));
        match &message {
            FromEcs::Registered { delta, .. }
            | FromEcs::Answer { delta, .. }
            | FromEcs::Push(delta) => self.take(delta),
            FromEcs::Superseded | FromEcs::RejoinGrace(_) | FromEcs::DropUnfinished(_) => {}
        }
        message
    }

    /// Reads the remaining messages until the connection closes.
    pub(crate) fn rest(&mut self) -> String {
        self.line.last_messages()
    }

    fn take(&mut self, delta: &Delta) {
        self.map.apply(delta).unwrap();
    }

    /// Asks for changes and waits for the answer.
    pub(crate) fn ask(
        &mut self,
        changes: Vec<Change>,
        loads: Vec<(cluster::SlotId, cluster::SlotLoad)>,
    ) {
        self.number = self.number.next();
        let (server, incarnation, number) = (self.id, self.incarnation, self.number);
        let (version, is_full) = (self.map.version(), false);
        self.say(&ToEcs::Request {
            server,
            incarnation,
            number,
            version,
            is_full,
            changes,
            loads,
            waits: None,
        });
        loop {
            if matches!(self.hear(), FromEcs::Answer { number, .. } if number == self.number) {
                return;
            }
        }
    }

    /// Returns the changes that the server would request as a primary if all copying finished
    /// instantly.
    pub(crate) fn wishes(&self) -> Vec<Change> {
        let own = self.map.slots().filter(|(_, at)| at.primary_id() == Some(self.id));
        let wishes = own.filter_map(|(slot, at)| {
            let (epoch, ideal) = (at.epoch, self.map.ideal(slot));
            if let Some(learner) = at.learner {
                return Some(Change::Promote { slot, epoch, learner });
            }
            let to = ideal.first().copied().filter(|to| *to != self.id && at.is_member(*to));
            if let Some(to) = to {
                return Some(Change::HandOver { slot, epoch, to });
            }
            let is_needed = |member: &ServerId| ideal.contains(member);
            let has_all = ideal.iter().all(|member| at.is_member(*member));
            let surplus = at.backups.iter().copied().find(|member| !is_needed(member));
            let member = surplus.filter(|_| has_all)?;
            Some(Change::Remove { slot, epoch, member })
        });
        wishes.collect()
    }
}

/// Returns whether a line is an announcement. A node repeats its announcement after each change of
/// its group, including a change of its own address.
fn is_announcement(line: &str) -> bool {
    Announcement::read(line.trim_end().as_bytes()).is_some()
}

impl Line {
    /// Reads the next line that is not an announcement.
    pub(crate) fn message(&mut self) -> String {
        std::iter::repeat_with(|| self.line()).find(|line| !is_announcement(line)).unwrap()
    }

    /// Reads to the end of the stream, and returns the lines that are not announcements.
    pub(crate) fn last_messages(&mut self) -> String {
        self.rest().split_inclusive('\n').filter(|line| !is_announcement(line)).collect()
    }
}

/// Returns the address that a fake server advertises.
pub(crate) fn address(id: ServerId) -> String {
    // The ECS sends queries to its servers, so use port 0, on which nobody can listen.
    format!("127.0.{}.{}:0", id.0 / 256, id.0 % 256)
}

/// Opens a connection as a server, waits until the ECS node is the leader, and sends the server's
/// format level.
pub(crate) fn open(ecs: &Ecs, name: u128, secret: Option<&str>) -> (Line, Welcome) {
    let mut line = ecs.connect();
    let secret = secret.map(|secret| Secret::new(secret.as_bytes()).unwrap());
    let mut opening = Vec::new();
    GroupHandshake::Follow { from: ServerId(name), secret }.write(&mut opening);
    line.write(&opening);
    let answer = line.line();
    let welcome = read_welcome(answer.as_bytes()).unwrap_or_else(|e| panic!("{e}: {answer}"));
    while !Announcement::read(line.line().as_bytes()).unwrap().is_leader {}
    let mut level = Vec::new();
    write_level(&mut level, cluster::Level::OWN);
    line.write(&level);
    (line, welcome)
}

/// Lets the servers request their changes until every slot is where it belongs. A leaving server
/// requests nothing.
pub(crate) fn settle(ecs: &Ecs, servers: &mut [FakeServer]) {
    let until = std::time::Instant::now() + crate::common::PATIENCE;
    loop {
        for server in servers.iter_mut() {
            server.ask(Vec::new(), Vec::new());
            let wishes = server.wishes();
            server.ask(wishes, Vec::new());
        }
        let status = status(ecs);
        if status.slots.complete == usize::from(status.slot_count) {
            return;
        }
        assert!(std::time::Instant::now() < until, "it does not settle: {status:?}");
    }
}

/// Asks for the status.
pub(crate) fn status(ecs: &Ecs) -> Status {
    json(&ecs.ask("status"), "status_success ")
}

/// Asks for the whole map.
pub(crate) fn whole_map(ecs: &Ecs) -> WholeMap {
    json(&ecs.ask("map"), "map_success ")
}

/// Parses the JSON in a reply that begins with `verb`.
pub(crate) fn json<T: serde::de::DeserializeOwned>(reply: &str, verb: &str) -> T {
    let text = reply.strip_prefix(verb).unwrap_or_else(|| panic!("{reply}"));
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {reply}"))
}
