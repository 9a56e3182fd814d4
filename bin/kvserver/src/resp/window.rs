//! A window: the requests from one read of a socket that are executed together, and the replies
//! between them that need no keys, such as `QUEUED`.
//!
//! Reads at its beginning are answered by permits, straight into the connection's buffer. All from the
//! first other request on goes through the node's [`Pipeline`].

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use cluster::router::Access;
use cluster::txn::KEY_COUNT_MAX;
use cluster::{Refusal, Reply};
use net::{LARGE_REPLY_LEN, Replies};
use node::{
    BATCH_COUNT_MAX, Client, KeyRead, Node, Pipeline, Pool, Routable as _, failed_requests,
};
use redis::{Call, Command, Exchange, Failure, Merge, Meter, Request, WRONG_TYPE, after_deletes};
use resp::{Arg, Protocol, Writer, read_reply};

use super::job::Job;
use super::messages::Peers;
use super::replies::{UNKNOWN, encode, error, refusal_text};
use crate::context::ServerContext;
use crate::recycle;
use node::request_counts::Kind;

/// Bytes of each buffer that is kept between windows.
const KEPT_LEN_MAX: usize = 16 * 1024;

/// Most lists of arguments that are kept, and the longest one. That is 6 KiB.
const SPARE_COUNT_MAX: usize = 32;
const SPARE_ARG_COUNT_MAX: usize = 8;

/// Bytes of the reply to `MGET` that are held back, so that a failure can replace all of it.
const HELD_LEN_MAX: usize = 1 << 20;

/// Memory for windows: a buffer for reading values, jobs, and lists of arguments.
type Spare = (Vec<u8>, Vec<Job<'static>>, Vec<Vec<Arg<'static>>>);
static SPARE: Pool<Spare> = Pool::empty();

/// What a connection keeps from one window to the next.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) common: Arc<ServerContext>,
    pub(super) node: Arc<Node>,
    /// Selects the connection's counters and links.
    pub(super) number: u64,
    pub(super) pipeline: Pipeline,
    pub(super) meter: Meter,
    pub(super) exchange: Exchange,
}

impl Connection {
    pub(super) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        meter: Meter,
    ) -> Self {
        let (common, pipeline, node) =
            (Arc::clone(common), Pipeline::new(node, number), Arc::clone(node));
        let exchange = Exchange::new(&common.redis, Peers(Arc::clone(&node)));
        Self { common, node, number, pipeline, meter, exchange }
    }
}

/// The requests that are not executed yet.
#[derive(Debug)]
pub(super) struct Window<'a, 'c> {
    pub(super) connection: &'c mut Connection,
    pub(super) replies: &'c mut Replies,
    jobs: Vec<Job<'a>>,
    /// Or the messages that are published together, and whether their client wants no reply.
    messages: Vec<(Call<'a>, bool)>,
    /// Their bytes. A window ends when they could make a value large.
    len: usize,
    /// The replies between them.
    texts: Vec<u8>,
    record: Vec<u8>,
    spare_args: Vec<Vec<Arg<'a>>>,
    /// The kind of the last requests, and how many of them are not counted yet.
    uncounted: (Kind, u32),
    /// How often it has executed requests.
    pub(super) flush_count: usize,
}

impl<'a, 'c> Window<'a, 'c> {
    pub(super) fn new(connection: &'c mut Connection, replies: &'c mut Replies) -> Self {
        connection.meter.start();
        let ((record, jobs, spare_args), (texts, messages)) = (SPARE.take(), Default::default());
        Self {
            connection,
            replies,
            jobs,
            messages,
            len: 0,
            texts,
            record,
            spare_args,
            uncounted: (Kind::Other, 0),
            flush_count: 0,
        }
    }

    /// Returns memory for the arguments of a command.
    pub(super) fn take_args(&mut self) -> Vec<Arg<'a>> {
        self.spare_args.pop().unwrap_or_default()
    }

    pub(super) fn keep_args(&mut self, args: Vec<Arg<'a>>) {
        self.spare_args.push(args);
    }

    /// Adds a reply that is known already.
    pub(super) fn push_text(&mut self, text: &[u8]) {
        self.publish();
        if self.jobs.is_empty() {
            self.replies.push_value(text, b"");
            return self.replies.end_reply();
        }
        self.texts.extend_from_slice(text);
        if self.texts.len() >= LARGE_REPLY_LEN {
            self.flush();
        }
    }

    /// Counts a command that is queued or rejected.
    pub(super) fn note(&mut self, command: Option<&'static Command>, is_rejected: bool) {
        let meter = &mut self.connection.meter;
        command.inspect(
            |it| if is_rejected { meter.note_rejected(it) } else { meter.note(it, false) },
        );
    }

    /// Counts a command that is answered.
    pub(super) fn note_answered(&mut self, call: Call<'a>, has_failed: bool) {
        let Connection { common, number, meter, .. } = self.connection;
        common.counts.add(*number, Kind::Other);
        meter.note(call.command, has_failed);
        if self.jobs.is_empty() {
            meter.charge(Some(&call));
        }
        self.keep_args(call.args);
    }

    /// Adds a message. It is published when the requests before it have ended.
    pub(super) fn push_message(&mut self, call: Call<'a>, is_silent: bool) {
        if !self.jobs.is_empty() {
            self.execute();
        }
        self.messages.push((call, is_silent));
    }

    /// Publishes the messages, and replies.
    fn publish(&mut self) {
        let Some((first, _)) = self.messages.first() else { return };
        // Subscribers must not hear of a write that may still be lost (R56).
        self.replies.wait_completed();
        let Connection { common, number, pipeline, meter, exchange, .. } = self.connection;
        let counts = exchange.publish(self.messages.iter().map(|(call, _)| call));
        for ((call, is_silent), count) in self.messages.iter().zip(counts) {
            common.counts.add(*number, Kind::Other);
            meter.note(call.command, false);
            if !is_silent {
                Writer::new(self.replies.buffer(), Protocol::Resp2).integer(count);
            }
        }
        meter.charge(Some(first));
        pipeline.note_effect();
        self.messages.clear();
        self.flush_count += 1;
    }

    /// Adds a request.
    pub(super) fn push(&mut self, request: Request<'a>, is_silent: bool) {
        self.publish();
        let kind = match (request.is_simple(), request.is_write()) {
            (false, _) => Kind::Other,
            (true, false) => Kind::Get,
            (true, true) if request.is_delete() => Kind::Delete,
            (true, true) => Kind::Put,
        };
        if kind != self.uncounted.0 {
            self.count();
        }
        self.uncounted = (kind, self.uncounted.1 + 1);
        self.len += request.byte_len();
        let mut job = Job::new(&self.connection.node, request);
        (job.text_end, job.is_silent) = (self.texts.len(), is_silent);
        if job.may_split() {
            return self.execute_or_split(job);
        }
        self.jobs.push(job);
        if self.jobs.len() >= BATCH_COUNT_MAX || self.len >= LARGE_REPLY_LEN {
            self.flush();
        }
    }

    /// Adds the last requests to the server's counters.
    fn count(&mut self) {
        if let count @ 1.. = std::mem::take(&mut self.uncounted.1) {
            self.connection.common.counts.add_many(self.connection.number, self.uncounted.0, count);
        }
    }

    /// Executes `MGET`, `DEL` or their like at one moment, or key by key if a transaction cannot take it.
    fn execute_or_split(&mut self, job: Job<'a>) {
        let (request, is_silent) = (job.request.clone(), job.is_silent);
        let is_short = request.keys().nth(KEY_COUNT_MAX).is_none();
        self.jobs.extend(is_short.then_some(job));
        if !(is_short && self.execute()) {
            self.execute_by_key(&request, is_silent);
        }
    }

    /// Executes the requests, and replies.
    pub(super) fn flush(&mut self) {
        self.publish();
        self.count();
        if !self.jobs.is_empty() {
            self.execute();
        }
    }

    /// Does that, and returns whether the last one is answered too, and need not be split.
    fn execute(&mut self) -> bool {
        self.count();
        let Connection { node, pipeline, meter, exchange, .. } = self.connection;
        let mut output = Output {
            node,
            exchange,
            replies: self.replies,
            meter,
            texts: &self.texts,
            text_start: 0,
            held: None,
            has_claim: false,
            must_split: false,
        };
        let read_count = output.answer_first_reads(&self.jobs, &mut self.record);
        if let Some(rest @ [_, ..]) = self.jobs.get_mut(read_count..) {
            pipeline.run(rest, &mut output);
            output.release();
        }
        output.push_text(self.texts.len());
        let must_split = output.must_split;
        let slowest =
            self.jobs.iter().find(|job| job.command.is_script).or(self.jobs.get(read_count));
        meter.charge(slowest.or(self.jobs.first()).map(|job| job.request.call()));
        self.spare_args.extend(self.jobs.drain(..).map(|job| job.request.into_args()));
        self.texts.clear();
        (self.len, self.flush_count) = (0, self.flush_count + 1);
        !must_split
    }

    /// Executes what is left, and gives its memory back.
    pub(super) fn finish(mut self) {
        self.flush();
        let Self { connection, jobs, record, spare_args, .. } = self;
        connection.meter.charge(None);
        let record = if record.capacity() > KEPT_LEN_MAX { Vec::new() } else { record };
        let short = spare_args.into_iter().filter(|args| args.capacity() <= SPARE_ARG_COUNT_MAX);
        SPARE.put((record, recycle(jobs), short.take(SPARE_COUNT_MAX).map(recycle).collect()));
    }

    /// Executes requests after all earlier ones, and gives their replies to `take` in order. It stops
    /// at the end of a batch in which `take` has returned `false`.
    pub(super) fn collect<'r>(
        &mut self,
        mut requests: impl Iterator<Item = Request<'r>>,
        take: impl FnMut(&[u8], &mut Replies) -> bool,
    ) {
        self.flush();
        self.flush_count += 1;
        let Connection { node, pipeline, exchange, .. } = self.connection;
        let mut collector = Collector {
            node,
            exchange,
            replies: self.replies,
            take,
            is_synced: true,
            wants_more: true,
        };
        while collector.wants_more && !collector.replies.is_dead() {
            let batch =
                requests.by_ref().take(BATCH_COUNT_MAX).map(|request| Job::new(node, request));
            match &mut batch.collect::<Vec<_>>()[..] {
                [] => return,
                jobs => pipeline.run(jobs, &mut collector),
            }
        }
    }

    /// Executes `MGET`, `DEL` or their like key by key. The first error is the reply to all of it.
    fn execute_by_key(&mut self, request: &Request<'_>, is_silent: bool) {
        let Some((merge, parts)) = request.split() else { return };
        let (mut reply, mut sum, mut failure, mut has_begun) = (Vec::new(), 0, None, false);
        if merge == Merge::Array {
            Writer::new(&mut reply, Protocol::Resp2).array(parts.len());
        }
        let mut null = Vec::new();
        Writer::new(&mut null, request.call().protocol()).null();
        self.collect(parts, |part, replies| {
            let is_collection =
                part.strip_prefix(b"-").is_some_and(|it| it.starts_with(WRONG_TYPE.as_bytes()));
            let part = if is_collection { &null[..] } else { part };
            match read_reply(part) {
                Ok(Some((resp::Reply::Error(text), _))) => {
                    failure.get_or_insert_with(|| {
                        Failure::from(String::from_utf8_lossy(text).into_owned())
                    });
                }
                Ok(Some((resp::Reply::Integer(count), _))) => sum += count,
                _ if is_silent || failure.is_some() => {}
                _ if has_begun || part.len() >= LARGE_REPLY_LEN || reply.len() >= HELD_LEN_MAX => {
                    replies.set_in_parts(true);
                    replies.buffer().append(&mut reply);
                    replies.push_value(part, b"");
                    replies.end_reply();
                    has_begun = true;
                }
                _ => reply.extend_from_slice(part),
            }
            failure.is_none()
        });
        self.connection.meter.note(request.call().command, failure.is_some());
        self.connection.meter.charge(Some(request.call()));
        match failure {
            Some(Failure(text)) if has_begun => {
                // Clients would take an error inside the array for a value.
                log::warn!("closed a connection in the middle of a long reply to MGET: {text}");
                return self.replies.closer()();
            }
            Some(failure) => {
                reply = error(&after_deletes(failure, request.is_write() && sum > 0).0)
            }
            None if merge == Merge::Sum => Writer::new(&mut reply, Protocol::Resp2).integer(sum),
            None => {}
        }
        if !is_silent {
            self.push_text(&reply);
        }
        self.replies.set_in_parts(false);
    }
}

/// Returns the reply for the client, and counts it if it is a failure.
fn final_reply<'r>(
    job: &Job<'_>,
    reply: &'r Reply,
    may_repeat: bool,
    replies: &Replies,
) -> Cow<'r, [u8]> {
    failed_requests::note(reply);
    // What has not been read yet is a part of the pipeline too, and may be executed.
    encode(&job.request, reply, may_repeat && !replies.has_more_input())
}

/// Sends a window's replies in order.
struct Output<'w> {
    node: &'w Node,
    exchange: &'w Exchange,
    replies: &'w mut Replies,
    meter: &'w mut Meter,
    texts: &'w [u8],
    /// How much of `texts` has been sent.
    text_start: usize,
    held: Option<Held>,
    has_claim: bool,
    /// Whether a request got no reply, because it must be executed key by key.
    must_split: bool,
}

/// Replies that wait for a sync.
#[derive(Default)]
struct Held {
    position: u64,
    bytes: Vec<u8>,
    /// Where those are that depend on it, and whether their requests have written.
    dependent: Vec<(Range<usize>, bool)>,
}

impl Held {
    /// Returns the replies after the sync has failed.
    fn failed(self) -> Vec<u8> {
        let (mut out, mut start) = (Vec::new(), 0);
        for (range, has_written) in self.dependent {
            out.extend_from_slice(self.bytes.get(start..range.start).unwrap_or_default());
            out.extend(error(if has_written { UNKNOWN } else { refusal_text(Refusal::Broken) }));
            failed_requests::note_unknown(has_written.into());
            start = range.end;
        }
        out.extend_from_slice(self.bytes.get(start..).unwrap_or_default());
        out
    }
}

impl Output<'_> {
    /// Sends `texts` up to `end`.
    fn push_text(&mut self, end: usize) {
        let text =
            self.texts.get(std::mem::replace(&mut self.text_start, end)..end).unwrap_or_default();
        match &mut self.held {
            Some(held) => held.bytes.extend_from_slice(text),
            None => self.replies.buffer().extend_from_slice(text),
        }
    }

    /// Answers reads until one has no permit or is large. Returns how many it has answered.
    fn answer_first_reads(&mut self, jobs: &[Job<'_>], record: &mut Vec<u8>) -> usize {
        let count = jobs.iter().take_while(|job| job.command.access == Access::Read).count();
        if count == 0 {
            return 0;
        }
        let begun_at =
            self.node.begin_reads(jobs.iter().take(count).map(|job| (job.command.slot, job.key())));
        let answer = |job: &&Job<'_>| {
            self.push_text(job.text_end);
            let (read, out) = (
                KeyRead { slot: job.command.slot, key: job.key(), begun_at },
                self.replies.buffer(),
            );
            let start = out.len();
            if !job.read_by_permit(self.node, (read, LARGE_REPLY_LEN - 1), record, out) {
                return false;
            }
            self.meter.note(job.request.call().command, out.get(start) == Some(&b'-'));
            out.truncate(if job.is_silent { start } else { usize::MAX });
            self.replies.end_reply();
            true
        };
        jobs.iter().take(count).take_while(answer).count()
    }

    /// Leaves the held replies to the thread that ends their sync.
    fn release(&mut self) {
        let Some(held) = self.held.take() else { return };
        let ticket = self.replies.reserve();
        self.node.when_synced(Some(held.position), move |is_synced| {
            ticket.complete(if is_synced { held.bytes } else { held.failed() });
        });
    }
}

impl Client<Job<'_>> for Output<'_> {
    fn reply(&mut self, job: &Job<'_>, reply: Reply, may_repeat: bool) {
        self.push_text(job.text_end);
        if matches!(reply, Reply::Refused(Refusal::CrossSlot | Refusal::TooLarge | Refusal::Full))
            && job.may_split()
        {
            self.must_split = true;
            return;
        }
        let has_written = !reply.is_reading() && !matches!(reply, Reply::Refused(_));
        let reply = final_reply(job, &reply, may_repeat, self.replies);
        let position = self.held.as_ref().map(|held| held.position);
        let reply =
            self.exchange.open(reply, || position.is_none_or(|it| self.node.await_sync(it)));
        self.meter.note(job.request.call().command, reply.starts_with(b"-"));
        // A large reply waits here, so that it needs no copy.
        if reply.len() >= LARGE_REPLY_LEN && position.is_some_and(|it| self.node.await_sync(it)) {
            self.release();
        }
        match &mut self.held {
            _ if job.is_silent => {}
            Some(held) => {
                let start = held.bytes.len();
                held.bytes.extend_from_slice(&reply);
                held.dependent.push((start..held.bytes.len(), has_written));
            }
            None => {
                self.replies.push_value(&reply, b"");
                self.replies.end_reply();
            }
        }
        if std::mem::take(&mut self.has_claim) {
            self.release();
            self.replies.flush_all();
            position.inspect(|position| self.hold(*position));
        }
    }

    fn hold(&mut self, position: u64) {
        let held = self.held.get_or_insert_default();
        held.position = held.position.max(position);
    }

    fn claim(&mut self, len: usize) -> bool {
        self.release();
        self.has_claim = self.replies.claim(len.min(redis::REPLY_LEN_MAX));
        self.has_claim
    }
}

/// Gives replies to a function, when they are as durable as `--sync` says.
struct Collector<'w, F> {
    node: &'w Node,
    exchange: &'w Exchange,
    replies: &'w mut Replies,
    take: F,
    is_synced: bool,
    wants_more: bool,
}

impl<F: FnMut(&[u8], &mut Replies) -> bool> Client<Job<'_>> for Collector<'_, F> {
    fn reply(&mut self, job: &Job<'_>, reply: Reply, may_repeat: bool) {
        let reply = if self.is_synced { reply } else { reply.given_up() };
        let reply = final_reply(job, &reply, may_repeat, self.replies);
        self.wants_more &= (self.take)(&self.exchange.open(reply, || true), self.replies);
    }

    fn hold(&mut self, position: u64) {
        self.is_synced &= self.node.await_sync(position);
    }

    fn claim(&mut self, len: usize) -> bool {
        self.replies.claim(len)
    }
}
