//! Forgets a server whose address or host name another server has taken (R85).
//!
//! A machine that loses its disk comes back as a new server. The old server would stay in the
//! status as *away* forever, and keep the cluster's format level from rising. So once no slot needs
//! the old server, the ECS removes it as an operator's `leave` would. If the old server's folder
//! turns up after all, that server joins like a new one.
//!
//! The old server stays while it holds a slot or any slot lacks a copy, so that `cluster recover`
//! does not overlook a folder that may still exist. Likewise, the new server counts as *caught up*
//! only when every slot has all its copies, on whichever servers. Otherwise a supervisor would stop
//! the next server too early.

use std::collections::BTreeSet;

use crate::coordinator::coordinator_machine::Coordinator;
use crate::coordinator::draft::Draft;
use crate::coordinator::event::Action;
use crate::coordinator::register::set_standing;
use crate::coordinator::status::ServerStatus;
use crate::map::listed::{Server, Standing};
use crate::types::{ServerId, Time};

/// Returns a server's address, and its host name with its port.
fn places_of(server: &Server) -> impl Iterator<Item = String> {
    server.names.own.iter().map(ToString::to_string).chain([server.address.clone()])
}

impl Coordinator {
    /// Marks the replaced servers as leaving, if every slot has all its copies.
    pub(in crate::coordinator) fn forget_replaced(&mut self, now: Time, actions: &mut Vec<Action>) {
        let replaced = self.replaced_servers(now);
        if replaced.is_empty() || !self.has_all_copies() {
            return;
        }
        for id in replaced {
            if !self.holds(id) {
                let mut draft = Draft::new(&self.map);
                set_standing(id, Standing::Leaving, &mut draft);
                let entry = draft.finish(&format!("{id} is replaced by a server at its address"));
                self.commit(now, entry, actions);
            }
        }
    }

    /// Returns whether another server runs in place of server `id`, and no slot needs `id`. The ECS
    /// then need not wait out the rejoin grace period.
    ///
    /// Addresses are compared only for servers without a host name, because servers with host names
    /// may swap addresses.
    pub(in crate::coordinator) fn has_successor(&self, now: Time, id: ServerId) -> bool {
        let servers = self.map.known_servers();
        let Some(place) = servers.get(&id).map(Server::place) else { return false };
        let mut others = servers.iter().filter(|(other, _)| **other != id);
        others.any(|(other, server)| self.is_seen(now, *other) && server.place() == place)
            && self.is_unheard(now, id, self.settings.unseen_after)
            && !self.holds(id)
    }

    /// Returns the servers that are off the ring and absent, and at whose address another server is
    /// seen.
    fn replaced_servers(&self, now: Time) -> Vec<ServerId> {
        let servers = self.map.known_servers();
        let is_absent = |(id, server): &(&ServerId, &Server)| {
            matches!(server.standing, Standing::Away | Standing::Standby)
                && !self.is_seen(now, **id)
                && self.is_unheard(now, **id, self.settings.rejoin_grace)
        };
        let absent: Vec<_> = servers.iter().filter(is_absent).collect();
        if absent.is_empty() {
            return Vec::new();
        }
        let seen = servers.iter().filter(|(id, _)| self.is_seen(now, **id));
        let taken: BTreeSet<_> = seen.flat_map(|(_, server)| places_of(server)).collect();
        let replaced = absent
            .into_iter()
            .filter(|(_, server)| places_of(server).any(|it| taken.contains(&it)));
        replaced.map(|(id, _)| *id).collect()
    }

    /// Returns whether every slot has all its copies. If the cluster has fewer distinct addresses
    /// than the replica count, one copy per address is enough.
    fn has_all_copies(&self) -> bool {
        let servers =
            self.map.known_servers().values().filter(|server| server.is_on_ring_or_away());
        let addresses: BTreeSet<_> = servers.map(Server::place).collect();
        let copy_count = self.map.replica_count().min(addresses.len());
        self.map.slots().all(|(_, slot)| slot.members().count() >= copy_count)
            || mutant!("a replaced server forgotten while copies are missing")
    }
}

/// Filters out the servers that have left and whose address now belongs to another server.
pub(in crate::coordinator) fn without_replaced(
    mut servers: Vec<ServerStatus>,
) -> Vec<ServerStatus> {
    let places =
        |server: &ServerStatus| server.name.clone().into_iter().chain([server.address.clone()]);
    let staying = servers.iter().filter(|server| server.standing != Standing::Leaving);
    let taken: BTreeSet<_> = staying.flat_map(places).collect();
    servers.retain(|server| {
        let holds = server.primary + server.backup + server.learner > 0;
        let has_left = server.standing == Standing::Leaving && !server.is_seen && !holds;
        !(has_left && places(server).any(|it| taken.contains(&it)))
    });
    servers
}
