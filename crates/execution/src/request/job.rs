//! A request of a Redis client as the node sees it: something to route, and an update to run.

use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use bitcask::Found;
use cluster::execution_paths::batch::{BatchMember, BatchTime};
use cluster::execution_paths::read::Unanswered;
use cluster::execution_paths::{Budget, Choice, ExecutionPath};
use cluster::feed::Classes;
use cluster::router::{self, Access, Grouping, Route};
use cluster::txn::{KEY_COUNT_MAX, Plan};
use cluster::{Compute, Durability, Extent, Records, SlotId, Time, Update};
use eviction::Databases;
use net::LARGE_REPLY_LEN;
use node::front_end::{BatchRequest, LocalRequest, RoutedRequest, ScriptSettings};
use node::server::{ServerView, WriteRules};
use node::simulation::{self, RunOf};
use node::{Attempt, KeyRead, Node, OperationOutcome, Program, Task, wall_clock};
use record_names::SinglePage;
use redis::host::Servers;
use redis::memory_limits::request_len_max;
use redis::run::RunSettings;
use redis::{Notices, PresentValue, Request, RunTime, Tally};

use super::budget::{STRING_READ, budget};
use super::execution_path::route_of;
use super::run_time;
use crate::wire::errors::error;
use crate::wire::link_requests::{Tag, write_request};
use crate::wire::reply_codes::read_outcome;

/// Length of most replies to string writes, such as numbers. A [`cluster::Reply`] has space for
/// this many bytes.
const SHORT_REPLY_LEN: usize = 16;

/// Length of most replies with one element, such as a queued job. Growing a buffer costs as much as
/// three allocations.
const ELEMENT_REPLY_LEN: usize = 512;

/// How long a reply is kept for a retry: longer than a router repeats a blocked client's pop (R47).
const REPLY_KEPT_MS: u64 = 120_000;

/// The servers of the cluster, for a run on any thread.
pub(crate) type SharedServers = Arc<dyn Servers + Send + Sync>;

/// Lets any thread check whether a client has disconnected.
#[derive(Clone)]
pub struct EndWatch(pub Arc<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for EndWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EndWatch")
    }
}

/// A request with its route and its execution state.
pub struct Job<'a> {
    /// The client's commands.
    pub request: Request<'a>,
    pub(crate) route: Route,
    is_retry: bool,
    /// Whether the request's application is gone. If so, the job fails, unless an earlier try was
    /// executed: then the job returns that try's reply (R126).
    is_outdated: bool,
    /// Whether a try has gone to another server, which may not have known a script's hash (R107).
    was_forwarded: AtomicBool,
    /// How the request is executed.
    pub choice: Choice,
    /// The thresholds of the request's runs.
    budget: &'static Budget,
    /// Whether the request needs a transaction, but could also be executed key by key.
    pub(crate) may_split: bool,
    /// Whether a plain `SET` need not read the value that it replaces.
    may_put_blindly: bool,
    /// The other servers, if the request may ask them (R88).
    servers: Option<SharedServers>,
    /// The classes of events that the request's runs announce.
    event_classes: Classes,
    /// The databases that accept no more data (R93).
    refused: Databases,
    /// The databases whose new pages are marked as cache data (R131).
    disposable: Databases,
    /// The limit on the reply's length in the current try as a short write (R78).
    reply_len_max: AtomicUsize,
    /// The time that the job's batch has fixed for the run; `locked_at` is when the batch fixed it.
    /// Outside a batch both are `None`, and each run reads the clock.
    fixed_time: Option<RunTime>,
    locked_at: Option<Instant>,
    /// The end of the replies that precede this job's, as an offset into its window's `texts`.
    pub(crate) text_end: usize,
    /// Whether the client wants no reply.
    pub(crate) is_silent: bool,
    /// The blocked client on whose behalf this job runs.
    pub blocked_client: Option<EndWatch>,
    /// Whether the job's writes may be acknowledged before they are synced. Only the client's own
    /// server decides that (R137).
    pub durability: Durability,
}

/// Shows only what is the same in every run, so that a simulation's traces can be compared.
impl fmt::Debug for Job<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for arg in &self.request.call().args {
            write!(formatter, "{} ", arg.escape_ascii())?;
        }
        write!(formatter, "as {:?}", self.choice.path)
    }
}

/// The limits on a read of one record.
#[derive(Clone, Copy)]
pub(crate) struct RecordRead {
    /// A time after the request arrived.
    pub(crate) begun_at: Time,
    /// The longest value that is read.
    pub(crate) len_max: usize,
}

/// The head of a paged string, as a read found it.
#[derive(Clone, Copy)]
struct PagedRead {
    /// How many bytes the command reads from the pages.
    len: usize,
    single_page: Option<SinglePage>,
    expires_at_ms: Option<u64>,
}

/// Appends a run's reply without its tally (the prefix with its counts of hits and misses), and
/// adds the tally to the caller's.
#[inline]
fn append_reply(mut reply: Vec<u8>, out: &mut Vec<u8>) {
    let (tally, rest) = Tally::split_off(&reply);
    tally.note();
    if out.capacity() > 0 {
        return out.extend_from_slice(rest);
    }
    // `out` has no allocation yet, so take over the reply's buffer instead of copying a large
    // reply.
    reply.drain(..reply.len() - rest.len());
    *out = reply;
}

impl<'a> Job<'a> {
    /// Chooses the execution path of a request. Only requests of this server's own clients get
    /// `servers`.
    pub(crate) fn new(node: &Node, servers: Option<&SharedServers>, request: Request<'a>) -> Self {
        node.note_request(request.key());
        Self::with_budget(node, budget(), servers, request)
    }

    /// Creates a job on any kind of server, with the thresholds of `budget`.
    #[inline(always)]
    pub fn with_budget(
        server: &impl ServerView,
        budget: &'static Budget,
        servers: Option<&SharedServers>,
        request: Request<'a>,
    ) -> Self {
        let (route, choice) = route_of(&request, server, budget);
        let WriteRules { event_classes, refused, disposable, has_full_disk } = server.write_rules();
        // A blind put skips reading the value that it replaces. That is not allowed on a full disk
        // (R65), while clients are blocked on keys of the slot (R90), or when only a full run can
        // tell what to refuse or to announce.
        let may_put_blindly = route.access == Access::Write
            && !has_full_disk
            && server.permits().allows_blind_puts(route.slot)
            && !refused.has(request.database())
            && request.noloop_client().is_none();
        Self {
            may_split: choice.fallback == ExecutionPath::Batch && request.split().is_some(),
            request,
            route,
            refused,
            disposable,
            is_retry: false,
            is_outdated: false,
            was_forwarded: false.into(),
            choice,
            budget,
            may_put_blindly,
            servers: if route.may_run_long { servers.cloned() } else { None },
            event_classes,
            reply_len_max: usize::MAX.into(),
            fixed_time: None,
            locked_at: None,
            text_end: 0,
            is_silent: false,
            blocked_client: None,
            durability: Durability::Synced,
        }
    }

    /// Marks the job if its database is among the relaxed ones. Returns whether it may then be
    /// answered before its sync.
    #[inline]
    pub fn relax_in(&mut self, relaxed: Databases) -> bool {
        let database = self.request.database();
        if !relaxed.has(database) || self.request.must_be_synced {
            return false;
        }
        self.durability = Durability::Relaxed(database);
        self.route.access == Access::Write
    }

    /// Makes the job's run fail at once. If an earlier try was executed, the job does not run, and
    /// gets that try's reply (R24).
    pub fn mark_outdated(&mut self) {
        self.is_outdated = true;
        self.may_put_blindly = false;
    }

    /// Returns a copy that owns its arguments, and counts as untried.
    fn to_owned(&self) -> Job<'static> {
        let Self { route, choice, may_split, may_put_blindly, text_end, is_silent, .. } = *self;
        Job {
            request: self.request.to_owned(),
            route,
            is_retry: false,
            is_outdated: self.is_outdated,
            was_forwarded: false.into(),
            choice,
            budget: self.budget,
            may_split,
            may_put_blindly,
            servers: self.servers.clone(),
            event_classes: self.event_classes,
            refused: self.refused,
            disposable: self.disposable,
            reply_len_max: self.reply_len_max.load(Relaxed).into(),
            fixed_time: None,
            locked_at: None,
            text_end,
            is_silent,
            blocked_client: self.blocked_client.clone(),
            durability: self.durability,
        }
    }

    /// Returns the time for a run that begins at `now_us`. If the request calls `TIME`, the reply
    /// is later than `shown_us`, a time that another server has already shown.
    fn take_time(&self, now_us: u64, shown_us: impl FnOnce() -> u64) -> RunTime {
        let count = self.request.shown_time_count();
        if count > 0 {
            run_time::pass(shown_us());
        }
        run_time::take(now_us, count)
    }

    /// Executes the request as a read under this server's permits, and appends the reply. Every
    /// read enters here. `buf` is scratch space for values.
    #[inline]
    pub(crate) fn read_into(
        &self,
        node: &Node,
        attempt: Attempt,
        limits: RecordRead,
        buf: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unanswered> {
        // A command for one string needs no run, unless the string is in several pages.
        if self.route.access == Access::Read && !attempt.is_update {
            let Some(paged) = self.read_record(node, limits, buf, out)? else { return Ok(()) };
            let needs_claim = paged.len >= LARGE_REPLY_LEN || paged.len > limits.len_max;
            if needs_claim && !attempt.may_be_large {
                return Err(Unanswered::NotNow);
            }
            let PagedRead { single_page, expires_at_ms, .. } = paged;
            let answer = |value: &[u8]| {
                self.request.read(Some(PresentValue { value, expires_at_ms }), out);
            };
            if single_page.is_some_and(|it| node.read_single_page(self.route.slot, it, buf, answer))
            {
                return Ok(());
            }
        }
        if self.choice.path != ExecutionPath::Read {
            return Err(Unanswered::NotNow);
        }
        let ran = self.request.run_at_once(|| node.run_as_read(self, attempt, buf));
        append_reply(ran.ok_or(Unanswered::NotNow)??, out);
        Ok(())
    }

    /// Returns whether the request is a write that may change nothing, and so is worth trying as a
    /// read. On a standalone server that would save no message.
    #[inline]
    pub(crate) fn may_be_no_op(&self, node: &Node) -> bool {
        !node.is_standalone()
            && self.route.access == Access::Write
            && self.budget.first_path == ExecutionPath::Read
            && self.request.may_be_no_op()
            // Exclude large requests, because this path claims no memory for their changes.
            && self.request.byte_len() < LARGE_REPLY_LEN
    }

    /// Runs a write on this server's copies, and appends its reply if it changes nothing.
    pub(crate) fn read_no_op_into(
        &self,
        node: &Arc<Node>,
        attempt: Attempt,
        buf: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Result<(), Unanswered> {
        append_reply(node.run_as_no_op(self, attempt, buf).ok_or(Unanswered::NotNow)?, out);
        Ok(())
    }

    /// Answers the request from the key's record. If the record is the head of a paged string,
    /// returns that head instead.
    #[inline]
    fn read_record(
        &self,
        node: &Node,
        RecordRead { begun_at, len_max }: RecordRead,
        buf: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Result<Option<PagedRead>, Unanswered> {
        let read = KeyRead { slot: self.route.slot, key: self.key(), begun_at };
        // The keydir alone shows whether a key exists, so no record is read.
        if self.request.is_blind() {
            let has_value = node.contains_by_permit(read).ok_or(Unanswered::NotNow)?;
            self.request.read(has_value.then_some(PresentValue::UNSEEN), out);
            return Ok(None);
        }
        let extent =
            if self.request.needs_only_outline() { Extent::Outline } else { Extent::Whole };
        let mut paged = None;
        let answer = |found: Option<Found<'_>>| {
            let current =
                |Found { value, expires_at_ms, .. }| PresentValue { value, expires_at_ms };
            if !self.request.read(found.map(current), out) {
                paged = found.map(|head| PagedRead {
                    len: self.request.paged_read_len(head.value),
                    single_page: SinglePage::in_head(head.value),
                    expires_at_ms: head.expires_at_ms,
                });
            }
        };
        let is_permitted =
            self.reading(|| node.read_extent_by_permit(read, extent, buf, len_max, answer));
        if is_permitted { Ok(paged) } else { Err(Unanswered::NotNow) }
    }

    /// Prefixes a reply with the tally of its run.
    #[inline]
    fn with_tally(mut reply: Vec<u8>, tally: Tally) -> Vec<u8> {
        tally.put_before(&mut reply);
        reply
    }

    /// Calls `read`. The keys that `read` accesses count as used, for eviction, unless the request
    /// is exempt, as under `CLIENT NO-TOUCH` (R94).
    #[inline]
    fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        bitcask::counting_uses(self.request.is_use(), read)
    }

    /// Runs the request on records, and returns its reply.
    #[inline(always)]
    fn run_on(&self, records: &mut dyn Records) -> Vec<u8> {
        if self.is_outdated {
            return error(redis::OUTDATED);
        }
        let is_short = self.route.access == Access::Write && !self.may_run_long();
        let mut reply =
            Vec::with_capacity(if is_short { SHORT_REPLY_LEN } else { ELEMENT_REPLY_LEN });
        // Fix the time of the run.
        let present = || self.take_time(wall_clock::now_us(), || records.shown_us());
        let time = self.fixed_time.unwrap_or_else(present);
        if self.may_run_long()
            && let count @ 1.. = self.request.shown_time_count()
        {
            records.note_shown_time(time.shown_us + count as u64 - 1);
        }
        // Check for values that expire during the run, unless the request is simple or in a batch.
        // In a batch, the votes detect such values.
        let must_check_expiry = self.fixed_time.is_none() && !self.request.is_simple();
        let noloop_client = self.request.noloop_client().map_or(String::new(), |id| id.to_string());
        let settings = RunSettings {
            time,
            expiry_clock: if must_check_expiry { Some(wall_clock::now_ms) } else { None },
            deletable_until_ms: wall_clock::merge_ms,
            event_classes: self.event_classes,
            refused: self.refused,
            disposable: self.disposable,
            noloop_client: noloop_client.as_bytes(),
            servers: self.servers.as_deref(),
            locked_at: self.locked_at,
            reply_len_max: self.reply_len_max.load(Relaxed),
        };
        let (notices, tally) =
            Tally::of(|| self.reading(|| self.request.run_on(records, &settings, &mut reply)));
        // Attach the run's messages and hints to the reply, because the client's server sends them.
        Self::with_tally(notices.around(reply), tally)
    }
}

impl LocalRequest for Job<'_> {
    fn route(&self) -> Route {
        self.route
    }

    fn key(&self) -> &[u8] {
        self.request.key()
    }

    fn plan(&self) -> Plan {
        let is_blind = self.request.is_blind() || self.request.as_put().is_some();
        let outline_keys = if is_blind { Vec::new() } else { self.request.outline_keys() };
        Plan {
            keys: self.request.valid_keys().map(Into::into).collect(),
            is_blind,
            outline_keys: outline_keys.into_iter().map(Into::into).collect(),
            is_write: self.request.is_write(),
            durability: self.durability,
            ..Plan::default()
        }
    }

    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        if self.request.is_blind() {
            return;
        }
        if self.request.is_simple() {
            visit(self.request.key());
        } else {
            self.request.visit_keys(visit);
        }
    }

    fn is_plain_command(&self) -> bool {
        self.request.is_plain_command()
    }

    fn is_use(&self) -> bool {
        self.request.is_use()
    }

    fn needs_only_outline(&self) -> bool {
        self.request.needs_only_outline()
    }

    fn outline_keys(&self) -> Vec<&[u8]> {
        self.request.outline_keys()
    }

    fn paged_read_len(&self, value: &[u8]) -> usize {
        self.request.paged_read_len(value)
    }

    fn durability(&self) -> Durability {
        self.durability
    }

    fn task(&self, attempt: Attempt) -> Task<'_> {
        let key = self.key();
        let Attempt { request, is_retry, .. } = attempt;
        match self.request.as_put() {
            Some((value, expires_at_ms)) if self.may_put_blindly => {
                match expires_at_ms.and_then(|_| self.request.as_timed_put()) {
                    Some((_, ttl_ms)) => attempt.timed_put(key, value, ttl_ms),
                    None => attempt.put(key, value, expires_at_ms),
                }
            }
            _ => {
                if self.route.may_run_long {
                    self.reply_len_max.store(attempt.quota.share_len, Relaxed);
                }
                Task::Run { key, program: self, request, is_retry }
            }
        }
    }

    fn read(&self, node: &Node, attempt: Attempt) -> Result<Vec<u8>, Unanswered> {
        // The node has prefetched the key, and checked the length of its value.
        let limits = RecordRead { begun_at: node.now(), len_max: usize::MAX };
        let mut reply = Vec::new();
        let (read, tally) =
            Tally::of(|| self.read_into(node, attempt, limits, &mut Vec::new(), &mut reply));
        read.map(|()| Self::with_tally(reply, tally))
    }
}

impl RoutedRequest for Job<'_> {
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        Self::write_round([(self, attempt)].into_iter(), out);
    }

    /// A first try carries only its script's hash. A retry carries the source, unless an earlier
    /// try in the round does (R107, R147).
    fn write_round<'r>(tries: impl Iterator<Item = (&'r Self, Attempt)>, out: &mut Vec<u8>)
    where
        Self: 'r,
    {
        let mut shapes_with_source = BTreeSet::new();
        for (job, attempt) in tries {
            let mut args = Vec::with_capacity(job.request.call().args.len());
            if job.was_forwarded.swap(true, Relaxed) && shapes_with_source.insert(job.route.shape) {
                job.request.to_forwarded(attempt.is_update, &mut args);
            } else {
                job.request.to_first_forwarded(attempt.is_update, &mut args);
            }
            let tag = Tag::new(job.request.call().protocol(), attempt);
            write_request(Tag { durability: job.durability, ..tag }, &args, out);
        }
    }

    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome {
        read_outcome(outcome, self.route.access)
    }

    fn set_time(&mut self, now_ms: u64) {
        self.request.set_time(now_ms);
    }

    fn follow_placements(&mut self, server: &impl ServerView) -> bool {
        if !self.request.rename(server.permits().placements().pinned()) {
            return false;
        }
        (self.route, self.choice) = route_of(&self.request, server, self.budget);
        self.may_put_blindly &= server.permits().allows_blind_puts(self.route.slot);
        true
    }
}

impl BatchRequest for Job<'_> {
    /// Limits the batch's reads if the request can be split. An `MGET` over the limit is then
    /// executed key by key, which needs little memory.
    fn batch_budget(&self) -> Budget {
        Budget { has_read_limit: self.may_split, memory_len: request_len_max(), ..*self.budget }
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.fixed_time = Some(self.take_time(time.now_us, || time.shown_us));
        self.locked_at = Some(Instant::now());
        // Lift the limit on the reply's length, because a batch claims the memory of its reply.
        *self.reply_len_max.get_mut() = usize::MAX;
    }

    fn run_in_batch(&self, scripts: &ScriptSettings, records: &mut dyn Records) -> Vec<u8> {
        let ScriptSettings { seed, long_limit, is_long, ref on_long } = *scripts;
        let run = || self.run(self.route.slot, self.key(), records);
        if is_long {
            self.request.run_apart(Some(long_limit), seed, run)
        } else {
            self.request.run_until_long(long_limit, seed, Rc::clone(on_long), run)
        }
    }

    fn suspend_run<T>(wait: impl FnOnce() -> T) -> T {
        redis::suspend_scripts(wait)
    }

    fn grouping(&self) -> Grouping {
        let request = &self.request;
        let may_join = self.choice.may_share
            && request.byte_len() < LARGE_REPLY_LEN
            && (request.arg_count() <= KEY_COUNT_MAX
                || request.keys().nth(KEY_COUNT_MAX).is_none());
        match may_join {
            true if request.is_edit() => Grouping::Edit,
            true if !request.is_write() && !request.is_use() && !request.is_blind() => {
                Grouping::Peek
            }
            true => Grouping::Allowed,
            false => Grouping::Never,
        }
    }

    fn is_edit(&self) -> bool {
        self.request.is_edit()
    }

    fn group_budget(&self) -> Budget {
        *self.budget
    }

    fn visit_planned_keys<'s>(&'s self, mut visit: impl FnMut(&'s [u8])) {
        self.request.visit_keys(|key| {
            if self.request.is_valid_key(key) {
                visit(key);
            }
        });
    }

    fn to_member(&self) -> Box<dyn BatchMember + Send> {
        Box::new(GroupedJob { job: self.to_owned(), seed: fastrand::u64(..) })
    }
}

impl Program for Job<'_> {
    fn to_update(&self, is_retry: bool) -> Update {
        Update(Arc::new(Job { is_retry, ..self.to_owned() }))
    }
}

impl Compute for Job<'_> {
    fn byte_len(&self) -> usize {
        self.request.byte_len()
    }

    fn run(&self, _: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let number = self.request.client_id().cast_unsigned();
        let request = RunOf { number, is_in_batch: self.fixed_time.is_some() };
        simulation::watch_run(request, records, |records| self.run_on(records))
    }

    fn budget(&self) -> &Budget {
        let takes_whole_string = !self.may_run_long() && !self.request.is_edit();
        if takes_whole_string { &STRING_READ } else { self.budget }
    }

    fn may_run_long(&self) -> bool {
        self.route.may_run_long
    }

    /// Keeps primary-only requests out of shared batches. For example, `WATCH` shows a version, and
    /// `FLUSHDB` changes keys that it does not name.
    fn may_share_batch(&self) -> bool {
        !self.request.is_for_primary()
    }

    fn is_abandoned(&self) -> bool {
        self.blocked_client.as_ref().is_some_and(|EndWatch(has_ended)| has_ended())
    }

    fn is_retry(&self) -> bool {
        self.is_retry
    }

    fn reply_until_ms(&self) -> Option<u64> {
        if self.request.repeated_reply().is_some() {
            // The reply follows from the command, so it need not be kept.
            return None;
        }
        Some(self.request.now_ms() + REPLY_KEPT_MS)
    }

    fn code_of(&self, reply: &[u8]) -> Option<i64> {
        let reply = Notices::without_hints(Tally::split_off(reply).1);
        resp::parse_integer(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
    }

    fn reply_of(&self, code: i64) -> Vec<u8> {
        format!(":{code}\r\n").into_bytes()
    }

    fn replies_with_string(&self) -> bool {
        self.request.is_renewal()
    }

    fn reply_with_string(&self, string: &[u8]) -> Vec<u8> {
        let mut reply = Vec::new();
        resp::Writer::new(&mut reply, self.request.call().protocol()).bulk(string);
        reply
    }
}

/// A copy of a request, for the thread that leads its [group](cluster::execution_paths::batch).
#[derive(Debug)]
struct GroupedJob {
    job: Job<'static>,
    /// The seed with which all runs of the request draw the same random numbers (R60).
    seed: u64,
}

impl BatchMember for GroupedJob {
    fn byte_len(&self) -> usize {
        self.job.byte_len()
    }

    fn is_abandoned(&self) -> bool {
        self.job.is_abandoned()
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.job.fix_time(time);
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let job = &self.job;
        job.request.run_apart(None, self.seed, || job.run(job.route.slot, job.key(), records))
    }
}
