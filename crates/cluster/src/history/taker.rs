//! The state machine that coordinates a snapshot. It runs on the server that was asked for the
//! snapshot (R128).
//!
//! ```text
//! pausing ──all have answered, or the pause is over──▶ releasing ──all have answered──▶ finished
//! ```
//!
//! If any database is relaxed, a round of *holding* comes first: the primaries stop their early
//! replies, and commit the writes that they have already acknowledged (R146).
//!
//! The snapshot's instant lies between the pausing and the releasing round. A primary's slots count
//! only if the primary confirmed the pause before that instant, and reports afterwards that the
//! slots have not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::messages::{Refusal, Reply, Request, Take};
use super::restore_point::{HOLD_MAX, PAUSE_MAX, Report, RestorePoint, SlotPoint, SourceId};
use crate::map::Map;
use crate::types::{ServerId, SlotId, Time, Version};

/// How long the answers to the releases may take. The limit is generous, because only the snapshot
/// waits for them, and no client does.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(3);

/// How often a primary is asked whether it has committed the writes that it has acknowledged.
const ASK_EVERY: Duration = Duration::from_millis(1);

/// An event for a [`Taker`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakerEvent {
    /// A server has answered.
    Answered(ServerId, Reply),
    /// The connection to a server has failed, and no more answers will come from it.
    Failed(ServerId),
    /// Time has passed. The host sends this at the [deadline](Taker::deadline).
    Tick,
}

/// An action for the host of a [`Taker`] to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakerAction {
    /// Sends a request to a server, which may be this one. Requests to one server keep their order.
    Send(ServerId, Request),
    /// Answers the request for the snapshot. This is the last action.
    Finish(Reply),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The primaries commit the writes that they have acknowledged, until this time at the latest.
    Holding(Time),
    Pausing,
    Releasing,
    Finished,
}

/// Takes one snapshot.
#[derive(Debug)]
pub struct Taker {
    take: Take,
    phase: Phase,
    began_at: Time,
    deadline: Time,
    /// The primaries whose connections work.
    asked: BTreeSet<ServerId>,
    /// The primaries that have not answered in the current round.
    awaited: BTreeSet<ServerId>,
    /// The awaited primaries that answered `Uncommitted`, and must be asked again at the deadline.
    uncommitted: BTreeSet<ServerId>,
    /// The primaries that were known to be paused at the snapshot's instant.
    paused: BTreeSet<ServerId>,
    has_other_recorder: bool,
    points: BTreeMap<SlotId, SlotPoint>,
    /// The version of the map from which the snapshot's placements come.
    placements_version: Option<Version>,
    restore_point: RestorePoint,
}

impl Taker {
    /// Returns the servers that must take part in a snapshot.
    #[must_use]
    pub fn primaries(map: &Map) -> BTreeSet<ServerId> {
        map.slots().filter_map(|(_, slot)| slot.primary_id()).collect()
    }

    /// Begins a snapshot, and asks all primaries to pause.
    pub fn new(
        now: Time,
        take: Take,
        source: SourceId,
        map: &Map,
        actions: &mut Vec<TakerAction>,
    ) -> Self {
        let asked = Self::primaries(map);
        actions.extend(asked.iter().map(|id| TakerAction::Send(*id, Request::Pause(take))));
        let servers = map.servers().map(|(id, server)| (id, server.address.clone()));
        Self {
            take,
            phase: Phase::Pausing,
            began_at: now,
            deadline: now + Duration::from_millis(take.pause_max_ms).min(PAUSE_MAX),
            awaited: asked.clone(),
            asked,
            uncommitted: BTreeSet::new(),
            paused: BTreeSet::new(),
            has_other_recorder: false,
            points: BTreeMap::new(),
            placements_version: None,
            restore_point: RestorePoint {
                id: take.id,
                source,
                level: map.level(),
                at_ms: 0,
                pause_us: 0,
                placements: map.placements(),
                slot_count: map.slot_count(),
                slots: Vec::new(),
                committed: Vec::new(),
                servers: servers.collect(),
            },
        }
    }

    /// Begins a snapshot of a cluster with relaxed databases, starting with the holding round.
    /// Without that round, a slot with early replies would not count.
    pub fn with_relaxed_databases(
        now: Time,
        take: Take,
        source: SourceId,
        map: &Map,
        actions: &mut Vec<TakerAction>,
    ) -> Self {
        // The requests to pause are sent later.
        let mut taker = Self::new(now, take, source, map, &mut Vec::new());
        taker.deadline = now + HOLD_MAX;
        taker.phase = Phase::Holding(taker.deadline);
        let hold = |id: &ServerId| TakerAction::Send(*id, Request::HoldReplies(take.id));
        actions.extend(taker.asked.iter().map(hold));
        taker
    }

    /// Polls the primaries that still have uncommitted early replies, or begins the pause.
    fn continue_holding(&mut self, now: Time, until: Time, actions: &mut Vec<TakerAction>) {
        let take = self.take;
        if self.awaited.is_empty() || now >= until {
            self.phase = Phase::Pausing;
            self.began_at = now;
            self.deadline = now + Duration::from_millis(take.pause_max_ms).min(PAUSE_MAX);
            self.awaited = self.asked.clone();
            actions
                .extend(self.asked.iter().map(|id| TakerAction::Send(*id, Request::Pause(take))));
        } else if now >= self.deadline {
            self.deadline = until;
            let hold = |id| TakerAction::Send(id, Request::HoldReplies(take.id));
            actions.extend(std::mem::take(&mut self.uncommitted).into_iter().map(hold));
        } else if !self.uncommitted.is_empty() {
            self.deadline = self.deadline.min(now + ASK_EVERY);
        }
    }

    /// Returns when the current round ends, even if answers are missing.
    #[must_use]
    pub fn deadline(&self) -> Time {
        self.deadline
    }

    /// Handles one event. `now_ms` is the time of day, in milliseconds since 1970-01-01 UTC.
    pub fn step(
        &mut self,
        now: Time,
        now_ms: u64,
        event: TakerEvent,
        actions: &mut Vec<TakerAction>,
    ) {
        match event {
            TakerEvent::Answered(server, reply) => self.take_answer(server, reply),
            TakerEvent::Failed(server) => {
                self.asked.remove(&server);
                self.awaited.remove(&server);
            }
            TakerEvent::Tick => {}
        }
        if let Phase::Holding(until) = self.phase {
            self.continue_holding(now, until, actions);
        }
        if self.phase == Phase::Pausing && (self.awaited.is_empty() || now >= self.deadline) {
            self.phase = Phase::Releasing;
            self.deadline = now + RELEASE_WAIT_MAX;
            self.restore_point.at_ms = now_ms;
            self.awaited = self.asked.clone();
            let release =
                |id: &ServerId| TakerAction::Send(*id, Request::Release(self.restore_point.id));
            actions.extend(self.asked.iter().map(release));
        }
        if self.phase == Phase::Releasing && (self.awaited.is_empty() || now >= self.deadline) {
            self.phase = Phase::Finished;
            actions.push(TakerAction::Finish(self.finish(now)));
        }
    }

    fn take_answer(&mut self, server: ServerId, reply: Reply) {
        match (self.phase, reply) {
            (Phase::Pausing, Reply::Done) => {
                self.paused.insert(server);
                self.awaited.remove(&server);
                if mutant!("a release before all have answered") {
                    self.paused = self.asked.clone();
                    self.awaited.clear();
                }
            }
            (Phase::Holding(_), Reply::Committed) => _ = self.awaited.remove(&server),
            (Phase::Holding(_), Reply::Uncommitted) => _ = self.uncommitted.insert(server),
            // A late answer to an earlier round.
            (_, Reply::Done | Reply::Committed | Reply::Uncommitted) => {}
            (_, Reply::Released(report)) => {
                self.awaited.remove(&server);
                self.take_report(server, report);
            }
            (_, reply) => {
                self.has_other_recorder |= reply == Reply::Refused(Refusal::OtherRecorder);
                self.asked.remove(&server);
                self.awaited.remove(&server);
            }
        }
    }

    fn take_report(&mut self, server: ServerId, report: Report) {
        if Some(report.version) > self.placements_version {
            self.placements_version = Some(report.version);
            self.restore_point.placements = report.placements;
        }
        self.restore_point.committed.extend(report.committed);
        for mut point in report.slots {
            point.is_exact &= self.paused.contains(&server);
            // The higher epoch wins, because a replaced primary may not know yet that it was
            // replaced.
            let known = self.points.entry(point.slot).or_insert(point);
            if point.epoch > known.epoch {
                *known = point;
            }
        }
    }

    fn finish(&mut self, now: Time) -> Reply {
        if self.has_other_recorder {
            return Reply::Refused(Refusal::OtherRecorder);
        }
        let mut restore_point = self.restore_point.clone();
        restore_point.pause_us =
            now.since(self.began_at).as_micros().try_into().unwrap_or(u64::MAX);
        restore_point.slots = self.points.values().copied().collect();
        restore_point.committed.sort_unstable();
        restore_point.committed.dedup();
        Reply::RestorePoint(restore_point)
    }
}
