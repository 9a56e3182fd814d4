//! The processes of a local cluster's ECS: which of them can answer, and whether they form a
//! majority.

use std::time::Duration;

use client::{Config, Coordinator};
use cluster::coordinator::{GroupStatus, NodeRole, NodeStatus};
use serde::de::DeserializeOwned;
use transfer::admin::ecs::request_json;

use super::Local;
use super::folder::Name;
use super::process::{find, is_paused};

/// How long the ECS may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Sends a request to the nodes in `list`, and parses the JSON reply.
pub(super) fn request<T: DeserializeOwned>(local: &Local, list: String, line: &str) -> Option<T> {
    let config = Config { timeout: ANSWER_MAX, ..local.client_config() };
    request_json(&mut Coordinator::new(list, config), line).ok()
}

/// Returns whether any node's process exists, even if it is paused.
pub(super) fn is_any_running(local: &Local) -> bool {
    local.folder.ecs_nodes().iter().any(|name| find(&local.folder, name).is_some())
}

/// Returns the *awake* nodes: those that run and are not paused. A single ECS is included even
/// while it is paused.
pub(super) fn awake(local: &Local) -> Vec<Name> {
    let mut names = local.folder.ecs_nodes();
    names.retain(|name| {
        find(&local.folder, name).is_some_and(|pid| *name == Name::Ecs || !is_paused(pid))
    });
    names
}

/// Returns the addresses of the awake nodes, separated by commas; `None` if no node is awake.
pub(super) fn list(local: &Local) -> Option<String> {
    Some(local.folder.list(&awake(local))).filter(|list| !list.is_empty())
}

/// Returns a running node's entry in `group`. Asks the node for its id, because a replaced node may
/// be listed under the same address.
fn entry<'g>(local: &Local, group: &'g GroupStatus, name: &Name) -> Option<&'g NodeStatus> {
    let own: GroupStatus = request(local, local.folder.address(name)?, "nodes")?;
    group.nodes.iter().find(|node| node.id == own.node)
}

/// Returns whether the leader hears from every awake node, and every learner that can be promoted
/// has become a voter. Learners are promoted only up to an odd number of voters.
pub(super) fn is_settled(local: &Local, group: Option<&GroupStatus>) -> bool {
    let (count, awake) = (local.folder.ecs_nodes().len(), awake(local));
    let must_vote = count % 2 == 1 && awake.len() == count;
    let is_ready = |name| {
        let node = group.and_then(|group| entry(local, group, name));
        node.is_some_and(|node| node.is_seen && !(must_vote && node.role == NodeRole::Learner))
    };
    count == 1 || awake.iter().all(is_ready)
}

/// Returns whether the awake nodes form a majority of the voters. Also returns `true` if no node
/// answers.
pub(super) fn has_majority(local: &Local) -> bool {
    let ask = |name: &Name| request::<GroupStatus>(local, local.folder.address(name)?, "nodes");
    let views: Vec<_> = awake(local).iter().filter_map(ask).collect();
    let Some(newest) = views.iter().max_by_key(|view| view.commit_index) else { return true };
    let voters = newest.nodes.iter().filter(|node| node.role != NodeRole::Learner);
    let awake = voters.clone().filter(|node| views.iter().any(|view| view.node == node.id));
    awake.count() * 2 > voters.count()
}

/// Returns advice that names the command to bring back a stopped or paused node.
pub(super) fn remedy(local: &Local) -> String {
    let (nodes, awake) = (local.folder.ecs_nodes(), awake(local));
    let name = nodes.into_iter().find(|name| !awake.contains(name)).unwrap_or(Name::Ecs);
    let command = |verb: &str| local.caller.command(&format!("{verb} {}", name.word()));
    match find(&local.folder, &name) {
        Some(_) => format!("{} continues a node", command("resume")),
        None if name == Name::Ecs => format!("{} starts it", command("restart")),
        None => format!("{} starts a node", command("restart")),
    }
}
