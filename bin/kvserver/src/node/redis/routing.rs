//! Carries out commands for one key wherever the key's server is.
//!
//! ```text
//! read ──▶ is it permitted here? ──▶ answered
//! write, other reads ──▶ is this server the slot's primary? ─ yes ─▶ machine
//!                                                           └ no ──▶ passed on, with all others for that server
//! refused because servers change, or lost on the way ──▶ again after a pause, for a limited time
//! ```
//!
//! Every write has a request id, so one whose outcome was lost can be sent again and counts once (R24). If the result of the first try
//! is gone, such as the sum of an `INCR`, the reply is an error and not a guess.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Refusal, Reply, SlotId};
use hashring::Token;
use protocol::Dialect;
use resp::{Protocol, write_request};

use super::super::client_requests::{ClientRequest, ClientRequests};
use super::super::clock;
use super::super::host::Node;
use super::super::operations::{Batch, Kind, Outcome};
use super::super::permitted_reads::{KeyRead, ReadOrder};
use super::super::storage::current;
use super::replies::{UNKNOWN, encode, error_reply, refusal_text, refuse};
use super::request_ids::RequestIds;
use crate::redis::call::{self, Call};
use crate::redis::one_slot::{TRANSACTION, is_ok_when_done};

/// How long a command is tried again: longer than a failover takes, shorter than clients wait.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(4);

/// Pause before another try.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The reply of another server that is changing: nothing was done.
pub(super) const AGAIN: &[u8] = b"-!AGAIN\r\n";

/// The reply of another server that does not know the outcome.
const LOST: &[u8] = b"-!LOST\r\n";

/// A command for one key on its way.
#[derive(Debug)]
pub(super) struct Routed<'a> {
    pub(super) call: Call<'a>,
    slot: SlotId,
    pub(super) request: Option<(u64, u64)>,
    state: State,
    /// Whether the machine has just permitted to read it.
    is_permitted: bool,
}

#[derive(Debug)]
enum State {
    /// Nothing has been done yet.
    Open,
    /// It may have been done.
    Lost,
    Answered(Vec<u8>),
}

impl<'a> Routed<'a> {
    pub(super) fn new(node: &Node, call: Call<'a>, request: Option<(u64, u64)>) -> Self {
        let slot = node.slot_of(Token::of_key(call.key()));
        Self { call, slot, request, state: State::Open, is_permitted: false }
    }

    /// Returns a command that is answered already.
    pub(super) fn answered(node: &Node, call: Call<'a>, reply: Vec<u8>) -> Self {
        Self { state: State::Answered(reply), ..Self::new(node, call, None) }
    }

    pub(super) fn is_write(&self) -> bool {
        matches!(self.call.command.kind, call::Kind::Write(_))
    }

    pub(super) fn is_answered(&self) -> bool {
        matches!(self.state, State::Answered(_))
    }

    /// Notes that this try has brought no answer.
    fn note_failure(&mut self, is_lost: bool) {
        if is_lost && self.is_write() {
            self.state = State::Lost;
        }
    }

    fn answer_error(&mut self, text: &str) {
        self.state = State::Answered(error_reply(text));
    }

    /// Returns the reply for another server's session.
    pub(super) fn into_reply_between_servers(self) -> Vec<u8> {
        match self.state {
            State::Answered(reply) => reply,
            State::Open => AGAIN.to_vec(),
            State::Lost => LOST.to_vec(),
        }
    }

    /// Takes the reply to one try.
    fn take_reply(&mut self, reply: Vec<u8>) {
        match reply.as_slice() {
            AGAIN => {}
            LOST => self.note_failure(true),
            // This try did nothing, but the lost one may have (R11: a write that reached a log is never refused).
            refused if matches!(self.state, State::Lost) && is_final_refusal(refused) => {
                self.answer_error(UNKNOWN)
            }
            _ => self.state = State::Answered(reply),
        }
    }

    /// Takes the machine's reply.
    fn take_outcome(&mut self, kind: Kind, outcome: &Outcome) {
        let mut out = Vec::new();
        match outcome {
            Outcome::Failed(reason) => refuse(reason, &mut out),
            Outcome::Replied(Reply::Value(_)) => {
                self.is_permitted = true;
                return;
            }
            Outcome::Replied(Reply::Unknown) => return self.note_failure(true),
            Outcome::Replied(Reply::Refused(refusal)) if may_pass(refusal) => return,
            Outcome::Replied(reply) => match known_result(&self.call, reply) {
                Some(known) => out.extend_from_slice(known),
                None => encode(kind == Kind::RedisSet, reply, &mut out),
            },
        }
        self.take_reply(out);
    }
}

/// Returns the reply to a command that was carried out at an earlier try, if it follows from the machine's reply: a lock that was taken is taken.
fn known_result(call: &Call<'_>, reply: &Reply) -> Option<&'static [u8]> {
    let is_stored = matches!(reply, Reply::Stored(_) | Reply::Replaced(_));
    let is_get = |arg: &resp::Arg<'_>| arg.eq_ignore_ascii_case(b"get");
    match (call.command.name, reply) {
        ("set", _) if is_stored && !call.args_from(3).iter().any(is_get) => Some(b"+OK\r\n"),
        ("transaction", _) if is_stored && is_ok_when_done(call) => Some(b"+OK\r\n"),
        ("setnx" | "persist", _) if is_stored => Some(b":1\r\n"),
        ("expire" | "pexpire" | "expireat" | "pexpireat", _) if is_stored => Some(b":1\r\n"),
        ("del" | "expire" | "pexpire" | "expireat" | "pexpireat", Reply::Deleted) => {
            Some(b":1\r\n")
        }
        _ => None,
    }
}

/// Returns whether a reply is a refusal after which no other try follows.
fn is_final_refusal(reply: &[u8]) -> bool {
    let all = [Refusal::Broken, Refusal::FewCopies, Refusal::Full, Refusal::TooLarge];
    all.iter().any(|refusal| reply == error_reply(refusal_text(refusal)))
}

/// Returns whether another try may succeed soon.
fn may_pass(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NotResponsible
            | Refusal::WriteLock
            | Refusal::Stopped
            | Refusal::Failed
            | Refusal::Busy
    )
}

impl Node {
    /// Carries out commands, here and on other servers, and returns their replies in the same order.
    pub(super) fn route(
        self: &Arc<Self>,
        calls: Vec<Call<'_>>,
        (number, ids): (u64, &mut RequestIds),
    ) -> Vec<Vec<u8>> {
        let mut all: Vec<_> = calls.into_iter().map(|call| Routed::new(self, call, None)).collect();
        let until = Instant::now() + RETRY_MAX;
        loop {
            for routed in all.iter_mut().filter(|routed| routed.is_write()) {
                // What was refused may get a later number than others of its slot, what was lost must keep its own.
                if matches!(routed.state, State::Open) {
                    routed.request = Some(ids.next());
                }
            }
            let answered_count = all.iter().filter(|routed| routed.is_answered()).count();
            self.try_all(&mut all, number, until);
            give_up_overtaken(&mut all);
            let left_count = all.iter().filter(|routed| !routed.is_answered()).count();
            if left_count == 0 {
                break;
            }
            if Instant::now() >= until {
                all.iter_mut().for_each(give_up);
                break;
            }
            let mut can_go_on = all.len() - left_count > answered_count;
            for routed in &mut all {
                can_go_on |= std::mem::take(&mut routed.is_permitted);
            }
            if can_go_on {
                // Commands that waited for earlier ones of their keys, or for a permit, can go now.
                continue;
            }
            thread::sleep(RETRY_PAUSE);
        }
        all.into_iter().map(Routed::into_reply_between_servers).collect()
    }

    fn try_all(self: &Arc<Self>, all: &mut [Routed<'_>], number: u64, until: Instant) {
        let map = self.inspect(|core| core.machine.shared_map());
        let (mut here, mut elsewhere) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let next = next_of_each_key(all);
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
                group.iter().for_each(|routed| write_passed_on(routed, &mut requests));
                let lane = (number, is_write);
                Some((id, self.pass_on((id, address), lane, &requests, group.len()), group))
            })
            .collect();
        self.run_here(here, until);
        for (id, answer, group) in passed_on {
            let is_replaced = || {
                let map = self.inspect(|core| core.machine.shared_map());
                group.iter().all(|routed| map.slot(routed.slot).primary_id() != Some(id))
            };
            let mut replies = answer.wait(until, is_replaced).into_iter();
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
        let is_read = self.read_by_permit(read, &mut buf, usize::MAX, answer);
        if is_read {
            routed.state = State::Answered(reply);
        }
        is_read
    }

    /// Gives commands to this server's machine, once. Copies that a write needs may be gone for long, so the outcomes are awaited for a limited time.
    pub(super) fn run_here(self: &Arc<Self>, mut group: Vec<&mut Routed<'_>>, until: Instant) {
        let mut batch = Batch::of(Dialect::Native, [].into_iter());
        // Each script holds the machine's lock for up to its time.
        let has_scripts = group.iter().any(|routed| routed.call.command.name == TRANSACTION.name);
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
            if !requests.write_tokens.is_empty() {
                self.wait_for_room();
            }
            let (has_more, _) = self.submit(&mut requests, Dialect::Native, &mut batch);
            let first = requests.take_replies().into_iter();
            let rest = if has_more { batch.wait_until(Some(until)) } else { Vec::new() };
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

/// Returns the commands that can be carried out together: a read waits for an earlier write of its key, and a write for an earlier read. Writes of a key
/// keep their order on their way.
fn next_of_each_key<'r, 'a>(all: &'r mut [Routed<'a>]) -> Vec<&'r mut Routed<'a>> {
    // For each key, whether its commands so far are writes; `None` if one of them has to wait, and so all that follow.
    let mut earlier = BTreeMap::<Vec<u8>, Option<bool>>::new();
    let mut next = Vec::with_capacity(all.len());
    for routed in all.iter_mut().filter(|routed| !routed.is_answered()) {
        let is_write = routed.is_write();
        let are_writes = earlier.entry(routed.call.key().to_vec()).or_insert(Some(is_write));
        if *are_writes == Some(is_write) {
            next.push(routed);
        } else {
            *are_writes = None;
        }
    }
    next
}

/// Gives up a command if a later one of its key was carried out before it: clients expect the order in which they asked.
fn give_up_overtaken(all: &mut [Routed<'_>]) {
    let mut answered = BTreeSet::new();
    for routed in all.iter_mut().rev() {
        if routed.is_answered() {
            answered.insert(routed.call.key().to_vec());
        } else if answered.contains(routed.call.key()) {
            give_up(routed);
        }
    }
}

fn give_up(routed: &mut Routed<'_>) {
    match routed.state {
        State::Answered(_) => {}
        State::Lost => routed.answer_error(UNKNOWN),
        State::Open => routed.answer_error(refusal_text(&Refusal::Stopped)),
    }
}

/// Appends a command as another server's session expects it: `@<version of the protocol>:<client>:<number>`, the name, the arguments.
fn write_passed_on(routed: &Routed<'_>, out: &mut Vec<u8>) {
    let Routed { call, request, .. } = routed;
    let protocol = if call.cx.protocol == Protocol::Resp3 { 3 } else { 2 };
    let (client, number) = request.unwrap_or_default();
    let tag = format!("@{protocol}:{client}:{number}");
    let fixed = [tag.as_bytes(), call.command.name.as_bytes()];
    let args: Vec<&[u8]> =
        fixed.into_iter().chain(call.args_from(1).iter().map(|arg| &**arg)).collect();
    write_request(out, args);
}

/// The tag of a command that was passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tag {
    pub(super) protocol: Protocol,
    pub(super) request: Option<(u64, u64)>,
}

impl Tag {
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?.strip_prefix('@')?;
        let mut numbers = text.split(':').map(|number| number.parse::<u64>().ok());
        let protocol = match numbers.next()?? {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return None,
        };
        let request = (numbers.next()??, numbers.next()??);
        Some(Self { protocol, request: Some(request).filter(|(client, _)| *client > 0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::call::CallContext;
    use crate::redis::table::find;

    fn incr() -> Routed<'static> {
        let cx = CallContext {
            now_ms: 0,
            protocol: Protocol::Resp2,
            key_len_max: 9,
            value_len_max: 9,
            find,
        };
        let call = Call { command: find(b"incr").unwrap(), args: Vec::new(), cx };
        Routed { call, slot: SlotId::FIRST, request: None, state: State::Open, is_permitted: false }
    }

    #[test]
    fn a_write_that_was_lost_and_is_then_refused_here_or_elsewhere_is_unknown_r11() {
        for refusal in [Refusal::FewCopies, Refusal::Broken, Refusal::Full] {
            let text = refusal_text(&refusal);
            let refused = Outcome::Replied(Reply::Refused(refusal));
            for (first_try, expected) in [(AGAIN, text), (LOST, UNKNOWN)] {
                let (mut here, mut elsewhere) = (incr(), incr());
                here.take_reply(first_try.to_vec());
                here.take_outcome(Kind::RedisUpdate, &refused);
                elsewhere.take_reply(first_try.to_vec());
                elsewhere.take_reply(error_reply(text));
                for routed in [here, elsewhere] {
                    assert_eq!(routed.into_reply_between_servers(), error_reply(expected));
                }
            }
        }
    }
}
