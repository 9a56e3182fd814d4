//! Leaves the ring after a signal, or stays on it if the cluster would lose copies (R149).
//!
//! ```text
//!  Event::Leave ─▶ asks the ECS ─▶ hands its slots over ─▶ holds nothing: Action::Stop
//!                       └────────────────┴─ an obstacle: Action::Stay, and it stops as in `stopping`
//! ```
//!
//! The ECS decides, because only the ECS knows of all requests and of which servers are seen. This
//! server does not ask if its own map already shows that it must stay.

use std::fmt;
use std::time::Duration;

use crate::event::{Action, StopReason};
use crate::map::listed::Standing;
use crate::rules::membership;
use crate::server::server_machine::{Context, Server};
use crate::types::Time;

/// How long a server waits for an obstacle that may be temporary: the time that a restarted ECS
/// needs until it has seen all servers.
const OBSTACLE_MAX: Duration = Duration::from_secs(5);

/// Why a server stays on the ring although a signal has asked it to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaveObstacle {
    /// There is no connection to the ECS.
    NoEcs,
    /// The map has too few other servers that are on the ring and are not stopping.
    TooFewServers,
    /// The ECS has not granted the leave, because it sees too few other servers, or too few copies
    /// of a slot.
    Refused,
}

impl fmt::Display for LeaveObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoEcs => "the ECS cannot be reached",
            Self::TooFewServers => "fewer servers than --replicas would remain",
            Self::Refused => {
                "the ECS sees fewer other servers than --replicas, or a slot lacks copies"
            }
        })
    }
}

/// The state of a leave that was triggered by a signal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Leaving {
    /// Whether this server must ask to leave. It need not if an operator or the ECS has already
    /// taken it off the ring.
    is_own_request: bool,
    /// Since when an obstacle has blocked the leave.
    blocked_since: Option<Time>,
}

impl Server {
    pub(crate) fn begin_leaving(&mut self, cx: &mut Context<'_>) {
        self.membership.leaving.get_or_insert_default();
        if !self.membership.ecs.is_connected && !self.is_stopping() {
            return self.give_up_leaving(LeaveObstacle::NoEcs, cx);
        }
        self.continue_leaving(cx);
    }

    /// Finishes the leave if it is done, or abandons it if it cannot be done.
    pub(crate) fn continue_leaving(&mut self, cx: &mut Context<'_>) {
        if self.membership.is_registered() {
            self.end_leaving(cx);
        }
        let Some(mut leaving) = self.membership.leaving else { return };
        if self.is_stopping() {
            return;
        }
        leaving.is_own_request |= !self.is_taken_off_ring();
        let obstacle = self.leave_obstacle(leaving);
        leaving.blocked_since = obstacle.map(|_| leaving.blocked_since.unwrap_or(cx.now));
        self.membership.leaving = Some(leaving);

        let Some((obstacle, since)) = obstacle.zip(leaving.blocked_since) else { return };
        let may_pass = matches!(obstacle, LeaveObstacle::NoEcs | LeaveObstacle::Refused);
        // Wait for the outcome of a request in flight before giving up. The ECS may still grant it,
        // and the leave would then have to be taken back.
        let ecs = &self.membership.ecs;
        let awaits_outcome = ecs.is_connected
            && self.membership.own_request.is_some_and(|last| !ecs.is_settled(last.number));
        if cx.now.since(since) >= OBSTACLE_MAX || !may_pass && !awaits_outcome {
            self.give_up_leaving(obstacle, cx);
        }
    }

    fn leave_obstacle(&self, leaving: Leaving) -> Option<LeaveObstacle> {
        // One remaining server is enough if an operator has ordered the leave, because an operator
        // may shrink the ring to one server.
        let needed_count = if leaving.is_own_request { self.map.replica_count() } else { 1 };
        let remaining_count = self.map.servers_that_stay(self.me()).count();
        if !membership::do_enough_remain(remaining_count, needed_count) {
            Some(LeaveObstacle::TooFewServers)
        } else if !self.membership.ecs.is_connected {
            Some(LeaveObstacle::NoEcs)
        } else if self.is_taken_off_ring() && !self.is_idle_standby() {
            None
        } else {
            Some(LeaveObstacle::Refused)
        }
    }

    fn give_up_leaving(&mut self, obstacle: LeaveObstacle, cx: &mut Context<'_>) {
        // Forget the last `Leave`, so that `Stop` is requested without the usual delay. A stop
        // waits only briefly.
        self.membership.own_request = None;
        self.begin_stop(cx.now);
        cx.actions.push(Action::Stay(obstacle));
    }

    /// Returns whether the next request about this server contains `Leave`. Alone, `Leave` asks to
    /// leave. Together with `Stop`, it asks the ECS to take the leave back.
    pub(super) fn must_request_leave(&self) -> bool {
        let Some(leaving) = self.membership.leaving else { return false };
        if self.is_stopping() {
            let is_granted =
                leaving.is_own_request && self.own_standing() == Some(Standing::Leaving);
            return is_granted && self.lacks_stop_mark();
        }
        (self.own_standing() == Some(Standing::Serving) || self.is_idle_standby())
            && self.leave_obstacle(leaving) == Some(LeaveObstacle::Refused)
    }

    /// Stops this server if it is leaving and holds no more slots.
    fn end_leaving(&mut self, cx: &mut Context<'_>) {
        if self.own_standing() == Some(Standing::Leaving) && !self.is_needed_by_slots() {
            self.drop_surplus_now(cx);
            self.begin_drain(StopReason::Left, cx);
        }
    }

    /// Returns whether this server is on standby and holds nothing. Such a server must still ask to
    /// leave. Otherwise the others would assume that it is only down, and wait for it.
    fn is_idle_standby(&self) -> bool {
        self.own_standing() == Some(Standing::Standby) && !self.is_needed_by_slots()
    }

    fn is_needed_by_slots(&self) -> bool {
        let me = self.me();
        self.map.slots().any(|(_, slot)| slot.needs(me) || slot.marks.of(me).is_some())
    }

    fn is_taken_off_ring(&self) -> bool {
        matches!(self.own_standing(), Some(Standing::Leaving | Standing::Standby))
    }

    fn own_standing(&self) -> Option<Standing> {
        self.map.known_servers().get(&self.me()).map(|server| server.standing)
    }
}
