//! A command for one key on its way: what its tries have brought, its order among the commands of its key, and its form between servers.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{Refusal, Reply, SlotId};
use hashring::Token;
use resp::{Protocol, write_request};

use super::super::host::Node;
use super::super::operations::{Kind, Outcome};
use super::replies::{UNKNOWN, encode, error_reply, refusal_text, refuse};
use crate::redis::call::{self, Call};
use crate::redis::one_slot::{TRANSACTION, is_ok_when_done};
use crate::redis::strings::as_put;

/// The reply of another server that is changing: nothing was done.
pub(super) const AGAIN: &[u8] = b"-!AGAIN\r\n";

/// The reply of another server that does not know the outcome.
const LOST: &[u8] = b"-!LOST\r\n";

/// How the reply of another server begins if the value is large and no memory is claimed for it. Its length follows. Nothing was done.
const LARGE: &str = "-!LARGE ";

/// How the three replies above begin. A script can return any error, so one that begins like this gets a second `!` between servers.
const MARK: &[u8] = b"-!";
const ESCAPED_MARK: &[u8] = b"-!!";

/// A command for one key on its way.
#[derive(Debug)]
pub(super) struct Routed<'a> {
    pub(super) call: Call<'a>,
    pub(super) slot: SlotId,
    pub(super) request: Option<(u64, u64)>,
    pub(super) state: State,
    /// Whether it is a write that an earlier try may have done.
    pub(super) is_lost: bool,
    /// Whether the machine has just permitted to read it.
    pub(super) is_permitted: bool,
    /// Whether it must not be carried out if its key's value is large, because no memory is claimed.
    pub(super) must_be_small: bool,
    /// Whether a try has found that its key's value is large.
    pub(super) was_large: bool,
}

/// What the tries of a command have brought.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It needs a try.
    Open,
    /// It needs memory for a value of this length first.
    Large(usize),
    Answered(Vec<u8>),
}

impl<'a> Routed<'a> {
    pub(super) fn new(node: &Node, call: Call<'a>, request: Option<(u64, u64)>) -> Self {
        let slot = node.slot_of(Token::of_key(call.key()));
        // A plain put does not read the present value.
        let must_be_small = as_put(&call).is_none();
        Self {
            call,
            slot,
            request,
            state: State::Open,
            is_lost: false,
            is_permitted: false,
            must_be_small,
            was_large: false,
        }
    }

    pub(super) fn is_write(&self) -> bool {
        matches!(self.call.command.kind, call::Kind::Write(_))
    }

    /// Returns whether it is a script or a transaction.
    pub(super) fn is_script(&self) -> bool {
        self.call.command.name == TRANSACTION.name
    }

    /// Returns whether it needs another try, and does not wait for memory.
    pub(super) fn needs_try(&self) -> bool {
        self.state == State::Open
    }

    fn is_answered(&self) -> bool {
        matches!(self.state, State::Answered(_))
    }

    /// Notes that this try has brought no answer.
    pub(super) fn note_failure(&mut self, is_lost: bool) {
        self.is_lost |= is_lost && self.is_write();
    }

    /// Answers it with an error.
    pub(super) fn give_up(&mut self) {
        let text = if self.is_lost { UNKNOWN } else { refusal_text(&Refusal::Stopped) };
        self.state = State::Answered(error_reply(text));
    }

    /// Returns the reply for another server's session.
    pub(super) fn into_reply_between_servers(self) -> Vec<u8> {
        match self.state {
            State::Answered(reply) => match reply.strip_prefix(MARK) {
                Some(rest) => [ESCAPED_MARK, rest].concat(),
                None => reply,
            },
            _ if self.is_lost => LOST.to_vec(),
            State::Open => AGAIN.to_vec(),
            State::Large(len) => format!("{LARGE}{len}\r\n").into_bytes(),
        }
    }

    /// Takes another server's reply to one try.
    pub(super) fn take_reply(&mut self, reply: Vec<u8>) {
        if let Some(rest) = reply.strip_prefix(ESCAPED_MARK) {
            self.answer([MARK, rest].concat());
        } else if let Some(len) = large_len(&reply).filter(|_| self.must_be_small) {
            self.state = State::Large(len);
        } else if reply == AGAIN || reply == LOST {
            self.note_failure(reply == LOST);
        } else {
            self.answer(reply);
        }
    }

    fn answer(&mut self, reply: Vec<u8>) {
        // This try did nothing, but the lost one may have (R11: a write that reached a log is never refused).
        let is_unknown = self.is_lost && is_final_refusal(&reply);
        self.state = State::Answered(if is_unknown { error_reply(UNKNOWN) } else { reply });
    }

    /// Takes the machine's reply.
    pub(super) fn take_outcome(&mut self, kind: Kind, outcome: &Outcome) {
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
        self.answer(out);
    }
}

/// Returns the length in a reply that begins with [`LARGE`].
fn large_len(reply: &[u8]) -> Option<usize> {
    str::from_utf8(reply.strip_prefix(LARGE.as_bytes())?).ok()?.trim_end().parse().ok()
}

/// Returns the reply to a command that was carried out at an earlier try, if it follows from the machine's reply: a lock that was taken is taken.
fn known_result(call: &Call<'_>, reply: &Reply) -> Option<&'static [u8]> {
    let is_stored = matches!(reply, Reply::Stored(_) | Reply::Replaced(_));
    match (call.command.name, reply) {
        ("set", _) if is_stored && !call.returns_old_value() => Some(b"+OK\r\n"),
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

/// Returns the commands that can be carried out together: a read waits for an earlier write of its key, and a write for an earlier read. Writes of a key
/// keep their order on their way. All wait for an earlier command of their key that needs memory.
pub(super) fn next_of_each_key<'r, 'a>(all: &'r mut [Routed<'a>]) -> Vec<&'r mut Routed<'a>> {
    // For each key, whether its commands so far are writes; `None` if one of them has to wait, and so all that follow.
    let mut earlier = BTreeMap::<Vec<u8>, Option<bool>>::new();
    let mut next = Vec::with_capacity(all.len());
    for routed in all.iter_mut().filter(|routed| !routed.is_answered()) {
        let is_write = routed.is_write();
        let are_writes = earlier.entry(routed.call.key().to_vec()).or_insert(Some(is_write));
        if *are_writes == Some(is_write) && routed.needs_try() {
            next.push(routed);
        } else {
            *are_writes = None;
        }
    }
    next
}

/// Gives up a command if a later one of its key was carried out before it: clients expect the order in which they asked.
pub(super) fn give_up_overtaken(all: &mut [Routed<'_>]) {
    if all.iter().all(Routed::is_answered) {
        return;
    }
    let mut answered = BTreeSet::new();
    for routed in all.iter_mut().rev() {
        if routed.is_answered() {
            answered.insert(routed.call.key().to_vec());
        } else if answered.contains(routed.call.key()) {
            routed.give_up();
        }
    }
}

/// Gives up the commands of all keys whose tries have failed. Those of a key that only waits for memory remain.
pub(super) fn give_up_failed(all: &mut [Routed<'_>]) {
    let mut has_failed = BTreeMap::new();
    for routed in all.iter_mut().filter(|routed| !routed.is_answered()) {
        if *has_failed.entry(routed.call.key().to_vec()).or_insert(routed.needs_try()) {
            routed.give_up();
        }
    }
}

/// Appends a command as another server's session expects it: its [`Tag`], the name, the arguments. `index` is its place in the batch.
pub(super) fn write_passed_on(routed: &Routed<'_>, index: usize, out: &mut Vec<u8>) {
    let Routed { call, request, .. } = routed;
    let protocol = if call.cx.protocol == Protocol::Resp3 { 3 } else { 2 };
    let (client, number) = request.unwrap_or_default();
    let tag = format!("@{protocol}:{client}:{number}:{}:{index}", u8::from(routed.must_be_small));
    let fixed = [tag.as_bytes(), call.command.name.as_bytes()];
    let args: Vec<&[u8]> =
        fixed.into_iter().chain(call.args_from(1).iter().map(|arg| &**arg)).collect();
    write_request(out, args);
}

/// The tag of a command that was passed on: `@<version of the protocol>:<client>:<number>[:<1 if it must be small>:<index>]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tag {
    pub(super) protocol: Protocol,
    pub(super) request: Option<(u64, u64)>,
    pub(super) must_be_small: bool,
    /// Whether it begins a batch. The commands of a batch follow each other, but may arrive in several reads.
    pub(super) is_first: bool,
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
        let request = Some((numbers.next()??, numbers.next()??)).filter(|(client, _)| *client > 0);
        let mut optional = || numbers.next().unwrap_or(Some(0));
        Some(Self {
            protocol,
            request,
            must_be_small: optional()? == 1,
            is_first: optional()? == 0,
        })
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
        let (slot, must_be_small) = (SlotId::FIRST, true);
        Routed {
            call,
            slot,
            request: None,
            state: State::Open,
            is_lost: false,
            is_permitted: false,
            must_be_small,
            was_large: false,
        }
    }

    #[test]
    fn failed_keys_are_given_up_and_one_that_waits_for_memory_is_not_r11() {
        let mut all = ["large", "failed", "large", "failed"].map(|key| {
            let mut routed = incr();
            routed.call.args = vec![b"incr"[..].into(), key.as_bytes().into()];
            routed
        });
        for index in [0, 3] {
            all[index].take_reply(LOST.to_vec());
            all[index].take_reply(b"-!LARGE 300000\r\n".to_vec());
        }
        give_up_failed(&mut all);
        let [refused, unknown] = [refusal_text(&Refusal::Stopped), UNKNOWN]
            .map(|text| State::Answered(error_reply(text)));
        assert_eq!(
            all.map(|one| one.state),
            [State::Large(300_000), refused, State::Open, unknown]
        );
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
