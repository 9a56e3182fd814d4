//! The requests that a server broadcasts about eviction and client-side caches.
//!
//! A number after a field gives the field's size in bytes. A key's *coldness* measures how little
//! the key is used.
//!
//! | request | the answer, as one string |
//! |---|---|
//! | `eviction-report` | the server's report. Empty if the server runs no rounds; it then starts them |
//! | `coldness { <slot 2> <length 2> <name> } …` | for each key, its coldness 4 on that server, or all ones if unknown |
//! | `hot-key` | empty, or the key's percentage of requests 1, the length 1 of the server's address, the address, and the key's name |
//! | `tracking-used` | `1` if a client of that server has tracked keys recently |

use std::sync::Arc;

use eviction::Report;
use node::{Node, engine_slot};
use record_names::token_of;
use records::questions::CacheQuestion;
use redis::cache::HotKey;
use resp::Arg;

use super::holdings;
use crate::context::server_context::ServerContext;

/// The coldness that a server reports for a key that it does not hold.
const UNKNOWN: u32 = u32::MAX;

/// Returns this server's answer; `None` if `args` are malformed.
pub(crate) fn answer(
    context: &ServerContext,
    node: &Node,
    question: CacheQuestion,
    args: &[Arg<'_>],
) -> Option<Vec<u8>> {
    Some(match question {
        CacheQuestion::Report => match context.rounds.measured_settings() {
            Some(settings) => holdings::report(context, node, &node.map(), &settings).to_bytes(),
            None => {
                // The asking server runs rounds but this server does not, so this server has missed
                // a change of the settings. Reread them now.
                context.delivery.wake();
                Vec::new()
            }
        },
        CacheQuestion::Coldness => coldness_of_all(context, args.first()?)?,
        CacheQuestion::HotKey => {
            own_hot_key(context, node).map_or_else(Vec::new, |hot| encode_hot_key(&hot))
        }
        CacheQuestion::TrackingUsed => {
            vec![b'0' + u8::from(context.rounds.is_tracking_used(&context.redis))]
        }
    })
}

pub(super) fn ask_reports(node: &Arc<Node>) -> Vec<Report> {
    node.ask_others(&[CacheQuestion::Report.word()])
        .iter()
        .filter_map(|text| Report::from_bytes(text))
        .collect()
}

pub(super) fn is_tracking_used_elsewhere(node: &Arc<Node>) -> bool {
    node.ask_others(&[CacheQuestion::TrackingUsed.word()]).iter().any(|text| text == b"1")
}

/// Returns, for each other server, the coldness of the keys in the order of `names`.
pub(super) fn ask_coldness<'n>(
    node: &Arc<Node>,
    names: impl Iterator<Item = (u16, &'n [u8])>,
) -> Vec<Vec<u32>> {
    let mut bytes = Vec::new();
    for (slot, name) in names {
        bytes.extend(slot.to_be_bytes());
        // The conversion cannot fail: no record's name exceeds `u16::MAX` bytes.
        bytes.extend(u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend_from_slice(name);
    }
    let numbers =
        |text: &Vec<u8>| text.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect();
    node.ask_others(&[CacheQuestion::Coldness.word(), &bytes]).iter().map(numbers).collect()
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

/// Returns a key's lowest coldness over all its copies; `None` if no copy holds a value.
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

/// Returns the hot key of each server that reports one: the key that gets most of that server's
/// requests.
pub(crate) fn hot_keys(context: &ServerContext, node: &Arc<Node>) -> Vec<HotKey> {
    let answers = node.ask_others(&[CacheQuestion::HotKey.word()]);
    let others = answers.iter().filter_map(|text| decode_hot_key(text));
    own_hot_key(context, node).into_iter().chain(others).collect()
}
