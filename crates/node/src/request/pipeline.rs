//! Runs one connection's [`Router`]: executes its tries here or forwards them, waits for their
//! outcomes, and gives its replies to the front end.

use std::sync::Arc;
use std::thread;

use cluster::router::{Action, Event, Memory, Place, Router, Try, View};
use cluster::{Map, Reply, Time};

use crate::node::Node;
use crate::peer::forwarding::Lane;
use crate::request::batch::Batch;
use crate::request::local::{Attempt, Routable};
use crate::request::pool::Pool;
use crate::{clock, wall_clock};

/// Writes to one server count as large from this many bytes on, as they do for credit.
const LARGE_WRITES_LEN: usize = 64 << 10;

/// They count as huge from this many bytes on: a server of version 0.1.1 may close the connection.
const HUGE_WRITES_LEN: usize = 16 << 20;

/// The memory of pipelines that are not running.
static SPARE: Pool<Box<Spare>> = Pool::empty();

/// The front end of a connection.
pub trait Client<R> {
    /// Takes the reply to the next request. `may_repeat` says that it is a refusal after which the
    /// client may send its whole pipeline again.
    fn reply(&mut self, request: &R, reply: Reply, may_repeat: bool);

    /// Says that the replies that follow must not be sent before this position is synced.
    fn hold(&mut self, position: u64);

    /// Waits for memory for the next reply. Returns `false` if the client is gone.
    fn claim(&mut self, len: usize) -> bool;
}

/// The requests of one connection on their way.
#[derive(Debug)]
pub struct Pipeline {
    node: Arc<Node>,
    /// The connection's number, which selects the links to other servers.
    number: u64,
    router: Router,
    actions: Vec<Action>,
    /// The tries of the present round, in the order of their outcomes in `batch`.
    tries: Vec<Try>,
    batch: Arc<Batch>,
    /// Whether the client's pipeline has had an effect that the router does not know of.
    has_effect: bool,
}

/// What a pipeline borrows while it runs.
#[derive(Debug, Default)]
struct Spare {
    commands: Memory,
    actions: Vec<Action>,
    tries: Vec<Try>,
    batch: Arc<Batch>,
}

impl Pipeline {
    /// Returns the pipeline of a connection with this number.
    #[must_use]
    pub fn new(node: &Arc<Node>, number: u64) -> Self {
        let router = Router::new(node.requests.routing, node.requests.free_ids.take());
        let (actions, tries, batch) = Default::default();
        Self { node: Arc::clone(node), number, router, actions, tries, batch, has_effect: false }
    }

    /// Returns whether it refuses all requests until [`end`](Self::end), because their time is over.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.router.is_late()
    }

    /// Says that the client has had all replies and sent nothing more.
    pub fn end(&mut self) {
        self.has_effect = false;
        let view = View { map: &self.node.borrow_map(), well_at: Time(0) };
        self.router.step(Time(0), Event::PipelineEnded, view, &mut self.actions);
    }

    /// Says that something was done besides its requests, so the client must not repeat its
    /// pipeline (R31).
    pub fn note_effect(&mut self) {
        self.has_effect = true;
    }

    /// Takes requests again if it [is late](Self::is_late), for a client that is willing to wait.
    pub fn resume(&mut self) {
        if self.is_late() {
            self.end();
            self.note_effect();
        }
    }

    /// Executes requests and answers them in order. The rest is dropped if the client is gone.
    pub fn run<R: Routable>(&mut self, requests: &mut [R], client: &mut impl Client<R>) {
        let mut spare = SPARE.take();
        self.swap_memory(&mut spare);
        let (begun_at, mut answered_count) = (clock::now(), 0);
        let submits = requests.iter().map(|request| Event::Submit(request.command()));
        let mut map = self.step(begun_at, submits.chain([Event::Tick]));
        for round_count in 0_usize.. {
            let (mut wake_at, mut claimed_len, old_count) = (None, None, self.tries.len());
            for action in self.actions.drain(..) {
                match action {
                    Action::Try(new) => self.tries.push(new),
                    Action::Claim(len) => claimed_len = Some(len),
                    Action::WakeAt(at) => wake_at = Some(at),
                    Action::Reply { reply, may_repeat } => {
                        let Some(request) = requests.get(answered_count) else {
                            unreachable!("each is answered once")
                        };
                        client.reply(request, reply, may_repeat && !self.has_effect);
                        answered_count += 1;
                    }
                }
            }
            if self.tries.len() > old_count {
                self.tries.drain(..old_count);
                if round_count > 0 {
                    let now_ms = wall_clock::now_ms();
                    requests.iter_mut().for_each(|request| request.set_time(now_ms));
                }
                self.begin_tries(requests, &map);
            }
            map = match (claimed_len, wake_at) {
                (Some(len), _) if client.claim(len) => self.step(clock::now(), [Event::Claimed]),
                (None, Some(wake_at)) => self.wait(wake_at, requests, client),
                _ => break,
            };
        }
        self.tries.clear();
        if !self.router.is_idle() {
            self.router = Router::new(self.node.requests.routing, self.router.ids());
        }
        self.swap_memory(&mut spare);
        SPARE.put(spare);
    }

    fn swap_memory(&mut self, spare: &mut Spare) {
        self.router.swap_memory(&mut spare.commands);
        std::mem::swap(&mut self.actions, &mut spare.actions);
        std::mem::swap(&mut self.tries, &mut spare.tries);
        std::mem::swap(&mut self.batch, &mut spare.batch);
    }

    /// Steps the router, and returns the map that it saw.
    fn step(
        &mut self,
        now: Time,
        events: impl IntoIterator<Item = Event>,
    ) -> arc_swap::Guard<Arc<Map>> {
        let map = self.node.borrow_map();
        let view = View { map: &map, well_at: self.node.well_at() };
        events.into_iter().for_each(|event| self.router.step(now, event, view, &mut self.actions));
        map
    }

    /// Waits for the outcomes of the round, at most until `wake_at`, and tells the router.
    fn wait<R: Routable>(
        &mut self,
        wake_at: Time,
        requests: &[R],
        client: &mut impl Client<R>,
    ) -> arc_swap::Guard<Arc<Map>> {
        let mut now = clock::now();
        if self.tries.is_empty() {
            thread::sleep(wake_at.since(now));
        }
        let mut is_complete = self.tries.is_empty();
        while !is_complete && now < wake_at {
            is_complete = self.batch.wait(wake_at.since(now));
            now = clock::now();
        }
        let map = self.node.borrow_map();
        let view = View { map: &map, well_at: self.node.well_at() };
        self.batch.take(|position, outcome| {
            let Some(Try { id, .. }) = self.tries.get(position) else { return };
            let Some(request) = requests.get(id.index) else { return };
            self.router.step(
                now,
                Event::Tried(*id, request.understand(outcome)),
                view,
                &mut self.actions,
            );
        });
        if let Some(position) = self.batch.unsynced().filter(|it| !self.node.is_synced(*it)) {
            client.hold(position);
        }
        if is_complete {
            self.tries.clear();
        }
        if self.actions.is_empty() {
            self.router.step(clock::now(), Event::Tick, view, &mut self.actions);
        }
        map
    }

    /// Forwards the tries for other servers, and then executes those for this one.
    fn begin_tries<R: Routable>(&mut self, requests: &mut [R], map: &Map) {
        let node = &self.node;
        let attempt = |it: &Try, is_first| {
            let Try { is_update, request, is_retry, may_be_large, .. } = *it;
            Attempt { is_update, request, is_retry, may_be_large, is_first }
        };
        Batch::renew(&mut self.batch, self.tries.len(), self.number);
        if let [only @ Try { place: Place::Coordinator, id, .. }] = &self.tries[..]
            && let Some(request) = requests.get_mut(id.index)
        {
            return node.transact(request, (attempt(only, true), only.claimed_len), &self.batch);
        }
        let requests = &*requests;
        let target = |it: &Try| match it.place {
            Place::Primary(id) if id != node.id => Some(id),
            Place::Primary(_) | Place::Replica | Place::Coordinator => None,
        };
        self.tries.sort_by_key(|it| std::cmp::Reverse(target(it)));
        let mut first = 0;
        for group in self.tries.chunk_by(|a, b| target(a) == target(b)) {
            let tries = group.iter().enumerate().map(|(offset, it)| {
                let Some(request) = requests.get(it.id.index) else {
                    unreachable!("it was submitted")
                };
                (first + offset, request, attempt(it, offset == 0))
            });
            match group.first().and_then(|it| Some((target(it)?, it))) {
                None => node.try_here(tries, &self.batch, &mut false),
                Some((id, Try { is_update, may_be_large, .. })) => {
                    let mut bytes = Vec::new();
                    tries.for_each(|(_, request, attempt)| {
                        request.write_forwarded(attempt, &mut bytes)
                    });
                    let lane = match bytes.len() {
                        HUGE_WRITES_LEN.. => Lane::HugeWrites,
                        _ if !is_update => Lane::Reads,
                        len if len >= LARGE_WRITES_LEN || *may_be_large => Lane::LargeWrites,
                        _ => Lane::Writes,
                    };
                    node.forward(
                        (id, map),
                        (self.number, lane),
                        &bytes,
                        (&self.batch, first..first + group.len()),
                    );
                }
            }
            first += group.len();
        }
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.node.requests.free_ids.put(self.router.ids());
    }
}
