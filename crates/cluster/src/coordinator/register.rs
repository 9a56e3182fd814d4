//! Registration: a server reports that it has started, and gets an incarnation number.
//!
//! Each process draws a random run id when it starts. So the ECS recognises a repeated
//! registration, and answers it with the same incarnation. A new process gets the next incarnation,
//! and its slots change like this:
//!
//! | role in a slot | it still has everything it acknowledged | it does not |
//! |---|---|---|
//! | primary | stays primary, in a new term (R19) | a replica becomes primary. Without one, the slot is refused, and `former` says who held it |
//! | replica | stays replica, in the same epoch | is removed |
//! | learner | is no longer a learner | is no longer a learner |
//!
//! A server that was removed comes back as a learner.
//!
//! A server joins the ring when it registers, unless it was started with `--standby` or is leaving and still holds slots. A server
//! that has left and is started again is treated as new. A server that was taken off the ring because it was absent always joins
//! again. For the first servers of a new cluster see `founding`.

use super::coordinator_machine::{Coordinator, PendingReply, Registration};
use super::draft::Draft;
use super::event::{Action, ConnectionId, Entry};
use super::mark_changes;
use super::slot_changes::{self, Life};
use crate::map::SERVER_COUNT_KEPT;
use crate::map::level::Level;
use crate::map::listed::{Server, Slot, Standing};
use crate::message::ToEcs;
use crate::types::{Epoch, Incarnation, ServerId, SlotId, Time, Version};

/// The most servers that the map may contain. Each takes about 150 bytes.
pub(super) const SERVER_COUNT_MAX: usize = 4096;

/// The maximum length of an address in bytes: `ip:port`, or a host name of 255 bytes and a port.
pub(super) const ADDRESS_LEN_MAX: usize = 261;

/// Why a registration is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The server's map is newer than the newest map of the ECS.
    OldFolder {
        /// The version of the server's map.
        version: Version,
        /// The newest version that the ECS has.
        known: Version,
    },
    /// The cluster already has the maximum number of servers.
    TooMany,
    /// The server brings data of its own, but the cluster already has data.
    BringsData,
    /// The server's program does not support the map's format level (R48).
    OldProgram {
        /// The map's level.
        level: Level,
    },
}

impl std::fmt::Display for Objection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::OldFolder { version, known } => {
                write!(
                    f,
                    "the server has map {version}, and the folder of the ECS has only map {known}"
                )
            }
            Self::TooMany => {
                write!(f, "the cluster has {SERVER_COUNT_MAX} servers, which is the limit")
            }
            Self::OldProgram { level } => write!(
                f,
                "the cluster has {level}: upgrade this server, and start it on the same folder"
            ),
            Self::BringsData => f.write_str(
                "the server brings data, and this cluster has its own: only the first server of a new cluster can bring any. Start it standalone, \
                 move its data with `kvclient export` and `kvclient import`, and let it join with an empty folder",
            ),
        }
    }
}

impl Coordinator {
    /// Returns why a registration is refused, so that the host can tell the server. The state
    /// machine itself only closes the connection.
    #[must_use]
    pub fn objection(&self, message: &ToEcs) -> Option<Objection> {
        let (ToEcs::Register { version, .. } | ToEcs::Request { version, .. }) = message else {
            return None;
        };
        let (version, known) = (*version, self.map.version());
        if version > known {
            return Some(Objection::OldFolder { version, known });
        }
        if !self.has_room_for(message.server()) {
            return Some(Objection::TooMany);
        }
        let brings = if let ToEcs::Register { brings, .. } = message { *brings } else { Epoch(0) };
        (!self.may_bring(message.server(), brings)).then_some(Objection::BringsData)
    }

    /// Returns whether a server may bring data of its own. It may if no slot has begun yet, or if all slots began with this data.
    fn may_bring(&self, server: ServerId, brings: Epoch) -> bool {
        let is_known = self.map.known_servers().contains_key(&server);
        brings == Epoch(0) || is_known || self.map.slots().all(|(_, slot)| slot.epoch == Epoch(0))
    }

    fn has_room_for(&self, server: ServerId) -> bool {
        let servers = self.map.known_servers();
        servers.len() < SERVER_COUNT_MAX || servers.contains_key(&server)
    }

    pub(super) fn register(
        &mut self,
        now: Time,
        connection: ConnectionId,
        said: &Registration,
        actions: &mut Vec<Action>,
    ) -> Option<PendingReply> {
        if !self.has_room_for(said.server)
            || !self.may_bring(said.server, said.brings)
            || !is_sane(&said.address)
            || said.version > self.map.version()
            || !self.peers.may_speak(connection, said.server)
        {
            self.close(connection, actions);
            return None;
        }
        self.note_contact((connection, said.server), said.version, now, actions);
        if self.map.known_servers().get(&said.server).is_some_and(|known| known.life != said.life) {
            self.note_restart(now, said.server);
            self.note_unvouched(now, said.server);
        }
        let entry = self.registered(now, said);
        self.commit(now, entry, actions);
        let (life, version) = (said.life, said.version);
        Some(PendingReply::Registered { connection, server: said.server, life, version })
    }

    /// Records the slots of a restarted server in which no other member is seen. In these slots
    /// nobody could detect that the server's disk is an old image (R100, R133).
    fn note_unvouched(&mut self, now: Time, server: ServerId) {
        let is_witness = |id: ServerId| id != server && self.is_seen(now, id);
        let held = self.map.slots().filter(|(_, slot)| slot.is_member(server));
        let alone = held.filter(|(_, slot)| !slot.members().any(is_witness));
        for slot in alone.map(|(id, _)| id).collect::<Vec<_>>() {
            self.unvouched.insert(slot);
        }
    }

    /// Returns the decision that follows from a registration, if any.
    fn registered(&self, now: Time, said: &Registration) -> Option<Entry> {
        let servers = self.map.known_servers();
        let known = servers.get(&said.server);
        let is_same = known.is_some_and(|known| known.life == said.life);
        // A server that the map has forgotten may come back, and needs a higher incarnation than it
        // ever had. Its incarnations never exceeded the map's version, so continue from that
        // number.
        let forgotten = if servers.len() < SERVER_COUNT_KEPT { 0 } else { self.map.version().0 };
        let before = known.map_or(Incarnation(forgotten), |known| known.incarnation);
        let standing = known.map(|known| known.standing);
        let has_left = standing == Some(Standing::Leaving) && !is_same && !self.holds(said.server);
        let standing = if has_left { Some(Standing::Standby) } else { standing };
        let mut draft = Draft::new(&self.map);
        let server = Server {
            address: said.address.clone(),
            zone: known.and_then(|known| known.zone.clone()),
            names: known.map(|known| known.names.clone()).unwrap_or_default(),
            incarnation: if is_same { before } else { before.next() },
            life: said.life,
            standing: standing.unwrap_or(Standing::Standby),
            is_stopping: is_same && self.map.is_stopping(said.server),
            changed: known.map_or(Version(0), |known| known.changed),
        };
        let life = (said.server, server.incarnation);
        draft.set_server(said.server, server);
        self.draft_level(Some(said.server), &mut draft);
        // Draft the zones first, because a join needs them.
        self.draft_stated_zone(said.server, &mut draft);
        self.draft_stated_names(said.server, &mut draft);
        self.draft_first_zones(&mut draft);
        if !is_same {
            self.replace_life(now, life, said.is_complete, &mut draft);
        }
        match standing {
            None | Some(Standing::Standby) if said.is_standby && said.brings == Epoch(0) => {}
            None | Some(Standing::Standby | Standing::Away) => self.join(said.server, &mut draft),
            Some(Standing::Serving | Standing::Leaving) => {}
        }
        match said.brings {
            Epoch(0) => self.begin_slots(now, &mut draft),
            _ => self.begin_with_data(life, said, &mut draft),
        }
        let completeness = if said.is_complete { "complete" } else { "incomplete" };
        draft.finish(&format!("{} registered, {completeness}, as life {}", life.0, life.1))
    }

    /// Writes the names that a server has stated into its entry.
    pub(super) fn draft_stated_names(&self, id: ServerId, draft: &mut Draft<'_>) {
        if let (Some(peer), Some(server)) = (self.peers.get(id), draft.server(id))
            && server.names != peer.names
        {
            draft.set_server(id, Server { names: peer.names.clone(), ..server.clone() });
        }
    }

    /// Returns whether a server holds a slot, was the last to hold a slot that now has no primary,
    /// or has a copy that is one side of a dispute.
    pub(super) fn holds(&self, server: ServerId) -> bool {
        self.map.slots().any(|(_, slot)| slot.needs(server))
    }

    /// Changes the slots of a server that has restarted.
    fn replace_life(&self, now: Time, life: Life, is_complete: bool, draft: &mut Draft<'_>) {
        for (id, slot) in self.map.slots().filter(|(_, slot)| slot.is_holder(life.0)) {
            if is_complete {
                draft.set_slot(id, "renewed", slot_changes::renew(slot, life));
            } else {
                let heir = self.heir(now, id, slot);
                draft.set_slot(id, "taken out", slot_changes::take_out(slot, life.0, heir));
            }
        }
        for (id, slot) in self.map.slots().filter(|(_, slot)| !slot.is_holder(life.0)) {
            draft.set_slot(id, "copies to check", mark_changes::doubt_report(slot, life.0));
        }
    }

    /// Returns the replica that should become the next primary: the first one clockwise on the ring
    /// that is seen.
    pub(super) fn heir(&self, now: Time, id: SlotId, slot: &Slot) -> Option<Life> {
        let ideal = self.map.ideal(id);
        let place = |server| ideal.iter().position(|i| *i == server).unwrap_or(ideal.len());
        let order = |server: &ServerId| {
            (!self.is_seen(now, *server), self.map.is_stopping(*server), place(*server))
        };
        let heir = slot.backups.iter().copied().min_by_key(order)?;
        self.life(heir)
    }

    /// Puts a server on the ring.
    pub(super) fn join(&self, server: ServerId, draft: &mut Draft<'_>) {
        let entry = draft.server(server).filter(|_| !mutant!("a joiner's zone ignored"));
        let ring =
            self.ring_planner.join(draft.ring(), server, entry.map_or("", Server::zone_name));
        draft.set_ring(ring);
        set_standing(server, Standing::Serving, draft);
    }

    /// Takes a server off the ring, if another server remains on it. Returns whether the server was
    /// taken off.
    pub(super) fn leave(&self, server: ServerId, to: Standing, draft: &mut Draft<'_>) -> bool {
        let Some(ring) = self.ring_planner.leave(draft.ring(), server) else { return false };
        // Keep at least one connected server on the ring, because a ring of lost servers could not
        // be repaired.
        let is_there = |id| self.peers.get(id).is_some_and(|peer| peer.connection.is_some());
        if !ring.servers().into_iter().any(is_there) {
            return false;
        }
        draft.set_ring(ring);
        set_standing(server, to, draft);
        true
    }
}

fn is_sane(address: &str) -> bool {
    !address.is_empty()
        && address.len() <= ADDRESS_LEN_MAX
        && !address.contains(|c: char| c.is_whitespace() || c.is_control())
}

pub(super) fn set_standing(id: ServerId, standing: Standing, draft: &mut Draft<'_>) {
    if let Some(server) = draft.server(id).cloned() {
        draft.set_server(id, Server { standing, ..server });
    }
}
