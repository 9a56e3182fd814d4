//! Starts, finds and queries the nodes of a cluster's ECS.
//!
//! Node 0 is [`Cluster::ecs`], which founded the group. Each node keeps its index and its port,
//! even while it is down. On a busy machine an election can happen at any time, so a test calls
//! [`Cluster::leader`] whenever it needs the leader.

use super::cluster::{Cluster, free_address};
use super::server::{Launch, Server};
use super::wait::{eventually, eventually_some};
use client::{Config, Coordinator};
use cluster::coordinator::{GroupStatus, NodeRole, NodeStatus};
use std::iter;
use std::net::SocketAddr;
use std::time::Duration;

/// How long a node may take to answer before it is asked again. This spans several elections.
const ANSWER_MAX: Duration = Duration::from_secs(5);

impl Cluster {
    /// Returns all nodes, including those that were killed.
    pub fn nodes(&self) -> impl Iterator<Item = &Server> {
        iter::once(&self.ecs).chain(&self.joined)
    }

    /// Returns the node at `index`.
    pub fn node(&self, index: usize) -> &Server {
        self.nodes().nth(index).expect("there is such a node")
    }

    /// Returns the node at `index` mutably, so that it can be stopped or started.
    pub fn node_mut(&mut self, index: usize) -> &mut Server {
        match index {
            0 => &mut self.ecs,
            _ => &mut self.joined[index - 1],
        }
    }

    /// Returns the comma-separated addresses of all nodes.
    pub fn node_addresses(&self) -> String {
        listed(self.nodes())
    }

    /// Returns the launch options of a node that listens at `address` and joins the others.
    pub fn joining(&self, address: SocketAddr) -> Launch {
        let others = listed(self.nodes().filter(|node| node.given_address() != address));
        let flags = self.ecs_flags.iter().cloned().chain(["--join".to_owned(), others]);
        Launch::new(&[]).of("ecs").at(address).with_flags(flags)
    }

    /// Starts one more node and returns its index. It joins by itself.
    pub fn start_node(&mut self) -> usize {
        self.joined.push(self.joining(free_address()).start());
        self.joined.len()
    }

    /// Returns how the node at `index` sees the group, if it answers.
    pub fn view(&self, index: usize) -> Option<GroupStatus> {
        let reply = self.try_ask_node(index, "nodes")?;
        let json = reply.strip_prefix("nodes_success ").unwrap_or_else(|| panic!("{reply}"));
        Some(serde_json::from_str(json).unwrap_or_else(|e| panic!("{e}: {json}")))
    }

    /// Returns the id of the node at `index`.
    pub fn node_id(&self, index: usize) -> String {
        eventually_some("the node answers", || self.view(index)).node
    }

    /// Waits until a node leads, and returns its index.
    pub fn leader(&self) -> usize {
        eventually_some("a node leads", || self.find_leader()).0
    }

    /// Returns the index of a node that runs and does not lead.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        self.awake().find(|index| *index != leader).expect("another node runs")
    }

    /// Returns the leader's answer to `line`. The line may be sent several times.
    pub fn ask_leader(&self, line: &str) -> String {
        let is_open = |reply: &String| {
            let starts = ["error not the leader", "error no leader", "error unknown outcome"];
            starts.iter().any(|start| reply.starts_with(start))
        };
        eventually_some(&format!("the leader answers `{line}`"), || {
            self.try_ask_node(self.find_leader()?.0, line).filter(|reply| !is_open(reply))
        })
    }

    /// Waits until the group has these numbers of voters and learners, all of which are running and
    /// have every decision. Returns the leader's view.
    pub fn wait_for_group(&self, voter_count: usize, learner_count: usize) -> GroupStatus {
        let what = format!("the group has {voter_count} voters and {learner_count} learners");
        eventually_some(&what, || {
            let (_, group) = self.find_leader()?;
            let views: Vec<_> = self.awake().filter_map(|index| self.view(index)).collect();
            let has_all = |node: &NodeStatus| {
                let view = views.iter().find(|view| view.node == node.id);
                node.is_seen && view.is_some_and(|view| view.commit_index >= group.commit_index)
            };
            let learners = group.nodes.iter().filter(|node| node.role == NodeRole::Learner);
            let is_so = group.nodes.len() == voter_count + learner_count
                && learners.count() == learner_count
                && group.nodes.iter().all(has_all);
            is_so.then_some(group)
        })
    }

    /// Restarts the leader until the node at `index` is elected. All nodes must be voters.
    pub fn elect(&mut self, index: usize) {
        eventually("the node is elected", || {
            self.wait_for_group(self.nodes().count(), 0);
            let leader = self.leader();
            if leader != index {
                self.node_mut(leader).kill();
                self.leader();
                self.node_mut(leader).start_again();
            }
            leader == index
        });
    }

    /// Returns the indices of the nodes that run and are not paused.
    fn awake(&self) -> impl Iterator<Item = usize> {
        let nodes = self.nodes().enumerate();
        nodes.filter(|(_, node)| node.is_running() && !node.is_paused()).map(|(index, _)| index)
    }

    /// Returns the index and the view of the node that leads in the newest term.
    fn find_leader(&self) -> Option<(usize, GroupStatus)> {
        let views = self.awake().filter_map(|index| Some((index, self.view(index)?)));
        let leads = |(index, view): &(usize, GroupStatus)| {
            view.leader == Some(self.node(*index).address().to_string())
        };
        views.filter(leads).max_by_key(|(_, view)| (view.generation, view.term))
    }

    fn try_ask_node(&self, index: usize, line: &str) -> Option<String> {
        let config = Config { timeout: ANSWER_MAX, ..self.config.clone() };
        Coordinator::new(self.node(index).address().to_string(), config).ask(line).ok()
    }
}

fn listed<'a>(nodes: impl Iterator<Item = &'a Server>) -> String {
    nodes.map(|node| node.given_address().to_string()).collect::<Vec<_>>().join(",")
}
