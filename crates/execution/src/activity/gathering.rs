//! Queries all servers about applications, and merges their answers.
//!
//! | request | the answer, as one JSON string: the server's address, and |
//! |---|---|
//! | `application-stats` | its statistics for each application |
//! | `application-slowlog <name>` | its slow commands of that application |
//! | `application-largest <name>` | that application's largest collections on the server |
//! | `unowned-databases` | its key counts in unowned databases |

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::Standing;
use cluster::coordinator::{
    ApplicationStats, ApplicationStatus, Gathered, LargeCollection, SlowCommand, UnownedDatabase,
};
use node::{LARGEST_COUNT_MAX, Node};
use records::questions::ActivityQuestion;
use redis::SLOW_COUNT_MAX;
use redis::host::Report;
use resp::Arg;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::applications::{own_address, own_applications, own_largest, own_slow_commands};
use super::databases::own_unowned_keys;
use crate::context::server_context::ServerContext;

/// Serializes `value` as JSON, which cannot fail for our own types.
fn json_of(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// Returns this server's answer; `None` if `args` are malformed.
pub(crate) fn answer(
    context: &ServerContext,
    node: &Node,
    question: ActivityQuestion,
    args: &[Arg<'_>],
) -> Option<Vec<u8>> {
    let name = || str::from_utf8(args.first()?).ok();
    let address = || own_address(context, node);
    Some(match question {
        ActivityQuestion::Stats => json_of(&(address(), own_applications(context, node))),
        ActivityQuestion::SlowLog => {
            json_of(&(address(), own_slow_commands(context, node, name()?)))
        }
        ActivityQuestion::Largest => json_of(&(address(), own_largest(context, node, name()?))),
        ActivityQuestion::Unowned => json_of(&(address(), own_unowned_keys(context, node))),
    })
}

/// Sends `words` to the other servers, and appends the items in their answers to this server's
/// `items`.
fn gather<T: DeserializeOwned>(
    context: &ServerContext,
    node: &Arc<Node>,
    words: &[&[u8]],
    mut items: Vec<T>,
) -> Gathered<T> {
    // A server that is away or on standby holds no data, and is not expected to answer.
    let map = node.map();
    let own = node.identity().0;
    let expected = map.servers().filter(|(id, it)| *id != own && it.standing == Standing::Serving);
    let mut silent: BTreeSet<_> = expected.map(|(_, server)| server.address.clone()).collect();
    for json in node.ask_others(words) {
        if let Ok((address, more)) = serde_json::from_slice::<(String, Vec<T>)>(&json) {
            silent.remove(&address);
            items.extend(more);
        }
    }
    // Never list this server's own address as silent. The map may still name an earlier server at
    // that address, which this one replaced after a disk loss.
    silent.remove(&own_address(context, node));
    Gathered { items, silent_servers: silent.into_iter().collect() }
}

/// Returns the unowned databases that hold keys anywhere in the cluster.
fn unowned_databases(context: &ServerContext, node: &Arc<Node>) -> Vec<UnownedDatabase> {
    let shares =
        gather(context, node, &[ActivityQuestion::Unowned.word()], own_unowned_keys(context, node));
    UnownedDatabase::add_up(&shares.items)
}

/// Returns the JSON of a report about the whole cluster.
pub(crate) fn report(context: &ServerContext, node: &Arc<Node>, report: Report<'_>) -> Vec<u8> {
    match report {
        Report::Stats => {
            let mut all = gather(
                context,
                node,
                &[ActivityQuestion::Stats.word()],
                own_applications(context, node),
            );
            all.items = ApplicationStatus::add_up(all.items.iter());
            let unowned_databases = unowned_databases(context, node);
            json_of(&ApplicationStats { applications: all, unowned_databases })
        }
        Report::SlowCommands(name) => {
            let own = own_slow_commands(context, node, name);
            let mut all =
                gather(context, node, &[ActivityQuestion::SlowLog.word(), name.as_bytes()], own);
            all.items.sort_by_key(|it: &SlowCommand| Reverse(it.at_ms));
            all.items.truncate(SLOW_COUNT_MAX);
            json_of(&all)
        }
        Report::Largest(name) => {
            let own = own_largest(context, node, name);
            let mut all =
                gather(context, node, &[ActivityQuestion::Largest.word(), name.as_bytes()], own);
            all.items.sort_by_key(|it: &LargeCollection| Reverse(it.bytes));
            // Remove duplicates: for a moment after a hand-over, both the old and the new primary
            // list a collection.
            let mut seen = BTreeSet::new();
            all.items.retain(|it| seen.insert((it.database, it.key.clone())));
            all.items.truncate(LARGEST_COUNT_MAX);
            json_of(&all)
        }
    }
}
