//! Graceful shutdown: a stopping server first gives its roles to the other members, so that clients
//! do not wait for a failover (R58).
//!
//! ```text
//!  Running ─ Event::Stop ─▶ HandingOver ─ Action::Stop ─▶ Draining ─ Event::Drained ─▶ Lingering ─▶ Stopped
//!     └──────── it has left the ring: Action::Stop ─────────▲
//! ```
//!
//! | phase | the server | until |
//! |---|---|---|
//! | handing over | asks to be marked as stopping in the map, and gives up its roles | no role is left that another server can take, or nothing moves |
//! | draining | answers the requests that its clients have sent, with the help of its peers | the host reports that the clients are gone |
//! | lingering | still acknowledges writes, because its peers may be draining too | no more writes come, or a time limit ends |
//!
//! The roles change by the same steps as in any move. A stopping primary hands its slot to a
//! replica (R23), and a primary removes a stopping replica once the replica has stopped reading
//! (R21). In all these phases the server asks for no failed peer's removal, because it might then
//! exit with the only complete copy.
//!
//! Clients are served during the hand-over, because clients of the line protocol can write only at
//! the primary. The server stays a member of the slots whose other members are all stopping too, or
//! whose writes need its copy (R150).

use std::time::Duration;

use crate::event::{Action, StopReason};
use crate::map::listed::Slot;
use crate::rules::progress;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Position;
use crate::types::{ServerId, SlotId, Time};

/// How long the hand-over may make no progress. This is longer than an election, because the ECS's
/// leader may be on the same machine and stopping too. The limit is longer on slow disks.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(2);

/// The time limit of the hand-over. Together with the draining of clients, it is well within the 90
/// s that systemd waits for a stop.
const HAND_OVER_MAX: Duration = Duration::from_secs(30);

/// How long a server that is still a member must have received no write before it exits.
const QUIET_MIN: Duration = Duration::from_millis(250);

/// The longest time that a server waits for a pause of `QUIET_MIN` in the writes. The limit is
/// needed because peers that are not stopping keep writing.
const LINGER_MAX: Duration = Duration::from_millis(1500);

/// The phase of a server's stop.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Stopping {
    #[default]
    Running,
    /// The server gives up its roles, and watches how many moves remain.
    HandingOver(Watch<usize>),
    Draining,
    /// The server still acknowledges writes, and watches whether its log grows.
    Lingering(Watch<Position>),
    Stopped,
}

/// A value that a phase watches, and when it last changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watch<T> {
    begun_at: Time,
    value: T,
    changed_at: Time,
}

impl<T: PartialEq> Watch<T> {
    fn begin(value: T, now: Time) -> Self {
        Self { begun_at: now, value, changed_at: now }
    }

    fn note(&mut self, value: T, now: Time) {
        if value != self.value {
            self.value = value;
            self.changed_at = now;
        }
    }
}

impl Server {
    /// Returns whether this server's stop has begun, so that clients should use other servers.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        !matches!(self.membership.stopping, Stopping::Running)
    }

    /// Returns whether this server handles no more events, so that the host may close its
    /// connections.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        matches!(self.membership.stopping, Stopping::Stopped)
    }

    pub(crate) fn begin_stop(&mut self, now: Time) {
        if !self.is_stopping() {
            self.membership.stopping = Stopping::HandingOver(Watch::begin(0, now));
        }
    }

    /// Asks the host to answer its clients' remaining requests and close their connections, unless
    /// the host was asked before.
    pub(super) fn begin_drain(&mut self, reason: StopReason, cx: &mut Context<'_>) {
        if let Stopping::Running | Stopping::HandingOver(_) = self.membership.stopping {
            self.membership.stopping = Stopping::Draining;
            cx.actions.push(Action::Stop(reason));
        }
    }

    pub(crate) fn handle_drained(&mut self, cx: &mut Context<'_>) {
        let me = self.me();
        let is_needed = |slot: &Slot| slot.is_member(me) && !slot.backups.is_empty();
        // Do not linger if the hand-over was impossible. The server is then still a primary, and
        // lingering would only delay its replacement, for which clients wait.
        let may_linger =
            self.can_hand_over() && matches!(self.membership.stopping, Stopping::Draining);
        if may_linger && self.map.slots().any(|(_, slot)| is_needed(slot)) {
            self.membership.stopping =
                Stopping::Lingering(Watch::begin(cx.storage.appended(), cx.now));
        } else {
            self.halt(cx);
        }
    }

    /// Ends the current phase, if it is done or has timed out.
    pub(crate) fn continue_stop(&mut self, cx: &mut Context<'_>) {
        let now = cx.now;
        match self.membership.stopping {
            Stopping::Running | Stopping::Draining | Stopping::Stopped => {}
            Stopping::HandingOver(mut moves) => {
                moves.note(self.remaining_move_count(), now);
                self.membership.stopping = Stopping::HandingOver(moves);
                let is_late = now.since(moves.changed_at) >= self.with_slow_syncs(NO_PROGRESS_MAX)
                    || now.since(moves.begun_at) >= HAND_OVER_MAX;
                // Wait until the map marks this server as stopping, because until then it could be
                // given new roles.
                let awaits_mark = self.lacks_stop_mark() && self.membership.ecs.is_ready();
                let is_done = moves.value == 0 && !awaits_mark;
                if is_done || is_late && !mutant!("a stop that waits for the ECS") {
                    self.begin_drain(StopReason::Asked, cx);
                }
            }
            Stopping::Lingering(mut log) => {
                log.note(cx.storage.appended(), now);
                self.membership.stopping = Stopping::Lingering(log);
                if now.since(log.changed_at) >= self.with_slow_syncs(QUIET_MIN)
                    || now.since(log.begun_at) >= LINGER_MAX
                {
                    self.halt(cx);
                }
            }
        }
    }

    /// Answers all waiting operations, and stops handling events.
    pub(super) fn halt(&mut self, cx: &mut Context<'_>) {
        self.drop_all_waiters(cx);
        self.refuse_deferred(cx);
        self.drop_all_locks(cx);
        self.permits.withdraw_all();
        self.membership.stopping = Stopping::Stopped;
    }

    /// Returns a time limit, extended for the slowest disk of this server and its peers (R28).
    fn with_slow_syncs(&self, limit: Duration) -> Duration {
        let peers = self.wanted_peers.iter().filter_map(|id| self.peers.get(id));
        let limits = peers.map(|peer| progress::answer_max(limit, peer.health.syncs()));
        limits.fold(progress::answer_max(limit, self.liveness.own_syncs()), Ord::max)
    }

    /// Returns whether this server is registered with a cluster, to which it can hand its slots over.
    fn can_hand_over(&self) -> bool {
        self.membership.is_registered() && !self.config.is_standalone
    }

    /// Returns whether the ECS has yet to mark this server as stopping.
    pub(super) fn lacks_stop_mark(&self) -> bool {
        self.is_stopping() && self.can_hand_over() && !self.map.is_stopping(self.me())
    }

    /// Returns how many hand-overs and removals this server still waits for.
    fn remaining_move_count(&self) -> usize {
        if !self.can_hand_over() || mutant!("a stop without a hand-over") {
            return 0;
        }
        let me = self.me();
        let mut count = 0;
        for (_, slot) in self.map.slots().filter(|(_, slot)| slot.is_member(me)) {
            if slot.members().any(|id| id != me && !self.map.is_stopping(id)) {
                count += usize::from(slot.primary_id() == Some(me));
                count += usize::from(self.can_spare_member(slot));
            }
        }
        count
    }

    fn can_spare_member(&self, slot: &Slot) -> bool {
        slot.members().count() > self.min_copies() || mutant!("a stop below --min-copies")
    }

    /// As the primary of a slot with a stopping member, takes the next step to end that member's
    /// role: a hand-over if the member is this server, and otherwise a removal. Returns whether the
    /// slot's other moves must wait.
    pub(super) fn relieve_stopping_member(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        if self.map.is_stopping(self.me()) {
            if let Some(successor) = self.successor(slot, cx.now) {
                self.hand_over(slot, successor, cx);
            }
            return true;
        }
        let listed = self.map.slot(slot);
        let stopping = listed.backups.iter().copied().find(|id| self.map.is_stopping(*id));
        if stopping.is_some() && self.can_spare_member(listed) {
            self.remove_replica(slot, stopping, cx);
            return true;
        }
        // Writes still need the stopping replica. A learner may still join, because its copy may
        // make that replica unnecessary.
        stopping.is_some() && listed.learner.is_none()
    }

    /// Returns the replica that takes over a slot: the first that is not stopping and is in contact
    /// with this server. The slot's ideal members come first, in the ring's order.
    fn successor(&self, slot: SlotId, now: Time) -> Option<ServerId> {
        let replicas = &self.map.slot(slot).backups;
        let on_ring = self.map.ideal(slot).iter().filter(|id| replicas.contains(id));
        let mut candidates = on_ring.chain(replicas).copied();
        candidates.find(|id| !self.map.is_stopping(*id) && !self.is_missed(*id, now))
    }
}
