//! The servers' connections to the nodes of the ECS, and their search for the leader.

use std::collections::BTreeMap;

use cluster::coordinator::ConnectionId;
use cluster::leader_search::{Action, Event, KnownGroup, LeaderSearch, LinkId};
use cluster::lines::Leadership;

use super::{Happening, SIZE_MAX, address, machine_at};
use crate::hosts::network::Parcel;
use crate::queue::{MS, SECOND};
use crate::tell;
use crate::world::World;

/// A server's side of its connections to the nodes.
#[derive(Debug, Default)]
pub struct EcsLinks {
    /// The leader search's state machine, while the process runs.
    pub search: Option<LeaderSearch>,
    /// What the server's folder stores about the ECS.
    pub known: KnownGroup,
    /// The connection of each link, with the last announcement of the link's node.
    open: BTreeMap<LinkId, (usize, Leadership)>,
    /// The newest leader that this process has followed.
    followed: Leadership,
}

impl World {
    /// Starts a new server process's leader search, with the addresses of the first nodes.
    pub fn begin_search(&mut self, node: usize) {
        let plan = &self.group().plan;
        let given = (0..plan.size.min(3))
            .chain(plan.has_rebuild.then_some(SIZE_MAX))
            .map(address)
            .collect();
        let known = std::mem::take(&mut self.servers[node].ecs_links.known);
        let search = Some(LeaderSearch::new(given, known.clone()));
        self.servers[node].ecs_links = EcsLinks { search, known, ..EcsLinks::default() };
    }

    /// Steps a server's leader search, if it has one.
    pub fn step_search(&mut self, node: usize, event: Event) {
        let (host, mut actions) = (&mut self.servers[node], Vec::new());
        let (now, boot) = (host.local(self.now), host.boot);
        let Some(search) = host.ecs_links.search.as_mut().filter(|_| host.machine.is_some()) else {
            return;
        };
        search.step(now, event, &mut actions);
        if actions.contains(&Action::Store) {
            host.ecs_links.known = search.known().clone();
        }
        for action in actions {
            if !self.is_alive(node, boot) {
                return;
            }
            match action {
                Action::Dial { link, address, .. } => {
                    self.dial_node(node, link, machine_at(&address).unwrap())
                }
                Action::Close(link) | Action::Dismiss(link) => {
                    if let Some((conn, _)) = self.servers[node].ecs_links.open.remove(&link) {
                        self.net.close(conn, 0, self.now, &mut self.queue);
                    }
                }
                Action::Follow(link) => self.follow(node, link),
                Action::Unfollow => {
                    self.servers[node].ecs_conn = None;
                    self.step(node, cluster::Event::EcsClosed);
                }
                Action::Store => {}
                Action::Stop => {
                    self.fail(format!("R84: s{} stops, and there is one cluster", node + 1))
                }
            }
        }
    }

    fn follow(&mut self, node: usize, link: LinkId) {
        let host = &mut self.servers[node];
        let (conn, leadership) = host.ecs_links.open[&link];
        let before = std::mem::replace(&mut host.ecs_links.followed, leadership);
        host.ecs_conn = Some(conn);
        tell!(
            self,
            "s{} follows {} in {leadership:?}",
            node + 1,
            self.node_name(self.net.conns[conn].nodes[1])
        );
        if leadership < before {
            self.fail(format!("R35: s{} turns back from {before:?} to {leadership:?}", node + 1));
        }
        self.step(node, cluster::Event::EcsConnected);
    }

    fn dial_node(&mut self, node: usize, link: LinkId, machine: usize) {
        let (boot, group) = (self.servers[node].boot, self.group());
        let (far, host) = (group.first_node + machine, &group.machines[machine]);
        let (far_boot, is_up) = (host.boot, host.node.is_some());
        if !is_up || self.net.is_cut(node, far) {
            let takes = if is_up || self.net_rng.bool() { SECOND } else { MS };
            return self.plan_group(takes, Happening::LinkClosed { node, boot, link });
        }
        let conn = self.net.open([node, far], [boot, far_boot], None);
        self.net.send(conn, 1, Parcel::Open, self.now, &mut self.queue);
        self.servers[node].ecs_links.open.insert(link, (conn, Leadership::default()));
    }

    pub(super) fn link_failed(&mut self, node: usize, boot: u32, link: LinkId) {
        if self.is_alive(node, boot) {
            self.servers[node].ecs_links.open.remove(&link);
            self.step_search(node, Event::Closed(link));
        }
    }

    fn link_of(&self, node: usize, conn: usize) -> Option<LinkId> {
        let mut open = self.servers[node].ecs_links.open.iter();
        open.find(|(_, (other, _))| *other == conn).map(|(link, _)| *link)
    }

    /// Handles the end of a server's connection to a node. The leader search learns of it in a
    /// separate step.
    pub fn lose_link(&mut self, node: usize, conn: usize) {
        let boot = self.servers[node].boot;
        if let Some(link) = self.link_of(node, conn) {
            self.plan_group(0, Happening::LinkClosed { node, boot, link });
        }
    }

    /// Delivers a node's message to a server.
    pub fn receive_from_node(&mut self, conn: usize, parcel: Parcel) {
        let [node, far] = self.net.conns[conn].nodes;
        let Some(link) = self.link_of(node, conn) else { return };
        match parcel {
            Parcel::Announce(announcement) => {
                self.servers[node].ecs_links.open.insert(link, (conn, announcement.leadership));
                self.step_search(node, Event::Announced(link, announcement));
            }
            Parcel::FromEcs(message) if self.servers[node].ecs_conn == Some(conn) => {
                tell!(
                    self,
                    "s{} ◀ {}  {}",
                    node + 1,
                    self.node_name(far),
                    crate::words::from_ecs(&message)
                );
                let group = self.group();
                if !group.current().contains(&(far - group.first_node)) {
                    self.fail(format!(
                        "R39: s{} obeys the group that a rebuild has replaced",
                        node + 1
                    ));
                }
                self.step(node, cluster::Event::FromEcs(message));
            }
            _ => {}
        }
    }

    /// Delivers a server's message to a node. `None` means that the connection has ended.
    pub fn receive_from_server(&mut self, conn: usize, parcel: Option<Parcel>) {
        let c = &self.net.conns[conn];
        let (far, boot, is_closed) = (c.nodes[1], c.boots[1], c.is_closed[1]);
        let (machine, connection) = (far - self.group().first_node, ConnectionId(conn as u64));
        if self.group().machines[machine].boot != boot {
            return;
        }
        self.net.conns[conn].is_closed[1] |= parcel.is_none();
        let event = match parcel {
            None => consensus::Event::Closed(connection),
            Some(Parcel::Open) if !is_closed => consensus::Event::Connected(connection),
            Some(Parcel::ToEcs(message)) if !is_closed => {
                let level = cluster::coordinator::Event::Level(connection, cluster::Level::OWN);
                self.step_node(machine, consensus::Event::Coordinator(level));
                if let Some(zone) = self.stated_zone(conn) {
                    self.step_node(machine, consensus::Event::Coordinator(zone));
                }
                consensus::Event::Received(connection, message)
            }
            Some(_) => return,
        };
        self.step_node(machine, event);
    }

    pub(super) fn send_to_server(&mut self, to: ConnectionId, parcel: Parcel) {
        let conn = to.0 as usize;
        if !self.net.conns[conn].is_closed[1] {
            self.net.send(conn, 0, parcel, self.now, &mut self.queue);
        }
    }
}
