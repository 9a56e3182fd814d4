//! A workload of connections that send pipelines to any server, whose production router forwards
//! and retries the commands.
//!
//! Each write appends its own number to a list, so the committed lists show what took effect, how
//! often, and in which order. A list's length is a counter.
//!
//! | rule | what must hold |
//! |---|---|
//! | R24 | a write that was answered as *done* is in its list once, an *unknown* one at most once, and any other never |
//! | R30 | a connection's writes are in a list in the order sent. A command sees its connection's earlier writes and no later one. A command waits for all earlier commands in other slots |
//! | R31 | no write of a pipeline that may be repeated is in any list |
//!
//! Every third seed has such connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::execution_paths::ExecutionPath;
use cluster::router::{Access, Place, Route, RouterEvent, Try, TryId, TryOutcome};
use cluster::{Ask, Bytes, Compute, NewState, Records, Reply, SlotId, Update};
use fastrand::Rng;
use hashring::Token;

use crate::hosts::asks::Owner;
use crate::hosts::connection::{Connection, Routed};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::workloads::client::slot_of;
use crate::world::World;

const CONNECTION_COUNT: usize = 2;

/// The number of keys in use at a time, and how long each key is used. Replacing the keys keeps the
/// lists short.
const KEY_COUNT: usize = 3;
const KEY_LIFETIME: Nanos = 6 * SECOND;

/// This workload's client ids begin here, above those of all other workloads.
const CLIENT_FIRST: u64 = 1 << 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Read,
    Append,
    /// Appends only to a list of even length, so it often changes nothing.
    AppendIfEven,
}

/// The update that executes a command. Its reply is the list that it found.
#[derive(Debug)]
struct Program {
    kind: Kind,
    id: u32,
    is_retry: bool,
}

impl Compute for Program {
    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let mut list = Vec::new();
        let read =
            records.read(slot, key, &mut |found| list.extend(found.map_or(&[][..], |it| it.value)));
        let is_even = ids_in(&list).len().is_multiple_of(2);
        if read.is_ok() && (self.kind == Kind::Append || self.kind == Kind::AppendIfEven && is_even)
        {
            let value = [&list[..], &self.id.to_le_bytes()].concat();
            records.write(slot, key, NewState::Value { value, expires_at_ms: None });
        }
        list
    }

    fn is_retry(&self) -> bool {
        self.is_retry
    }
}

fn ids_in(list: &[u8]) -> Vec<u32> {
    list.chunks(4).map(|id| u32::from_le_bytes(id.try_into().unwrap())).collect()
}

/// A command that was sent. Its id is its index among all sent commands.
#[derive(Debug)]
struct Sent {
    client: u64,
    kind: Kind,
    key: Bytes,
    /// The commands below this id must be answered before this command is tried.
    after: usize,
    reply: Option<Reply>,
    /// Whether the client was told that it may send its pipeline again.
    may_repeat: bool,
}

/// The connections, and all commands that they have sent.
#[derive(Debug)]
pub struct Pipelines {
    connections: [Option<Connection>; CONNECTION_COUNT],
    /// Each connection's tries in flight, by attempt. A *try* is the router's name for one attempt
    /// of a command.
    tries: [BTreeMap<usize, TryId>; CONNECTION_COUNT],
    /// When each connection wants to be woken.
    wake_at: [Nanos; CONNECTION_COUNT],
    sent: Vec<Sent>,
    client_count: u64,
    rng: Rng,
}

impl Pipelines {
    pub fn new(rng: Rng) -> Self {
        Self {
            connections: Default::default(),
            tries: Default::default(),
            wake_at: [0; CONNECTION_COUNT],
            sent: Vec::new(),
            client_count: 0,
            rng,
        }
    }

    /// Returns whether all commands are answered, or have died with their server.
    pub fn are_idle(&self) -> bool {
        self.connections.iter().flatten().all(|connection| connection.router.is_idle())
    }

    /// Returns whether a server owes replies to any of these connections.
    pub fn are_busy_at(&self, node: usize) -> bool {
        self.connections.iter().flatten().any(|connection| connection.is_busy_at(node))
    }

    /// Retracts the reply to a command, because the reply depended on a write that was lost (R140).
    pub fn retract(&mut self, id: usize) {
        self.sent[id].reply = Some(Reply::Unknown);
    }

    /// Draws a pipeline, and returns its commands.
    fn draw(&mut self, client: u64, now: Nanos, slot_count: u16) -> Vec<Route> {
        let mut kind = Kind::Append;
        let mut key = 0;
        let mut commands = Vec::<Route>::new();
        let mut after = self.sent.len();
        for _ in 0..self.rng.usize(1..=6) {
            if self.rng.bool() {
                kind = self.rng.choice([Kind::Read, Kind::Append, Kind::AppendIfEven]).unwrap();
            }
            if self.rng.bool() {
                key = self.rng.usize(..KEY_COUNT);
            }
            let key = Bytes::from(format!("list{}-{key}", now / KEY_LIFETIME).into_bytes());
            let slot = slot_of(&key, slot_count);
            if commands.last().is_some_and(|last| last.slot != slot) {
                after = self.sent.len();
            }
            commands.push(Route {
                slot,
                key: Some(Route::hash_of(Token::of_key(&key))),
                shape: kind as u64,
                access: if kind == Kind::Read { Access::Read } else { Access::Write },
                may_run_long: false,
                may_grow: kind != Kind::Read,
                path: ExecutionPath::ShortWrite,
                exit: None,
            });
            self.sent.push(Sent { client, kind, key, after, reply: None, may_repeat: false });
        }
        commands
    }

    /// Returns what is wrong with a command, given the final list of its key.
    fn complaint(&self, id: usize, list: &[u32]) -> Option<String> {
        let Sent { client, kind, key, reply, may_repeat, .. } = &self.sent[id];
        let seen = match reply {
            Some(Reply::Updated { reply, .. }) => Some(ids_in(reply)),
            Some(Reply::Value(found)) => {
                Some(found.as_ref().map_or(Vec::new(), |it| ids_in(&it.0)))
            }
            _ => None,
        };
        let allowed = match reply {
            _ if *may_repeat => 0..=0,
            None | Some(Reply::Unknown) => 0..=1,
            Some(
                Reply::Updated { has_written: true, .. } | Reply::Stored(_) | Reply::Replaced(_),
            ) => 1..=1,
            Some(_) => 0..=0,
        };
        let count = list.iter().filter(|other| **other as usize == id).count();
        let own = |list: &[u32]| -> Vec<usize> {
            list.iter()
                .map(|id| *id as usize)
                .filter(|id| self.sent[*id].client == *client)
                .collect()
        };
        let is_certain = |id: &usize| !matches!(self.sent[*id].reply, None | Some(Reply::Unknown));
        let has_right_past = |seen: &Vec<u32>| {
            let mut earlier =
                own(list).into_iter().filter(|other| *other < id && is_certain(other));
            list.starts_with(seen)
                && own(seen).iter().all(|other| *other < id)
                && earlier.all(|it| seen.contains(&(it as u32)))
        };
        let rule = match () {
            () if !allowed.contains(&count) && *may_repeat => "R31",
            () if !allowed.contains(&count) => "R24",
            () if !own(list).is_sorted() || !seen.iter().all(has_right_past) => "R30",
            () => return None,
        };
        let key = String::from_utf8_lossy(key);
        Some(format!(
            "{rule}: command {id}, {kind:?} of {key}, got {reply:?}, and the list is {list:?}"
        ))
    }
}

impl World {
    /// Schedules the first pipelines.
    pub fn begin_pipelines(&mut self) {
        for index in (0..CONNECTION_COUNT).filter(|_| self.plan.has_pipelines) {
            self.pipelines.wake_at[index] = SECOND;
            self.queue.push(SECOND, What::Pipeline { index });
        }
    }

    fn wake_pipeline(&mut self, index: usize, at: Nanos) {
        self.pipelines.wake_at[index] = at;
        self.queue.push(at, What::Pipeline { index });
    }

    /// Wakes a connection, which then connects, sends a pipeline, or continues its current one.
    pub fn tick_pipeline(&mut self, index: usize) {
        if self.now < self.pipelines.wake_at[index] {
            return;
        }
        self.pipelines.wake_at[index] = Nanos::MAX;
        let connection = self.pipelines.connections[index].take();
        let connection = connection.filter(|it| it.is_open(&self.servers));
        let is_busy = connection.as_ref().is_some_and(|it| !it.router.is_idle());
        self.pipelines.connections[index] = connection;
        if is_busy {
            return self.step_router(index, vec![RouterEvent::Tick]);
        }
        let Some(client) = self.connect_pipeline(index).filter(|_| self.healed_at == 0) else {
            if self.healed_at == 0 {
                self.wake_pipeline(index, self.now + 100 * MS);
            }
            return;
        };
        let first = self.pipelines.sent.len();
        let commands = self.pipelines.draw(client, self.now, self.plan.slots);
        let connection = self.pipelines.connections[index].as_mut().unwrap();
        let events = connection.submit(first, commands);
        self.step_router(index, events);
    }

    /// Connects to a random server, unless there is a connection already. Returns the connection's
    /// client id.
    fn connect_pipeline(&mut self, index: usize) -> Option<u64> {
        let Pipelines { connections, tries, client_count, rng, .. } = &mut self.pipelines;
        if connections[index].is_none() {
            let node = rng.usize(..self.servers.len());
            let host = Some(&self.servers[node]).filter(|host| host.takes_requests())?;
            *client_count += 1;
            let client = CLIENT_FIRST + *client_count;
            connections[index] = Some(Connection::new((node, host), client));
            tries[index].clear();
        }
        connections[index].as_ref().map(|connection| connection.router.ids().0)
    }

    /// Tells a router the outcome of a try. `None` means that the connection has broken.
    pub fn tried(&mut self, index: usize, attempt: usize, reply: Option<Reply>) {
        let id = self.pipelines.tries[index].remove(&attempt);
        let Some(id) = id.filter(|_| self.pipelines.connections[index].is_some()) else { return };
        self.step_router(
            index,
            vec![RouterEvent::Tried(id, TryOutcome::Replied(reply.unwrap_or(Reply::Unknown)))],
        );
    }

    fn step_router(&mut self, index: usize, events: Vec<RouterEvent>) {
        let connection = self.pipelines.connections[index].as_mut().unwrap();
        let Some(all) = connection.route(&self.servers, self.now, events) else { return };
        let is_idle = connection.router.is_idle();
        // The last attempt sent to each server. The next attempt follows it on the same link.
        let mut last = BTreeMap::new();
        for routed in all {
            match routed {
                Routed::Try(id, tried) => self.send_try(index, (id, tried), &mut last),
                Routed::Reply { id, reply, may_repeat } => {
                    self.note_answer((index, id), reply, may_repeat)
                }
                Routed::WakeIn(time) => self.wake_pipeline(index, self.now + time + MS / 10),
            }
        }
        if is_idle {
            let pause = self.pipelines.rng.u64(..300 * MS);
            self.wake_pipeline(index, self.now + pause);
        }
    }

    fn send_try(
        &mut self,
        index: usize,
        (id, tried): (usize, Try),
        last: &mut BTreeMap<usize, usize>,
    ) {
        let connection = self.pipelines.connections[index].as_ref().unwrap();
        let (from, Sent { kind, key, after, .. }) = (connection.node, &self.pipelines.sent[id]);
        let is_early = connection.next < *after;
        let node = match tried.place {
            Place::Replica => from,
            // The router chooses a coordinator only because the primary has fenced off the
            // command's earlier tries (R46). A single key needs no transaction, so send the try to
            // the primary, with its new request number.
            Place::Coordinator => {
                let primary = self.ecs.map.slot(slot_of(key, self.plan.slots)).primary_id();
                self.servers.iter().position(|host| Some(host.id) == primary).unwrap_or(from)
            }
            Place::Primary(id) => self.servers.iter().position(|host| host.id == id).unwrap(),
        };
        let update =
            Update(Arc::new(Program { kind: *kind, id: id as u32, is_retry: tried.is_retry }));
        let ask =
            if tried.is_update { Ask::Update { update, request: tried.request } } else { Ask::Get };
        let (key, attempt) = (key.clone(), self.attempts.len());
        self.pipelines.tries[index].insert(attempt, tried.id);
        let owner = Owner::Router { index, node: from };
        self.ask_behind(
            last.insert(node, attempt),
            (owner, id as u64),
            node,
            (slot_of(&key, self.plan.slots), key),
            ask,
        );
        if is_early {
            self.fail(format!("R30: command {id} is tried before one of another slot has ended"));
        }
    }

    fn note_answer(&mut self, (index, id): (usize, usize), reply: Reply, may_repeat: bool) {
        let ids = self.pipelines.connections[index].as_ref().unwrap().ids.clone();
        tell!(self, "command {id} is answered: {}", crate::words::reply(&reply));
        self.check_reply_in_restart(&reply);
        if may_repeat {
            self.pipelines.sent[ids].iter_mut().for_each(|sent| sent.may_repeat = true);
        }
        self.tally.routed += u64::from(!matches!(reply, Reply::Refused(_) | Reply::Unknown));
        self.pipelines.sent[id].reply = Some(reply);
    }

    /// Compares all replies with the committed lists.
    pub fn check_pipelines(&mut self) {
        let complaint =
            self.pipelines.sent.iter().enumerate().find_map(|(id, Sent { key, .. })| {
                let truth = &self.truth[usize::from(slot_of(key, self.plan.slots).index())];
                let list = ids_in(truth.value(key).unwrap_or_default());
                self.pipelines
                    .complaint(id, &list)
                    .filter(|_| !truth.is_excused && !truth.was_recovered())
            });
        complaint.into_iter().for_each(|complaint| self.fail(complaint));
    }
}
