//! The questions that servers ask each other for commands such as `SCAN`. A question is routed like a
//! read, to the primary of a slot.
//!
//! | question | answer |
//! |---|---|
//! | `scan <cursor> <count> [database]` | an array: the next cursor, and keys |
//! | `dbsize [database]` | how many keys the server is the primary of |
//! | `slotsizes [database]` | from format level 6 on: the [counts](super::exact_count) of single slots |
//! | `emptyslots [database]` | from format level 6 on: the slots that a [scan](super::scans) may skip |
//! | `script\|load <source>` | `OK` |
//!
//! Database 0 is not named, so that older servers understand the question.

use std::sync::Arc;

use cluster::router::{self, Access};
use cluster::txn::Wire;
use cluster::{Refusal, Reply, SlotId};
use node::{Attempt, BATCH_COUNT_MAX, Client, Node, Outcome, Pipeline, Routable, Task};
use redis::{KeyPage, Request};
use resp::{Arg, Protocol, Writer, parse_integer, read_reply};

use super::connection::Reach;
use super::exact_count;
use super::job::{Job, set_level};
use super::link_replies::read_outcome;
use super::link_requests::write_request;
use super::replies::refusal_text;
use crate::context::ServerContext;

pub(super) const CHANGING: &str = "ERR the servers of some keys are changing";
pub(super) const UNREADABLE: &str = "ERR another server's answer cannot be read";

/// A question for the primary of a slot.
struct Question<'a> {
    common: &'a ServerContext,
    slot: SlotId,
    words: &'a [Arg<'a>],
}

/// This server's answer to a question.
pub(super) enum Answer {
    Given(Vec<u8>),
    /// It is not the slot's primary, or may not read it now.
    NotReady,
}

/// Returns this server's answer, if the words are a question.
pub(super) fn answer_question(
    common: &ServerContext,
    node: &Node,
    words: &[Arg<'_>],
) -> Option<Answer> {
    let mut answer = Vec::new();
    let mut out = Writer::new(&mut answer, Protocol::Resp2);
    match (&**words.first()?, words) {
        (b"dbsize", [_, rest @ ..]) => {
            let mut uncounted = node.map().slots_led_by(node.identity().0);
            let counts = node.slot_key_counts(database_in(rest)?);
            uncounted.remove_all(&counts.slots);
            if uncounted.count() > 0 {
                return Some(Answer::NotReady);
            }
            let sum: usize = counts.found.iter().map(|(_, count)| count).sum();
            out.integer(sum.try_into().ok()?);
        }
        (b"slotsizes", [_, rest @ ..]) => {
            out.bulk(exact_count::encode(node.slot_key_counts(database_in(rest)?)));
        }
        (b"emptyslots", [_, rest @ ..]) => {
            out.bulk(node.empty_slots(database_in(rest)?).to_bytes())
        }
        (b"script|load", [_, source]) => {
            common.redis.load_script(source);
            out.simple("OK");
        }
        (b"scan", [_, cursor, count, rest @ ..]) => {
            let cursor = number(cursor)?;
            let count = number(count)?;
            let Some((keys, next)) = node.key_page(database_in(rest)?, cursor, count) else {
                return Some(Answer::NotReady);
            };
            out.array(keys.len() + 1);
            out.bulk(next.to_string());
            for key in &keys {
                out.bulk(key);
            }
        }
        _ => return None,
    }
    Some(Answer::Given(answer))
}

fn database_in(rest: &[Arg<'_>]) -> Option<u8> {
    rest.first().map_or(Some(0), |word| number(word))
}

/// Returns the words of a question about a database.
pub(super) fn about(database: u8, name: &'static [u8], numbers: &[u64]) -> Vec<Arg<'static>> {
    let word_of = |number: u64| Arg::Owned(number.to_string().into_bytes());
    let mut words = vec![name.into()];
    words.extend(numbers.iter().copied().map(word_of));
    if database > 0 {
        words.push(word_of(database.into()));
    }
    words
}

fn number<T: TryFrom<i64>>(text: &[u8]) -> Option<T> {
    parse_integer(text)?.try_into().ok()
}

impl Routable for Question<'_> {
    fn command(&self) -> router::Command {
        router::Command {
            slot: self.slot,
            key: None,
            shape: 0,
            access: Access::Read,
            is_script: false,
            is_spanning: false,
        }
    }

    fn key(&self) -> &[u8] {
        b""
    }

    fn visit_read_keys(&self, _: &mut dyn FnMut(&[u8])) {}

    fn task(&self, _: Attempt) -> Task<'_> {
        unreachable!("reads without writes are no updates")
    }

    fn read(&self, node: &Node) -> Option<Vec<u8>> {
        if !node.is_primary(node::engine_slot(self.slot)) {
            return None;
        }
        match answer_question(self.common, node, self.words)? {
            Answer::Given(answer) => Some(answer),
            Answer::NotReady => None,
        }
    }

    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        write_request(Protocol::Resp2, attempt, self.words, out);
    }

    fn understand(&self, outcome: Outcome) -> router::Outcome {
        read_outcome(outcome, Access::Read)
    }

    fn set_time(&mut self, _: u64) {}
}

/// The answers to questions, in their order.
struct Answers(Vec<redis::Outcome<Vec<u8>>>);

impl<R> Client<R> for Answers {
    fn reply(&mut self, _: &R, reply: Reply, _: bool) {
        self.0.push(match reply {
            Reply::Updated { reply, .. } => match reply.strip_prefix(b"-") {
                Some(text) => Err(String::from_utf8_lossy(text).trim_end().to_owned().into()),
                None => Ok(redis::Tally::split_off(&reply).1.to_vec()),
            },
            Reply::Refused(Refusal::Broken) => Err(refusal_text(Refusal::Broken).into()),
            _ => Err(CHANGING.into()),
        });
    }

    fn hold(&mut self, _: u64) {}

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}

/// Asks the primaries of these slots, all at once, and returns their answers in that order.
pub(super) fn ask(
    reach: &Reach,
    slots: impl IntoIterator<Item = SlotId>,
    words: &[Arg<'_>],
) -> Vec<redis::Outcome<Vec<u8>>> {
    let question = |slot| Question { common: &reach.common, slot, words };
    read_apart(&reach.node, reach.number, &mut slots.into_iter().map(question).collect::<Vec<_>>())
}

/// Returns the present value of a key, for this server's own use.
pub(crate) fn peek(
    common: &ServerContext,
    node: &Arc<Node>,
    database: u8,
    key: &[u8],
) -> redis::Outcome<Option<Vec<u8>>> {
    let mut cx = common.call_context;
    cx.now_ms = node::wall_clock::now_ms();
    set_level(&mut cx, &node.map());
    // It only selects links and counters, so clients may have the same.
    let connection_number = 0;
    let reads = &mut [Job::new(node, Request::peek(database, key, cx))];
    redis::peeked_value(&read_apart(node, connection_number, reads).pop().ok_or(CHANGING)??)
}

/// Executes reads whose short replies no client gets, and returns these in their order.
pub(super) fn read_apart(
    node: &Arc<Node>,
    connection_number: u64,
    reads: &mut [impl Routable],
) -> Vec<redis::Outcome<Vec<u8>>> {
    let mut answers = Answers(Vec::new());
    // A new pipeline has its own time limit: the client's commands go on if a script cannot be spread.
    let mut pipeline = Pipeline::new(node, connection_number);
    for round in reads.chunks_mut(BATCH_COUNT_MAX) {
        pipeline.run(round, &mut answers);
    }
    answers.0
}

/// Parses the answer to `scan`.
pub(super) fn read_key_page(answer: &[u8]) -> redis::Outcome<KeyPage> {
    let Ok(Some((resp::Reply::Array(items), _))) = read_reply(answer) else {
        return Err(UNREADABLE.into());
    };
    let [resp::Reply::Bulk(next), items @ ..] = &items[..] else {
        return Err(UNREADABLE.into());
    };
    let mut keys = Vec::with_capacity(items.len());
    for item in items {
        let resp::Reply::Bulk(key) = item else { return Err(UNREADABLE.into()) };
        keys.push(key.to_vec());
    }
    Ok(KeyPage { keys, next: number(next).ok_or(UNREADABLE)? })
}

/// Parses an answer that is one string in the servers' binary form.
pub(super) fn read_binary<T: Wire>(answer: &[u8]) -> redis::Outcome<T> {
    let Ok(Some((resp::Reply::Bulk(bytes), _))) = read_reply(answer) else {
        return Err(UNREADABLE.into());
    };
    Ok(T::from_bytes(bytes).ok_or(UNREADABLE)?)
}

/// Parses the answer to `dbsize`.
pub(super) fn read_key_count(answer: &[u8]) -> redis::Outcome<usize> {
    let digits = answer.trim_ascii_end().strip_prefix(b":").ok_or(UNREADABLE)?;
    Ok(number(digits).ok_or(UNREADABLE)?)
}
