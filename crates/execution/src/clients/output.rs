//! Sends the replies of a window (the requests from one read of the socket) in the order of its
//! requests.
//!
//! A standalone server commits a write before syncing it. The write's reply and all later replies
//! are then *held*, and the thread that completes the sync sends them. The connection's thread does
//! not wait.

use std::ops::Range;

use cluster::execution_paths::ExecutionPath;
use cluster::execution_paths::read::Unanswered;
use cluster::router::Halt;
use cluster::{Refusal, Reply};
use net::{Replies, SMALL_REPLY_LEN};
use node::front_end::{LocalRequest as _, RoundQuota};
use node::{Attempt, Client, Node, failed_requests};
use redis::{Call, Exchange, Meter, Tally};
use resp::{Protocol, Writer};

use super::no_op_writes::NoOpWrites;
use crate::request::job::{Job, RecordRead};
use crate::servers::handle::ServerHandle;
use crate::wire::errors::{UNKNOWN, error, final_reply, refusal_text};

/// How the execution of a window's requests has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Executed {
    All,
    /// The last request has no reply yet. It does not fit a transaction, and must be executed key
    /// by key.
    AllButLast,
}

/// A message that is not published yet.
#[derive(Debug)]
pub(super) struct Message<'a> {
    pub(super) call: Call<'a>,
    /// Whether the client wants no reply.
    pub(super) is_silent: bool,
    /// The number of requests, and the bytes of `texts`, that precede the message in its window.
    pub(super) job_count: usize,
    pub(super) text_end: usize,
}

/// Writes the replies of one window to the client.
pub(super) struct Output<'w> {
    server: &'w ServerHandle,
    node: &'w Node,
    exchange: &'w Exchange,
    meter: &'w mut Meter,
    replies: &'w mut Replies,
    /// The replies that needed no request, such as `QUEUED`. They are sent between the replies to
    /// requests.
    texts: &'w [u8],
    /// How much of `texts` has been sent.
    sent_text_len: usize,
    /// The unpublished messages, and the number of answered requests.
    messages: &'w [Message<'w>],
    answered_count: usize,
    held: Option<Held>,
    /// Whether memory is claimed for the next reply.
    has_claim: bool,
    executed: Executed,
    /// Whether the pipeline is halted, as of the replies so far. After a failed write, a pipeline's
    /// later writes are refused (R183).
    halt: Halt,
    /// Whether the client had sent nothing more when the last reply of a halted pipeline left.
    was_input_over: bool,
}

/// Replies that wait for a sync.
#[derive(Default)]
struct Held {
    /// The position that must be synced.
    position: u64,
    bytes: Vec<u8>,
    dependent: Vec<Dependent>,
}

/// A held reply that is valid only if the sync succeeds.
struct Dependent {
    /// The reply's position in the held bytes.
    range: Range<usize>,
    has_written: bool,
}

impl Held {
    /// Returns what is sent instead if the sync has failed.
    fn into_errors(self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut start = 0;
        for Dependent { range, has_written } in self.dependent {
            out.extend_from_slice(self.bytes.get(start..range.start).unwrap_or_default());
            if has_written {
                out.extend(error(UNKNOWN));
                failed_requests::note_unknown(1);
            } else {
                out.extend(error(refusal_text(Refusal::Broken)));
            }
            start = range.end;
        }
        out.extend_from_slice(self.bytes.get(start..).unwrap_or_default());
        out
    }
}

impl<'w> Output<'w> {
    /// Creates the output, and publishes the messages that precede the first request.
    pub(super) fn begin(
        server: &'w ServerHandle,
        meter: &'w mut Meter,
        replies: &'w mut Replies,
        texts: &'w [u8],
        messages: &'w [Message<'w>],
        halt: Halt,
    ) -> Self {
        let mut output = Self {
            server,
            node: &server.node,
            exchange: &server.exchange,
            messages,
            answered_count: 0,
            meter,
            replies,
            texts,
            sent_text_len: 0,
            held: None,
            has_claim: false,
            executed: Executed::All,
            halt,
            was_input_over: false,
        };
        output.publish_due();
        output
    }

    pub(super) fn halt(&self) -> Halt {
        self.halt
    }

    pub(super) fn was_input_over(&self) -> bool {
        self.was_input_over
    }

    /// Counts a request as answered.
    fn end_request(&mut self) {
        self.answered_count += 1;
        if !self.messages.is_empty() {
            self.publish_due();
        }
    }

    /// Publishes the messages whose preceding requests are all answered, and replies to them.
    fn publish_due(&mut self) {
        let count = self.messages.partition_point(|it| it.job_count <= self.answered_count);
        let Some(due @ [_, ..]) = self.messages.split_off(..count) else { return };
        if let Halt::Writes(refusal) = self.halt {
            return self.refuse_messages(due, refusal);
        }
        // Wait for the sync before publishing: subscribers must not learn of a write that may still
        // be lost (R56).
        self.replies.wait_completed();
        if let Some(held) = &self.held {
            self.node.await_sync(held.position);
        }
        self.replies.set_in_parts(true);
        let receiver_counts = self.exchange.publish(due.iter().map(|message| &message.call));
        for (message, receiver_count) in due.iter().zip(receiver_counts) {
            self.send_texts_up_to(message.text_end);
            let has_failed = false;
            self.meter.note(&message.call, has_failed);
            if !message.is_silent {
                Writer::new(self.buffer(), Protocol::Resp2).integer(receiver_count);
            }
        }
        self.let_messages_follow();
    }

    /// Refuses messages that could announce a write which has failed (R183).
    #[cold]
    fn refuse_messages(&mut self, messages: &[Message<'_>], refusal: Refusal) {
        let reply = error(refusal_text(refusal));
        for Message { call, is_silent, text_end, .. } in messages {
            self.send_texts_up_to(*text_end);
            let has_failed =
                self.meter.note_if_error(call.stored_database(), Some(call.command), &reply);
            self.meter.note(call, has_failed);
            if !is_silent {
                self.buffer().extend_from_slice(&reply);
            }
        }
    }

    /// Releases the replies so far, which are all durable, so that messages that the client has
    /// published to itself can be pushed after them.
    fn let_messages_follow(&mut self) {
        let unsynced = self.held.as_ref().map(|held| held.position);
        self.release();
        self.replies.set_in_parts(false);
        if let Some(position) = unsynced {
            self.hold(position);
        }
    }

    /// Returns the buffer for a reply that stays valid even if the sync fails.
    fn buffer(&mut self) -> &mut Vec<u8> {
        match &mut self.held {
            Some(held) => &mut held.bytes,
            None => self.replies.buffer(),
        }
    }

    /// Answers the leading reads of `jobs`, until one lacks a permit or is large. Returns the
    /// number answered. A write that turns out to change nothing counts as a read. `buf` is scratch
    /// space for values.
    pub(super) fn answer_first_reads(
        &mut self,
        jobs: &mut [Job<'_>],
        no_op_writes: &mut NoOpWrites,
        buf: &mut Vec<u8>,
    ) -> usize {
        let count = jobs.iter().take_while(|job| job.choice.path == ExecutionPath::Read).count();
        if count == 0 && !jobs.first().is_some_and(|job| job.may_be_no_op(self.node)) {
            return 0;
        }
        let keys = jobs.iter().take(count).map(|job| (job.route.slot, job.key()));
        let begun_at = self.node.begin_reads(keys);
        // Each read may use the connection's whole memory quota, because each reply is sent before
        // the next read, unless it is short.
        let quota = RoundQuota { round_len: self.replies.quota_len(), ..RoundQuota::default() };
        let attempt = Attempt { quota, ..Attempt::default() };
        let limits = RecordRead { begun_at, len_max: quota.large_len() - 1 };
        for (index, job) in jobs.iter_mut().enumerate() {
            let is_write = job.choice.path != ExecutionPath::Read;
            if is_write && !(job.may_be_no_op(self.node) && no_op_writes.begin(job.route.shape)) {
                return index;
            }
            self.send_texts_up_to(job.text_end);

            // Write the reply straight into the buffer of the connection.
            let out = self.replies.buffer();
            let start = out.len();
            let (read, tally) = Tally::of(|| {
                if is_write {
                    job.read_no_op_into(&self.server.node, attempt, buf, out)
                } else {
                    job.read_into(self.node, attempt, limits, buf, out)
                }
            });
            if is_write {
                no_op_writes.end(job.route.shape, read.is_ok());
            }

            // The first read that cannot be answered here, and all after it, go to the router.
            if let Err(unanswered) = read {
                if let Unanswered::Left(why) = unanswered {
                    job.route.leave(why);
                }
                return index;
            }
            tally.count();
            let reply = out.get(start..).unwrap_or_default();
            job.request.count_queued(reply);
            let command = Some(job.request.call().command);
            let has_failed = self.meter.note_if_error(job.request.database(), command, reply);
            self.meter.note(job.request.call(), has_failed);
            if job.is_silent {
                out.truncate(start);
            }
            self.replies.end_reply();
            self.end_request();
        }
        jobs.len()
    }

    /// Sends what is left after the last request.
    pub(super) fn finish(mut self) -> Executed {
        self.release();
        self.send_texts_up_to(self.texts.len());
        self.executed
    }

    fn send_texts_up_to(&mut self, end: usize) {
        let text = self.texts.get(self.sent_text_len..end).unwrap_or_default();
        self.sent_text_len = end;
        self.buffer().extend_from_slice(text);
    }

    fn send_or_hold(&mut self, reply: &[u8], has_written: bool) {
        if let Some(held) = &mut self.held {
            let start = held.bytes.len();
            held.bytes.extend_from_slice(reply);
            held.dependent.push(Dependent { range: start..held.bytes.len(), has_written });
        } else {
            self.replies.push_value(reply, b"");
            self.replies.end_reply();
        }
    }

    /// Hands the held replies to the thread that completes their sync.
    fn release(&mut self) {
        let Some(held) = self.held.take() else { return };
        let ticket = self.replies.reserve();
        self.node.when_synced(Some(held.position), move |is_synced| {
            ticket.complete(if is_synced { held.bytes } else { held.into_errors() });
        });
    }
}

impl Client<Job<'_>> for Output<'_> {
    fn reply(&mut self, job: &Job<'_>, reply: Reply, may_repeat: bool) {
        self.send_texts_up_to(job.text_end);
        let may_work_by_key = matches!(
            reply,
            Reply::Refused(
                Refusal::CrossSlot
                    | Refusal::TooLarge
                    | Refusal::TooMuchUsed
                    | Refusal::SlotOverflow
                    | Refusal::Full
                    | Refusal::NoMemory
            )
        );
        if may_work_by_key && job.may_split {
            self.executed = Executed::AllButLast;
            return;
        }
        self.halt.note(&job.route, &reply);
        // Check for more input before the reply is sent, which may happen at once. Whatever the
        // client sends after that reply is a new pipeline (R183).
        self.was_input_over = self.halt != Halt::None && !self.replies.has_more_input();
        let has_written = !reply.is_reading() && !matches!(reply, Reply::Refused(_));
        let reply = final_reply(&job.request, &reply, may_repeat, self.replies);
        let unsynced = self.held.as_ref().map(|held| held.position);
        // If the request has published messages, wait for the sync before sending them: subscribers
        // must not learn of a write that may still be lost (R56).
        let mut has_messages = false;
        let await_sync = || {
            has_messages = true;
            self.replies.set_in_parts(true);
            unsynced.is_none_or(|position| self.node.await_sync(position))
        };
        let reply = self.exchange.open(reply, await_sync);
        job.request.count_queued(&reply);
        let command = Some(job.request.call().command);
        let has_failed = self.meter.note_if_error(job.request.database(), command, &reply);
        self.meter.note(job.request.call(), has_failed);
        // No memory quota covers held replies. So once they are no longer small, this thread waits
        // for the sync itself and releases them.
        if let Some(held) = &self.held
            && held.bytes.len() + reply.len() >= SMALL_REPLY_LEN
            && self.node.await_sync(held.position)
        {
            self.release();
        }
        let pushes =
            if has_written { self.server.invalidate_written(&job.request) } else { Vec::new() };
        if !job.is_silent {
            self.send_or_hold(&reply, has_written);
        }
        if !pushes.is_empty() {
            self.buffer().extend(pushes);
        }
        if has_messages {
            self.let_messages_follow();
        }
        if self.has_claim {
            // Send the reply now, because other clients may be waiting for the memory that it has
            // claimed.
            self.has_claim = false;
            self.release();
            self.replies.flush_all();
            if let Some(position) = unsynced {
                self.hold(position);
            }
        }
        self.end_request();
    }

    fn hold(&mut self, position: u64) {
        let held = self.held.get_or_insert_default();
        held.position = held.position.max(position);
    }

    fn quota_len(&mut self) -> usize {
        self.replies.quota_len()
    }

    fn claim(&mut self, len: usize) -> bool {
        self.release();
        self.has_claim = self.replies.claim(len.min(redis::REPLY_LEN_MAX));
        self.has_claim
    }

    fn raise_claim(&mut self, len: usize) -> bool {
        self.release();
        let is_raised = self.replies.raise_claim(len.min(redis::REPLY_LEN_MAX));
        self.has_claim |= is_raised;
        is_raised
    }
}
