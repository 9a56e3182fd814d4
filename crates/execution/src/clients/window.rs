//! A window: the requests from one read of a socket that are executed together, and the replies
//! between them that need no keys, such as `QUEUED`.
//!
//! Leading reads are answered under read permits, straight into the connection's buffer. The first
//! other request, and everything after it, goes through the node's [`Pipeline`](node::Pipeline).
//!
//! A script's source does not count towards the size of a group of requests, or of a primary's
//! queues. The exceptions are `EVAL` and the calls inside a `MULTI`, where it counts for each call
//! (R147).

use cluster::execution_paths::ExecutionPath;
use cluster::execution_paths::batch::MEMBER_COUNT_MAX;
use cluster::router::Access;
use net::{LARGE_REPLY_LEN, Replies, SMALL_REPLY_LEN};
use node::request_counts::Kind;
use node::{BATCH_COUNT_MAX, Pool};
use redis::{Call, Request};
use resp::Arg;

use super::connection::ClientConnection;
use super::key_by_key::execute_by_key;
use super::output::{Executed, Message, Output};
use crate::context::database_use::DatabaseUse;
use crate::recycle::recycle;
use crate::request::job::Job;

/// Bytes of each buffer that is kept between windows.
const KEPT_LEN_MAX: usize = 16 * 1024;

/// Maximum number of argument lists that are kept for reuse, and of arguments in each: 12 KiB in
/// total.
const SPARE_COUNT_MAX: usize = 32;
const SPARE_ARG_COUNT_MAX: usize = 16;

/// A pool of the buffers of finished windows.
static SPARE: Pool<WindowMemory> = Pool::empty();

/// The buffers that a window borrows from the pool.
#[derive(Default)]
struct WindowMemory {
    read_buf: Vec<u8>,
    jobs: Vec<Job<'static>>,
    args: Vec<Vec<Arg<'static>>>,
}

/// The requests and messages that are not executed yet.
#[derive(Debug)]
pub(super) struct Window<'a, 'c> {
    pub(super) connection: &'c mut ClientConnection,
    pub(super) replies: &'c mut Replies,
    /// Counts the window's operations that may have waited for a disk or another server.
    pub(super) wait_count: usize,
    jobs: Vec<Job<'a>>,
    /// The bytes of the jobs, counting each script once. The jobs are executed when this gets
    /// large, before together they could make a value large.
    jobs_len: usize,
    /// The replies between the jobs.
    texts: Vec<u8>,
    messages: Vec<Message<'a>>,
    /// The kind of the most recent requests. Consecutive requests of one kind are added to the
    /// counters together, which is cheaper.
    last_kind: Kind,
    uncounted_count: u32,
    /// Whether the window has already checked if it must wait for eviction.
    is_admitted: bool,
    read_buf: Vec<u8>,
    spare_args: Vec<Vec<Arg<'static>>>,
}

impl<'a, 'c> Window<'a, 'c> {
    pub(super) fn new(connection: &'c mut ClientConnection, replies: &'c mut Replies) -> Self {
        connection.meter.start();
        let spare = SPARE.take();
        Self {
            connection,
            replies,
            wait_count: 0,
            jobs: spare.jobs,
            jobs_len: 0,
            texts: Vec::new(),
            messages: Vec::new(),
            last_kind: Kind::Other,
            uncounted_count: 0,
            is_admitted: false,
            read_buf: spare.read_buf,
            spare_args: spare.args,
        }
    }

    /// Returns an empty vector for the arguments of a command, reusing an earlier one if possible.
    pub(super) fn take_args(&mut self) -> Vec<Arg<'a>> {
        self.spare_args.pop().unwrap_or_default()
    }

    /// Keeps the memory of these arguments for a later command.
    pub(super) fn keep_args(&mut self, args: Vec<Arg<'a>>) {
        keep_short(&mut self.spare_args, args);
    }

    /// Adds a reply that is known already.
    pub(super) fn push_text(&mut self, text: &[u8]) {
        if self.is_empty() {
            self.replies.push_value(text, b"");
            self.replies.end_reply();
            return;
        }
        self.texts.extend_from_slice(text);
        if self.texts.len() >= SMALL_REPLY_LEN {
            self.flush();
        }
    }

    /// Counts a command that was answered without a request.
    pub(super) fn note_answered(&mut self, call: Call<'a>, has_failed: bool) {
        self.connection.count_requests(Kind::Other, 1);
        self.connection.meter.note(&call, has_failed);
        self.connection.pipeline.end_command(has_failed);
        // If jobs are queued, this command's time is charged together with theirs.
        if self.is_empty() {
            self.connection.meter.charge(Some(&call));
        }
        self.keep_args(call.args);
    }

    /// Adds a message. It is published when the requests before it have ended.
    ///
    /// Later requests do not wait for the message, or each message would cost a sync (R56).
    pub(super) fn push_message(&mut self, call: Call<'a>, is_silent: bool) {
        self.connection.count_requests(Kind::Other, 1);
        self.messages.push(Message {
            call,
            is_silent,
            job_count: self.jobs.len(),
            text_end: self.texts.len(),
        });
    }

    fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.messages.is_empty()
    }

    /// Adds a request, and executes the queued ones if there are enough.
    pub(super) fn push(&mut self, request: Request<'a>, is_silent: bool) {
        let kind = kind_of(&request);
        if kind != self.last_kind {
            self.flush_counts();
            self.last_kind = kind;
        }
        self.uncounted_count += 1;
        if self.connection.server.node.may_await_admission(request.database()) {
            self.await_admission(&request);
        }
        let mut job = self.connection.job_of(request);
        self.jobs_len += self.added_len(&job);
        job.text_end = self.texts.len();
        job.is_silent = is_silent;
        if job.may_split {
            self.execute_or_split(job);
            return;
        }
        self.jobs.push(job);
        let is_grouped = self.connection.pipeline.is_grouped();
        let count_max = if is_grouped { MEMBER_COUNT_MAX } else { BATCH_COUNT_MAX };
        if self.jobs.len() >= count_max || self.jobs_len >= LARGE_REPLY_LEN {
            self.flush();
        }
    }

    /// Returns the bytes that a job adds to the window. Only the first call of a script adds its
    /// source, so that the calls of a long script share their syncs (R147).
    #[inline]
    fn added_len(&self, job: &Job<'_>) -> usize {
        let shared_len = job.request.shared_len();
        let is_repeated =
            shared_len > 0 && self.jobs.iter().any(|other| other.route.shape == job.route.shape);
        job.request.byte_len() + if is_repeated { 0 } else { shared_len }
    }

    /// Delays a write to a cache until eviction has freed space (R93). Only the window's first
    /// write waits, unless the bytes that may be written in the current eviction round (its
    /// *credit*) are used up.
    #[inline(never)]
    fn await_admission(&mut self, request: &Request<'_>) {
        let Some(database) = request.growing_database() else { return };
        let node = &self.connection.server.node;
        let is_first = !std::mem::replace(&mut self.is_admitted, true);
        let must_wait = node.overdraws_credit(request.byte_len())
            || is_first && node.admission_wait(database).is_some();
        if !must_wait {
            return;
        }
        self.flush();
        self.replies.flush_all();
        self.connection.server.node.await_admission(database);
        self.connection.pipeline.resume();
        self.wait_count += 1;
    }

    /// Adds the last requests to the server's counters.
    fn flush_counts(&mut self) {
        if self.uncounted_count > 0 {
            self.connection.count_requests(self.last_kind, self.uncounted_count);
            self.uncounted_count = 0;
        }
    }

    /// Executes a command like `MGET` or `DEL` atomically, or key by key if it does not fit a
    /// transaction.
    fn execute_or_split(&mut self, job: Job<'a>) {
        let request = job.request.clone();
        let is_silent = job.is_silent;
        self.jobs.push(job);
        if self.execute_jobs() == Executed::AllButLast {
            execute_by_key(self.connection, self.replies, &request, is_silent);
        }
    }

    /// Executes whatever is queued, and replies.
    pub(super) fn flush(&mut self) {
        self.flush_counts();
        if !self.is_empty() {
            self.execute_jobs();
        }
    }

    /// Executes the queued requests, and replies. The last one may have to be split by key instead.
    fn execute_jobs(&mut self) -> Executed {
        self.flush_counts();
        let ClientConnection { server, pipeline, meter, no_op_writes, was_input_over, .. } =
            self.connection;
        if !self.messages.is_empty() {
            pipeline.note_effect();
        }
        let halt = pipeline.halt();
        let mut output =
            Output::begin(server, meter, self.replies, &self.texts, &self.messages, halt);
        let read_count =
            output.answer_first_reads(&mut self.jobs, no_op_writes, &mut self.read_buf);
        let (_, rest) = self.jobs.split_at_mut(read_count);
        if !rest.is_empty() {
            if !server.node.is_standalone() {
                note_writes(&server.context.databases, rest);
            }
            pipeline.run(rest, &mut output);
        }
        let halt = output.halt();
        *was_input_over = output.was_input_over();
        let executed = output.finish();
        if executed == Executed::AllButLast {
            pipeline.set_halt(halt);
        }

        // The jobs ran together, so charge all their time to the one that is probably the slowest.
        let first_long = self.jobs.iter().find(|job| job.route.may_run_long);
        let slowest = first_long.or(self.jobs.get(read_count)).or(self.jobs.first());
        meter.charge(
            slowest.map(|job| job.request.call()).or(self.messages.first().map(|it| &it.call)),
        );
        self.messages.clear();

        for job in &mut self.jobs {
            keep_short(&mut self.spare_args, job.request.take_args());
        }
        self.jobs.clear();
        self.jobs_len = 0;
        self.texts.clear();
        self.wait_count += 1;
        executed
    }

    /// Executes the remaining requests, and returns the buffers to the pool.
    pub(super) fn finish(mut self) {
        self.flush();
        let Self { connection, jobs, read_buf, mut spare_args, .. } = self;
        connection.meter.charge(None);
        spare_args.truncate(SPARE_COUNT_MAX);
        SPARE.put(WindowMemory {
            read_buf: if read_buf.capacity() > KEPT_LEN_MAX { Vec::new() } else { read_buf },
            jobs: recycle(jobs),
            args: spare_args,
        });
    }
}

/// Counts the writes among some jobs, for the status of the cluster.
fn note_writes(databases: &DatabaseUse, jobs: &[Job<'_>]) {
    for run in jobs.chunk_by(|one, next| one.request.database() == next.request.database()) {
        let mut count = 0;
        let mut batch_count = 0;
        for job in run.iter().filter(|job| job.route.access == Access::Write) {
            count += 1;
            batch_count += u64::from(job.choice.fallback == ExecutionPath::Batch);
        }
        if let Some(first) = run.first().filter(|_| count > 0) {
            databases.note_writes(first.request.database(), count, batch_count);
        }
    }
}

/// Keeps a vector of arguments for reuse, unless it is large.
fn keep_short(spare: &mut Vec<Vec<Arg<'static>>>, args: Vec<Arg<'_>>) {
    if args.capacity() <= SPARE_ARG_COUNT_MAX {
        spare.push(recycle(args));
    }
}

/// Returns the kind under which a request is counted.
fn kind_of(request: &Request<'_>) -> Kind {
    if !request.is_simple() {
        Kind::Other
    } else if !request.is_write() {
        Kind::Get
    } else if request.is_delete() {
        Kind::Delete
    } else {
        Kind::Put
    }
}
