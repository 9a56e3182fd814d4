//! The simulated server that the production request path calls from a connection's thread.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::execution_paths::ExecutionPath;
use cluster::feed::Classes;
use cluster::router::{Access, Place, Settings};
use cluster::txn::{Answer, CopyCheck, Read, Settlement};
use cluster::{Ask, Map, Permits, Reply, ServerId, SlotId, Time};
use corosensei::Yielder;
use execution::{Job, Tag};
use fastrand::Rng;
use hashring::Token;
use node::front_end::{AnyPath, LocalRequest as _, Tries};
use node::server::{
    BorrowedMap, Delivery, ReplyTo, RequestHost, RequestState, ServerView, Steps, WriteRules,
};
use node::{Attempt, Client, Program as _};

use super::commands::{Drawn, context_of};
use super::environment::ThreadNotes;
use super::listings::Listed;
use super::steps::{SentTry, TryWork};
use super::threads::{Turn, Yielded};
use super::watcher::decode;
use super::workload::{Seen, Workload};
use crate::hosts::node::Host;
use crate::queue::{MS, Nanos};
use crate::world::World;

/// What one incarnation of a server keeps for the threads of its connections.
#[derive(Debug)]
pub struct ServerState {
    pub boot: u32,
    requests: RequestState,
    permits: Arc<Permits>,
    map: RefCell<Arc<Map>>,
    well_at: Cell<Time>,
    is_full: Cell<bool>,
    rng: RefCell<Rng>,
}

/// A server as one connection's thread sees it.
pub struct ModelServer<'t> {
    /// The number of the connection, and its pipeline.
    index: usize,
    drawn: &'t [Drawn],
    state: &'t ServerState,
    notes: &'t ThreadNotes,
    workload: &'t Workload,
    yielder: &'t Yielder<Turn, Yielded>,
}

/// The client's end of a pipeline, which receives the replies.
pub struct Output<'t> {
    pub server: &'t ModelServer<'t>,
    pub answered_count: usize,
    pub quota_len: usize,
}

impl ServerState {
    pub fn new(host: &Host, rng: &mut Rng) -> Self {
        let machine = host.machine.as_ref().unwrap();
        let routing = Settings { own: host.id, is_standalone: false };
        Self {
            boot: host.boot,
            requests: RequestState::new(routing, host.life, Duration::from_secs(5)),
            permits: machine.permits(),
            map: RefCell::new(machine.shared_map()),
            well_at: Cell::new(Time(0)),
            is_full: Cell::new(false),
            rng: RefCell::new(rng.fork()),
        }
    }

    /// Copies the host's current map, disk state and health, as a real server's other threads would
    /// publish them.
    pub fn follow(&self, host: &Host, now: Nanos) {
        let machine = host.machine.as_ref().unwrap();
        self.map.replace(machine.shared_map());
        self.is_full.set(host.disk.is_full());
        if machine.is_all_well(host.local(now)) {
            self.well_at.set(host.local(now));
        }
    }
}

impl<'t> ModelServer<'t> {
    #[expect(
        clippy::arc_with_non_send_sync,
        reason = "a pipeline shares its host as it does a node"
    )]
    pub fn new(
        index: usize,
        drawn: &'t [Drawn],
        state: &'t ServerState,
        notes: &'t ThreadNotes,
        workload: &'t Workload,
        yielder: &'t Yielder<Turn, Yielded>,
    ) -> Arc<Self> {
        Arc::new(Self { index, drawn, state, notes, workload, yielder })
    }

    /// Yields to the world. The world runs other requests on the same OS thread, so this run must
    /// leave no thread-local state behind.
    fn suspend(&self, yielded: Yielded) {
        redis::suspend_scripts(|| {
            // Unwind inside this closure, so that the script's time limit is not restored.
            // Otherwise the next script would inherit the limit.
            if records::held_time::in_the_present(|| self.yielder.suspend(yielded)) == Turn::Unwind
            {
                resume_unwind(Box::new(()));
            }
        });
    }

    /// Pauses for the time that the thread has spent, and for `time` more.
    fn pause(&self, time: Nanos) {
        if let time @ 1.. = self.notes.spent.take() + time {
            self.suspend(Yielded::Pause(time));
        }
    }

    /// Makes the world call a function, and returns its result.
    fn call<T: 'static>(&self, call: impl FnOnce(&mut World, usize) -> T + 'static) -> T {
        self.pause(0);
        let index = self.index;
        let result = Rc::new(Cell::new(None));
        let place = Rc::clone(&result);
        self.suspend(Yielded::Call(Box::new(move |world| place.set(Some(call(world, index))))));
        result.take().unwrap()
    }

    /// Lists the workload's keys slot by slot. Returns `None` if a slot refuses.
    fn list_keys(&self) -> Option<Vec<Seen>> {
        let slots: BTreeSet<_> = self.workload.keys.iter().map(|(slot, _)| *slot).collect();
        let mut all = Vec::new();
        for slot in slots {
            self.pause(self.draw_delay());
            let listing = self.call(move |world, index| world.begin_listing(index, slot))?;
            loop {
                match self.call(move |world, _| world.continue_listing(listing)) {
                    Listed::Keys(keys) => break all.extend(keys),
                    Listed::Waits => self.pause(MS),
                    Listed::Refused => return None,
                }
            }
        }
        Some(all)
    }

    /// Draws a delay of up to 8 ms. Most delays are far shorter.
    fn draw_delay(&self) -> Nanos {
        let mut rng = self.state.rng.borrow_mut().fork();
        rng.u64(..8 * MS) >> rng.u8(..12)
    }

    /// Parses a forwarded try into a job, as the receiving server would.
    fn receive<'b>(&self, bytes: &'b [u8], drawn: &Drawn) -> (Job<'b>, Attempt) {
        let limits = resp::Limits { arg_count_max: bytes.len(), arg_len_max: bytes.len() };
        let mut args = Vec::new();
        assert_eq!(
            resp::RequestReader::new(limits).read(bytes, &mut args).unwrap(),
            Some(bytes.len())
        );
        let tag = Tag::read(&args.remove(0)).unwrap();
        let cx = context_of(drawn.number, self.permits().placements().pinned());
        let (request, is_update) =
            redis::Request::read_forwarded(args, cx, &self.workload.shared).unwrap();
        let mut job = Job::with_budget(self, drawn.budget, None, request);
        job.durability = tag.durability;
        (job, Attempt { is_update, ..tag.attempt })
    }
}

impl ServerView for ModelServer<'_> {
    fn requests(&self) -> &RequestState {
        &self.state.requests
    }

    fn borrow_map(&self) -> BorrowedMap {
        BorrowedMap::from_inner(self.state.map.borrow().clone())
    }

    fn slot_of(&self, token: Token) -> SlotId {
        self.state.map.borrow().ring().slot_of(token)
    }

    fn permits(&self) -> &Permits {
        &self.state.permits
    }

    fn write_rules(&self) -> WriteRules {
        let event_classes =
            if self.workload.has_events { Classes::ALL } else { Classes::default() };
        WriteRules {
            event_classes,
            has_full_disk: self.state.is_full.get(),
            ..WriteRules::default()
        }
    }

    fn well_at(&self) -> Time {
        self.state.well_at.get()
    }
}

impl RequestHost for ModelServer<'_> {
    fn park(&self, limit: Duration) {
        // The awaited signal may arrive while the thread pauses for its spent time, so return after
        // that pause instead of parking.
        if self.notes.spent.get() > 0 {
            return self.pause(0);
        }
        self.suspend(Yielded::Park(limit.as_nanos().try_into().unwrap_or(Nanos::MAX)));
    }

    /// Sends tries to a server. Each try is encoded and parsed like a forwarded one, even if it
    /// stays within its server.
    fn send_tries<R: AnyPath>(self: &Arc<Self>, to: ServerId, _: &Map, tries: Tries<'_, R>) {
        // A simulated get takes time, so it could not keep its order with reads that run at once.
        // If there is such a read, all tries at a replica run at once.
        let has_run = tries.iter().any(|(_, request, _)| request.route().access == Access::Inspect);
        // Simulated gets of different keys can overtake each other too, so they run the way they do
        // in a real server: in order under a permit, or as updates at a primary without one.
        let keys = || tries.iter().map(|(_, request, _)| request.key());
        let has_several_keys = keys().any(|key| Some(key) != keys().next());
        let mut sent = Vec::new();
        for (tried, (position, request, attempt)) in tries.tries.iter().zip(tries.iter()) {
            let drawn = &self.drawn[tried.id.index];
            let mut bytes = Vec::new();
            request.write_forwarded(attempt, &mut bytes);
            let (job, attempt) = self.receive(&bytes, drawn);
            let work = match tried.place {
                Place::Replica if has_run || has_several_keys => TryWork::Read(
                    (job.choice.path == ExecutionPath::Read).then(|| job.to_update(false)),
                ),
                _ if attempt.is_update || has_several_keys => {
                    TryWork::Ask(job.task(attempt).to_ask().2)
                }
                _ => TryWork::Ask(Ask::Get),
            };
            let repeated_reply = job.request.repeated_reply();
            sent.push(SentTry {
                id: drawn.id,
                position,
                key: (job.route().slot, job.key().into()),
                work,
                durability: job.durability,
                repeated_reply,
            });
        }
        let outcomes = Arc::clone(tries.outcomes);
        self.call(move |world, index| world.send_tries(index, to, sent, &outcomes));
    }

    fn send_steps(
        self: &Arc<Self>,
        to: ServerId,
        _: &Map,
        steps: Steps,
        reply_to: ReplyTo,
        _: Delivery,
    ) {
        self.call(move |world, index| world.send_steps(index, to, steps, &reply_to));
    }

    fn settle(self: &Arc<Self>, settlement: Settlement) {
        self.call(|world, index| world.settle_unless_vanished(index, settlement));
    }

    fn ask_servers(&self, ask: &mut dyn FnMut()) {
        let listed = self.list_keys();
        *self.workload.listed.lock().unwrap() = listed;
        ask();
    }

    fn ask_permits(self: &Arc<Self>, slots: Vec<SlotId>) {
        self.call(|world, index| {
            for slot in slots {
                world.step(world.threads.node_of(index), cluster::Event::PermitWanted(slot));
            }
        });
    }

    fn read_copy(self: &Arc<Self>, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer> {
        self.pause(self.draw_delay());
        let read = read.clone();
        self.call(move |world, index| world.read_copy(index, slot, &read, check))
    }
}

impl<R> Client<R> for Output<'_> {
    fn reply(&mut self, _: &R, reply: Reply, may_repeat: bool) {
        let id = self.server.drawn[self.answered_count].id;
        self.answered_count += 1;
        self.server.notes.last_run.take();
        self.server
            .call(move |world, index| world.note_reply(index, id, decode(reply), may_repeat));
    }

    fn hold(&mut self, _: u64) {
        unreachable!("a cluster holds no replies")
    }

    fn quota_len(&mut self) -> usize {
        self.quota_len
    }

    fn claim(&mut self, _: usize) -> bool {
        true
    }

    fn raise_claim(&mut self, _: usize) -> bool {
        self.server.state.rng.borrow_mut().u8(..4) > 0
    }
}
