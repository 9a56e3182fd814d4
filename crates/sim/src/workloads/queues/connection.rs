//! A client's connection. It passes the client's commands to a production session, and acts as that
//! session's server.

use std::any::Any;
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use corosensei::Yielder;
use redis::host::{self, AwaitedKey, Caches, Retries, Servers, Status};
use redis::{Accepted, Alarm, Endpoints, Exchange, KeyPage, Outcome, Outlet, Request, Session};

use super::checks::Inbox;
use super::links::{ANSWER_WAIT_MAX, Peers, id_of};
use super::turns::Reported;
use super::{Happening, State, World};
use crate::queue::{MS, Nanos, SECOND};

/// A connection to one server.
pub struct Connection<'t> {
    session: Session,
    pub host: Host<'t>,
}

/// The server's interface, as a connection's session calls it.
pub struct Host<'t> {
    /// The client's number.
    pub number: usize,
    /// When the client closes the connection.
    pub closes_at: Nanos,
    /// Whether a crash may undo the next request after it was executed.
    pub may_lose_write: bool,
    pub inbox: Inbox,
    peers: Peers,
    exchange: Exchange,
    turns: &'t Yielder<(), ()>,
}

impl<'t> Connection<'t> {
    /// Connects a client to a random server.
    pub(super) fn open(world: &Arc<World>, number: usize, turns: &'t Yielder<(), ()>) -> Self {
        let server = world.state().rng.usize(..world.used_server_count);
        let peers = Peers { world: Arc::clone(world), server, awaited: Arc::default() };
        let (shared, address) = (&world.servers[server], ([127, 0, 0, 1], 1).into());
        let endpoints = Endpoints {
            remote: address,
            local: address,
            close: Arc::new(|| ()),
            end: Arc::new(|| ()),
        };
        let login = access::Security::default().login(address);
        let session =
            Session::new(shared, login, crate::workloads::transactions::context(), endpoints);
        let (exchange, inbox) = (Exchange::new(shared, peers.clone()), Inbox::default());
        let (closes_at, may_lose_write) = (Nanos::MAX, false);
        let host = Host { number, closes_at, may_lose_write, inbox, peers, exchange, turns };
        Self { session, host }
    }

    /// Closes the connection, and opens a new one.
    pub fn reopen(&mut self) {
        *self = Self::open(&self.host.peers.world, self.host.number, self.host.turns);
    }

    /// Sends a command, and returns its reply.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let (args, mut out) = (words.iter().map(|word| word.as_ref().into()).collect(), Vec::new());
        if self.session.cx.pinned != self.host.pinned() {
            self.session.follow_placements(self.host.pinned());
        }
        match self.session.receive(args, &mut self.host, &mut out) {
            Accepted::Request(request) => out = self.host.try_once(&request),
            Accepted::Message(call) => {
                self.host.exchange.publish([call].iter());
                self.host.await_answers();
            }
            Accepted::Answered(_) | Accepted::Queued(_) | Accepted::Rejected(_) => {}
        }
        out
    }
}

impl Host<'_> {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.peers.world.state()
    }

    pub fn time(&self) -> Nanos {
        self.state().now
    }

    /// Lets the other clients run until `is_over` holds, for at most `time`.
    pub fn pause_unless(&self, time: Nanos, is_over: impl Fn() -> bool) {
        let until = self.time() + time;
        self.state().plan(until, Happening::Wake);
        while self.time() < until && !is_over() {
            self.turns.suspend(());
        }
    }

    pub fn pause(&self, time: Nanos) {
        self.pause_unless(time, || false);
    }

    /// Pauses for the delay of one message.
    fn travel(&self) {
        let time = self.state().delay();
        self.pause(time);
    }

    /// Executes a request at the store, unless a message fault refuses it.
    fn try_once(&mut self, request: &Request<'_>) -> Vec<u8> {
        self.travel();
        if self.state().has_message_fault() {
            return b"-TRYAGAIN nothing was done\r\n".to_vec();
        }
        let is_lost = self.may_lose_write && self.state().has_message_fault();
        let reply = match is_lost {
            true => self.state().store.clone().execute(request),
            false => self.execute_after_waiters(request),
        };
        self.travel();
        let reply = self.exchange.open(Cow::Owned(reply), || !is_lost).into_owned();
        self.await_answers();
        if is_lost { b"-ERR the write was lost\r\n".to_vec() } else { reply }
    }

    /// Executes a request, and lets blocked clients go first as a router does (R90).
    fn execute_after_waiters(&self, request: &Request<'_>) -> Vec<u8> {
        let held_until = self.time() + SECOND;
        loop {
            let mut state = self.state();
            state.tick_reporters();
            state.store.ignores_waits = state.now >= held_until;
            let reply = state.store.execute(request);
            if !state.store.is_held {
                return reply;
            }
            drop(state);
            self.pause(10 * MS);
        }
    }

    /// Waits for the answers of the servers that this connection has broadcast to.
    fn await_answers(&self) {
        let awaited = std::mem::take(&mut *self.peers.awaited.lock().unwrap());
        let late = || awaited.iter().filter(|(_, has_ended)| !has_ended.load(Relaxed));
        if late().count() > 0 {
            self.pause_unless(ANSWER_WAIT_MAX, || late().count() == 0);
        }
        late().for_each(|(to, _)| self.state().audiences[self.peers.server].note_late(id_of(*to)));
    }
}

impl host::Connection for Host<'_> {
    fn servers(&self) -> &dyn Servers {
        self
    }

    fn execute(&mut self, requests: Vec<Request<'_>>, _: Retries) -> Vec<Vec<u8>> {
        if self.has_client_ended() && requests.iter().any(Request::is_write) {
            self.state().log.fail("R57: a pop begins for a client that has gone".into());
        }
        self.state().log.note_try(self.number);
        requests.iter().map(|request| self.try_once(request)).collect()
    }

    fn report_waits(&mut self, keys: Vec<AwaitedKey>, _: host::OnEnd) -> Box<dyn Any> {
        Box::new(Reported::new(&self.peers.world, self.peers.server, keys))
    }

    fn await_alarm(&mut self, alarm: &Alarm, limit: Duration) -> u64 {
        if !limit.is_zero() {
            self.state().note_sleep(self.number);
            self.pause_unless(limit.as_nanos() as Nanos, || alarm.wait(Duration::ZERO));
        }
        self.time() / MS
    }

    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64 {
        wait();
        self.time() / MS
    }

    fn now(&self) -> Instant {
        self.peers.world.origin + Duration::from_nanos(self.time())
    }

    fn has_client_ended(&self) -> bool {
        self.time() >= self.closes_at
    }

    fn outlet(&mut self) -> Box<dyn Outlet> {
        Box::new(self.inbox.clone())
    }

    /// Does nothing, because each command has ended before the next is sent.
    fn settle(&mut self) {}
}

impl Servers for Host<'_> {
    fn is_cluster(&self) -> bool {
        self.peers.world.used_server_count > 1
    }

    fn pinned(&self) -> record_names::Pinned {
        self.state().store.pinned
    }

    fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        record_names::token_of(key).slot().index()
    }

    fn status(&self) -> &dyn Status {
        unreachable!("{UNUSED}")
    }

    fn caches(&self) -> &dyn Caches {
        unreachable!("{UNUSED}")
    }

    fn tenancy(&self) -> &dyn redis::host::Tenancy {
        unreachable!("{UNUSED}")
    }

    fn keys_from(&self, _: redis::KeySearch<'_>) -> Outcome<KeyPage> {
        unreachable!("{UNUSED}")
    }

    fn key_count(&self, _: u8) -> Outcome<usize> {
        unreachable!("{UNUSED}")
    }

    fn read(&self, _: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        unreachable!("{UNUSED}")
    }

    fn spread_script(&self, _: &[u8], _: Option<&str>) {
        unreachable!("{UNUSED}")
    }
}

const UNUSED: &str = "no client sends a command that needs it";
