//! Raises the cluster's *format level*, the version of its wire and storage formats, when all
//! servers and all nodes of the ECS support a higher level (R48).
//!
//! A server states its level on each connection. The ECS does not log this, so after an election a
//! server counts as old until it is heard from. A server is ignored only if it has left and holds
//! no slot.
//!
//! An operator may cap the level, to keep the ability to downgrade. The cap is called a *hold*. The
//! hold is stored in the ECS's [memory](crate::coordinator::Memory), so a later leader's flag does
//! not change it.
//!
//! `outdated` keeps a cluster of an older release waiting until its level is raised.
//!
//! **Owns** no state.
//!
//! **May call** `coordinator/` and `map/`.

mod outdated;

use crate::coordinator::coordinator_machine::Coordinator;
use crate::coordinator::draft::Draft;
use crate::coordinator::event::{Action, Answer, ConnectionId};
use crate::coordinator::register::Objection;
use crate::map::level::Level;
use crate::map::listed::{Server, Standing};
use crate::types::{ServerId, Time};

impl Coordinator {
    /// Sets the highest format level that all nodes of the ECS can store.
    pub fn set_storable_level(&mut self, level: Level) {
        self.storable_level = level.min(Level::OWN);
    }

    /// Returns why the server on a connection is refused, if that server does not support the map's
    /// level.
    #[must_use]
    pub fn level_objection(&self, connection: ConnectionId) -> Option<Objection> {
        let level = self.map.level().max(Level::OLDEST);
        (self.peers.level_of(connection) < level).then_some(Objection::OldProgram { level })
    }

    /// Raises the level in a separate decision, if it can be raised.
    pub(in crate::coordinator) fn raise_level(&mut self, now: Time, actions: &mut Vec<Action>) {
        let mut draft = Draft::new(&self.map);
        self.draft_level(None, &mut draft);
        let entry = draft.finish("all servers are upgraded");
        self.commit(now, entry, actions);
    }

    /// Adds to `draft` a raise to the highest level that everyone supports. `newcomer` is the
    /// server that the same decision registers, if any.
    pub(in crate::coordinator) fn draft_level(
        &self,
        newcomer: Option<ServerId>,
        draft: &mut Draft<'_>,
    ) {
        let mut level_max = self.storable_level.min(self.hold().unwrap_or(Level::OWN));
        if self.map.known_servers().is_empty() {
            // A new cluster waits for no node of the ECS: it has no old data that a node could
            // misread.
            level_max = level_max.max(Level::OLDEST);
        }
        if level_max > self.map.level() {
            let servers = self.counted_servers().map(|(id, _)| id).chain(newcomer);
            if let Some((level, server)) = servers.map(|id| (self.stated_level(id), id)).min()
                && level.min(level_max) >= Level::OLDEST
            {
                draft.raise_level(level.min(level_max), server);
            }
        }
    }

    /// Returns a sentence about each server that keeps the map below this version's level.
    pub(in crate::coordinator) fn level_obstacles(&self, now: Time) -> Vec<String> {
        let is_old = |id| self.stated_level(id).max(self.map.level()) < Level::OWN;
        let sentence = |(id, Server { address, .. }): (_, &Server)| match self.is_seen(now, id) {
            true => format!("{id} ({address}) runs an older version: upgrade it"),
            false => format!(
                "{id} ({address}) is not seen: upgrade and start it, or run `kvclient cluster leave {id}` if it will never come back"
            ),
        };
        // An outdated cluster needs only the oldest level to serve, so a hold at that level is no
        // obstacle for it (R155).
        let wanted = if self.map.is_outdated() { Level::OLDEST } else { Level::OWN };
        let hold = self.hold().filter(|level| self.map.level().max(*level) < wanted);
        let hold = hold.map(|Level(level)| {
            format!("the cluster is held at level {level}: run `kvclient cluster raise-level` when you will not go back")
        });
        self.counted_servers().filter(|(id, _)| is_old(*id)).map(sentence).chain(hold).collect()
    }

    /// Moves the hold up to this version's level. The hold is not removed, so the next upgrade is
    /// held too.
    pub(in crate::coordinator) fn raise_hold(&mut self) -> Answer {
        if self.hold().is_none_or(|level| level >= Level::OWN) {
            return Answer::Already;
        }
        self.level_max = Some(Level::OWN);
        Answer::Done
    }

    /// Returns the level at which the cluster is held. Operators leave the flag in their service
    /// units after an upgrade, so the flag never holds a cluster below the oldest supported level.
    pub(in crate::coordinator) fn hold(&self) -> Option<Level> {
        self.level_max.or(self.settings.level_max.map(|level| level.max(Level::OLDEST)))
    }

    fn counted_servers(&self) -> impl Iterator<Item = (ServerId, &Server)> {
        // A leaving server normally counts while it holds slots. In an outdated cluster it does
        // not, because no other server would ever take its slots over (R155).
        let holds =
            |id| !self.map.is_outdated() && self.map.slots().any(|(_, slot)| slot.is_holder(id));
        let servers = self.map.known_servers().iter().map(|(id, server)| (*id, server));
        servers.filter(move |(id, server)| server.standing != Standing::Leaving || holds(*id))
    }

    fn stated_level(&self, server: ServerId) -> Level {
        self.peers.get(server).map_or(Level::BASE, |peer| peer.level)
    }
}
