//! The requests that a server broadcasts about eviction and client-side caches.
//!
//! A number after a field gives the field's size in bytes.
//!
//! | request | the answer, as one string |
//! |---|---|
//! | `eviction-report` | the server's report. Empty if the server runs no rounds; it then starts them |
//! | `eviction-changed` | empty. The server rereads the settings now |
//! | `eviction-paused <time 8> <databases 8>` | empty. The server evicts nothing from these databases before that time, in milliseconds. The two fields form one word |
//! | `settings-confirmed` | the server's id 16, the revision 8 that it confirms (R117), and from format level 10 on the id 16 of each holder of a slot |
//! | `coldness { <slot 2> <length 2> <name> } …` | for each key, its coldness 4 on that server, or all ones if unknown |
//! | `hot-key` | empty, or the key's percentage of requests 1, the length 1 of the server's address, the address, and the key's name |
//! | `tracking-used` | `1` if a client of that server has tracked keys recently |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use applications::Needed;
use cluster::{Feature, Level, Map, ServerId};
use eviction::{Databases, Report};
use node::{Node, engine_slot};
use record_names::token_of;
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

/// The coldness that a server reports for a key that it does not hold.
const UNKNOWN: u32 = u32::MAX;

/// Broadcasts `words` to the other servers, and returns the answers that arrive in time.
pub(crate) fn ask(node: &Arc<Node>, words: &[&[u8]]) -> Vec<Vec<u8>> {
    let have_messages = false;
    let text_of = |reply: Vec<u8>| match read_reply(&reply) {
        Ok(Some((Reply::Bulk(text), _))) => Some(text.to_vec()),
        _ => None,
    };
    node.broadcast(words, have_messages).into_iter().filter_map(text_of).collect()
}

/// Returns this server's answer; `None` if `words` is not one of this file's requests.
pub(crate) fn answer(context: &ServerContext, node: &Node, words: &[Arg<'_>]) -> Option<Vec<u8>> {
    let text = match (&**words.first()?, words) {
        (REPORT, [_]) => match context.rounds.measured_settings() {
            Some(settings) => holdings::report(context, node, &node.map(), &settings).to_bytes(),
            None => {
                // The other server runs rounds, so this server has missed a change of the settings.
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
        (CONFIRMED, [_]) => Confirmed::of_this_server(context, node).to_bytes(node.map().level()),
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

/// Starts the eviction pause that another server announces. Returns `None` if `word` is malformed.
fn note_pause(context: &ServerContext, word: &[u8]) -> Option<()> {
    let (time, mask) = word.split_first_chunk()?;
    let mask = u64::from_be_bytes(*mask.first_chunk()?);
    context.rounds.pause(Databases(mask), u64::from_be_bytes(*time));
    Some(())
}

pub(super) fn ask_reports(node: &Arc<Node>) -> Vec<Report> {
    ask(node, &[REPORT]).iter().filter_map(|text| Report::from_bytes(text)).collect()
}

/// Makes all servers reread the settings now.
pub(crate) fn wake_all(context: &ServerContext, node: &Arc<Node>) {
    ask(node, &[CHANGED]);
    context.rounds.wake();
}

/// Returns whether `words` is a request about the settings themselves. Such requests pass the fence
/// (R177).
pub(crate) fn is_about_settings(words: &[Arg<'_>]) -> bool {
    words.first().is_some_and(|word| [CHANGED, PAUSED, CONFIRMED].contains(&&**word))
}

/// Renews this server's stamp, and returns the revision of the settings that the server confirms.
/// Returns 0 for none, because no change gets revision 0.
pub(super) fn confirm(context: &ServerContext, node: &Node) -> u64 {
    let revision = node.confirm_settings(|| context.redis.applications.confirmed_revision());
    // A server that would forget the closing of its site at a restart confirms nothing (R214).
    if context.site.lacks_file() { 0 } else { revision.unwrap_or(0) }
}

/// Returns the members and learners of all slots.
fn holders_in(map: &Map) -> BTreeSet<ServerId> {
    let mut holders = BTreeSet::new();
    map.slots().for_each(|(_, slot)| holders.extend(slot.holders()));
    holders
}

/// A server's answer to `settings-confirmed`.
struct Confirmed {
    server: ServerId,
    revision: u64,
    /// The holders of slots in the answering server's map. The requester's map may lack a new
    /// learner (R178).
    holders: BTreeSet<ServerId>,
}

impl Confirmed {
    fn of_this_server(context: &ServerContext, node: &Node) -> Self {
        // Read the map last, so that it is no older than the confirmed read of the settings.
        let revision = confirm(context, node);
        Self { server: node.identity().0, revision, holders: holders_in(&node.map()) }
    }

    fn to_bytes(&self, level: Level) -> Vec<u8> {
        let mut bytes = [&self.server.0.to_be_bytes()[..], &self.revision.to_be_bytes()].concat();
        if level.allows(Feature::Fence) {
            bytes.extend(self.holders.iter().flat_map(|holder| holder.0.to_be_bytes()));
        }
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let id_of = |bytes: &[u8; 16]| ServerId(u128::from_be_bytes(*bytes));
        let (server, rest) = bytes.split_first_chunk()?;
        let (revision, rest) = rest.split_first_chunk()?;
        let holders = rest.as_chunks().0.iter().map(id_of).collect();
        Some(Self { server: id_of(server), revision: u64::from_be_bytes(*revision), holders })
    }
}

/// Returns the addresses of the needed servers that do not confirm a revision of the settings.
pub(crate) fn unconfirmed(
    context: &ServerContext,
    node: &Arc<Node>,
    revision: u64,
    needed: Needed,
) -> Vec<String> {
    // Collect the revision that each server confirms, and the holders of slots in its map.
    let others = ask(node, &[CONFIRMED]);
    let mut answers: Vec<_> = others.iter().filter_map(|it| Confirmed::from_bytes(it)).collect();
    answers.push(Confirmed::of_this_server(context, node));
    let confirmed: BTreeMap<_, _> = answers.iter().map(|it| (it.server, it.revision)).collect();
    let holders: BTreeSet<_> = answers.into_iter().flat_map(|it| it.holders).collect();

    // Keep the servers that are behind and needed.
    let primaries = node.live_primaries();
    let map = node.map();
    let listed: BTreeSet<_> = map.servers().map(|(id, _)| id).collect();
    let is_needed = |id: &ServerId| {
        let is_serving =
            listed.contains(id) && (confirmed.contains_key(id) || primaries.contains_key(id));
        match needed {
            Needed::Serving => is_serving,
            Needed::Holders => is_serving || holders.contains(id),
            Needed::Running => is_serving || holders.contains(id) || !node.has_ended(*id),
            Needed::All => true,
        }
    };
    let address_of = |id: &ServerId| match map.known_servers().get(id) {
        Some(server) => server.address.clone(),
        None => id.to_string(),
    };
    let is_behind = |id: &&ServerId| confirmed.get(id).is_none_or(|it| *it < revision);
    listed.union(&holders).filter(is_behind).filter(|id| is_needed(id)).map(address_of).collect()
}

/// Pauses eviction from these databases on all servers, until `until_ms`.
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

/// Returns, for each other server, the coldness of the keys in the order of `names`.
pub(super) fn ask_coldness<'n>(
    node: &Arc<Node>,
    names: impl Iterator<Item = (u16, &'n [u8])>,
) -> Vec<Vec<u32>> {
    let mut bytes = Vec::new();
    for (slot, name) in names {
        bytes.extend(slot.to_be_bytes());
        // No record's name exceeds `u16::MAX` bytes.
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
    let answers = ask(node, &[HOT_KEY]);
    let others = answers.iter().filter_map(|text| decode_hot_key(text));
    own_hot_key(context, node).into_iter().chain(others).collect()
}
