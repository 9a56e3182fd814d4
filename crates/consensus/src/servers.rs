//! The connections of servers.
//!
//! Every node welcomes a server and tells it the state of the group. The server speaks when the node
//! announces that it leads, and the node closes all connections when that ends. So a leader executes
//! only what was sent to this leadership (R35).

use cluster::coordinator::{self, ConnectionId, Coordinator};
use cluster::lines::{Announcement, Leadership};
use cluster::{Level, ToEcs};

use crate::event::Action;
use crate::node::Node;

/// Why an older server is refused: it could act on a deposed leader's word.
const TOO_OLD: &str = "an ECS of several nodes needs servers of version 0.1.4 or later";

impl Node {
    pub(crate) fn connect(&mut self, connection: ConnectionId, is_legacy: bool) {
        let Some(state) = self.state().filter(|_| self.is_founded()) else {
            return self.actions.push(match is_legacy {
                true => Action::Refuse(connection, "this node has not joined the ECS yet"),
                false => Action::AskCluster(connection),
            });
        };
        if is_legacy && !state.members.has_single_voter() {
            return self.actions.push(Action::Refuse(connection, TOO_OLD));
        }
        if is_legacy && self.leader.is_none() {
            return self.actions.push(Action::Close(connection));
        }
        self.actions.push(Action::Welcome(connection, state.welcome()));
        let announcement = self.announcement().filter(|_| !is_legacy);
        self.actions.extend(announcement.map(|it| Action::Announce(connection, it)));
        self.servers.insert(connection, is_legacy);
        self.coordinate(coordinator::Event::Connected(connection));
    }

    pub(crate) fn disconnect(&mut self, connection: ConnectionId) {
        if self.servers.remove(&connection).is_some() {
            self.coordinate(coordinator::Event::Closed(connection));
        }
    }

    pub(crate) fn hear_server(&mut self, connection: ConnectionId, message: ToEcs) {
        if !self.servers.contains_key(&connection) {
            return;
        }
        let objection =
            |it: &Coordinator| it.objection(&message).or(it.level_objection(connection));
        match self.coordinator().map(objection) {
            Some(None) => self.coordinate(coordinator::Event::Received(connection, message)),
            Some(Some(objection)) => {
                self.disconnect(connection);
                // A deposed leader would take a server's newer map for a sign of an old folder.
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

    /// Tells all servers the state of the group, and refuses older ones if it has grown.
    pub(crate) fn announce(&mut self) {
        let Some(announcement) = self.announcement() else { return };
        let has_single_voter = self.members().is_some_and(|members| members.has_single_voter());
        for (connection, is_legacy) in self.servers.clone() {
            if !is_legacy {
                self.actions.push(Action::Announce(connection, announcement.clone()));
            } else if !has_single_voter {
                self.disconnect(connection);
                self.actions.push(Action::Refuse(connection, TOO_OLD));
            }
        }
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
