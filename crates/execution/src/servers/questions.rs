//! The queries (*questions*) that servers send each other for commands such as `SCAN`. A question
//! is routed like a read, to the primary of a slot.

use std::time::Duration;

use cluster::execution_paths::ExecutionPath;
use cluster::execution_paths::batch::BatchTime;
use cluster::execution_paths::read::Unanswered;
use cluster::router::{self, Access, Route};
use cluster::txn::{Plan, Wire};
use cluster::{Records, SlotId};
use node::front_end::{BatchRequest, LocalRequest, RoutedRequest, ScriptSettings};
use node::{Attempt, Node, OperationOutcome, Pipeline, Task};
use records::questions::PrimaryQuestion;
use redis::KeyPage;
use resp::{Arg, Protocol, read_reply};

use super::answers::{PeerAnswer, answer_question, number};
use super::handle::ServerHandle;
use crate::context::server_context::ServerContext;
use crate::request::reads::run_in;
use crate::wire::link_requests::{Tag, write_request};
use crate::wire::reply_codes::read_outcome;

pub(super) const UNREADABLE: &str = "ERR another server's answer cannot be read";

/// Minimum timeout of a question. A healthy server answers much faster, so even a client with a
/// timeout of one millisecond gets correct answers.
const ANSWER_WAIT_MIN: Duration = Duration::from_millis(50);

/// A question for the primary of a slot.
struct RoutedQuestion<'a> {
    context: &'a ServerContext,
    slot: SlotId,
    words: &'a [Arg<'a>],
}

/// Returns the name and the arguments of a question about a database.
pub(crate) fn about(database: u8, question: PrimaryQuestion, numbers: &[u64]) -> Vec<Arg<'static>> {
    let word_of = |number: u64| Arg::Owned(number.to_string().into_bytes());
    let mut words = vec![question.word().into()];
    words.extend(numbers.iter().copied().map(word_of));
    if database > 0 {
        words.push(word_of(database.into()));
    }
    words
}

impl LocalRequest for RoutedQuestion<'_> {
    fn route(&self) -> Route {
        let Self { slot, .. } = *self;
        let path = ExecutionPath::ShortWrite;
        Route {
            slot,
            key: None,
            shape: 0,
            access: Access::Read,
            may_run_long: false,
            may_grow: false,
            path,
            exit: None,
        }
    }

    fn key(&self) -> &[u8] {
        b""
    }

    fn plan(&self) -> Plan {
        Plan::default()
    }

    fn visit_read_keys(&self, _: &mut dyn FnMut(&[u8])) {}

    fn task(&self, _: Attempt) -> Task<'_> {
        unreachable!("reads without writes are no updates")
    }

    fn read(&self, node: &Node, _: Attempt) -> Result<Vec<u8>, Unanswered> {
        if !node.is_primary(node::engine_slot(self.slot)) {
            return Err(Unanswered::NotNow);
        }
        match answer_question(self.context, node, self.words) {
            Some(PeerAnswer::Given(answer)) => Ok(answer),
            Some(PeerAnswer::NotReady) | None => Err(Unanswered::NotNow),
        }
    }
}

impl RoutedRequest for RoutedQuestion<'_> {
    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        write_request(Tag::new(Protocol::Resp2, attempt), self.words, out);
    }

    fn is_search(&self) -> bool {
        self.words.first().is_some_and(|word| *word == PrimaryQuestion::Search.word())
    }

    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome {
        read_outcome(outcome, Access::Read)
    }

    fn set_time(&mut self, _: u64) {}
}

impl BatchRequest for RoutedQuestion<'_> {
    fn fix_time(&mut self, _: BatchTime) {}

    fn run_in_batch(&self, _: &ScriptSettings, _: &mut dyn Records) -> Vec<u8> {
        unreachable!("a question has no keys to lock")
    }
}

/// Asks the primaries of these slots in parallel, and returns their answers in the order of
/// `slots`.
pub(crate) fn ask(
    server: &ServerHandle,
    slots: impl IntoIterator<Item = SlotId>,
    words: &[Arg<'_>],
) -> Vec<redis::Outcome<Vec<u8>>> {
    ask_within(server, slots, words, None)
}

/// Like [`ask`], but an answer that does not arrive within `limit` becomes an error.
pub(super) fn ask_within(
    server: &ServerHandle,
    slots: impl IntoIterator<Item = SlotId>,
    words: &[Arg<'_>],
    limit: Option<Duration>,
) -> Vec<redis::Outcome<Vec<u8>>> {
    let mut pipeline = Pipeline::new(&server.node, server.number);
    if let Some(limit) = limit {
        pipeline.limit_time(limit.max(ANSWER_WAIT_MIN));
    }
    let question = |slot| RoutedQuestion { context: &server.context, slot, words };
    run_in(pipeline, &mut slots.into_iter().map(question).collect::<Vec<_>>())
}

/// Parses the answer to `scan`.
pub(crate) fn read_key_page(answer: &[u8]) -> redis::Outcome<KeyPage> {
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
    Ok(KeyPage { keys, skipped_count: 0, next: number(next).ok_or(UNREADABLE)? })
}

/// Parses an answer that consists of one bulk string.
pub(crate) fn read_string(answer: &[u8]) -> Option<Vec<u8>> {
    let Ok(Some((resp::Reply::Bulk(bytes), _))) = read_reply(answer) else { return None };
    Some(bytes.to_vec())
}

/// Parses an answer that consists of one string in the servers' binary format.
pub(crate) fn read_binary<T: Wire>(answer: &[u8]) -> redis::Outcome<T> {
    let Ok(Some((resp::Reply::Bulk(bytes), _))) = read_reply(answer) else {
        return Err(UNREADABLE.into());
    };
    Ok(T::from_bytes(bytes).ok_or(UNREADABLE)?)
}
