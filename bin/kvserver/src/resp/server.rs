//! What commands such as `SCAN` and `INFO` need from this server, and the questions that it asks the
//! others for them. A question is routed like a read, to the primary of a slot.
//!
//! | question | answer |
//! |---|---|
//! | `scan <cursor> <count> [database]` | an array: the next cursor, and keys |
//! | `dbsize [database]` | how many keys the server is the primary of |
//! | `script\|load <source>` | `OK` |
//!
//! Database 0 is not named, so that older servers understand the question.

use std::time::Instant;

use cluster::router::{self, Access};
use cluster::{Refusal, Reply, SlotId};
use names::token_of;
use node::{Attempt, Client, Node, Outcome, Pipeline, Routable, Task};
use redis::{Exchange, Facts, Failure, KeyPage, Member, Request, RunTime};
use resp::{Arg, Protocol, Writer, parse_integer, read_reply};

use super::forwarded::{AGAIN, read_outcome, write_request};
use super::messages::Outlet;
use super::replies::refusal_text;
use super::run_time;
use super::window::Window;
use crate::context::ServerContext;
use crate::info::resident_len;
use node::request_counts::{Kind, note_blocked};

const _: () = assert!(node::CURSOR_END == redis::CURSOR_END);

/// How often keys are counted before it is given up, because each time a server was replaced meanwhile.
const COUNT_TRY_COUNT: usize = 5;

const CHANGING: &str = "ERR the servers of some keys are changing";
const UNREADABLE: &str = "ERR another server's answer cannot be read";

/// A question for the primary of a slot.
struct Question<'a> {
    common: &'a ServerContext,
    slot: SlotId,
    words: &'a [Arg<'a>],
}

/// Returns this server's answer, if the words are a question.
pub(super) fn answer_question(
    common: &ServerContext,
    node: &Node,
    words: &[Arg<'_>],
) -> Option<Vec<u8>> {
    let mut answer = Vec::new();
    let mut out = Writer::new(&mut answer, Protocol::Resp2);
    match (&**words.first()?, words) {
        (b"dbsize", [_, rest @ ..]) => {
            node.await_votes();
            out.integer(node.own_key_counts(database_in(rest)?).live.try_into().ok()?);
        }
        (b"script|load", [_, source]) => {
            common.redis.load_script(source);
            out.simple("OK");
        }
        (b"scan", [_, cursor, count, rest @ ..]) => {
            let (cursor, count) = (number(cursor)?, number(count)?);
            let Some((keys, next)) = node.key_page(database_in(rest)?, cursor, count) else {
                return Some(AGAIN.to_vec());
            };
            out.array(keys.len() + 1);
            out.bulk(next.to_string());
            keys.iter().for_each(|key| out.bulk(key));
        }
        _ => return None,
    }
    Some(answer)
}

fn database_in(rest: &[Arg<'_>]) -> Option<u8> {
    rest.first().map_or(Some(0), |word| number(word))
}

/// Returns the words of a question about a database.
fn about(database: u8, name: &'static [u8], numbers: &[u64]) -> Vec<Arg<'static>> {
    let numbers = numbers.iter().copied().chain((database > 0).then_some(database.into()));
    let numbers = numbers.map(|number| Arg::Owned(number.to_string().into_bytes()));
    std::iter::once(name.into()).chain(numbers).collect()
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
        let is_primary = node.is_primary(node::engine_slot(self.slot));
        is_primary.then(|| answer_question(self.common, node, self.words))?.filter(|it| it != AGAIN)
    }

    fn write_forwarded(&self, attempt: Attempt, out: &mut Vec<u8>) {
        write_request(Protocol::Resp2, attempt, self.words, out);
    }

    fn understand(&self, outcome: Outcome) -> router::Outcome {
        read_outcome(outcome, false)
    }

    fn set_time(&mut self, _: u64) {}
}

/// The answers to questions, in their order.
struct Answers(Vec<redis::Outcome<Vec<u8>>>);

impl Client<Question<'_>> for Answers {
    fn reply(&mut self, _: &Question<'_>, reply: Reply, _: bool) {
        self.0.push(match reply {
            Reply::Updated { reply, .. } => match reply.strip_prefix(b"-") {
                Some(text) => Err(String::from_utf8_lossy(text).trim_end().to_owned().into()),
                None => Ok(reply.into_vec()),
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

impl Window<'_, '_> {
    /// Asks the primaries of these slots, all at once.
    fn ask(
        &mut self,
        slots: impl IntoIterator<Item = SlotId>,
        words: &[Arg<'_>],
    ) -> Vec<redis::Outcome<Vec<u8>>> {
        self.flush_count += 1;
        let (connection, mut answers) = (&*self.connection, Answers(Vec::new()));
        let question = |slot| Question { common: &connection.common, slot, words };
        let mut questions: Vec<_> = slots.into_iter().map(question).collect();
        // It has a time limit of its own: the client's commands go on if a script cannot be spread.
        Pipeline::new(&connection.node, connection.number).run(&mut questions, &mut answers);
        answers.0
    }
}

impl redis::Server for Window<'_, '_> {
    fn settle(&mut self) {
        self.flush();
    }

    fn execute(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        let (count, mut all) = (requests.len(), Vec::new());
        self.collect(requests.into_iter(), |reply, _| {
            all.push(reply.to_vec());
            true
        });
        // The client is gone if any is missing.
        all.resize(count, super::replies::error(CHANGING));
        all
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        self.connection.node.slot_of(token_of(key)).index()
    }

    fn keys_from(&mut self, database: u8, cursor: u64, count: usize) -> redis::Outcome<KeyPage> {
        let words = about(database, b"scan", &[cursor, count as u64]);
        let slot = self.connection.node.slot_at(cursor);
        let Some(answer) = self.ask(slot, &words).pop().transpose()? else {
            return Ok(KeyPage::default());
        };
        let Ok(Some((resp::Reply::Array(items), _))) = read_reply(&answer) else {
            return Err(UNREADABLE.into());
        };
        let mut texts = items
            .into_iter()
            .map(|item| if let resp::Reply::Bulk(it) = item { Some(it) } else { None });
        let next = texts.next().flatten().and_then(number);
        let keys: Option<_> = texts.map(|key| key.map(<[u8]>::to_vec)).collect();
        keys.zip(next).map(|(keys, next)| KeyPage { keys, next }).ok_or(UNREADABLE.into())
    }

    fn key_count(&mut self, database: u8) -> redis::Outcome<usize> {
        for _ in 0..COUNT_TRY_COUNT {
            let primaries = self.connection.node.primaries(false);
            let answers = self.ask(primaries.values().copied(), &about(database, b"dbsize", &[]));
            let count = |answer: redis::Outcome<Vec<u8>>| {
                number::<usize>(answer?.trim_ascii_end().get(1..).unwrap_or_default())
                    .ok_or(Failure::from(UNREADABLE))
            };
            let sum = answers.into_iter().map(count).sum::<redis::Outcome<usize>>()?;
            // Otherwise a successor has answered twice, or before it had the slots.
            if self.connection.node.primaries(false) == primaries {
                return Ok(sum);
            }
        }
        Err(CHANGING.into())
    }

    fn own_key_counts(&self, database: u8) -> (usize, usize) {
        let counts = self.connection.node.own_key_counts(database);
        (counts.live, counts.expiring)
    }

    fn clearable_slot_count(&self) -> Option<u16> {
        let map = self.connection.node.map();
        map.has_transactions().then(|| map.slot_count())
    }

    fn spread_script(&mut self, source: &[u8]) {
        let slots = self.connection.node.primaries(true).into_values();
        self.ask(slots, &[b"script|load"[..].into(), source.into()]);
    }

    fn facts(&self) -> Facts {
        let (ServerContext { facts, counts, .. }, node) =
            (&*self.connection.common, &self.connection.node);
        let (id, run_id) = node.identity();
        Facts {
            id: id.0,
            run_id,
            is_cluster: node.cluster().is_some(),
            port: facts.address.port(),
            uptime_s: facts.started_at.elapsed().as_secs(),
            connection_count_max: facts.connection_count_max,
            refused_count: facts.connections.read().refused,
            request_count: Kind::ALL.iter().map(|(kind, _)| counts.total(*kind)).sum(),
        }
    }

    fn memory_len(&self) -> u64 {
        resident_len().unwrap_or_default()
    }

    fn members(&self) -> Vec<Member> {
        let (node, map) = (&self.connection.node, self.connection.node.map());
        let member = |id: cluster::ServerId| {
            Some(Member { id: id.0, address: map.servers().get(&id)?.address.parse().ok()? })
        };
        node.primaries(true).into_keys().filter_map(member).collect()
    }

    fn unavailable_slots(&self) -> (usize, usize) {
        let node = &self.connection.node;
        (node.unavailable_count(), node.map().slot_count().into())
    }

    fn other_copy_count(&self) -> usize {
        self.connection.node.other_copy_count()
    }

    fn exchange(&self) -> &Exchange {
        &self.connection.exchange
    }

    fn outlet(&mut self) -> Box<dyn redis::Outlet> {
        Box::new(Outlet(self.replies.pusher()))
    }

    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64 {
        self.replies.flush_all();
        let begun_at = Instant::now();
        wait();
        note_blocked(begun_at.elapsed());
        self.connection.meter.start();
        self.connection.pipeline.resume();
        node::wall_clock::now_ms()
    }

    fn take_time(&mut self) -> RunTime {
        run_time::take(node::wall_clock::now_us(), 1)
    }

    fn has_client_ended(&self) -> bool {
        self.replies.has_peer_ended()
    }
}
