//! A request of a Redis client as the node sees it: something to route, and an update to run.

use std::sync::Arc;
use std::time::Duration;

use bitcask::Found;
use cluster::feed::{Announcer, Classes};
use cluster::group_commit::Member;
use cluster::router::{self, Access};
use cluster::txn::{KEY_COUNT_MAX, Limits, Plan};
use cluster::{Compute, Feature, Map, Records, SlotId, Update};
use names::token_of;
use net::LARGE_REPLY_LEN;
use node::{Attempt, KeyRead, Node, Outcome, Program, Routable, Task, wall_clock};
use redis::memory_limits::request_len_max;
use redis::{CallContext, Current, Notices, Request, RunTime};

use super::link_replies::read_outcome;
use super::link_requests::write_request;
use super::member::{EndWatch, GroupedJob};
use super::run_time;
use super::stored::Stored;

/// Length of most replies to writes, such as numbers. A [`cluster::Reply`] has room for so many.
const SHORT_REPLY_LEN: usize = 16;

/// How long a reply is kept for a retry: four times as long as a router waits at most (R47).
const REPLY_KEPT_MS: u64 = 120_000;

/// A request on its way.
#[derive(Debug)]
pub(super) struct Job<'a> {
    pub(super) request: Request<'a>,
    pub(super) command: router::Command,
    is_retry: bool,
    /// Whether a disk is full. Only an update can then overwrite a value (R65).
    meets_full_disk: bool,
    /// The events that its runs announce.
    event_classes: Classes,
    /// The time that its transaction has fixed. At a primary each run takes its own.
    fixed_time: Option<RunTime>,
    /// Where the replies end, in its window's `texts`, that come before its own.
    pub(super) text_end: usize,
    /// Whether the client wants no reply.
    pub(super) is_silent: bool,
    /// Its client, if it is the try of a blocking command.
    pub(super) blocked_client: Option<EndWatch>,
}

/// Tells commands what the cluster's format level allows (R48).
pub(super) fn set_level(cx: &mut CallContext, map: &Map) {
    cx.has_collections = map.has_collections();
    cx.has_large_requests = map.allows(Feature::LargeRequests);
    cx.has_redis_74_commands = map.allows(Feature::Redis74Commands);
    cx.has_peer_questions = map.allows(Feature::PeerQuestions);
}

impl<'a> Job<'a> {
    pub(super) fn new(node: &Node, request: Request<'a>) -> Self {
        // A request that clears a slot names the slot instead of a key.
        let token = match request.cleared_position().and_then(SlotId::new) {
            Some(slot) => slot.first_token(),
            None => token_of(request.key()),
        };
        // Scripts, transactions, and commands for collections or several keys.
        let may_run_long = !request.is_simple();
        let access = if request.is_write() {
            Access::Write
        } else if may_run_long {
            Access::Inspect
        } else {
            Access::Read
        };
        let command = router::Command {
            slot: node.slot_of(token),
            key: if request.has_one_key() { Some(router::Command::hash_of(token)) } else { None },
            shape: request.shape(),
            access,
            is_script: may_run_long,
            is_spanning: may_run_long
                && node.is_spanning(request.keys(), request.may_be_forwarded()),
        };
        Self {
            request,
            command,
            is_retry: false,
            meets_full_disk: node.knows_of_full_disk(),
            event_classes: node.event_classes(),
            fixed_time: None,
            text_end: 0,
            is_silent: false,
            blocked_client: None,
        }
    }

    /// Returns a copy that has its own arguments, and has not been tried.
    fn to_owned(&self) -> Job<'static> {
        let Self { command, meets_full_disk, text_end, is_silent, .. } = *self;
        Job {
            request: self.request.to_owned(),
            command,
            is_retry: false,
            meets_full_disk,
            event_classes: self.event_classes,
            fixed_time: None,
            text_end,
            is_silent,
            blocked_client: self.blocked_client.clone(),
        }
    }

    /// Returns whether it may hold the state machine's lock for long.
    pub(super) fn may_run_long(&self) -> bool {
        self.command.is_script
    }

    /// Returns whether it needs a transaction, and could also be executed key by key.
    pub(super) fn may_split(&self) -> bool {
        self.command.is_spanning && self.request.split().is_some()
    }

    /// Appends the reply to a read, if this server has a permit and the value has at most `len_max`
    /// bytes. Returns whether it has.
    pub(super) fn read_by_permit(
        &self,
        node: &Node,
        read: KeyRead<'_>,
        len_max: usize,
        buf: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> bool {
        if self.request.is_blind() {
            let Some(has_value) = node.contains_by_permit(read) else { return false };
            let current = if has_value { Some(Current::UNSEEN) } else { None };
            self.request.read(current, out);
            return true;
        }
        node.read_by_permit(read, buf, len_max, |found| {
            let current = |Found { value, expires_at_ms, .. }| Current { value, expires_at_ms };
            self.request.read(found.map(current), out);
        })
    }
}

impl Routable for Job<'_> {
    fn command(&self) -> router::Command {
        self.command
    }

    fn key(&self) -> &[u8] {
        self.request.key()
    }

    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        if self.request.is_blind() {
            return;
        }
        if self.request.is_simple() {
            visit(self.request.key());
        } else {
            for key in self.request.keys() {
                visit(key);
            }
        }
    }

    fn task(&self, attempt: Attempt) -> Task<'_> {
        let key = self.key();
        let Attempt { request, is_retry, .. } = attempt;
        match self.request.as_put() {
            Some((value, expires_at_ms)) if !self.meets_full_disk => {
                match expires_at_ms.and_then(|_| self.request.as_timed_put()) {
                    Some((_, ttl_ms)) => attempt.timed_put(key, value, ttl_ms),
                    None => attempt.put(key, value, expires_at_ms),
                }
            }
            _ => Task::Run { key, program: self, request, is_retry },
        }
    }

    fn read(&self, node: &Node) -> Option<Vec<u8>> {
        // The node has prefetched the key, and checked the length of its value.
        let begun_at = node.begin_reads(std::iter::empty());
        let read = KeyRead { slot: self.command.slot, key: self.key(), begun_at };
        let mut reply = Vec::new();
        let is_answered = self.read_by_permit(node, read, usize::MAX, &mut Vec::new(), &mut reply);
        if is_answered { Some(reply) } else { None }
    }

    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        let mut args = Vec::with_capacity(self.request.call().args.len());
        self.request.to_forwarded(attempt.is_update, &mut args);
        write_request(self.request.call().protocol(), attempt, &args, out);
    }

    fn understand(&self, outcome: Outcome) -> router::Outcome {
        read_outcome(outcome, self.command.access)
    }

    fn set_time(&mut self, now_ms: u64) {
        self.request.set_time(now_ms);
    }

    fn fix_time(&mut self, now_us: u64) {
        self.fixed_time = Some(run_time::take(now_us, self.request.shown_time_count()));
    }

    fn plan(&self) -> Plan {
        Plan {
            keys: self.request.valid_keys().map(Into::into).collect(),
            is_blind: self.request.is_blind() || self.request.as_put().is_some(),
            is_write: self.request.is_write(),
            ..Plan::default()
        }
    }

    /// A long `MGET` goes key by key instead, which needs little memory.
    fn limits(&self) -> Limits {
        Limits {
            has_read_limit: self.may_split(),
            memory_len: request_len_max(),
            ..Limits::default()
        }
    }

    fn may_join(&self) -> bool {
        let request = &self.request;
        request.may_share_commit()
            && request.byte_len() < LARGE_REPLY_LEN
            && (request.is_simple() || request.keys().nth(KEY_COUNT_MAX).is_none())
    }

    fn to_member(&self) -> Box<dyn Member> {
        Box::new(GroupedJob::new(self.to_owned()))
    }

    fn suspend_run<T>(wait: impl FnOnce() -> T) -> T {
        redis::suspend_scripts(wait)
    }

    fn run_apart<T>(&self, limit: Option<Duration>, seed: u64, run: impl FnOnce() -> T) -> T {
        self.request.run_apart(limit, seed, run)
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
        let mut reply = Vec::with_capacity(SHORT_REPLY_LEN);
        let present = || run_time::take(wall_clock::now_us(), self.request.shown_time_count());
        let time = self.fixed_time.unwrap_or_else(present);
        let must_check_expiry = self.fixed_time.is_none() && !self.request.is_simple();
        let announcer = Announcer::new(self.event_classes, time.now_ms);
        let mut stored = Stored { records, now_ms: time.now_ms, must_check_expiry, announcer };
        let notices = self.request.run_at(time, &mut stored, &mut reply);
        stored.announcer.finish(stored.records);
        // Its messages and hints travel with the reply, because the client's server sends them.
        notices.around(reply)
    }

    fn is_script(&self) -> bool {
        self.may_run_long()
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
        let reply = Notices::without_hints(reply);
        resp::parse_integer(reply.strip_prefix(b":")?.strip_suffix(b"\r\n")?)
    }

    fn reply_of(&self, code: i64) -> Vec<u8> {
        format!(":{code}\r\n").into_bytes()
    }
}
