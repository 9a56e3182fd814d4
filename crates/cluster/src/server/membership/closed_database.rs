//! Counts a database's keys for the ECS, because only an empty database may change its placement,
//! pinned or spread (R106). The ECS first marks the database as *closed* in the map.
//!
//! Once this server has that map, it accepts no further write, lock, vote or commit of the
//! database. Operations that were accepted earlier may still add keys, so the server counts only
//! after they have ended.

use crate::event::Action;
use crate::message::ToEcs;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

impl Server {
    /// Reports how many keys the closed database has in the slots of which this server is primary.
    /// Reports once for each map and connection. A server without such slots reports too, which
    /// shows that it has the map.
    pub(crate) fn count_closed_database(&mut self, cx: &mut Context<'_>) {
        let Some(database) = self.map.placements().closed else { return };
        let Some(incarnation) = self.membership.registered_as() else { return };
        let version = self.version();
        if !self.membership.ecs.is_ready() || self.membership.ecs.key_count_version == Some(version)
        {
            return;
        }
        let server = self.me();
        let led = self.map.slots_led_by(server);
        if !led.iter().all(|slot| self.is_count_final(slot, database, cx.now)) {
            return;
        }
        let key_count = led.iter().map(|slot| cx.storage.key_count(slot, database) as u64).sum();
        self.membership.ecs.key_count_version = Some(version);
        cx.actions.push(Action::ToEcs(ToEcs::Counted { server, incarnation, version, key_count }));
    }

    /// Returns whether a slot's count can no longer rise: this server may read the slot, and no
    /// pending record or open vote has a key of the database.
    fn is_count_final(&self, slot: SlotId, database: u8, now: Time) -> bool {
        let is_key = |name: &[u8]| {
            !name.is_empty() && record_names::key_in(name).is_some_and(|(of, _)| of == database)
        };
        let has_pending_key = self
            .local_slot(slot)
            .is_some_and(|local| local.pending.iter().any(|item| is_key(&item.info.key)));
        (self.may_read(slot, now).is_ok() || mutant!("a count before the slot is served"))
            && (!has_pending_key || mutant!("a count that ignores a pending write"))
            && (!self.transactions.has_vote_for(slot, is_key)
                || mutant!("a count that ignores a vote"))
    }
}
