//! The requests that a server broadcasts about the settings themselves. They are answered even for
//! a server that is behind the fence, because it has missed a change of the settings (R177).
//!
//! A number after a field gives the field's size in bytes.
//!
//! | request | the answer, as one string |
//! |---|---|
//! | `eviction-changed` | empty. The server rereads the settings now |
//! | `eviction-paused <time 8> <databases 8>` | empty. The server evicts nothing from these databases before that time, in milliseconds. The two fields form one word |
//! | `settings-confirmed` | the server's id 16, the revision 8 that it confirms (R117), and from format level 10 on the id 16 of each holder of a slot |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use applications::Needed;
use cluster::{Feature, Level, Map, ServerId};
use eviction::Databases;
use node::Node;
use records::questions::SettingsQuestion;
use resp::Arg;

use crate::context::server_context::ServerContext;

/// Returns this server's answer; `None` if `args` are malformed.
pub(crate) fn answer(
    context: &ServerContext,
    node: &Node,
    question: SettingsQuestion,
    args: &[Arg<'_>],
) -> Option<Vec<u8>> {
    match question {
        SettingsQuestion::Changed => context.delivery.wake(),
        SettingsQuestion::Paused => note_pause(context, args.first()?)?,
        SettingsQuestion::Confirmed => {
            return Some(Confirmed::of_this_server(context, node).to_bytes(node.map().level()));
        }
    }
    Some(Vec::new())
}

/// Starts the eviction pause that another server announces. Returns `None` if `word` is malformed.
fn note_pause(context: &ServerContext, word: &[u8]) -> Option<()> {
    let (time, mask) = word.split_first_chunk()?;
    let mask = u64::from_be_bytes(*mask.first_chunk()?);
    context.rounds.pause(Databases(mask), u64::from_be_bytes(*time));
    Some(())
}

/// Makes all servers reread the settings now.
pub(crate) fn wake_all(context: &ServerContext, node: &Arc<Node>) {
    node.ask_others(&[SettingsQuestion::Changed.word()]);
    context.delivery.wake();
}

/// Renews this server's *stamp*, which tells other servers how current its settings are. Returns
/// the revision of the settings that the server confirms, or 0 for none: no change gets revision 0.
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
    /// The holders of slots (members and learners) in the answering server's map. They are sent
    /// because the requester's map may lack a new learner (R178).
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
    let others = node.ask_others(&[SettingsQuestion::Confirmed.word()]);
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
    node.ask_others(&[
        SettingsQuestion::Paused.word(),
        &[until_ms.to_be_bytes(), databases.0.to_be_bytes()].concat(),
    ]);
}
