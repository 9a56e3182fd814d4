//! Carries out commands for one key wherever the key's server is.
//!
//! ```text
//! read ──▶ is it permitted here? ──▶ answered
//! write, other reads ──▶ is this server the slot's primary? ─ yes ─▶ machine
//!                                                           └ no ──▶ passed on, with all others for that server
//! the value is large ──▶ again when earlier replies are sent and memory is claimed for it
//! refused because servers change, or lost on the way ──▶ again after a pause, for a limited time
//! ```
//!
//! Every write has a request id, so one whose outcome was lost can be sent again and counts once (R24). If the result of the first try
//! is gone, such as the sum of an `INCR`, the reply is an error and not a guess.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use hashring::Token;
use net::{LARGE_REPLY_LEN, Replies};
use protocol::Dialect;

use super::super::client_requests::{ClientRequest, ClientRequests};
use super::super::clock;
use super::super::host::Node;
use super::super::operations::{Batch, Kind, Outcome};
use super::super::patience::Patience;
use super::super::permitted_reads::{KeyRead, ReadOrder};
use super::super::storage::current;
use super::large_values::LargeValues;
use super::links::Lane;
use super::redis_session::RedisSession;
use super::request_ids::RequestIds;
use super::routed::{
    Routed, State, give_up_failed, give_up_overtaken, next_of_each_key, write_passed_on,
};
use crate::redis::call::Call;
use crate::wall_clock::now_ms;

/// How long a command is tried again: longer than a failover takes, shorter than clients wait.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(4);

/// Pause before another try.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A script whose try fails after this time is not tried again. It may be what has stalled its server,
/// and would stall each successor too. A killed or frozen server is replaced sooner.
const SCRIPT_TRY_MAX: Duration = Duration::from_millis(2500);

/// Writes to one server count as large from this many bytes on, as they do for credit.
const LARGE_WRITES_LEN: usize = 64 << 10;

impl RedisSession {
    /// Carries out commands for one key each, wherever their servers are, and sends their replies.
    pub(super) fn route_and_reply<'a>(
        &mut self,
        calls: impl IntoIterator<Item = Call<'a>>,
        replies: &mut Replies,
    ) {
        let is_silent = self.is_silent();
        self.route(calls, replies, |reply, replies| {
            if !is_silent {
                replies.push_value(&reply, b"");
                replies.end_reply();
            }
        });
    }

    /// Carries out commands that have short replies, and returns these in the same order.
    pub(super) fn route_and_collect<'a>(
        &mut self,
        calls: impl IntoIterator<Item = Call<'a>>,
        replies: &mut Replies,
    ) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        self.route(calls, replies, |reply, _| all.push(reply));
        all
    }

    /// Carries out commands batch by batch, and gives their replies to `take` in the same order. One large value at most is in memory.
    /// The rest is dropped if the client is gone.
    fn route<'a>(
        &mut self,
        calls: impl IntoIterator<Item = Call<'a>>,
        replies: &mut Replies,
        mut take: impl FnMut(Vec<u8>, &mut Replies),
    ) {
        let mut rest = calls.into_iter().map(|call| Routed::new(&self.node, call, None));
        let (mut batch, mut has_claim) = (VecDeque::new(), false);
        while !replies.is_dead() {
            if batch.is_empty() {
                batch.extend(rest.by_ref().take(ClientRequests::COUNT_MAX));
            }
            let Some(first) = batch.front_mut() else { return };
            match &mut first.state {
                State::Open => {
                    self.node.try_repeatedly(batch.make_contiguous(), self.number, &mut self.ids);
                }
                State::Large(len) => {
                    has_claim = replies.claim(*len);
                    (first.state, first.must_be_small, first.was_large) =
                        (State::Open, false, true);
                    let now_ms = now_ms();
                    batch.iter_mut().for_each(|routed| routed.call.cx.now_ms = now_ms);
                }
                State::Answered(reply) => {
                    super::replies::count(reply);
                    take(std::mem::take(reply), replies);
                    batch.pop_front();
                    if std::mem::take(&mut has_claim) {
                        replies.flush_all();
                    }
                }
            }
        }
    }
}

impl Node {
    /// Tries commands, here and on other servers, until a round has no failure or the time is over.
    fn try_repeatedly(self: &Arc<Self>, all: &mut [Routed<'_>], number: u64, ids: &mut RequestIds) {
        let count_left = |all: &[Routed<'_>]| all.iter().filter(|one| one.needs_try()).count();
        let patience = self.progress.allow(RETRY_MAX);
        let mut failing_since = None;
        loop {
            let left_count = count_left(all);
            let mut next = next_of_each_key(all);
            let tried_count = next.len();
            if tried_count == 0 {
                return;
            }
            // What was refused may get a later number than others of its slot, what was lost must keep its own.
            for write in next.iter_mut().filter(|one| one.is_write() && !one.is_lost) {
                write.request = Some(ids.next());
            }
            let begun = patience.waited();
            self.try_all(next, number, patience);
            if patience.waited() - begun >= SCRIPT_TRY_MAX {
                all.iter_mut()
                    .filter(|one| one.is_script() && one.needs_try())
                    .for_each(Routed::give_up);
            }
            give_up_overtaken(all);
            let done_count = left_count.saturating_sub(count_left(all));
            if done_count >= tried_count {
                return;
            }
            // A try may take long and then fail, such as one at a server whose disk hangs.
            let waited = patience.waited();
            let failing_for = waited - *failing_since.get_or_insert(waited);
            if patience.left().is_zero() || failing_for >= RETRY_MAX {
                return give_up_failed(all);
            }
            // Commands that waited for earlier ones of their keys, or for a permit, can go at once.
            let mut can_go_on = done_count > 0;
            for routed in &mut *all {
                can_go_on |= std::mem::take(&mut routed.is_permitted);
            }
            if !can_go_on {
                thread::sleep(RETRY_PAUSE);
            }
        }
    }

    fn try_all(
        self: &Arc<Self>,
        mut next: Vec<&mut Routed<'_>>,
        number: u64,
        patience: Patience<'_>,
    ) {
        let map = self.inspect(|core| core.machine.shared_map());
        let (mut here, mut elsewhere) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let mut large = LargeValues::default();
        next.retain_mut(|routed| large.admit(self, routed));
        let read_slots = next.iter().filter(|routed| !routed.is_write()).map(|routed| routed.slot);
        self.ask_for_permits(read_slots.filter(|slot| map.slot(*slot).is_member(self.id)));
        for routed in self.read_all_here(next) {
            match map.slot(routed.slot).primary_id() {
                Some(id) if id == self.id => here.push(routed),
                Some(id) => {
                    if !routed.is_write() {
                        self.look_for_damage(routed);
                    }
                    elsewhere.entry((id, routed.is_write())).or_default().push(routed);
                }
                None => {}
            }
        }
        let passed_on: Vec<_> = elsewhere
            .into_iter()
            .filter_map(|((id, is_write), group)| {
                let address = &map.servers().get(&id)?.address;
                let mut requests = Vec::new();
                for (index, routed) in group.iter().enumerate() {
                    write_passed_on(routed, index, &mut requests);
                }
                let is_large = requests.len() >= LARGE_WRITES_LEN
                    || group.iter().any(|routed| routed.was_large);
                let writes = if is_large { Lane::LargeWrites } else { Lane::Writes };
                let lane = (number, if is_write { writes } else { Lane::Reads });
                Some((id, self.pass_on((id, address), lane, &requests, group.len()), group))
            })
            .collect();
        self.run_here(here, patience);
        for (id, answer, group) in passed_on {
            let is_replaced = || {
                let map = self.inspect(|core| core.machine.shared_map());
                group.iter().all(|routed| map.slot(routed.slot).primary_id() != Some(id))
            };
            let mut replies = answer.wait(|| patience.left(), is_replaced).into_iter();
            for routed in group {
                match replies.next() {
                    Some(reply) => routed.take_reply(reply),
                    None => routed.note_failure(answer.may_be_done()),
                }
            }
        }
    }

    /// Has the machine repeat a read that failed although it is permitted, so that it replaces a damaged copy (R4). Nobody waits for
    /// the result: the primary answers the client.
    fn look_for_damage(self: &Arc<Self>, routed: &Routed<'_>) {
        if self.permits.snapshot(routed.slot, clock::now()).is_some() {
            let mut requests = ClientRequests::default();
            requests.push(ClientRequest::read(Kind::Get, routed.slot, routed.call.key().into()));
            let mut batch = Batch::of(Dialect::Native, [].into_iter());
            self.submit(&mut requests, Dialect::Native, &mut batch);
        }
    }

    /// Answers the reads that the machine has permitted, and returns all other commands.
    pub(super) fn read_all_here<'r, 'a>(
        &self,
        mut all: Vec<&'r mut Routed<'a>>,
    ) -> Vec<&'r mut Routed<'a>> {
        let mut order = ReadOrder::default();
        all.retain_mut(|routed| {
            routed.is_write() || !order.try_read(routed.slot, || self.read_here(routed))
        });
        all
    }

    /// Answers a read if the machine has permitted reads of its slot.
    fn read_here(&self, routed: &mut Routed<'_>) -> bool {
        let (mut buf, mut reply) = (Vec::new(), Vec::new());
        let call = &routed.call;
        let answer = |found: Option<bitcask::Found<'_>>| {
            call.run(found.map(current), &mut reply);
        };
        let read = KeyRead { slot: routed.slot, key: call.key(), begun_at: clock::now() };
        let len_max = if routed.must_be_small { LARGE_REPLY_LEN - 1 } else { usize::MAX };
        let is_read = self.read_by_permit(read, &mut buf, len_max, answer);
        if is_read {
            routed.state = State::Answered(reply);
        }
        is_read
    }

    /// Gives commands to this server's machine, once. Copies that a write needs may be gone for long, so the outcomes are awaited for a limited time.
    pub(super) fn run_here(
        self: &Arc<Self>,
        mut group: Vec<&mut Routed<'_>>,
        patience: Patience<'_>,
    ) {
        let mut batch = Batch::of(Dialect::Native, [].into_iter());
        // Each script holds the machine's lock for up to its time.
        let has_scripts = group.iter().any(|routed| routed.is_script());
        let count_max = if has_scripts { 1 } else { ClientRequests::COUNT_MAX };
        for group in group.chunks_mut(count_max) {
            let mut requests = ClientRequests::default();
            let kinds: Vec<Kind> = group
                .iter()
                .map(|routed| {
                    let (slot, call) = (routed.slot, routed.call.clone());
                    let request = match routed.is_write() {
                        true => ClientRequest::redis(slot, call, routed.request),
                        false => ClientRequest::read(Kind::Get, slot, call.key().to_vec().into()),
                    };
                    if routed.is_write() {
                        requests.write_tokens.push(Token::of_key(routed.call.key()));
                    }
                    let kind = request.kind;
                    requests.push(request);
                    kind
                })
                .collect();
            let (has_more, _) = self.submit(&mut requests, Dialect::Native, &mut batch);
            let first = requests.take_replies().into_iter();
            let rest = if has_more { batch.wait_with(Some(patience)) } else { Vec::new() };
            let outcomes = first
                .map(|reply| Some(Outcome::Replied(reply)))
                .chain(rest.into_iter().map(|(_, outcome)| outcome));
            for ((routed, kind), outcome) in group.iter_mut().zip(kinds).zip(outcomes) {
                match outcome {
                    Some(outcome) => routed.take_outcome(kind, &outcome),
                    None => routed.note_failure(true),
                }
            }
        }
    }
}
