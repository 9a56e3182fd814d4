//! Decides whether a server may leave at its own request, as after SIGTERM (R149).
//!
//! A signal does not mean that the cluster should have fewer copies: processes also get one when
//! their machine shuts down. So a server leaves only if the others can hold all copies. The ECS
//! handles one request at a time, so if several servers ask at once, each decision takes the
//! earlier departures into account.
//!
//! A server also stays while any slot is at risk. Its folder may then have the last copy of some
//! writes, and a recovery does not wait for a server that has left.
//!
//! The other servers may stop or fail before the hand-over ends. The leaving server then cancels
//! its departure, and the ECS puts it back on the ring. Otherwise the server would drop its copies
//! after its next start.

use crate::coordinator::coordinator_machine::Coordinator;
use crate::coordinator::draft::Draft;
use crate::map::listed::Standing;
use crate::rules::membership;
use crate::types::{ServerId, Time};

impl Coordinator {
    /// Takes a server off the ring, if enough others remain and no slot is at risk. A standby
    /// server without copies may always leave.
    pub(in crate::coordinator) fn grant_leave(
        &self,
        now: Time,
        server: ServerId,
        draft: &mut Draft<'_>,
    ) {
        let is_standby = draft.server(server).is_some_and(|it| it.standing == Standing::Standby);
        let takes_no_copy = is_standby && !self.holds(server);
        if takes_no_copy
            || self.do_enough_remain_without(now, server) && self.are_all_slots_safe(now)
        {
            // `leave` refuses to remove the last server, which then simply stays.
            let _is_left = self.leave(server, Standing::Leaving, draft);
        }
    }

    /// Puts a server that has cancelled its departure back on the ring, unless enough others
    /// remain.
    pub(in crate::coordinator) fn take_leave_back(
        &self,
        now: Time,
        server: ServerId,
        draft: &mut Draft<'_>,
    ) {
        if draft.server(server).is_some_and(|known| known.standing == Standing::Leaving)
            && self.holds(server)
            && !self.do_enough_remain_without(now, server)
            && !mutant!("a leave kept though too few remain")
        {
            self.join(server, draft);
        }
    }

    /// Returns whether every slot is served and has two members that are seen (one, if the replica
    /// count is one).
    fn are_all_slots_safe(&self, now: Time) -> bool {
        let needed_count = self.map.replica_count().min(2);
        self.map.slots().all(|(id, slot)| {
            let seen_count = slot.members().filter(|member| self.is_seen(now, *member)).count();
            seen_count >= needed_count && !self.has_waiting_primary(now, id)
        })
    }

    fn do_enough_remain_without(&self, now: Time, server: ServerId) -> bool {
        let is_fit = |id: &ServerId| {
            let is_seen =
                self.is_seen(now, *id) || mutant!("an unseen server counted as remaining");
            // Count only servers that own slots. On a ring with very few slots, a server may own
            // none.
            is_seen && !self.has_failed(*id) && self.map.ring().contains(*id)
        };
        let remaining_count = self.map.servers_that_stay(server).filter(is_fit).count();
        membership::do_enough_remain(remaining_count, self.map.replica_count())
    }
}
