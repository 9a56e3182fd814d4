//! Drives one connection's [`Router`], which decides where each request goes and when it is
//! retried. A [`Pipeline`] executes the router's *tries* (single attempts of a request) here or
//! forwards them. It waits for their outcomes, and gives the replies to the front end in order.

use std::sync::Arc;
use std::time::Duration;

use client_memory::LargeValue;
use cluster::execution_paths::ExecutionPath;
use cluster::execution_paths::batch::GroupId;
use cluster::router::{
    Access, Candidates, Grouping, Halt, Memory, Place, Route, Router, RouterAction, RouterEvent,
    RouterView, Try,
};
use cluster::{Map, ServerId, Time};
use net::SMALL_REPLY_LEN;
use record_names::Pinned;

use crate::node::Node;
use crate::request::front_end::{AnyPath, Client, Tries};
use crate::request::groups::{KeysInUse, execute_as_snapshot, execute_in_group, forms_groups};
use crate::request::outcomes::Outcomes;
use crate::request::pool::Pool;
use crate::request::quota::RoundQuota;
use crate::request::server::{BorrowedMap, RequestHost, wait_until};
use crate::request::single::execute_single;
use crate::{clock, wall_clock};

/// The memory of pipelines that are not running.
static SPARE: Pool<Box<PipelineMemory>> = Pool::empty();

/// One connection's requests in flight, and the router that orders them.
#[derive(Debug)]
pub struct Pipeline<H: RequestHost = Node> {
    host: Arc<H>,
    /// The connection's number, which selects the links to other servers.
    number: u64,
    router: Router,
    actions: Vec<RouterAction>,
    /// The tries of the current round, in the order of their outcomes in `batch`.
    tries: Vec<Try>,
    batch: Arc<Outcomes>,
    /// Whether the client's pipeline has had an effect that the router does not know of. If so, the
    /// client must not be invited to repeat the pipeline.
    has_effect: bool,
    /// The guard for the keys of the last requests that ran without a group.
    keys: Option<KeysInUse>,
    /// The registry's entry for keys that stay in use until a standalone server has synced the
    /// writes.
    syncing: Option<GroupId>,
    /// Whether the last requests formed a group by themselves.
    is_grouped: bool,
}

/// The buffers that a pipeline borrows while it runs.
#[derive(Debug, Default)]
struct PipelineMemory {
    commands: Memory,
    actions: Vec<RouterAction>,
    tries: Vec<Try>,
    batch: Arc<Outcomes>,
}

/// What the router needs before it can continue. If it needs nothing, all requests are answered.
#[derive(Default)]
struct Needs {
    /// Memory for a reply of this length.
    claim_len: Option<usize>,
    /// The outcome of these candidates for a group.
    candidates: Option<Candidates>,
    /// The outcomes of the router's tries, or a tick at this time.
    wake_at: Option<Time>,
}

/// Returns whether this server can hold the reply to a read of `len` bytes, wherever the read is
/// executed (R78). Any other request is checked where it runs.
fn has_memory_for_reply(route: Route, len: usize) -> bool {
    route.may_run_long
        || route.access == Access::Write
        || client_memory::SPARE.fits_now(LargeValue::Read(len))
}

impl<H: RequestHost> Pipeline<H> {
    /// Returns the pipeline of a connection with this number.
    #[must_use]
    pub fn new(host: &Arc<H>, number: u64) -> Self {
        let router = Router::new(host.requests().routing, host.requests().free_ids.take());
        Self {
            host: Arc::clone(host),
            number,
            router,
            actions: Vec::new(),
            tries: Vec::new(),
            batch: Arc::default(),
            has_effect: false,
            keys: None,
            syncing: None,
            is_grouped: false,
        }
    }

    /// Returns whether the pipeline refuses requests until [`end`](Self::end), because it has timed
    /// out or one of its writes has failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.router.is_late() || self.halt() != Halt::None
    }

    /// Returns which writes the pipeline refuses because an earlier one has failed (R183).
    #[must_use]
    pub fn halt(&self) -> Halt {
        self.router.halt()
    }

    /// Sets which writes the pipeline refuses. Used when a refused request is retried in parts, or
    /// a write has failed outside the pipeline.
    pub fn set_halt(&mut self, halt: Halt) {
        self.router.set_halt(halt);
    }

    /// Reports the end of a command that may have [run parts](Self::run_parts). If the command has
    /// failed, a failed part halts the pipeline like any other write.
    pub fn end_command(&mut self, has_failed: bool) {
        self.router.end_command(has_failed);
    }

    /// Gives up all requests that have not ended after `limit`, counted from now.
    pub fn limit_time(&mut self, limit: Duration) {
        self.router.set_deadline(clock::now() + limit);
    }

    /// Returns whether the last requests ran as one group, which saves a sync for each change of
    /// slot or command (R68). If the client's pipeline continues, a cluster then executes the rest
    /// in parts of up to [`cluster::execution_paths::batch::MEMBER_COUNT_MAX`] requests. Always
    /// `false` on a standalone server.
    #[must_use]
    pub fn is_grouped(&self) -> bool {
        self.is_grouped && !self.host.requests().routing.is_standalone
    }

    /// Reports that the client has received all replies and sent nothing more.
    pub fn end(&mut self) {
        self.has_effect = false;
        self.router.end_pipeline();
    }

    /// Reports an effect outside the pipeline's requests. From then on no refusal invites the
    /// client to repeat its pipeline, because `TRYAGAIN` promises that nothing was executed (R31).
    pub fn note_effect(&mut self) {
        self.has_effect = true;
    }

    /// Accepts requests again after a timeout, for a client that is willing to wait. Writes behind
    /// a failed one stay refused.
    pub fn resume(&mut self) {
        if self.router.is_late() {
            self.note_effect();
        }
        self.router.resume();
    }

    /// Gives the requests of the next [`run`](Self::run) the short time limit of a blocked client.
    pub fn shorten_time_limit(&mut self) {
        self.router.shorten_time_limit();
    }

    /// Executes and answers requests in order (R30). Drops the remaining ones if the client is
    /// gone.
    pub fn run<R: AnyPath>(&mut self, requests: &mut [R], client: &mut impl Client<R>) {
        self.count_writes(requests);
        self.run_uncounted(requests, client);
    }

    /// Counts a client's writes by slot, so that a pinned slot's primary role can move to the
    /// server that receives its writes (R196).
    fn count_writes(&self, requests: &[impl AnyPath]) {
        let permits = self.host.permits();
        if permits.placements().pinned() == Pinned::NONE {
            return;
        }
        for route in requests.iter().map(|request| request.route()) {
            if route.access == Access::Write {
                permits.write_counts().add(route.slot, 1);
            }
        }
    }

    fn run_uncounted<R: AnyPath>(&mut self, requests: &mut [R], client: &mut impl Client<R>) {
        let mut spare = SPARE.take();
        self.swap_memory(&mut spare);
        self.is_grouped = false;
        self.run_rounds(requests, client);
        if let Some(keys) = self.keys.take()
            && let Some(position) = self.batch.unsynced()
        {
            self.syncing = Some(keys.id);
            self.host.after_sync(Some(position), move || drop(keys));
        }
        self.tries.clear();
        if !self.router.is_idle() {
            // The client is gone. A new router drops its requests, but keeps the request numbers,
            // so that none is reused.
            self.router = Router::new(self.host.requests().routing, self.router.ids());
        }
        self.swap_memory(&mut spare);
        SPARE.put(spare);
    }

    /// Like [`run`](Self::run), for requests that are parts of one command or of the server's own
    /// work. Only requests of the same slot take effect in order.
    pub fn run_parts<R: AnyPath>(&mut self, requests: &mut [R], client: &mut impl Client<R>) {
        self.router.order_by_slot();
        self.run_uncounted(requests, client);
    }

    /// Steps the router until all requests are answered, or the client is gone.
    fn run_rounds<R: AnyPath>(&mut self, requests: &mut [R], client: &mut impl Client<R>) {
        if self.host.requests().routing.is_standalone && self.host.write_rules().has_full_disk {
            self.router.order_one_by_one();
        }
        let forms_groups = forms_groups(&*self.host, requests);
        let submits = requests.iter().map(|request| {
            let grouping = if forms_groups { request.grouping() } else { Grouping::Never };
            RouterEvent::Enqueue(request.route(), grouping, request.durability())
        });
        let mut map = self.step(clock::now(), submits.chain([RouterEvent::Tick]));
        let mut answered_count = 0;
        let mut has_waited = false;
        loop {
            let old_count = self.tries.len();
            let needs = self.take_actions(requests, &mut answered_count, client);
            if self.tries.len() > old_count {
                // A new round begins, so the router no longer waits for the previous round's tries.
                self.tries.drain(..old_count);
                if has_waited {
                    let now_ms = wall_clock::now_ms();
                    for request in requests.iter_mut() {
                        request.set_time(now_ms);
                    }
                }
                self.begin_tries(requests, &map, client);
            }
            // Get what the router needs next.
            if let Some(candidates) = needs.candidates {
                map = self.group(&candidates, requests, client);
                if self.keys.is_some() {
                    // The requests run without a group, so no time has passed and `has_waited`
                    // stays as it is.
                    continue;
                }
            } else if let Some(len) = needs.claim_len {
                if len >= SMALL_REPLY_LEN && !client.claim(len) {
                    return;
                }
                let route = requests.get(answered_count).map(|request| request.route());
                let fits = route.is_none_or(|route| has_memory_for_reply(route, len));
                let event = if fits { RouterEvent::Claimed } else { RouterEvent::ClaimRefused };
                map = self.step(clock::now(), [event]);
            } else if let Some(wake_at) = needs.wake_at {
                if self.router.is_paused() {
                    self.follow_placements(requests, answered_count);
                    if let Some(search_max) = self.host.search_max_if_shut_out(self.number) {
                        self.router.give_up(clock::now(), search_max);
                    }
                }
                map = self.wait(wake_at, requests, client);
            } else {
                return;
            }
            has_waited = true;
        }
    }

    /// Renames and reroutes the unanswered requests if a database's placement, pinned or spread,
    /// has changed. The primaries would refuse the keys' old names for ever (R106).
    #[cold]
    fn follow_placements<R: AnyPath>(&mut self, requests: &mut [R], answered_count: usize) {
        let mut has_changed = false;
        for request in requests.iter_mut().skip(answered_count) {
            has_changed |= request.follow_placements(&*self.host);
        }
        if has_changed {
            let open = requests.iter().enumerate().skip(answered_count);
            let events = open.map(|(index, request)| RouterEvent::Reroute(index, request.route()));
            self.step(clock::now(), events);
        }
    }

    /// Runs candidates in a group if that is quicker, waits for the outcome, and gives it to the
    /// router.
    fn group<R: AnyPath>(
        &mut self,
        candidates: &Candidates,
        requests: &[R],
        client: &mut impl Client<R>,
    ) -> BorrowedMap {
        // Release this connection's own keys first, so that it does not wait for itself.
        self.keys = None;
        if let Some(id) = self.syncing.take() {
            self.host.requests().groups.end(id);
        }
        // The router no longer waits for the old tries. Reset the batch too: a pause may follow
        // without any try, and must not find the sync position of the batch's previous user.
        self.tries.clear();
        Outcomes::renew(&mut self.batch, 0, self.number);
        let requests = requests.get(candidates.indexes.clone()).unwrap_or_default();
        let (result, keys) = if candidates.is_snapshot {
            (execute_as_snapshot(&self.host, self.number, requests, client), None)
        } else {
            execute_in_group(&self.host, self.number, candidates, requests, client)
        };
        self.keys = keys;
        self.is_grouped |= candidates.is_group;
        self.hold_replies(result.unsynced, client);
        self.step(clock::now(), [RouterEvent::Grouped(result.grouped)])
    }

    /// Makes the client hold its next replies back, unless the position that they depend on is
    /// synced.
    fn hold_replies<R>(&self, unsynced: Option<u64>, client: &mut impl Client<R>) {
        if let Some(position) = unsynced
            && !self.host.is_synced(position)
        {
            client.hold(position);
        }
    }

    /// Gives the router's replies to the client, and appends its new tries to `self.tries`.
    fn take_actions<R>(
        &mut self,
        requests: &[R],
        answered_count: &mut usize,
        client: &mut impl Client<R>,
    ) -> Needs {
        let mut needs = Needs::default();
        for action in self.actions.drain(..) {
            match action {
                RouterAction::Try(new) => self.tries.push(new),
                RouterAction::Group(candidates) => needs.candidates = Some(candidates),
                RouterAction::Claim(len) => needs.claim_len = Some(len),
                RouterAction::WakeAt(at) => needs.wake_at = Some(at),
                RouterAction::Reply { reply, may_repeat } => {
                    let Some(request) = requests.get(*answered_count) else {
                        unreachable!("each is answered once")
                    };
                    client.reply(request, reply, may_repeat && !self.has_effect);
                    *answered_count += 1;
                }
            }
        }
        needs
    }

    fn swap_memory(&mut self, spare: &mut PipelineMemory) {
        self.router.swap_memory(&mut spare.commands);
        std::mem::swap(&mut self.actions, &mut spare.actions);
        std::mem::swap(&mut self.tries, &mut spare.tries);
        std::mem::swap(&mut self.batch, &mut spare.batch);
    }

    /// Steps the router, and returns the map that it saw.
    fn step(&mut self, now: Time, events: impl IntoIterator<Item = RouterEvent>) -> BorrowedMap {
        let map = self.host.borrow_map();
        let view = RouterView { map: &map, well_at: self.host.well_at() };
        for event in events {
            self.router.step(now, event, view, &mut self.actions);
        }
        map
    }

    /// Waits for the outcomes of the round, at most until `wake_at`, and gives them to the router.
    fn wait<R: AnyPath>(
        &mut self,
        wake_at: Time,
        requests: &[R],
        client: &mut impl Client<R>,
    ) -> BorrowedMap {
        // If there are no tries, the router is pausing before a retry, so wait until `wake_at`.
        let is_complete =
            wait_until(&*self.host, wake_at, || !self.tries.is_empty() && self.batch.poll());
        let now = clock::now();
        let map = self.host.borrow_map();
        let view = RouterView { map: &map, well_at: self.host.well_at() };
        self.batch.take(|position, outcome| {
            let Some(Try { id, .. }) = self.tries.get(position) else { return };
            let Some(request) = requests.get(id.index) else { return };
            let event = RouterEvent::Tried(*id, request.understand(outcome));
            self.router.step(now, event, view, &mut self.actions);
        });
        self.hold_replies(self.batch.unsynced(), client);
        if is_complete {
            self.tries.clear();
        }
        if self.actions.is_empty() {
            self.router.step(now, RouterEvent::Tick, view, &mut self.actions);
        }
        map
    }

    /// Starts the tries of a round on their execution path.
    fn begin_tries<R: AnyPath>(
        &mut self,
        requests: &mut [R],
        map: &Map,
        client: &mut impl Client<R>,
    ) {
        Outcomes::renew(&mut self.batch, self.tries.len(), self.number);
        let Some(first) = self.tries.first() else { return };
        let quota_len = client.quota_len();
        match first.path() {
            // A batch is the only try of its round, and this thread coordinates it.
            ExecutionPath::Batch => {
                let Some(request) = requests.get_mut(first.id.index) else {
                    unreachable!("the request was submitted")
                };
                let raise_claim = &mut |len| client.raise_claim(len);
                execute_single(&self.host, request, first, quota_len, &self.batch, raise_claim);
            }
            ExecutionPath::Read | ExecutionPath::ShortWrite => {
                self.send_tries(requests, map, quota_len)
            }
        }
    }

    /// Forwards the tries for other servers, and then executes those for this one.
    fn send_tries<R: AnyPath>(&mut self, requests: &[R], map: &Map, quota_len: usize) {
        let own = self.host.requests().routing.own;
        let target = |tried: &Try| other_server(tried, own);
        // This server comes last, because this thread may sync the disk for the local tries. The
        // sort is stable, so each server gets its tries in the client's order.
        self.tries.sort_by_key(|tried| std::cmp::Reverse(target(tried)));
        let server_count = self.tries.chunk_by(|a, b| target(a) == target(b)).count();
        let needs_share =
            |tried: &&Try| requests.get(tried.id.index).is_some_and(|it| it.route().may_run_long);
        let quota = RoundQuota::divide(
            quota_len,
            server_count,
            self.tries.iter().filter(needs_share).count(),
        );
        let mut first_index = 0;
        for tries in self.tries.chunk_by(|a, b| target(a) == target(b)) {
            let to = tries.first().and_then(target).unwrap_or(own);
            let outcomes = &self.batch;
            self.host.send_tries(to, map, Tries { tries, outcomes, first_index, requests, quota });
            first_index += tries.len();
        }
    }
}

/// Returns the server to which a try is forwarded; `None` if it is executed here.
fn other_server(tried: &Try, own: ServerId) -> Option<ServerId> {
    match tried.place {
        Place::Primary(id) if id != own => Some(id),
        Place::Primary(_) | Place::Replica | Place::Coordinator => None,
    }
}

impl<H: RequestHost> Drop for Pipeline<H> {
    fn drop(&mut self) {
        self.host.requests().free_ids.put(self.router.ids());
    }
}
