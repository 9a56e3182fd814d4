//! A client connection of the line protocol.
//!
//! A client's requests execute in order. All requests from one read of the socket reach the state
//! machine under one acquisition of its lock. A read of a key that this connection has written
//! waits for the outcome of that write, so that clients see their own writes.

use std::borrow::Cow;
use std::sync::Arc;

use access::{Act, Login, Need};
use bitcask::Found;
use bitcask::reserved::DATABASE_PREFIX_LEN;
use client_memory::{LargeValue, SPARE};
use cluster::router::Halt;
use cluster::{Level, Refusal, Time};
use hashring::Token;
use net::{LARGE_REPLY_LEN, Next, Peer, Replies, refuse_http};
use node::{
    BATCH_COUNT_MAX, KeyRead, MultiKey, Node, OperationOutcome, Outcomes, Pipeline, engine_slot,
};
use node::{copies, request_counts};
use protocol::{
    Condition, Error, Framer, Limits, MultiKeyReply, Range, Reply, Request, With, write_ranges,
};
use record_names::{Pinned, SinglePage, key_of, token_of};
use redis::SITE_CLOSED;

use super::audit::{self, ANNOUNCE_REQUEST, LoggedActs};
use super::backups::Backup;
use super::history::{self, RecorderLink};
use super::info;
use super::requests::{
    ClientRequest, ClientRequests, Kind, NO_MEMORY_REASON, WriteFailures, answer, refuse,
};
use super::scan::{Scanner, Source};
use super::unsettled_keys::UnsettledKeys;
use super::visit::LineVisit;
use super::{backups, compaction, multi_key, permissions, read_replies};
use crate::activity::{write_applications, write_databases};
use crate::context::server_context::ServerContext;
use crate::recycle::recycle;

/// Maximum bytes of values that a connection buffers while it waits for the outcomes of earlier
/// writes. A read that would exceed this limit waits for those outcomes first.
const WAITING_VALUES_LEN_MAX: usize = 256 * 1024;

/// A socket read of at least this size may be only part of a pipeline. Clients send shorter
/// pipelines in one write.
const PIPELINE_PART_LEN: usize = 4096;

/// Maximum capacity of the value buffer that a connection keeps between reads.
const RECORD_LEN_KEPT: usize = 16 * 1024;

/// The request for the newest map; `ecs rebuild` uses it.
const MAP_REQUEST: &[u8] = b"map";

/// The request to ignore the ECS's groups below a generation; `ecs rebuild` uses it.
const PROMISE_REQUEST: &[u8] = b"promise ";

/// The prefix of a step of a cluster-wide backup.
const CUT_REQUEST: &[u8] = b"cut ";

/// The prefix of a recorder's requests.
const HISTORY_REQUEST: &[u8] = cluster::history::REQUEST_PREFIX.as_bytes();

/// The prefixes of the requests that must state their client's format level: those that save the
/// store's data.
const SAVING_REQUESTS: [&[u8]; 4] = [b"cut pull", b"cut prepare ", b"cut saved", HISTORY_REQUEST];

/// The prefix of a step of `kvclient cluster verify`.
const VERIFY_REQUEST: &[u8] = b"verify ";

/// The prefix of a step of `kvclient cluster compact`.
const COMPACT_REQUEST: &[u8] = b"compact ";

/// The request for this server's view of the others; operators use it while the ECS is down.
const MEMBERS_REQUEST: &[u8] = b"members";

/// The request for this server's copies; an operator uses it to recover slots that lost all members.
const COPIES_REQUEST: &[u8] = b"copies";

/// The request for the number of keys in each database; the ECS's page shows them.
const KEY_COUNTS_REQUEST: &[u8] = b"keycounts";

/// The request for this server's statistics of each database; the cluster's status adds them up.
const DATABASES_REQUEST: &[u8] = b"databases";

/// The request for this server's statistics of each application.
const APPLICATIONS_REQUEST: &[u8] = b"applications";

/// The reply to a browser.
const NOT_HTTP: &str = "this port is for clients of Ringcask and Redis, not for browsers";

/// Consecutive reads, whose keys are looked up together.
type Reads<'a> = Vec<(Kind, Token, Cow<'a, [u8]>)>;

/// Writes a report of a cluster's server.
type WriteReport = fn(&ServerContext, &Node, &mut Vec<u8>);

/// Returns the report that a line requests, if any.
#[inline]
fn report_for(line: &[u8]) -> Option<WriteReport> {
    let reports: [(&[u8], WriteReport); 6] = [
        (DATABASES_REQUEST, write_databases),
        (APPLICATIONS_REQUEST, write_applications),
        (MAP_REQUEST, |_, node, out| node.write_map(out)),
        (COPIES_REQUEST, |_, node, out| node.write_copies(out)),
        (MEMBERS_REQUEST, |_, node, out| node.write_members(out)),
        (KEY_COUNTS_REQUEST, |_, node, out| node.write_key_counts(out)),
    ];
    reports.into_iter().find(|(name, _)| line.eq_ignore_ascii_case(name)).map(|(_, show)| show)
}

/// A client's connection.
#[derive(Debug)]
pub struct LineSession {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    /// Selects the connection's counters.
    number: u64,
    login: Login,
    /// The two addresses of the connection.
    peer: Peer,
    /// The pinned databases, as of the current read of the socket.
    pinned: Pinned,
    scanner: Scanner,
    backup: Backup,
    recorder: Option<RecorderLink>,
    logged_acts: LoggedActs,
    unsettled_writes: UnsettledKeys,
    unsettled_reads: UnsettledKeys,
    /// The last batch, which is reused once it is answered.
    batch: Arc<Outcomes>,
    /// A buffer for reading values.
    record: Vec<u8>,
    /// Bytes of values in replies that wait for earlier outcomes.
    waiting_values_len: usize,
    /// Whether a put from the current read of the socket has waited for eviction.
    has_waited: bool,
    /// Runs multi-key requests. Those that were sent together share one time limit.
    pipeline: Option<Box<Pipeline>>,
    write_failures: WriteFailures,
    /// Reusable allocations for the requests of the next socket read.
    spare_requests: ClientRequests<'static>,
    spare_reads: Reads<'static>,
    /// The connection's permission to use keys, set by its first request for keys. This is the last
    /// field, so that it is dropped last.
    visit: Option<LineVisit>,
}

impl LineSession {
    /// Returns the session of a new connection, with its `number` on this server.
    pub fn new(
        context: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        peer: &Peer,
        replies: &mut Replies,
    ) -> Self {
        let login = context.security.login(peer.remote);
        // Until it has logged in, a connection may send only small requests.
        replies.limit_stranger(login.is_pending());
        replies.mark_client();

        // Buffers are allocated when a request first needs them.
        Self {
            context: Arc::clone(context),
            node: Arc::clone(node),
            number,
            login,
            peer: *peer,
            pinned: Pinned::NONE,
            scanner: Scanner::default(),
            backup: Backup::None,
            recorder: None,
            logged_acts: LoggedActs::default(),
            unsettled_writes: UnsettledKeys::default(),
            unsettled_reads: UnsettledKeys::default(),
            batch: Arc::default(),
            record: Vec::new(),
            waiting_values_len: 0,
            has_waited: false,
            pipeline: None,
            write_failures: WriteFailures::default(),
            spare_requests: ClientRequests::default(),
            spare_reads: Vec::new(),
            visit: None,
        }
    }
}

impl net::Session for LineSession {
    /// Answers whole lines.
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        replies.count_received(lines.len());

        // Pick up the changes of permissions and placement since the last call.
        self.login.refresh();
        self.pinned = self.node.placements().pinned;

        // Answer each line. Reads and writes are only collected, and executed together.
        let context = Arc::clone(&self.context);
        let mut framer = Framer::new(context.limits.line_len_max() + self.backup.line_extra_len());
        let mut requests = std::mem::take(&mut self.spare_requests).into_empty();
        let mut reads = recycle(std::mem::take(&mut self.spare_reads));
        for line in framer.lines(lines) {
            let next = match line {
                Ok(line) => self.answer(line, &context, &mut reads, &mut requests, replies),
                Err(error) => {
                    self.read_all(&mut reads, &mut requests, replies);
                    self.submit(&mut requests, replies);
                    error.encode_into(context.dialect, replies.buffer());
                    Next::Close
                }
            };
            if next == Next::Close {
                return next;
            }
            replies.end_reply();
        }

        // Execute the remaining collected requests, and keep the buffers.
        self.read_all(&mut reads, &mut requests, replies);
        self.submit(&mut requests, replies);
        self.end_pipeline_unless_continued(lines.len(), replies);
        self.has_waited = false;
        self.spare_reads = recycle(reads);
        self.spare_requests = requests.into_empty();
        replies.extend_lines(self.backup.line_extra_len());
        replies.limit_stranger(self.login.is_pending());
        Next::Continue
    }
}

impl LineSession {
    /// Returns the size limits of requests. A pinned key is stored with a prefix, and both must fit
    /// into a record.
    fn limits(&self) -> Limits {
        let mut limits = self.context.limits;
        if self.pinned.has(0) {
            let len_max = bitcask::Config::KEY_LEN_CEILING - DATABASE_PREFIX_LEN;
            limits.key_len_max = limits.key_len_max.min(len_max);
        }
        limits
    }

    /// Ends the current pipeline and forgets its failures, unless the client has already sent more
    /// requests.
    fn end_pipeline_unless_continued(&mut self, read_len: usize, replies: &Replies) {
        let has_failed = self.write_failures.has_any()
            || self.pipeline.as_ref().is_some_and(|pipeline| pipeline.halt() != Halt::None);
        // Checking the socket costs a system call, so skip the check after a short read without
        // failures.
        let may_continue = has_failed || read_len >= PIPELINE_PART_LEN;
        let is_continued = may_continue && replies.has_more_input();
        if !is_continued {
            self.write_failures.begin_next_pipeline();
        }
        if !(is_continued && has_failed) {
            self.pipeline = None;
        }
    }

    /// Returns a key's stored name. From here on the request carries that name, and its reply shows
    /// the key again.
    fn name<'a>(&self, key: Cow<'a, [u8]>) -> Cow<'a, [u8]> {
        if self.pinned.has(0) { self.pinned.name(0, &key).into_owned().into() } else { key }
    }

    fn read_of<'a>(&self, kind: Kind, key: Cow<'a, [u8]>) -> (Kind, Token, Cow<'a, [u8]>) {
        let name = self.name(key);
        (kind, token_of(&name), name)
    }

    /// Answers one line, or collects its request.
    fn answer<'a>(
        &mut self,
        line: &'a [u8],
        context: &ServerContext,
        reads: &mut Reads<'a>,
        requests: &mut ClientRequests<'a>,
        replies: &mut Replies,
    ) -> Next {
        let request = Request::parse(line, context.dialect, &self.limits());
        let is_read = matches!(request, Ok(Request::Get { .. } | Request::Read { .. }));
        if !is_read || reads.len() >= BATCH_COUNT_MAX {
            self.read_all(reads, requests, replies);
        }
        // Without a cluster these requests are unknown.
        let is_member = self.node.cluster().is_some();
        if is_member && let Some(show) = report_for(line) {
            self.submit(requests, replies);
            match self.login.check(Need::Login) {
                Ok(()) => show(&self.context, &self.node, replies.buffer()),
                Err(denial) => {
                    permissions::error(denial).encode_into(context.dialect, replies.buffer())
                }
            }
            return Next::Continue;
        }
        let (stated, step) = Level::split_statement(line);
        if step.starts_with(CUT_REQUEST)
            || step.starts_with(HISTORY_REQUEST)
            || step.starts_with(VERIFY_REQUEST)
            || step.starts_with(ANNOUNCE_REQUEST)
            || step.starts_with(COMPACT_REQUEST)
            || is_member && step.starts_with(PROMISE_REQUEST)
        {
            self.submit(requests, replies);
            match self.admit(step, stated).and_then(|()| self.administer(step, replies)) {
                Ok(reply) => replies.push_value(reply.as_bytes(), b"\r\n"),
                Err(why) => permissions::error(why).encode_into(context.dialect, replies.buffer()),
            }
            return Next::Continue;
        }
        if let Ok(request) = &request
            && let Some(refusal) = permissions::refusal(&self.login, request, context.dialect)
        {
            self.read_all(reads, requests, replies);
            self.submit(requests, replies);
            refusal.encode_into(context.dialect, replies.buffer());
            return Next::Continue;
        }
        if let Ok(request) = &request
            && permissions::uses_keys(request)
            && !self.may_visit(replies)
        {
            permissions::refuse(request, SITE_CLOSED.into())
                .encode_into(context.dialect, replies.buffer());
            return Next::Close;
        }
        match request {
            Ok(Request::Get { key }) => reads.push(self.read_of(Kind::Get, key)),
            Ok(Request::Read { key }) => reads.push(self.read_of(Kind::Read, key)),
            Ok(Request::Put { key, value }) => {
                let with =
                    With { id: None, condition: None, ttl_ms: None, key, value: Some(value) };
                self.write(with, requests, replies);
            }
            Ok(Request::Delete { key }) => {
                let with = With { id: None, condition: None, ttl_ms: None, key, value: None };
                self.write(with, requests, replies);
            }
            Ok(Request::With(with)) => self.write(with, requests, replies),
            other => {
                self.submit(requests, replies);
                return self.answer_rest(line, other, context, replies);
            }
        }
        Next::Continue
    }

    /// Returns whether the connection may use keys. If not, the site is closed, and the caller ends
    /// the connection, so that the rest of a pipeline cannot run after the site reopens (R213).
    #[inline]
    fn may_visit(&mut self, replies: &Replies) -> bool {
        if self.visit.is_none() {
            self.visit =
                LineVisit::begin(&self.context, &self.node, self.number, &self.peer, replies);
        }
        self.visit.is_some()
    }

    /// Answers a line that is not a read or write of one key.
    fn answer_rest(
        &mut self,
        line: &[u8],
        other: Result<Request<'_>, Error<'_>>,
        context: &ServerContext,
        replies: &mut Replies,
    ) -> Next {
        if let Some(next) =
            permissions::answer_auth(&mut self.login, line, context.dialect, replies)
        {
            return next;
        }

        // Parse the line as a multi-key request. A line that is neither may come from a browser.
        let multi_key = multi_key::accept(line, context.dialect, &self.limits(), &self.login);
        let is_invalid = other.is_err() && !matches!(multi_key, Some(Ok(_)));
        if is_invalid && refuse_http(line, NOT_HTTP, replies.buffer()) {
            return Next::Close;
        }

        // Execute the request, unless it uses keys at a closed site (R213).
        context.counts.add(self.number, request_counts::Kind::Other);
        match multi_key {
            Some(Ok(request)) if !self.may_visit(replies) => {
                let refusal = match request {
                    MultiKey::Transaction(_) => MultiKeyReply::TxnError,
                    MultiKey::Snapshot(_) | MultiKey::Get(_) => MultiKeyReply::SnapshotError,
                };
                refusal(SITE_CLOSED.into()).encode_into(replies.buffer());
                return Next::Close;
            }
            Some(Ok(request)) => self.answer_multi_key(request, replies),
            Some(Err(refusal)) => replies.buffer().extend(refusal),
            None => return self.answer_other(other, replies),
        }
        Next::Continue
    }

    /// Executes `txn` or `snapshot` after all earlier requests, and before all later ones. A `txn`
    /// that follows a failed write is refused (R183).
    fn answer_multi_key(&mut self, request: MultiKey<'_>, replies: &mut Replies) {
        replies.wait_completed();
        let new = || Box::new(Pipeline::new(&self.node, self.number));
        let pipeline = self.pipeline.get_or_insert_with(new);
        if self.write_failures.has_any() {
            pipeline.set_halt(Halt::Writes(Refusal::AfterFailure));
        }
        request.answer(&self.node, pipeline, replies);
    }

    /// Checks that a client knows the store's format level, before the client begins or confirms a
    /// backup, or records a history. An older client would omit the data that it does not know
    /// (R191).
    fn admit(&self, line: &[u8], stated: Option<Level>) -> Result<(), String> {
        if !SAVING_REQUESTS.iter().any(|request| line.starts_with(request)) {
            return Ok(());
        }
        self.login.check(Need::Login).map_err(|denial| denial.to_string())?;
        self.node.map().level().admit_client(stated)
    }

    /// Executes the request `cut`, `history`, `compact`, `verify`, `announce` or `promise`.
    fn administer(&mut self, line: &[u8], replies: &mut Replies) -> Result<String, String> {
        // Backups and histories check the permissions of each step themselves.
        if let Some(step) = line.strip_prefix(CUT_REQUEST) {
            self.backup.check(step, &self.login).map_err(|denial| denial.to_string())?;
            let json = self.backup.step(step, &self.login, &self.node, &self.context, replies)?;
            return Ok(format!("cut_success {json}"));
        }
        if line.starts_with(HISTORY_REQUEST) {
            return history::answer(
                line,
                &self.login,
                &self.node,
                &self.context,
                &mut self.recorder,
                &mut self.logged_acts,
            );
        }
        if let Some(words) = line.strip_prefix(ANNOUNCE_REQUEST) {
            return audit::announce(words, &self.login, &self.context);
        }
        if let Some(step) = line.strip_prefix(COMPACT_REQUEST) {
            return compaction::answer(step, &self.login, &self.node);
        }
        if let Some(step) = line.strip_prefix(VERIFY_REQUEST) {
            self.login.check(Need::Admin).map_err(|denial| denial.to_string())?;
            let report = match step {
                b"start" => self.node.begin_verifying(),
                b"status" => self.node.verify_report(),
                _ => return Err("usage: verify start|status".into()),
            };
            let json = serde_json::to_string(&report).map_err(|error| error.to_string())?;
            return Ok(format!("verify_success {json}"));
        }

        // A promise is for `ecs rebuild`, which may log in with the cluster's secret.
        let generation = line.strip_prefix(PROMISE_REQUEST).unwrap_or_default();
        let need = if self.login.is_cluster() { Need::Login } else { Need::Admin };
        self.login.check(need).map_err(|denial| denial.to_string())?;
        let generation = str::from_utf8(generation).ok().and_then(|it| it.parse::<u32>().ok());
        let generation = generation.ok_or("usage: promise <generation>")?;
        self.login
            .log(Act::new(format_args!("promise to ignore an ECS below generation {generation}")));
        let how = if self.node.promise(generation.into()) { "stored" } else { "unstored" };
        Ok(format!("promise_success {how}"))
    }

    /// Answers the reads, or adds them to the requests for the state machine.
    fn read_all<'a>(
        &mut self,
        reads: &mut Reads<'a>,
        requests: &mut ClientRequests<'a>,
        replies: &mut Replies,
    ) {
        if reads.is_empty() {
            return;
        }
        let keys = reads.iter().map(|(_, token, key)| (self.node.slot_of(*token), &**key));
        let begun_at = self.node.begin_reads(keys);
        for read in reads.drain(..) {
            // Stop early: the dead connection must free its memory soon, and nobody would receive
            // the values.
            if replies.is_dead() {
                break;
            }
            self.read(read, begun_at, requests, replies);
            replies.end_reply();
        }
    }

    fn read<'a>(
        &mut self,
        (kind, token, key): (Kind, Token, Cow<'a, [u8]>),
        begun_at: Time,
        requests: &mut ClientRequests<'a>,
        replies: &mut Replies,
    ) {
        self.context.counts.add(self.number, request_counts::Kind::Get);
        self.node.note_request(&key);
        let read = KeyRead { slot: self.node.slot_of(token), key: &key, begun_at };
        // Fast path: the read need not wait for the outcome of any earlier request.
        if requests.is_empty() && replies.is_idle() && self.read_by_permit(kind, read, replies) {
            return;
        }
        if self.node.must_ask_primary(read) || self.node.has_paged_string(read.slot, &key) {
            self.submit(requests, replies);
            return self.read_by_snapshot(kind, &key, replies);
        }
        if requests.write_tokens.contains(&token) {
            self.submit(requests, replies);
        }
        let len = self.node.record_len(read.slot, &key);
        let is_large = self.claim_for_value(len, requests, replies);
        if is_large && !SPARE.fits_now(LargeValue::Read(len)) {
            self.submit(requests, replies);
            return refuse(
                kind,
                key_of(&key),
                NO_MEMORY_REASON,
                self.context.dialect,
                replies.buffer(),
            );
        }
        self.unsettled_writes.wait_for(token, replies);
        requests.read_tokens.push(token);
        let request = ClientRequest::read(kind, self.node.slot_of(token), key);
        self.gather(request, requests, replies);
        if is_large {
            // Submit the read now, so that it does not hold its memory until later writes are
            // answered.
            self.submit(requests, replies);
        }
    }

    /// Answers a read that needs the primary or pages, after all earlier requests. Such a read is
    /// not refused, because simple clients would only retry at the same replica.
    fn read_by_snapshot(&mut self, kind: Kind, key: &[u8], replies: &mut Replies) {
        replies.wait_completed();
        let new = || Box::new(Pipeline::new(&self.node, self.number));
        let pipeline = self.pipeline.get_or_insert_with(new);
        if let Some(reply) = self.node.get_by_snapshot(key, pipeline, replies) {
            let outcome = OperationOutcome::Replied(reply);
            answer(&self.node, (kind, key, None), &outcome, self.context.dialect, replies.buffer());
        }
    }

    /// Answers a read without the state machine, if a permit allows that. Returns whether the read
    /// was answered.
    fn read_by_permit(&mut self, kind: Kind, read: KeyRead<'_>, replies: &mut Replies) -> bool {
        let (key, dialect) = (key_of(read.key), self.context.dialect);
        // A large value must wait for memory first.
        let len_max = LARGE_REPLY_LEN.min(replies.quota_len()) - 1;
        let mut reply_with = |found: Option<Found<'_>>| {
            read_replies::answer(kind == Kind::Read, key, found, dialect, replies);
        };
        let mut paged = None;
        let answer = |found: Option<Found<'_>>| match found {
            Some(head) if record_names::is_paged_string(head.value) => {
                paged = Some((SinglePage::in_head(head.value), Found { value: &[], ..head }));
            }
            found => reply_with(found),
        };
        let mut is_answered = self.node.read_by_permit(read, &mut self.record, len_max, answer);
        if let Some((page, head)) = paged {
            let answer = |value: &[u8]| reply_with(Some(Found { value, ..head }));
            is_answered = page.filter(|page| page.len <= len_max).is_some_and(|page| {
                self.node.read_single_page(read.slot, page, &mut self.record, answer)
            });
        }
        if self.record.capacity() > RECORD_LEN_KEPT {
            self.record = Vec::new();
        }
        is_answered
    }

    /// Limits the values that are buffered until earlier writes have outcomes, and reserves memory
    /// for a large value. Returns whether the value is large.
    fn claim_for_value(
        &mut self,
        len: usize,
        requests: &mut ClientRequests<'_>,
        replies: &mut Replies,
    ) -> bool {
        if requests.is_empty() && replies.is_settled() {
            self.waiting_values_len = 0;
        } else {
            self.limit_waiting_values(len, requests, replies);
        }
        let is_large = len >= LARGE_REPLY_LEN.min(replies.quota_len());
        if is_large && !replies.try_claim(len) {
            self.submit(requests, replies);
            replies.claim(len);
        }
        is_large
    }

    /// Counts a buffered value of `len` bytes. If that exceeds the limit, waits for the earlier
    /// replies first.
    fn limit_waiting_values(
        &mut self,
        len: usize,
        requests: &mut ClientRequests<'_>,
        replies: &mut Replies,
    ) {
        if self.waiting_values_len.saturating_add(len) > WAITING_VALUES_LEN_MAX {
            self.submit(requests, replies);
            replies.end_reply();
            replies.wait_completed();
            self.waiting_values_len = 0;
        }
        self.waiting_values_len = self.waiting_values_len.saturating_add(len);
    }

    fn write<'a>(
        &mut self,
        with: With<'a>,
        requests: &mut ClientRequests<'a>,
        replies: &mut Replies,
    ) {
        let With { id, condition, ttl_ms, key, value } = with;
        let key = self.name(key);
        let token = token_of(&key);
        let kind = if value.is_some() { Kind::Put } else { Kind::Delete };
        let counted =
            if value.is_some() { request_counts::Kind::Put } else { request_counts::Kind::Delete };
        self.context.counts.add(self.number, counted);
        self.node.note_request(&key);
        let halt = self.pipeline.as_ref().map_or(Halt::None, |pipeline| pipeline.halt());
        if let Some(refusal) = halt.refusal_of_write(value.is_some()) {
            return self.refuse_write(kind, &key, refusal, requests, replies);
        }
        if value.as_ref().is_some_and(|it| !self.is_admitted(&key, it.len(), requests, replies)) {
            return;
        }
        let len = value.as_ref().map_or(0, |value| value.len());
        let held = if len < LARGE_REPLY_LEN {
            None
        } else {
            // If memory is short, wait for this connection's earlier writes, which release theirs
            // when they are answered.
            let hold = || SPARE.hold(LargeValue::Received(len));
            let held = hold().or_else(|| {
                self.submit(requests, replies);
                replies.wait_completed();
                hold()
            });
            if held.is_none() {
                return self.refuse_write(kind, &key, Refusal::NoMemory, requests, replies);
            }
            held
        };
        let has_echo = self.context.dialect == protocol::Dialect::Toronto;
        let mut old = None;
        match &value {
            Some(value) if has_echo => self.limit_waiting_values(value.len(), requests, replies),
            None if has_echo => old = self.old_value(token, &key, requests, replies),
            Some(_) | None => {}
        }
        let condition = condition.map(|condition| match condition {
            Condition::Absent => cluster::Condition::Absent,
            Condition::Version(version) => cluster::Condition::Version(cluster::Lsn(version)),
        });
        // An earlier read of the key must not see this write.
        if requests.read_tokens.contains(&token) {
            self.submit(requests, replies);
        }
        self.unsettled_reads.wait_for(token, replies);
        requests.write_tokens.push(token);
        requests.held.extend(held);
        let slot = self.node.slot_of(token);
        let request = ClientRequest { kind, slot, key, value, ttl_ms, condition, request: id, old };
        self.gather(request, requests, replies);
    }

    /// Makes a put wait until eviction has freed space, or refuses the put at the data limit (R93).
    #[inline]
    fn is_admitted(
        &mut self,
        key: &[u8],
        value_len: usize,
        requests: &mut ClientRequests<'_>,
        replies: &mut Replies,
    ) -> bool {
        if self.node.may_await_admission(0)
            && (self.node.overdraws_credit(key.len() + value_len)
                || !std::mem::replace(&mut self.has_waited, true)
                    && self.node.admission_wait(0).is_some())
        {
            self.submit(requests, replies);
            self.node.await_admission(0);
        }
        if !self.node.refused_databases().has(0) {
            return true;
        }
        self.refuse_write(Kind::Put, key, Refusal::Full, requests, replies);
        false
    }

    /// Refuses a put or a delete that has not reached the node.
    #[cold]
    fn refuse_write(
        &mut self,
        kind: Kind,
        key: &[u8],
        refusal: Refusal,
        requests: &mut ClientRequests<'_>,
        replies: &mut Replies,
    ) {
        self.submit(requests, replies);
        self.write_failures.note_failure();
        let outcome = OperationOutcome::Replied(cluster::Reply::Refused(refusal));
        answer(&self.node, (kind, key, None), &outcome, self.context.dialect, replies.buffer());
    }

    /// Returns the value that a delete will probably remove, as far as it is visible here.
    fn old_value(
        &mut self,
        token: Token,
        key: &[u8],
        requests: &mut ClientRequests<'_>,
        replies: &mut Replies,
    ) -> Option<Vec<u8>> {
        self.submit(requests, replies);
        self.unsettled_writes.wait_for(token, replies);
        let (mut buf, slot) = (Vec::new(), self.node.slot_of(token));
        let slot = engine_slot(slot);
        let found = self.context.store.get(slot, key, &mut buf).ok()??;
        if record_names::is_paged_string(found.value) {
            // An edit may happen between the reads of two pages, but the value is only a guess
            // anyway.
            return copies::read_paged_string(&self.context.store, slot, found.value).ok()?;
        }
        (!record_names::is_head(found.value)).then(|| found.value.to_vec())
    }

    fn gather<'a>(
        &mut self,
        request: ClientRequest<'a>,
        requests: &mut ClientRequests<'a>,
        replies: &mut Replies,
    ) {
        requests.push(request);
        if requests.is_full() {
            self.submit(requests, replies);
        }
    }

    /// Submits the collected requests to the node, and replies. If outcomes are still missing, the
    /// thread that delivers the last one replies.
    fn submit(&mut self, requests: &mut ClientRequests<'_>, replies: &mut Replies) {
        if requests.is_empty() {
            return;
        }
        let is_answered = requests.submit(
            (&self.node, self.context.dialect),
            (&mut self.batch, self.number),
            &self.write_failures,
            replies,
        );
        if !is_answered {
            self.unsettled_writes.note(&requests.write_tokens, replies);
            self.unsettled_reads.note(&requests.read_tokens, replies);
            if !requests.write_tokens.is_empty() && self.node.is_throttled() {
                replies.wait_completed();
            }
        }
        requests.clear();
    }

    /// Returns which server serves which keys. A standalone server serves all, at the address that this client connected to.
    fn ranges(&self, has_members: bool) -> String {
        if self.node.cluster().is_some() {
            return self.node.ranges(has_members).to_string();
        }
        let server = self.context.facts.advertise.unwrap_or(self.peer.local);
        write_ranges(&[Range { arc: hashring::Arc::WHOLE, server }])
    }

    /// Answers all requests except reads and writes of one key.
    fn answer_other(
        &mut self,
        request: Result<Request<'_>, Error<'_>>,
        replies: &mut Replies,
    ) -> Next {
        let context = Arc::clone(&self.context);
        let reply = match request {
            Ok(Request::Keyrange) => Reply::Keyrange { ranges: self.ranges(false).into() },
            Ok(Request::KeyrangeRead) => Reply::KeyrangeRead { ranges: self.ranges(true).into() },
            Ok(Request::Info) => Reply::Info { pairs: info::pairs(&context, self.node.metrics()) },
            Ok(Request::Scan { cursor, count }) => {
                self.logged_acts.note_scan(&self.login);
                replies.wait_completed();
                let source = Source {
                    store: &context.store,
                    epoch: self.node.epoch(),
                    dialect: context.dialect,
                    node: &self.node,
                    number: self.number,
                    login: &self.login,
                };
                self.scanner.scan(&source, cursor, count, replies);
                self.node.wait_synced();
                return Next::Continue;
            }
            Ok(Request::Backup { path }) => {
                // End this connection's unfinished cluster-wide backup first, or the new backup
                // would wait for it forever.
                self.backup = Backup::None;
                replies.wait_completed();
                backups::back_up(&self.login, &self.node, &context, &path)
                    .encode_into(context.dialect, replies.buffer());
                return Next::Continue;
            }
            Ok(Request::Forget { client }) => {
                self.node.forget(client);
                Reply::Forgotten
            }
            Ok(Request::Ecs) => match self.node.ecs_address() {
                Some(address) => Reply::EcsSuccess { address: address.into() },
                None => Reply::EcsError { reason: "no cluster".into() },
            },
            Ok(Request::Ping) => Reply::Pong,
            Ok(Request::Quit) => return Next::Close,
            Ok(
                Request::Put { .. }
                | Request::Get { .. }
                | Request::Delete { .. }
                | Request::Read { .. }
                | Request::With(_),
            ) => unreachable!("answered by the caller"),
            Err(error) => {
                error.encode_into(context.dialect, replies.buffer());
                return if error.is_fatal() { Next::Close } else { Next::Continue };
            }
        };
        reply.encode_into(context.dialect, replies.buffer());
        Next::Continue
    }
}
