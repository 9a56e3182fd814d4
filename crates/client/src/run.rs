//! Executes operations on keys, as many at once as possible, on one thread.
//!
//! ```text
//!   submit ──▶ waits for its slot ──▶ ready ──▶ in flight on a link ──▶ done
//!                                      ▲ ▲            │
//!                          delayed ────┘ └── parked ◀─┴── refused for the moment, or connection lost
//!                          (for a while)     (until the map arrives)
//! ```
//!
//! * **Order.** In one slot, reads run together, but a write runs alone: it waits for all earlier
//!   operations, and later ones wait for it. So writes of a key keep their order through all
//!   retries, and a read sees the writes before it. Servers remember the last request of a client
//!   in each slot, so they recognise every retry (R24).
//! * **Blocking.** One `poll` waits for all servers. Only connecting blocks, including the
//!   handshake and the login, and at most for their time-outs.
//! * **Retried writes.** A write is retried if it certainly was not executed, or if it has a
//!   request id. It keeps its id until the answer comes. If the deadline comes first, its outcome
//!   is *unknown*.
//! * **Silent servers.** If no byte moves on a connection, the map is requested from another
//!   server. If the map names a replacement, or the attempt times out, the requests are sent
//!   elsewhere. Reads are sent elsewhere sooner.

mod expire;
mod map_queries;
mod ops;
mod receive;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use hashring::SlotId;
use protocol::Request;

use crate::answer::{Attempt, Failure};
use crate::link::RequestKind;
use crate::op::{Op, OpId, OpValue};
use crate::router::{Setback, Step};
use crate::state::ClientState;
use crate::{Error, ServerState};
use ops::Ops;

/// With less time left than this, no further attempt is made. Such an attempt would probably fail,
/// leave a write's outcome unknown, and hide why the earlier attempts failed. The limit exceeds the
/// 150 ms for which a server lets a write wait during a hand-over.
const ATTEMPT_MIN: Duration = Duration::from_millis(200);

/// The most requests under way on one connection. With this many, the time of a round trip hardly matters.
const LINK_COUNT_MAX: usize = 4096;

/// A connection with this many unsent bytes gets no more requests. The last request may exceed the
/// limit.
const LINK_LEN_MAX: usize = 1024 * 1024;

/// The longest wait for sockets. It bounds the delay in case an event was missed.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The order of the operations of one slot: either one write runs, or any number of reads.
#[derive(Debug, Default)]
struct SlotQueue {
    /// How many operations are running, and whether one of them is a write.
    under_way: usize,
    has_write: bool,
    /// The operations that wait, in order, each with whether it is a read.
    waiting: VecDeque<(OpId, bool)>,
}

/// The servers that answered the request for the map, but not with a map.
#[derive(Debug, Default)]
struct Refusals {
    servers: BTreeSet<usize>,
    since: Option<Instant>,
    /// The last complaint of a server. If that server's connection then ends, the complaint is the
    /// reason.
    complaint: Option<(usize, String)>,
}

/// Executes a set of operations, and returns their results in order.
#[derive(Debug)]
pub(crate) struct Run<'c, 'a> {
    state: &'c mut ClientState,
    /// Operations whose results have not been returned. The queues below may still hold the ids of
    /// returned operations.
    ops: Ops<'a>,
    /// The slots with unfinished operations.
    slots: BTreeMap<SlotId, SlotQueue>,
    ready: VecDeque<OpId>,
    delayed: BinaryHeap<Reverse<(Instant, OpId)>>,
    parked: Vec<OpId>,
    map_error: Option<Error>,
    refusals: Refusals,
}

impl<'c, 'a> Run<'c, 'a> {
    pub(crate) fn new(state: &'c mut ClientState) -> Self {
        state.tidy();
        Self {
            state,
            ops: Ops::default(),
            slots: BTreeMap::new(),
            ready: VecDeque::new(),
            delayed: BinaryHeap::new(),
            parked: Vec::new(),
            map_error: None,
            refusals: Refusals::default(),
        }
    }

    pub(crate) fn state(&mut self) -> &mut ClientState {
        self.state
    }

    /// Returns how many operations there are whose results have not been returned.
    pub(crate) fn count(&self) -> usize {
        self.ops.count()
    }

    /// Returns how many bytes the unreturned operations use.
    pub(crate) fn len(&self) -> usize {
        self.ops.len()
    }

    /// Adds an operation. Its request is sent in the next iteration at the latest.
    pub(crate) fn submit(&mut self, op: Op<'a>) {
        let (slot, is_read) = (op.route.token.slot(), op.is_read());
        let id = self.ops.push(op);
        self.slots.entry(slot).or_default().waiting.push_back((id, is_read));
        self.admit(slot);
    }

    /// Waits for the result of the oldest operation and returns it, or `None` if there is no operation.
    pub(crate) fn next(&mut self) -> Option<Attempt<OpValue>> {
        while self.ops.first()?.result.is_none() {
            self.run_turn();
        }
        self.ops.take_first()?.result
    }

    /// Starts the ready operations and sends their requests, without waiting.
    pub(crate) fn push(&mut self) {
        let now = Instant::now();
        self.start(now);
        self.state.links().filter_map(|(_, link)| link.connection.as_mut()).for_each(|c| c.push());
    }

    /// Runs one iteration: starts ready operations, sends, waits, receives, and ends late
    /// operations.
    fn run_turn(&mut self) {
        let now = Instant::now();
        while self.delayed.peek().is_some_and(|Reverse((at, _))| *at <= now) {
            self.ready.extend(self.delayed.pop().map(|Reverse((_, id))| id));
        }
        self.push();
        self.receive();
        self.expire(Instant::now());
    }

    /// Starts the waiting operations of a slot that no running operation blocks.
    fn admit(&mut self, slot: SlotId) {
        let Some(queue) = self.slots.get_mut(&slot) else { return };
        while let Some(&(id, is_read)) = queue.waiting.front() {
            if queue.under_way > 0 && (queue.has_write || !is_read) {
                return;
            }
            queue.waiting.pop_front();
            queue.under_way += 1;
            queue.has_write = !is_read;
            if let Some(op) = self.ops.open_mut(id) {
                op.is_admitted = true;
            }
            self.ready.push_back(id);
        }
        if queue.under_way == 0 {
            self.slots.remove(&slot);
        }
    }

    /// Sends the operations that are ready, if there is a server for them.
    fn start(&mut self, now: Instant) {
        if !self.parked.is_empty() || self.state.router.is_stale(now) {
            self.query_map(None, now);
        }
        let mut held = VecDeque::new();
        while let Some(id) = self.ready.pop_front() {
            let Some(op) = self.ops.open_mut(id) else { continue };
            if op.deadline.remaining().is_none() {
                // The deadline has passed, so do not send. The outcome of a write that is sent now
                // would probably be unknown.
                self.expire_operation(id);
                continue;
            }
            match self.state.router.next(&mut op.route, now) {
                Step::Ask(server) => {
                    let link = self.state.link(server);
                    let is_full =
                        link.in_flight.len() >= LINK_COUNT_MAX || link.unsent_len() >= LINK_LEN_MAX;
                    if is_full || !self.send(id, server, now) {
                        held.push_back(id);
                    }
                }
                Step::QueryMap => {
                    self.parked.push(id);
                    self.query_map(None, now);
                }
                Step::Wait(at) => self.delayed.push(Reverse((at, id))),
            }
        }
        self.ready = held;
    }

    /// Sends an operation, or ends it if it cannot be sent. Returns `false` if it must wait,
    /// because its request differs between dialects and the server's dialect is not known yet.
    fn send(&mut self, id: OpId, server: usize, now: Instant) -> bool {
        let began_at = Instant::now();
        let dialect = self.state.link(server).dialect().unwrap_or_default();
        let Some(op) = self.ops.open(id) else { return true };
        let has_id = !op.is_read() && self.state.takes_ids == Some(true) && dialect.has_escapes();
        if op.is_doubtful && !op.is_read() && !has_id {
            let error = self.last_error(id);
            self.finish(id, Err(Failure::doubtful(error)));
            return true;
        }
        if let Err(error) = self.state.connect(server, &op.deadline) {
            let now = Instant::now();
            self.state.router.note_unreachable(
                server,
                now.saturating_duration_since(began_at),
                now,
            );
            self.handle_failure(id, server, has_id, Failure::definite(error));
            return true;
        }
        let client = has_id.then_some(self.state.client);
        // Assign the request number only now, when sending. Numbers must rise in the order of
        // arrival, because a server remembers only the last number of each client and slot.
        if let Some(op) = self.ops.open_mut(id).filter(|op| has_id && !op.is_doubtful) {
            op.number = self.state.take_number();
        }
        let Some(op) = self.ops.open(id) else { return true };
        let (request, link) = (op.request(client), self.state.link(server));
        if link.dialect().is_none() && !request.is_same_everywhere() {
            if link.is_idle() {
                link.ask(RequestKind::Ecs, now, |out| Request::Ecs.encode_into(out));
            }
            return false;
        }
        let dialect = link.dialect().unwrap_or_default();
        if let Err(unsayable) = request.check_in(dialect) {
            let (server, reason) = (self.state.router.address(server), unsayable.to_string());
            let error = Error::Rejected { server: server.to_owned(), reason };
            self.finish(id, Err(Failure { error, is_definite: !op.is_doubtful }));
            return true;
        }
        link.was_sent_ids |= has_id;
        link.ask(RequestKind::Op { op: id, has_id }, now, |out| request.encode_in(dialect, out));
        self.state.id_count = self.state.id_count.saturating_add(u64::from(has_id));
        true
    }

    /// Handles a failed attempt: tries again if that is safe and there is time, and otherwise ends the operation.
    fn handle_failure(&mut self, id: OpId, server: usize, had_id: bool, failure: Failure) {
        let now = Instant::now();
        let Self { state, ops, .. } = self;
        let Some(op) = ops.open_mut(id) else { return };
        if !failure.is_definite && !op.is_read() {
            state.has_strays |= had_id;
        }
        let is_safe = op.is_read() || failure.is_definite || had_id;
        let Some(setback) = setback(&failure.error, had_id).filter(|_| is_safe) else {
            let attempt = op.settle(state.router.address(server), Err(failure));
            return self.finish(id, attempt);
        };
        op.is_doubtful |= !failure.is_definite && !op.is_read();
        let at = state.router.note_failure(&mut op.route, server, setback, now);
        let pause = at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        let has_time =
            op.deadline.remaining().is_some_and(|left| left > pause.saturating_add(ATTEMPT_MIN));
        if !has_time {
            let attempt = op.settle(state.router.address(server), Err(failure));
            return self.finish(id, attempt);
        }
        log::debug!("{}; trying again", failure.error);
        op.last_error = Some(failure.error);
        match at {
            Some(at) => self.delayed.push(Reverse((at, id))),
            None => self.ready.push_back(id),
        }
    }

    /// Ends an operation with its result, and starts those that waited for it.
    fn finish(&mut self, id: OpId, attempt: Attempt<OpValue>) {
        let Some(op) = self.ops.open_mut(id) else { return };
        op.result = Some(attempt);
        let slot = op.route.token.slot();
        let is_admitted = std::mem::replace(&mut op.is_admitted, false);
        if let Some(queue) = self.slots.get_mut(&slot) {
            if is_admitted {
                queue.under_way = queue.under_way.saturating_sub(1);
            } else {
                // The operation's deadline passed while it was still waiting.
                queue.waiting.retain(|(other, _)| *other != id);
            }
        }
        self.admit(slot);
    }

    /// Returns why an operation got no answer.
    fn last_error(&mut self, id: OpId) -> Error {
        let map_error = self.map_error.as_ref().map(Error::copy);
        let server = self.state.router.address(self.state.home).to_owned();
        if self.state.is_interrupted() {
            return Error::Interrupted { server };
        }
        let limit = self.state.config.timeout;
        let last = self.ops.open_mut(id).and_then(|op| op.last_error.take());
        last.or(map_error).unwrap_or(Error::Late { server, limit })
    }

    /// Closes the connection to a server. Its waiting requests are sent elsewhere or fail. The
    /// first request gets `error` itself, and the others get `Error::for_other_request`.
    fn lose(&mut self, server: usize, error: Error) {
        log::debug!("leaving {}: {error}", self.state.router.address(server));
        let now = Instant::now();
        self.state.router.note_lost(server, now);
        let again = error.for_other_request();
        let errors =
            std::iter::once(error).chain(std::iter::repeat_with(|| again.for_other_request()));
        for ((kind, is_sent), error) in self.state.link(server).lose().into_iter().zip(errors) {
            match kind {
                RequestKind::Op { op, has_id } => {
                    let is_definite = !is_sent || error.is_not_taken();
                    self.handle_failure(op, server, has_id, Failure { error, is_definite });
                }
                RequestKind::Map | RequestKind::Ecs => self.no_map_from(server, error),
            }
        }
    }
}

/// Returns what an error means for the next attempt, or `None` if another attempt cannot help.
fn setback(error: &Error, had_id: bool) -> Option<Setback> {
    match error {
        Error::NotNow { state: ServerState::NotResponsible, .. } => Some(Setback::NotResponsible),
        Error::NotNow { state: ServerState::WriteLock, .. } => Some(Setback::WriteLock),
        Error::NotNow { state: ServerState::Stopped, .. } => Some(Setback::Stopped),
        Error::Unreachable { .. } | Error::Broken { .. } => Some(Setback::Lost),
        // Only the attempt has timed out. Operations without time left were ended earlier.
        Error::Late { .. } => Some(Setback::Lost),
        // A request with an id can be retried, because the server that takes over knows its
        // outcome.
        Error::Doubt { .. } if had_id => Some(Setback::Stopped),
        _ => None,
    }
}
