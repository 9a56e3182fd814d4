//! Delivers the requests of connections and operators to their primaries.
//!
//! A command for another server is encoded as a forwarded request, which that server parses on
//! arrival. Now and then the link breaks, and the request arrives seconds after the sender has
//! given up.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cluster::execution_paths::{Allowance, Budget};
use cluster::fence::Stamp;
use cluster::{Ask, Bytes, Map, Permits, Reply, SlotId, Time, router};
use execution::{Admission, Job, Tag};
use hashring::Token;
use node::Attempt;
use node::front_end::{LocalRequest as _, RoutedRequest as _};
use node::server::{BorrowedMap, RequestState, ServerView, WriteRules};
use record_names::Numbering;
use redis::CallContext;

use super::Applications;
use super::ledger::{Content, Write};
use crate::hosts::asks::Owner;
use crate::hosts::node::Host;
use crate::queue::{MS, Nanos, SECOND};
use crate::tell;
use crate::workloads::client::slot_of;
use crate::world::World;

/// How long a server waits for another server's reply.
const TIME_LIMIT: Nanos = 2 * SECOND;

/// One in `LATE_EVERY` forwarded requests is late, by at most `LATE_MAX`.
const LATE_EVERY: u8 = 20;
const LATE_MAX: Nanos = 4 * SECOND;

/// A budget for scripts under which real CPU time affects no decision, so that runs repeat exactly.
static BUDGET: LazyLock<Budget> = LazyLock::new(|| {
    let mut budget = Budget::USUAL;
    budget.read.script_time = Allowance::NOT_LONG.script_time;
    budget.short_write.script_time = Allowance::NOT_LONG.script_time;
    budget
});

/// An attempt that a server waits for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    pub attempt: usize,
    until: Nanos,
}

/// An attempt in flight.
#[derive(Debug)]
pub(super) struct InTransit {
    /// The incarnation of the receiving server. A link does not survive a restart.
    boot: u32,
    /// The sender's stamp at the time of sending. The receiver compares it with its fence, to
    /// refuse a sender with outdated settings (R177).
    stamp: Stamp,
    /// The encoded request, if it is forwarded.
    bytes: Option<Vec<u8>>,
}

/// The databases of a request's connection, and the revision of the settings that assigned them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Origin {
    pub numbering: Numbering,
    pub revision: u64,
}

/// A server as a `Job` sees it.
struct View {
    requests: RequestState,
    permits: Arc<Permits>,
    map: Arc<Map>,
}

impl View {
    fn of(host: &Host) -> Self {
        let machine = host.machine.as_ref().unwrap();
        let routing = router::Settings { own: host.id, is_standalone: false };
        Self {
            requests: RequestState::new(routing, host.life, Duration::from_nanos(TIME_LIMIT)),
            permits: machine.permits(),
            map: machine.shared_map(),
        }
    }

    fn context(&self) -> CallContext {
        let mut cx = CallContext::new(protocol::Limits::default());
        cx.pinned = self.permits.placements().pinned();
        cx
    }
}

impl ServerView for View {
    fn requests(&self) -> &RequestState {
        &self.requests
    }

    fn borrow_map(&self) -> BorrowedMap {
        BorrowedMap::from_inner(Arc::clone(&self.map))
    }

    fn slot_of(&self, token: Token) -> SlotId {
        self.map.ring().slot_of(token)
    }

    fn permits(&self) -> &Permits {
        &self.permits
    }

    fn write_rules(&self) -> WriteRules {
        WriteRules::default()
    }

    fn well_at(&self) -> Time {
        Time(0)
    }
}

/// Returns the operation that executes a job at its primary, in order with writes.
fn ask_of(job: &Job<'_>) -> Ask {
    job.task(Attempt { is_update: true, ..Attempt::default() }).to_ask().2
}

impl World {
    /// Sends an operation to the primary that a server's map names, if there is one.
    pub(super) fn send_ask(&mut self, node: usize, name: Bytes, ask: Ask) -> Option<Pending> {
        let slot = slot_of(&name, self.plan.slots);
        let primary = self.servers[node].machine.as_ref()?.map().slot(slot).primary_id()?;
        let to = self.servers.iter().position(|host| host.id == primary)?;
        let attempt = self.attempts.len();
        self.application_server(node).outcomes.insert(attempt, None);
        let own = self.application_server(node).fence.stamp();
        let stamp = if self.has_fences(node) { own } else { Stamp::UNSTATED };
        let in_transit = InTransit { boot: self.servers[to].boot, stamp, bytes: None };
        self.applications.in_transit.insert(attempt, in_transit);
        self.ask(Owner::Applications(node), 0, to, slot, name, ask);
        let until = if to == node { Nanos::MAX } else { self.now + TIME_LIMIT };
        Some(Pending { attempt, until })
    }

    /// Sends a command for the database that its client calls `number`.
    pub(super) fn send_command(
        &mut self,
        node: usize,
        origin: Origin,
        number: u8,
        words: &[&str],
    ) -> Option<Pending> {
        let view = View::of(&self.servers[node]);
        let mut cx = view.context();
        cx.numbering = origin.numbering;
        cx.settings_revision = origin.revision;
        let args = words.iter().map(|word| word.as_bytes().into()).collect();
        let command = std::iter::once((origin.numbering.stored(number).unwrap(), args));
        let shared = &self.application_server(node).shared;
        let request = redis::simulation::request_of(command, cx, shared).unwrap();
        let job = Job::with_budget(&view, &BUDGET, None, request);
        let pending = self.send_ask(node, job.key().into(), ask_of(&job))?;

        tell!(self, "s{} sends {job:?} of {origin:?} as op {}", node + 1, pending.attempt);
        if self.attempts[pending.attempt].node == node {
            return Some(pending);
        }

        let mut bytes = Vec::new();
        job.write_forwarded(Attempt { is_update: true, ..Attempt::default() }, &mut bytes);
        let Applications { in_transit, rng, .. } = &mut self.applications;
        in_transit.get_mut(&pending.attempt).unwrap().bytes = Some(bytes);
        if rng.u8(..LATE_EVERY) == 0 {
            self.attempts[pending.attempt].held_until = self.now + rng.u64(..LATE_MAX);
            self.lose_attempt(pending.attempt, 10 * MS);
        }
        Some(pending)
    }

    /// Notes that an attempt of `owner` writes into the database that its client calls `number`.
    pub(super) fn note_write(
        &mut self,
        pending: Pending,
        owner: &str,
        origin: Origin,
        number: u8,
        content: Content,
    ) {
        let write = Write {
            owner: owner.to_owned(),
            database: origin.numbering.stored(number).unwrap(),
            revision: origin.revision,
            content,
            taken_at: self.now,
            was_closed: false,
            is_acknowledged: false,
        };
        self.applications.ledger.writes.insert(pending.attempt, write);
    }

    /// Makes a server read an attempt from `sender`. Returns whether the server executes the
    /// attempt.
    pub fn receive_for_application(&mut self, sender: usize, attempt: usize) -> bool {
        let InTransit { boot, stamp, bytes } =
            self.applications.in_transit.remove(&attempt).unwrap();
        let node = self.attempts[attempt].node;
        let is_awaited = self.application_server(sender).outcomes.contains_key(&attempt);
        // Drop a late request if there are no fences and the server has never read the settings,
        // because the server could not recognise the request as late.
        let is_blind =
            !self.has_fences(node) && self.application_server(node).logins.revision().is_none();
        if boot != self.servers[node].boot || !is_awaited && (node == sender || is_blind) {
            return false;
        }
        self.applications.ledger.note_taken(attempt, self.now);
        if node == sender {
            return true;
        }

        let sender_id = self.servers[sender].id;
        let map = self.servers[node].machine.as_ref().unwrap().shared_map();
        let server = self.application_server(node);
        let pass = server.fence.admit(sender_id, stamp, &map);
        let has_pass = pass.is_some();
        server.passes.extend(pass.map(|pass| (attempt, pass)));
        let ask = match (bytes, self.attempts[attempt].ask.clone()) {
            (Some(bytes), _) => self.read_command(node, &bytes, has_pass),
            (None, ask) if has_pass => Some(ask),
            (None, Ask::Step(step)) => step.behind_fence().map(|step| Ask::Step(Box::new(step))),
            // The remaining requests read or change the settings. Without a pass, only the reads
            // are admitted.
            (None, ask) => (ask == Ask::Get).then_some(ask),
        };
        let Some(ask) = ask else {
            tell!(self, "s{} refuses op {attempt} with {stamp:?}", node + 1);
            self.tally.late_requests += 1;
            return false;
        };
        self.attempts[attempt].ask = ask;
        true
    }

    /// Returns the operation for the bytes of a forwarded request, if a server admits it.
    fn read_command(&mut self, node: usize, bytes: &[u8], has_pass: bool) -> Option<Ask> {
        let limits = resp::Limits { arg_count_max: bytes.len(), arg_len_max: bytes.len() };
        let mut args = Vec::new();
        resp::RequestReader::new(limits).read(bytes, &mut args).unwrap();
        let tag = Tag::read(&args.remove(0)).unwrap();
        let view = View::of(&self.servers[node]);
        let shared = &self.application_server(node).shared;
        let (request, _) = redis::Request::read_forwarded(args, view.context(), shared).unwrap();
        if Admission::of(&request, tag.attempt, has_pass, shared) != Admission::Admitted {
            return None;
        }
        Some(ask_of(&Job::with_budget(&view, &BUDGET, None, request)))
    }

    /// Notes how an attempt of a server has ended.
    pub fn note_application_outcome(&mut self, node: usize, attempt: usize, reply: Reply) {
        if let Some(outcome) = self.application_server(node).outcomes.get_mut(&attempt) {
            *outcome = Some(reply);
        }
    }

    /// Returns the outcome of an attempt, once it has one or has timed out.
    pub(super) fn take_outcome(&mut self, node: usize, pending: Pending) -> Option<Reply> {
        let is_over = self.now >= pending.until;
        let outcomes = &mut self.application_server(node).outcomes;
        if outcomes[&pending.attempt].is_none() && !is_over {
            return None;
        }
        Some(outcomes.remove(&pending.attempt).flatten().unwrap_or(Reply::Unknown))
    }
}
