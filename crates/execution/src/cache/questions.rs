//! What a server asks all others about eviction and clients' caches.
//!
//! | words | the answer, as one string |
//! |---|---|
//! | `eviction-report` | the server's report, or nothing while it makes no rounds. It then begins |
//! | `eviction-changed` | nothing. The server reads the settings now |
//! | `eviction-paused <time 8> <databases 8>` | nothing. The server evicts no key of these before that time, in milliseconds. Both are one word |
//! | `settings-confirmed` | the server's id 16, and the revision 8 that it confirms (R117) |
//! | `coldness { <slot 2> <length 2> <name> } …` | four bytes for each: its coldness there, or all ones |
//! | `hot-key` | nothing, or the share 1, the length of the server's address 1, that, and a name |
//! | `tracking-used` | `1` if a client has lately tracked keys there |

use std::collections::BTreeMap;
use std::sync::Arc;

use applications::Needed;
use cluster::ServerId;
use eviction::{Databases, Report};
use names::token_of;
use node::{Node, engine_slot};
use redis::cache::HotKey;
use resp::{Arg, Protocol, Reply, Writer, read_reply};

use super::holdings;
use crate::context::server_context::ServerContext;

const REPORT: &[u8] = b"eviction-report";
const CHANGED: &[u8] = b"eviction-changed";
const PAUSED: &[u8] = b"eviction-paused";
const CONFIRMED: &[u8] = b"settings-confirmed";
const COLDNESS: &[u8] = b"coldness";
const HOT_KEY: &[u8] = b"hot-key";
const TRACKING_USED: &[u8] = b"tracking-used";

/// The coldness of a key that a server does not have.
const UNKNOWN: u32 = u32::MAX;

/// Returns the answers of the other servers that come in time.
pub(crate) fn ask(node: &Arc<Node>, words: &[&[u8]]) -> Vec<Vec<u8>> {
    let have_messages = false;
    let text_of = |reply: Vec<u8>| match read_reply(&reply) {
        Ok(Some((Reply::Bulk(text), _))) => Some(text.to_vec()),
        _ => None,
    };
    node.broadcast(words, have_messages).into_iter().filter_map(text_of).collect()
}

/// Returns this server's answer, if the words are one of these questions.
pub(crate) fn answer(context: &ServerContext, node: &Node, words: &[Arg<'_>]) -> Option<Vec<u8>> {
    let text = match (&**words.first()?, words) {
        (REPORT, [_]) => match context.rounds.measured_settings() {
            Some(settings) => holdings::report(context, node, &node.map(), &settings).to_bytes(),
            None => {
                // The other server makes rounds, so this one has missed a change of the settings.
                context.rounds.wake();
                Vec::new()
            }
        },
        (CHANGED, [_]) => {
            context.rounds.wake();
            Vec::new()
        }
        (PAUSED, [_, word]) => {
            note_pause(context, word)?;
            Vec::new()
        }
        (CONFIRMED, [_]) => confirmation(context, node),
        (COLDNESS, [_, names]) => coldness_of_all(context, names)?,
        (HOT_KEY, [_]) => {
            own_hot_key(context, node).map_or_else(Vec::new, |hot| encode_hot_key(&hot))
        }
        (TRACKING_USED, [_]) => {
            vec![b'0' + u8::from(context.rounds.is_tracking_used(&context.redis))]
        }
        _ => return None,
    };
    let mut answer = Vec::new();
    Writer::new(&mut answer, Protocol::Resp2).bulk(text);
    Some(answer)
}

/// Begins the pause that another server announces, unless its word is malformed.
fn note_pause(context: &ServerContext, word: &[u8]) -> Option<()> {
    let (time, mask) = word.split_first_chunk()?;
    let mask = u64::from_be_bytes(*mask.first_chunk()?);
    context.rounds.pause(Databases(mask), u64::from_be_bytes(*time));
    Some(())
}

pub(super) fn ask_reports(node: &Arc<Node>) -> Vec<Report> {
    ask(node, &[REPORT]).iter().filter_map(|text| Report::from_bytes(text)).collect()
}

/// Has all servers read the settings now.
pub(crate) fn wake_all(context: &ServerContext, node: &Arc<Node>) {
    ask(node, &[CHANGED]);
    context.rounds.wake();
}

/// Returns this server's id, and the revision of the settings that it confirms. No change has
/// revision 0, so that stands for none.
fn confirmation(context: &ServerContext, node: &Node) -> Vec<u8> {
    let revision = context.redis.applications.confirmed_revision().unwrap_or(0);
    [&node.identity().0.0.to_be_bytes()[..], &revision.to_be_bytes()].concat()
}

/// Returns the addresses of the needed servers that do not confirm a revision of the settings.
pub(crate) fn unconfirmed(
    context: &ServerContext,
    node: &Arc<Node>,
    revision: u64,
    needed: Needed,
) -> Vec<String> {
    let mut answers = ask(node, &[CONFIRMED]);
    answers.push(confirmation(context, node));
    let parse = |answer: &Vec<u8>| {
        let (id, rest) = answer.split_first_chunk()?;
        Some((ServerId(u128::from_be_bytes(*id)), u64::from_be_bytes(*rest.first_chunk()?)))
    };
    let confirmed: BTreeMap<_, _> = answers.iter().filter_map(parse).collect();
    let primaries = node.live_primaries();
    let map = node.map();
    let behind = map.servers().filter(|(id, _)| confirmed.get(id).is_none_or(|it| *it < revision));
    let has_slots = |id| map.slots().any(|(_, slot)| slot.is_member(id));
    let is_needed = |id| {
        let is_serving = confirmed.contains_key(&id) || primaries.contains_key(&id);
        match needed {
            Needed::Serving => is_serving,
            Needed::Members => is_serving || has_slots(id),
            Needed::Running => is_serving || has_slots(id) || !node.has_ended(id),
            Needed::All => true,
        }
    };
    behind.filter(|(id, _)| is_needed(*id)).map(|(_, server)| server.address.clone()).collect()
}

/// Has all servers evict nothing from these databases before `until_ms`.
pub(crate) fn pause_all(
    context: &ServerContext,
    node: &Arc<Node>,
    databases: Databases,
    until_ms: u64,
) {
    context.rounds.pause(databases, until_ms);
    ask(node, &[PAUSED, &[until_ms.to_be_bytes(), databases.0.to_be_bytes()].concat()]);
}

pub(super) fn is_tracking_used_elsewhere(node: &Arc<Node>) -> bool {
    ask(node, &[TRACKING_USED]).iter().any(|text| text == b"1")
}

/// Returns each other server's coldness of some keys, in their order.
pub(super) fn ask_coldness<'n>(
    node: &Arc<Node>,
    names: impl Iterator<Item = (u16, &'n [u8])>,
) -> Vec<Vec<u32>> {
    let mut bytes = Vec::new();
    for (slot, name) in names {
        bytes.extend(slot.to_be_bytes());
        // No record has a longer name.
        bytes.extend(u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend_from_slice(name);
    }
    let numbers =
        |text: &Vec<u8>| text.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect();
    ask(node, &[COLDNESS, &bytes]).iter().map(numbers).collect()
}

fn coldness_of_all(context: &ServerContext, mut names: &[u8]) -> Option<Vec<u8>> {
    context.rounds.advance_use_time(&context.store);
    let mut answer = Vec::new();
    while let Some((&[slot_high, slot_low, len_high, len_low], rest)) = names.split_first_chunk() {
        let slot = bitcask::SlotId::new(u16::from_be_bytes([slot_high, slot_low]))?;
        let name;
        (name, names) = rest.split_at_checked(u16::from_be_bytes([len_high, len_low]).into())?;
        answer.extend(context.store.coldness(slot, name).unwrap_or(UNKNOWN).to_be_bytes());
    }
    Some(answer)
}

/// Returns how little a key is used at all its copies, if any has a value.
pub(crate) fn coldness(context: &ServerContext, node: &Arc<Node>, name: &[u8]) -> Option<u32> {
    let slot = node.slot_of(token_of(name));
    context.rounds.advance_use_time(&context.store);
    let own = context.store.coldness(engine_slot(slot), name);
    let others = ask_coldness(node, std::iter::once((slot.index(), name))).into_iter().flatten();
    others.chain(own).min().filter(|coldness| *coldness != UNKNOWN)
}

fn own_hot_key(context: &ServerContext, node: &Node) -> Option<HotKey> {
    let node::HotKey { name, percent } = node.hot_key()?;
    let server = context.facts.advertise.unwrap_or(context.facts.address).to_string();
    Some(HotKey { server, name, percent })
}

fn encode_hot_key(HotKey { server, name, percent }: &HotKey) -> Vec<u8> {
    let head = [*percent, server.len() as u64].map(|it| u8::try_from(it).unwrap_or(u8::MAX));
    [&head[..], server.as_bytes(), name].concat()
}

fn decode_hot_key(bytes: &[u8]) -> Option<HotKey> {
    let (&[percent, len], rest) = bytes.split_first_chunk()?;
    let (server, name) = rest.split_at_checked(len.into())?;
    let server = String::from_utf8_lossy(server).into_owned();
    Some(HotKey { server, name: name.to_vec(), percent: percent.into() })
}

/// Returns the key that has most of its requests, for each server that has one.
pub(crate) fn hot_keys(context: &ServerContext, node: &Arc<Node>) -> Vec<HotKey> {
    let answers = ask(node, &[HOT_KEY]);
    let others = answers.iter().filter_map(|text| decode_hot_key(text));
    own_hot_key(context, node).into_iter().chain(others).collect()
}
