//! This server's answers to the [questions](super::questions) of other servers.
//!
//! | question | answer |
//! |---|---|
//! | `keysfrom <needle> <cursor> <end> <count> [database]` | the [keys](super::listed_keys) of its slots between the cursors |
//! | `scan <cursor> <count> [database]` | an array: the next cursor, and keys of one arc |
//! | `anykey [database]` | a random key of a pinned database, or a null |
//! | `slotsizes [database]` | the [counts](super::exact_count) of single slots |
//! | `syncedterms <ms>` | the [digest](super::relaxed_writes) of its terms, once its early replies are committed |
//! | `replicacount` | the [fewest replicas](super::copy_counts) of any slot |
//! | `search <head> [argument …]` | the result from [its indexes](crate::indexes) |
//! | `readindexes` | `OK`; the server then rereads the index definitions |
//! | `script\|load <source> [application]` | `OK` |
//!
//! A question about database 0 omits the database.
//!
//! A set of slots is a bitmap of 512 bytes, in which slot 0 is the lowest bit of the first byte.

use cluster::txn::Wire as _;
use cluster::{SlotId, SlotSet};
use node::{KeyQuery, Listed, Node};
use records::questions::PrimaryQuestion;
use redis::KeyPage;
use resp::{Arg, Protocol, Writer, parse_integer};

use super::listed_keys::{self, ListedKeys};
use super::relaxed_writes;
use crate::context::server_context::ServerContext;
use crate::indexes::answering;

/// The answer to `slotsizes`: the counted slots, and the counts of those that may hold keys.
pub(super) type SlotCounts = (SlotSet, Vec<(SlotId, u64)>);

/// This server's answer to a question.
pub(crate) enum PeerAnswer {
    Given(Vec<u8>),
    /// This server is not the slot's primary, or may not read the slot now.
    NotReady,
}

/// Returns this server's answer; `None` if `words` is not a valid question.
pub(crate) fn answer_question(
    context: &ServerContext,
    node: &Node,
    words: &[Arg<'_>],
) -> Option<PeerAnswer> {
    let (question, args) = PrimaryQuestion::split(words)?;
    let mut answer = Vec::new();
    let mut out = Writer::new(&mut answer, Protocol::Resp2);
    match question {
        PrimaryQuestion::SlotSizes => {
            out.bulk(encode_counts(node.slot_key_counts(database_in(args)?)));
        }
        PrimaryQuestion::SyncedTerms => {
            out.bulk(relaxed_writes::answer(node, number(args.first()?)?))
        }
        PrimaryQuestion::ReplicaCount => out.bulk((node.other_copy_count() as u64).to_bytes()),
        PrimaryQuestion::Search => {
            let (head, args) = args.split_first()?;
            let args: Vec<_> = args.iter().map(|arg| &**arg).collect();
            out.bulk(answering::answer(context, node, head, &args)?);
        }
        PrimaryQuestion::ReadIndexes => {
            context.indexes.wake();
            out.simple("OK");
        }
        PrimaryQuestion::LoadScript => {
            let source = args.first()?;
            match args.get(1) {
                Some(name) => context.redis.load_script_of(str::from_utf8(name).ok()?, source),
                None => context.redis.load_script(source),
            }
            out.simple("OK");
        }
        PrimaryQuestion::KeysFrom => {
            let ([needle, cursor, end, count], rest) = args.split_first_chunk()?;
            let database = database_in(rest)?;
            let cursors = number(cursor)?..number(end)?;
            let query = KeyQuery { database, cursors, count: number(count)?, needle };
            out.bulk(ListedKeys(node.led_keys(&query)).to_bytes());
        }
        PrimaryQuestion::AnyKey => {
            let database = database_in(args)?;
            match node.sample_key(database, listed_keys::pinned_slot(node, database)) {
                Some(key) => out.bulk(key),
                None => out.null(),
            }
        }
        // The cursor of the next page comes first.
        PrimaryQuestion::Scan => {
            let ([cursor, count], rest) = args.split_first_chunk()?;
            let cursor = number(cursor)?;
            let count = number(count)?;
            let Some(KeyPage { keys, next, .. }) =
                listed_keys::arc_page(node, database_in(rest)?, cursor, count)
            else {
                return Some(PeerAnswer::NotReady);
            };
            out.array(keys.len() + 1);
            out.bulk(next.to_string());
            for key in &keys {
                out.bulk(key);
            }
        }
    }
    Some(PeerAnswer::Given(answer))
}

fn database_in(rest: &[Arg<'_>]) -> Option<u8> {
    rest.first().map_or(Some(0), |word| number(word))
}

pub(super) fn number<T: TryFrom<i64>>(text: &[u8]) -> Option<T> {
    parse_integer(text)?.try_into().ok()
}

fn encode_counts(Listed { slots, found }: Listed<usize>) -> Vec<u8> {
    let counts: SlotCounts =
        (slots, found.into_iter().map(|(slot, count)| (slot, count as u64)).collect());
    counts.to_bytes()
}
