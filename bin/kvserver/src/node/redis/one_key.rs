//! Collects a connection's commands for one key, and carries them out together.
//!
//! Writes that follow each other become one batch for the machine. Reads that follow each other are looked up together, and answered
//! without the machine if it has permitted reads of their slots. In a cluster, all that follows the first other command is routed.

use bitcask::Found;
use cluster::SlotId;
use hashring::Token;
use net::{LARGE_REPLY_LEN, Replies};
use protocol::Dialect;

use super::super::client_requests::{ClientRequest, ClientRequests};
use super::super::operations::{Kind, Outcome};
use super::super::permitted_reads::KeyRead;
use super::super::storage::current;
use super::collected::Collected;
use super::redis_session::RedisSession;
use super::replies;
use crate::failed_requests;
use crate::redis::call::{Call, Kind as CommandKind};
use crate::request_counts;
use crate::wall_clock::now_ms;

/// Buffer for reading values that a connection keeps.
const RECORD_LEN_KEPT: usize = 16 * 1024;

/// Longest value that is copied into the reply buffer.
const COPIED_LEN_MAX: usize = 16 * 1024;

impl RedisSession {
    /// Collects a command for one key.
    pub(super) fn collect<'a>(
        &mut self,
        call: Call<'a>,
        collected: &mut Collected<'a>,
        replies: &mut Replies,
    ) {
        let counted = match call.command.kind {
            CommandKind::Read(_) => request_counts::Kind::Get,
            _ if call.command.name == "del" => request_counts::Kind::Delete,
            _ => request_counts::Kind::Put,
        };
        self.common.counts.add(self.number, counted);
        if is_read(&call) && self.is_silent() {
            return;
        }
        let token = Token::of_key(call.key());
        let slot = self.node.slot_of(token);
        let is_write_alone = !is_read(&call) && self.node.is_standalone();
        let other_count =
            if is_write_alone { collected.calls.len() } else { collected.requests.len() };
        if other_count > 0 {
            self.submit(collected, replies);
        }
        let is_large = is_write_alone
            && call.returns_old_value()
            && self.claim_for_old_value(token, call.key(), collected, replies);
        if is_large && replies.is_dead() {
            return;
        }
        collected.requests.write_tokens.extend(is_write_alone.then_some(token));
        if !is_write_alone {
            collected.calls.push((slot, call));
        } else if let Some(put) = ClientRequest::redis_put(slot, &call) {
            collected.requests.push(put);
            collected.keep_args(call.args);
        } else {
            collected.requests.push(ClientRequest::redis(slot, call, None));
        }
        if is_large || collected.requests.len() + collected.calls.len() >= ClientRequests::COUNT_MAX
        {
            self.submit(collected, replies);
        }
    }

    /// Waits for memory if the value that a write returns is large. Returns whether it is.
    fn claim_for_old_value(
        &mut self,
        token: Token,
        key: &[u8],
        collected: &mut Collected<'_>,
        replies: &mut Replies,
    ) -> bool {
        if collected.requests.write_tokens.contains(&token) {
            // An earlier write may change the length.
            self.submit(collected, replies);
        }
        let len = self.node.record_len(self.node.slot_of(token), key);
        let is_large = len >= LARGE_REPLY_LEN;
        if is_large {
            self.submit(collected, replies);
            replies.claim(len);
        }
        is_large
    }

    /// Carries out the collected commands, and replies.
    pub(super) fn submit(&mut self, collected: &mut Collected<'_>, replies: &mut Replies) {
        if !collected.calls.is_empty() {
            collected.remove_calls(self.answer_first_reads(&collected.calls, replies));
        }
        if !collected.calls.is_empty() {
            self.route_and_reply(collected.calls.drain(..).map(|(_, call)| call), replies);
        } else if !collected.requests.is_empty() {
            self.submit_writes(&mut collected.requests, replies);
            collected.clear_requests();
        } else {
            return;
        }
        // They may have waited for disks and other servers.
        self.now_ms = now_ms();
    }

    /// Gives writes to the machine of a server alone, and replies.
    fn submit_writes(&mut self, requests: &mut ClientRequests<'_>, replies: &mut Replies) {
        let dialect = Dialect::Native;
        let (has_more, sync_position) = self.node.submit(requests, dialect, &mut self.batch);
        match sync_position.filter(|_| requests.has_replies() && !self.is_silent()) {
            Some(upto) => {
                self.node.send_when_synced(upto, requests, dialect, replies);
            }
            None => requests.encode(dialect, replies.buffer()),
        }
        if has_more {
            for (kind, outcome) in self.batch.wait() {
                match outcome {
                    Outcome::Replied(reply) => {
                        failed_requests::note(&reply);
                        replies::encode(kind == Kind::RedisSet, &reply, replies.buffer());
                    }
                    Outcome::Failed(reason) => {
                        failed_requests::note_refused();
                        replies::refuse(&reason, replies.buffer());
                    }
                }
            }
        }
    }

    /// Answers calls until one is a write or needs routing. Returns how many it has answered.
    fn answer_first_reads(&mut self, calls: &[(SlotId, Call<'_>)], replies: &mut Replies) -> usize {
        let count = calls.iter().take_while(|(_, call)| is_read(call)).count();
        let reads = calls.iter().take(count);
        let begun_at = self.node.begin_reads(reads.clone().map(|(slot, call)| (*slot, call.key())));
        for (index, (slot, call)) in reads.enumerate() {
            let read = KeyRead { slot: *slot, key: call.key(), begun_at };
            while !self.read_by_permit(read, call, replies) {
                if !self.node.is_standalone() {
                    return index;
                }
                if let Err(error) = self.renew_permit(read) {
                    failed_requests::note_refused();
                    self.writer(replies).error(error);
                    break;
                }
            }
            replies.end_reply();
        }
        count
    }

    /// Answers a read if the machine has permitted reads of its slot. Returns whether it has.
    fn read_by_permit(
        &mut self,
        read: KeyRead<'_>,
        call: &Call<'_>,
        replies: &mut Replies,
    ) -> bool {
        if self.read_up_to(LARGE_REPLY_LEN - 1, read, call, replies) {
            return true;
        }
        let len = self.node.record_len(read.slot, read.key);
        if len < LARGE_REPLY_LEN {
            return false;
        }
        // A large value must wait for memory first. A client that is gone meanwhile needs no answer.
        !replies.claim(len) || self.read_up_to(usize::MAX, read, call, replies)
    }

    /// Answers a read if it is permitted and the key's record has at most `len_max` bytes. Returns whether it has.
    fn read_up_to(
        &mut self,
        len_max: usize,
        read: KeyRead<'_>,
        call: &Call<'_>,
        replies: &mut Replies,
    ) -> bool {
        let is_get = call.command.name == "get";
        let answer = |found: Option<Found<'_>>| {
            if let Some(Found { value, .. }) = found
                && is_get
                && value.len() > COPIED_LEN_MAX
            {
                let out = replies.buffer();
                out.push(b'$');
                resp::push_decimal(out, value.len() as u64);
                out.extend_from_slice(b"\r\n");
                return replies.push_value(value, b"\r\n");
            }
            call.run(found.map(current), replies.buffer());
        };
        let is_read = self.node.read_by_permit(read, &mut self.record, len_max, answer);
        if self.record.capacity() > RECORD_LEN_KEPT {
            self.record = Vec::new();
        }
        is_read
    }

    /// Reads a key through the machine, which then permits further reads.
    fn renew_permit(&mut self, read: KeyRead<'_>) -> Result<(), String> {
        let mut requests = ClientRequests::default();
        requests.push(ClientRequest::read(Kind::Get, read.slot, read.key.into()));
        self.node.submit(&mut requests, Dialect::Native, &mut self.batch);
        match self.batch.wait().pop() {
            Some((_, Outcome::Replied(cluster::Reply::Refused(refusal)))) => {
                Err(replies::refusal_text(&refusal).to_owned())
            }
            Some((_, Outcome::Failed(reason))) => Err(format!("ERR {reason}")),
            _ => Ok(()),
        }
    }
}

fn is_read(call: &Call<'_>) -> bool {
    matches!(call.command.kind, CommandKind::Read(_))
}
