//! Handles the connections of servers to this node.
//!
//! Every node welcomes a server and tells it the state of the group. The server sends messages only
//! after the node announces that it is the leader, and the node closes all connections when its
//! leadership ends. So a leader executes only messages that were sent during its current leadership
//! (R35).

use cluster::coordinator::{self, ConnectionId, Coordinator};
use cluster::lines::{Announcement, Leadership};
use cluster::{Level, ToEcs};

use crate::error::Stop;
use crate::event::Action;
use crate::node::Node;

impl Node {
    pub(crate) fn connect(&mut self, connection: ConnectionId) {
        let Some(state) = self.state().filter(|_| self.is_founded()) else {
            return self.actions.push(Action::AskCluster(connection));
        };
        self.actions.push(Action::Welcome(connection, state.welcome()));
        self.actions.extend(self.announcement().map(|it| Action::Announce(connection, it)));
        self.servers.insert(connection);
        self.coordinate(coordinator::Event::Connected(connection));
    }

    pub(crate) fn disconnect(&mut self, connection: ConnectionId) {
        if self.servers.remove(&connection) {
            self.coordinate(coordinator::Event::Closed(connection));
        }
    }

    pub(crate) fn hear_server(&mut self, connection: ConnectionId, message: ToEcs) {
        if !self.servers.contains(&connection) {
            return;
        }
        if self.coordinator().is_some_and(|it| it.is_old_program(connection, message.server())) {
            let id = message.server();
            let listed = self.state().and_then(|state| state.map.known_servers().get(&id));
            let address = listed.map_or("", |server| &server.address);
            return self.stop(Stop::OldPrograms(format!("the server {id} at {address}")));
        }
        let objection =
            |it: &Coordinator| it.objection(&message).or(it.level_objection(connection));
        match self.coordinator().map(objection) {
            Some(None) => self.coordinate(coordinator::Event::Received(connection, message)),
            Some(Some(objection)) => {
                self.disconnect(connection);
                // Prove the leadership before refusing the server: a deposed leader would mistake a
                // server's newer map for a sign that its own folder is old.
                let object = Action::Object(connection, message.server(), objection);
                self.queue_unproven(object, Action::Close(connection));
            }
            None if mutant!("a follower announces that it leads") => {}
            None if mutant!("connections outlive a leadership") => {}
            None => {
                self.disconnect(connection);
                self.actions.push(Action::Close(connection));
            }
        }
    }

    /// Tells all servers the state of the group.
    pub(crate) fn announce(&mut self) {
        let Some(announcement) = self.announcement() else { return };
        let announce =
            |connection: &ConnectionId| Action::Announce(*connection, announcement.clone());
        self.actions.extend(self.servers.iter().map(announce));
    }

    fn announcement(&self) -> Option<Announcement> {
        let state = self.state()?;
        let is_single = state.members.addresses.len() == 1;
        Some(Announcement {
            leadership: Leadership { generation: state.generation, term: self.raft.raft.term },
            is_leader: self.leader.is_some() || mutant!("a follower announces that it leads"),
            addresses: if is_single { Vec::new() } else { self.addresses() },
            level: Level::OWN,
        })
    }
}
