//! Counts the keys of a closed database for the ECS, which changes its form only if it has none (R106).
//!
//! With the closed map this server takes no further write, lock, vote or commit of that database.
//! Those that it took before may still add keys, so it counts when they have ended.

use crate::event::Action;
use crate::message::ToEcs;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

impl Server {
    /// Reports the keys of the closed database in the slots that this server leads, once for each
    /// map. A server that leads none reports too, which shows that it has the map.
    pub(crate) fn count_closed_database(&mut self, cx: &mut Context<'_>) {
        let Some(database) = self.map.forms().closed else { return };
        let Some(incarnation) = self.membership.registered_as() else { return };
        let version = self.version();
        if !self.membership.ecs.is_ready() || self.membership.ecs.counted_at == Some(version) {
            return;
        }
        let server = self.me();
        let led = self.map.slots_led_by(server);
        if !led.iter().all(|slot| self.is_count_final(slot, database, cx.now)) {
            return;
        }
        let key_count = led.iter().map(|slot| cx.storage.key_count(slot, database) as u64).sum();
        self.membership.ecs.counted_at = Some(version);
        cx.actions.push(Action::ToEcs(ToEcs::Counted { server, incarnation, version, key_count }));
    }

    /// Returns whether a slot's published records have all keys that the database will ever have.
    fn is_count_final(&self, slot: SlotId, database: u8, now: Time) -> bool {
        let is_key = |name: &[u8]| {
            !name.is_empty() && names::key_in(name).is_some_and(|(of, _)| of == database)
        };
        let has_pending_key = self
            .replica(slot)
            .is_some_and(|replica| replica.pending.iter().any(|item| is_key(&item.info.key)));
        (self.may_read(slot, now).is_ok() || mutant!("a count before the slot is served"))
            && (!has_pending_key || mutant!("a count that ignores a pending write"))
            && (!self.transactions.has_vote_for(slot, is_key)
                || mutant!("a count that ignores a vote"))
    }
}
