//! `cluster nodes`: shows the nodes of the ECS, and which of them leads, lags or is away.

use cluster::coordinator::{GroupStatus, NodeRole, NodeStatus};

use super::printable;
use super::table::{add_part, seen, table};
use terminal::show::{count, number};

/// Formats one node's view of the ECS: the table of nodes, the hints, and a summary line.
pub(super) fn lines(group: &GroupStatus) -> Vec<String> {
    let node = printable(&format!("{:.8}", group.node));
    if group.nodes.is_empty() {
        let mut lines = vec![format!("node {node} has not joined the ECS yet")];
        add_part(&mut lines, hints(&group.hints));
        return lines;
    }
    let mut lines = vec![format!("as node {node} sees the ECS, in term {}:", group.term)];
    add_part(&mut lines, node_table(group));
    add_part(&mut lines, hints(&group.hints));
    add_part(&mut lines, [verdict(group)]);
    lines
}

/// Returns a line for each hint.
pub(super) fn hints(hints: &[String]) -> impl Iterator<Item = String> {
    hints.iter().map(|hint| format!("! {}", printable(hint)))
}

/// Returns a row for each node. `lag` counts the decisions that a node lacks.
pub(super) fn node_table(group: &GroupStatus) -> Vec<String> {
    let heads = ["<ECS node", "<address", "<role", ">lag", "<version", "<seen"];
    table(&heads, group.nodes.iter().map(row))
}

fn row(node: &NodeStatus) -> Vec<String> {
    let role = match node.role {
        NodeRole::Leader => "leader",
        NodeRole::Follower => "follower",
        NodeRole::Learner => "learner",
    };
    vec![
        printable(&format!("{:.8}", node.id)),
        printable(&node.address),
        role.to_owned(),
        node.lag.map_or("-".to_owned(), number),
        printable(node.program.as_deref().unwrap_or("-")),
        seen(node.is_seen, node.silent_ms),
    ]
}

/// Returns one line that names the leader, and says how many node failures the ECS can tolerate.
pub(super) fn verdict(group: &GroupStatus) -> String {
    let voter_count = group.nodes.iter().filter(|node| node.role != NodeRole::Learner).count();
    let voters = count(voter_count, "voter");
    let Some(leader) = group.leader.as_deref().map(printable) else {
        return format!("no leader: decisions need {} of {voters}", voter_count / 2 + 1);
    };
    match group.spare_count {
        0 => format!("{leader} leads {voters}; one more loss stops decisions"),
        spare => format!("{leader} leads {voters}; the ECS can lose {spare} and still decide"),
    }
}
