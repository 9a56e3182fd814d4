//! The routing state of one command: where its next try goes, and what the outcome of a try means
//! for it.

use records::budget::ExecutionPath;

use super::event::{Access, Grouping, Place, Route, Settings, TryOutcome};
use crate::event::{Refusal, Reply};
use crate::map::Map;
use crate::request_id::RequestId;
use crate::types::Time;
use crate::write::Durability;

/// A command that the router has not answered yet.
#[derive(Debug)]
pub(super) struct Routed {
    pub(super) route: Route,
    pub(super) series: u64,
    pub(super) state: RouteState,
    pub(super) request: Option<RequestId>,
    /// When the command was first sent with its current request id.
    pub(super) sent_at: Time,
    /// Whether the command is a *lost* write: one that an earlier try may have executed.
    pub(super) is_lost: bool,
    /// Whether this server's replica could not answer the command.
    pub(super) has_missed: bool,
    pub(super) claimed_len: Option<usize>,
    /// Whether the command may run in a group.
    pub(super) may_join: bool,
    pub(super) grouping: Grouping,
    pub(super) durability: Durability,
    /// Whether a run of the command has had to leave its execution path, so that the command is now
    /// a batch.
    pub(super) has_left: bool,
    /// Whether the last try has asked for a batch or for more memory. That is not a failure.
    pub(super) has_advanced: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum RouteState {
    /// The command needs a try. The refusal is its reply if it gets no further try.
    Open(Refusal),
    Trying(Place),
    /// The command's reply needs a claim of this many bytes of memory.
    Large(usize),
    Ended(Reply),
}

/// When the outcome of a try lets the next round begin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextRound {
    AtOnce,
    /// After a pause, because the same try would fail again now.
    AfterPause,
}

impl Routed {
    pub(super) fn new(
        route: Route,
        series: u64,
        grouping: Grouping,
        durability: Durability,
    ) -> Self {
        Self {
            route,
            series,
            state: RouteState::Open(Refusal::Stopped),
            request: None,
            sent_at: Time(0),
            is_lost: false,
            has_missed: false,
            claimed_len: None,
            may_join: grouping != Grouping::Never,
            grouping,
            durability,
            has_left: false,
            has_advanced: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, RouteState::Open(_))
    }

    pub(super) fn is_ended(&self) -> bool {
        matches!(self.state, RouteState::Ended(_))
    }

    pub(super) fn is_write(&self) -> bool {
        self.route.access == Access::Write
    }

    pub(super) fn is_batch(&self) -> bool {
        self.route.path == ExecutionPath::Batch
    }

    /// Returns whether the command's reply waits for a sync. A relaxed write's reply does so only
    /// if the write needs votes (R138).
    pub(super) fn waits_for_sync(&self) -> bool {
        self.is_write() && (self.durability == Durability::Synced || self.is_batch())
    }

    pub(super) fn may_have_written(&self) -> bool {
        match &self.state {
            RouteState::Ended(reply) => !reply.is_reading() && !matches!(reply, Reply::Refused(_)),
            RouteState::Open(_) | RouteState::Trying(_) | RouteState::Large(_) => self.is_lost,
        }
    }

    /// Marks the command as needing another try.
    pub(super) fn reopen(&mut self) {
        self.state = RouteState::Open(Refusal::Stopped);
    }

    /// Ends the command without another try.
    pub(super) fn give_up(&mut self) {
        let reply = if self.is_lost {
            // A write that may have reached a log is never refused (R11).
            Reply::Unknown
        } else if let RouteState::Open(refusal) = self.state {
            Reply::Refused(refusal)
        } else {
            Reply::Refused(Refusal::Stopped)
        };
        self.state = RouteState::Ended(reply);
    }

    /// Returns where the command is executed in order with writes, or `None` if its slot has no
    /// primary.
    pub(super) fn place_for_update(&self, map: &Map, settings: Settings) -> Option<Place> {
        if self.is_batch() {
            Some(Place::Coordinator)
        } else if settings.is_standalone {
            // This avoids reading the map, which is too large for the processor's cache.
            Some(Place::Primary(settings.own))
        } else {
            map.slot(self.route.slot).primary_id().map(Place::Primary)
        }
    }

    /// Chooses where the command goes in a round of reads: to this server's replica, unless that
    /// replica has refused the last try.
    pub(super) fn choose_place_for_read(&mut self, map: &Map, settings: Settings) -> Option<Place> {
        let has_missed = std::mem::take(&mut self.has_missed);
        let place = self.place_for_update(map, settings)?;
        let is_remote = matches!(place, Place::Primary(id) if id != settings.own);
        if is_remote && !has_missed && map.slot(self.route.slot).is_member(settings.own) {
            return Some(Place::Replica);
        }
        Some(place)
    }

    /// Handles the outcome of the command's try.
    pub(super) fn end_try(&mut self, outcome: TryOutcome, settings: Settings) -> NextRound {
        let was_at_replica = self.state == RouteState::Trying(Place::Replica);
        let was_coordinated = self.state == RouteState::Trying(Place::Coordinator);
        self.reopen();
        self.has_advanced = false;
        match outcome {
            TryOutcome::Large(len) => {
                // Claim again only if the try needs more than was claimed. That can happen: a
                // transaction finds the pages that it needs one by one, and a request that was only
                // postponed to the next round may have grown since.
                if self.claimed_len.is_some_and(|claimed| len <= claimed) {
                    return NextRound::AfterPause;
                }
                self.state = RouteState::Large(len);
                self.may_join = false;
                self.has_advanced = true;
            }
            TryOutcome::Replied(Reply::Refused(left)) if left.needs_batch() && !was_coordinated => {
                match left {
                    Refusal::Left(why) => self.route.leave(why),
                    // No reason is known if the refusal comes from an older primary, or from the
                    // entry that blocks an earlier try.
                    _ => self.route.path = ExecutionPath::Batch,
                }
                self.has_left = true;
                self.has_advanced = true;
                // The write is no longer lost, because the primary has made sure that no earlier
                // try can be executed (R46).
                self.is_lost = false;
            }
            TryOutcome::Replied(Reply::Refused(_)) if was_at_replica => self.has_missed = true,
            TryOutcome::Replied(Reply::Refused(refusal)) => {
                self.state = RouteState::Open(refusal);
                if refusal.is_transient() {
                    return NextRound::AfterPause;
                }
                self.give_up();
            }
            TryOutcome::Replied(Reply::Unknown) => {
                self.is_lost |= self.is_write();
                if !settings.is_standalone && !was_coordinated {
                    return NextRound::AfterPause;
                }
                // Do not retry. A standalone server has no request id by which to recognize a
                // second try, and a transaction has already made its own retries.
                self.give_up();
            }
            TryOutcome::Replied(reply) => {
                self.state = RouteState::Ended(reply);
                self.is_lost = false;
            }
        }
        NextRound::AtOnce
    }
}
