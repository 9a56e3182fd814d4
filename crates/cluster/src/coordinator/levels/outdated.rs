//! Keeps an *outdated* cluster waiting until its format level is raised (R155). A cluster is
//! outdated if it was last run by a release whose formats this version no longer serves.
//!
//! This version has no code for the levels below [`Level::OLDEST`], and needs none: no raise has
//! ever migrated data, and a restarted server has no role until it registers. So the ECS answers no
//! registration, and makes no decision of its own, until all servers and nodes have connected with
//! the new programs. The cluster then resumes as after a power cut.
//!
//! An operator can end the wait for a lost server with `leave`, and lift a *hold* (a cap on the
//! level) with `raise-level`. If the lost server is the only one on the ring, another server must
//! `join` first.
//!
//! During the wait the status lists the missing servers and nodes. A server that leaves no longer
//! counts, even though it holds slots.
//!
//! A stored hold below the last release's level makes the cluster wait for `raise-level`, so that
//! the operator does not unknowingly lose the ability to downgrade. A lower `--max-format-level` is
//! treated as the last release's level. That flag is stored only together with the raise, because
//! the older programs would otherwise find a hold above their own level.
//!
//! In an outdated cluster, a node of this version stops when it hears from an older node. A leader
//! also stops when it hears from an older server. Otherwise the new node would take over a cluster
//! that is still serving, and then answer nobody.

use crate::coordinator::coordinator_machine::{Coordinator, PendingReply};
use crate::coordinator::event::{Action, Answer, Command, ConnectionId, Event};
use crate::map::level::Level;
use crate::message::ToEcs;
use crate::types::{ServerId, Time};

impl Coordinator {
    /// Returns whether a server of an outdated cluster runs an older program. Such a server may
    /// still have its roles, so this ECS must not take the cluster over.
    #[must_use]
    pub fn is_old_program(&self, connection: ConnectionId, server: ServerId) -> bool {
        self.map.is_outdated()
            && self.map.servers().any(|(id, _)| id == server)
            && self.peers.level_of(connection) < Level::OWN
    }

    /// Handles an event while the map [is outdated](crate::Map::is_outdated).
    pub(in crate::coordinator) fn step_outdated(
        &mut self,
        now: Time,
        event: Event,
        actions: &mut Vec<Action>,
    ) {
        let due = match event {
            Event::Received(connection, ToEcs::Register { server, version, .. })
                if !mutant!("a registration answered below the oldest level") =>
            {
                // Note the contact, but send no reply. The server repeats its registration until it
                // is answered.
                if self.map.known_servers().contains_key(&server)
                    && version <= self.map.version()
                    && self.peers.may_speak(connection, server)
                {
                    self.note_contact((connection, server), version, now, actions);
                }
                None
            }
            Event::Connected(_)
            | Event::Level(..)
            | Event::Zone(..)
            | Event::Names(..)
            | Event::Closed(_)
            | Event::Received(_, ToEcs::Register { .. })
            | Event::Command(
                _,
                Command::Join(_)
                | Command::Leave(_)
                | Command::LeaveWithLoss(_)
                | Command::RaiseLevel,
            ) => self.handle(now, event, actions),
            Event::Command(ticket, _) | Event::Spread(ticket, _) | Event::Recover(ticket, ..) => {
                Some(PendingReply::Command(ticket, Answer::NotNow))
            }
            Event::Tick | Event::Received(..) | Event::Room(_) | Event::Space(..) => None,
        };
        self.raise_level(now, actions);
        if !self.map.is_outdated() {
            // No server could serve until now, so all failure timeouts start from the raise.
            self.started_at = Some(now);
        }
        self.send_reply(due, actions);
    }
}
