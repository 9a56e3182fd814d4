//! Grows, shrinks and rebalances the ring automatically, or suggests these steps to operators.
//!
//! [`super::elastic`] decides which step is needed. It examines every slot, so this file calls it
//! only at intervals: several times in each cool-down, and at least once a second. In mode `on` the
//! step becomes a decision, as if an operator had made it. In mode `suggest` the step is reported
//! once. A drained server goes back to standby: its process keeps running, and it can join again.
//!
//! Only decisions are logged. After a restart the ECS starts again with a whole cool-down.
//!
//! Scaling does not wait for moves to a full server, because nothing would then relieve that
//! server. The ECS includes memory in a server's free space, so that relieving one server does not
//! fill the others (R79).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::draft::Draft;
use super::elastic::{self, By, Limits, Mode, NoStep, RingFacts, RingServer, Step, StepTimer};
use super::event::{Action, Entry};
use crate::map::listed::Standing;
use crate::rules::scaling;
use crate::types::{ServerId, SlotId, Time, millis};

/// How often the ring is checked in each cool-down.
const CHECKS_PER_COOL_DOWN: u32 = 32;

/// The longest time between two checks.
const CHECK_EVERY_MAX: Duration = Duration::from_secs(1);

/// The next automatic decision, with its estimated cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    /// Who decides when the ring changes.
    pub mode: Mode,
    /// `add`, `start` (a server is needed and none is on standby), `drain`, `rebalance`, or `none`.
    pub step: String,
    /// The server that would join or leave.
    pub server: Option<String>,
    /// The reason, with the numbers behind it.
    pub why: String,
    /// The milliseconds until the decision, if the step remains needed.
    pub in_ms: Option<u64>,
    /// Slots that would be copied.
    pub slots: usize,
    /// Their stored bytes.
    pub bytes: u64,
    /// How long the copying takes at the move rate, in milliseconds.
    pub transfer_ms: u64,
}

/// The last automatic decision since the start of the ECS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decided {
    /// The decision and its reason.
    pub why: String,
    /// How long ago the decision was made, in milliseconds.
    pub ago_ms: u64,
}

impl Coordinator {
    /// Checks whether the ring should change, and then makes or suggests the change.
    pub(super) fn scale(&mut self, now: Time, actions: &mut Vec<Action>) {
        let (mode, cool_down) = (self.settings.elastic.mode, self.settings.elastic.cool_down);
        if mode == Mode::Off || !self.is_time_to_check(now) {
            return;
        }
        let wanted = self.step_by_limits(now);
        self.scaling.room = match wanted {
            Ok(Step::Drain { .. }) => Some(self.scaling.room.take().unwrap_or_default()),
            _ => None,
        };
        let judged = wanted.and_then(|step| self.fit_to_room(now, step));
        let start = scaling::first_cools_down_from(self.started_at.unwrap_or(now));
        let step_timer =
            self.scaling.step_timer.get_or_insert_with(|| StepTimer::new(start, cool_down));
        let Ok(step) = judged else {
            step_timer.note_no_step();
            (self.scaling.is_lacking, self.scaling.is_growing) = (false, false);
            return;
        };
        let is_due = step_timer.wait(now, &step).is_zero();
        self.scaling.is_lacking = is_due && matches!(step, Step::Lack { .. });
        self.scaling.is_growing = matches!(step, Step::Add { .. } | Step::Lack { .. });
        if !is_due {
            return;
        }
        if mode == Mode::On && !matches!(step, Step::Lack { .. }) {
            let entry = self.scaled(now, &step);
            if self.commit(now, entry, actions) {
                self.scaling.decided = Some((now, step.to_string()));
                self.follow_up(now, actions);
            }
        } else if self.scaling.said != Some((step.word(), step.server())) {
            self.scaling.said = Some((step.word(), step.server()));
            let verb = if mode == Mode::On { "wanted" } else { "suggested" };
            actions.push(Action::Note(format!("elastic, {verb}: {}", self.explain(&step))));
        }
    }

    /// Describes a step. If a cluster with several zones lacks a server, the text names the zone
    /// that needs one.
    fn explain(&self, step: &Step) -> String {
        if let Step::Lack { fullest, .. } = step
            && self.map.ring().zones().is_some()
            && self.map.known_servers().keys().any(|id| self.zone_of(*id) != self.zone_of(*fullest))
        {
            return format!("{step} that would help zone {}", self.zone_of(*fullest));
        }
        step.to_string()
    }

    fn is_time_to_check(&mut self, now: Time) -> bool {
        let every = (self.settings.elastic.cool_down / CHECKS_PER_COOL_DOWN).min(CHECK_EVERY_MAX);
        let is_time = self.scaling.checked_at.is_none_or(|at| now.since(at) >= every);
        if is_time {
            self.scaling.checked_at = Some(now);
        }
        is_time
    }

    /// Begins a cool-down, because the ring has changed.
    pub(super) fn note_ring(&mut self, now: Time) {
        let cool_down = self.settings.elastic.cool_down;
        self.scaling.said = None;
        self.scaling.is_lacking = false;
        let step_timer =
            self.scaling.step_timer.get_or_insert_with(|| StepTimer::new(now, cool_down));
        step_timer.ring_changed(now);
    }

    /// Returns the decision that executes a step.
    fn scaled(&self, now: Time, step: &Step) -> Option<Entry> {
        let mut draft = Draft::new(&self.map);
        match step {
            Step::Add { server, .. } if self.is_seen(now, *server) => {
                self.join(*server, &mut draft);
            }
            Step::Drain { server, .. } => {
                // `leave` refuses to remove the last server, which then simply stays.
                let _is_left = self.leave(*server, Standing::Standby, &mut draft);
            }
            Step::Level { by, .. } => {
                draft.set_ring(self.levelled_ring(now, *by));
            }
            Step::Add { .. } | Step::Lack { .. } => {}
        }
        draft.finish(&format!("elastic: {step}"))
    }

    /// Returns the rebalanced ring.
    pub(super) fn levelled_ring(&self, now: Time, by: By) -> Ring {
        self.known(now).levelled_ring(by)
    }

    /// Returns the step that the byte limits and full servers call for.
    fn step_by_limits(&self, now: Time) -> Result<Step, NoStep> {
        elastic::next_step(self.settings.elastic.limits, &self.known(now))
    }

    /// If `step` is a drain that would fill a server, returns the next best step instead. The byte
    /// limits ignore memory, so without this check they would drain the server that has just
    /// relieved a full server (R79).
    fn fit_to_room(&self, now: Time, step: Step) -> Result<Step, NoStep> {
        let (Step::Drain { .. }, Some(reported)) = (step, &self.scaling.room) else {
            return Ok(step);
        };
        if reported.is_empty() || mutant!("drains onto servers without room") {
            return Ok(step);
        }
        // A server that has never reported its free space is checked against the byte limits alone.
        let mut room: BTreeMap<_, _> =
            self.map.known_servers().keys().map(|id| (*id, u64::MAX)).collect();
        room.extend(reported);
        let known = self.known(now);
        if self.shortage(&known.ring_after(&step), &room).is_none() {
            return Ok(step);
        }
        let without_drains = self.settings.elastic.limits.map(|it| Limits { down_bytes: 0, ..it });
        elastic::next_step(without_drains, &known)
    }

    fn known(&self, now: Time) -> RingFacts<'_> {
        let seated = self.map.ring().servers().into_iter().map(|id| RingServer {
            id,
            // Treat a stopping server as unseen. It is about to be absent, so no other server may
            // be drained meanwhile.
            is_seen: self.is_seen(now, id) && !self.map.is_stopping(id),
            is_full: self.is_full(id),
            is_spawned: self.spawned.contains(&id),
        });
        let is_fit = |id: ServerId, standing| {
            let is_well =
                !self.has_failed(id) && !self.is_full(id) && !self.was_removed_when_full(id);
            standing == Standing::Standby && self.is_seen(now, id) && is_well
        };
        let servers = self.map.known_servers().iter();
        let standbys = servers.filter(|(id, server)| is_fit(**id, server.standing));
        RingFacts {
            ring: self.map.ring(),
            loads: self.ring_planner.loads(),
            rates: self.ring_planner.rates(),
            pinned_slots: self
                .map
                .placements()
                .pinned
                .iter()
                .map(|it| self.map.pinned_slot(it))
                .collect(),
            level_by: self.settings.elastic.level_by,
            unknown_count: self.ring_planner.unknown_count(),
            replica_count: self.map.replica_count(),
            token_count: self.ring_planner.token_count(),
            seated: seated.collect(),
            standby_zones: standbys.clone().map(|(id, it)| (*id, it.zone_name())).collect(),
            standbys: standbys.map(|(id, _)| *id).collect(),
            is_half_seen: self.is_half_seen(now),
            // Moves to a full server do not count, because only adding another server can end them.
            move_count: self.moves().count() - self.held_up_count(),
        }
    }

    /// Returns whether a server is needed and none is on standby.
    #[must_use]
    pub fn is_lacking(&self) -> bool {
        self.scaling.is_lacking
    }

    /// Records which servers the host has started. These servers are drained first. The set does
    /// not survive a restart.
    pub fn set_spawned(&mut self, servers: BTreeSet<ServerId>) {
        self.spawned = servers;
    }

    /// Returns the next automatic decision, or `None` in mode `off`.
    #[must_use]
    pub fn next(&self, now: Time) -> Option<Next> {
        let elastic = &self.settings.elastic;
        if elastic.mode == Mode::Off {
            return None;
        }
        let step = match self.step_by_limits(now).and_then(|step| self.fit_to_room(now, step)) {
            Ok(step) => step,
            Err(rest) => {
                let (mode, step, why) = (elastic.mode, "none".to_owned(), rest.to_string());
                return Some(Next { mode, step, why, ..Next::default() });
            }
        };
        let fresh = StepTimer::new(self.started_at.unwrap_or(now), elastic.cool_down);
        let wait = self.scaling.step_timer.as_ref().unwrap_or(&fresh).wait_of(now, &step);
        let moves = self.copies(&self.known(now).ring_after(&step));
        // Servers send in parallel, so the one that sends most takes longest.
        let mut sent = BTreeMap::new();
        for source in moves.iter().flat_map(|copies| &copies.from) {
            let bytes: &mut u64 = sent.entry(source.server).or_default();
            *bytes = bytes.saturating_add(source.bytes);
        }
        let most = sent.into_values().max().unwrap_or_default();
        Some(Next {
            mode: elastic.mode,
            step: step.word().to_owned(),
            server: step.server().map(|id| id.to_string()),
            why: self.explain(&step),
            in_ms: Some(millis(wait)),
            slots: moves.iter().map(|copies| copies.to_do).sum(),
            bytes: moves.iter().map(|copies| copies.bytes_to_do).sum(),
            transfer_ms: most.saturating_mul(1000) / elastic.move_rate.max(1),
        })
    }

    /// Returns whether standby servers join automatically.
    pub(super) fn grows_by_itself(&self) -> bool {
        self.settings.elastic.mode == Mode::On && self.settings.elastic.limits.is_some()
    }

    /// Returns the last automatic decision since the start of the ECS.
    pub(super) fn decided(&self, now: Time) -> Option<Decided> {
        let (at, why) = self.scaling.decided.clone()?;
        Some(Decided { why, ago_ms: millis(now.since(at)) })
    }

    /// Returns hints about slots that are too large or too busy for rebalancing to help.
    pub(super) fn hot_hints(&self) -> Vec<String> {
        let ring = self.map.ring();
        let mut hints = Vec::new();
        if let Some(hot) = elastic::hot_slot(ring, self.ring_planner.loads()) {
            let fact =
                format!("stores {} bytes, more than a mean share of {}", hot.bytes, hot.mean_bytes);
            hints.push(self.hot_hint(hot.slot, &fact, "moving slots cannot level this"));
        }
        if let Some((slot, rate, mean)) = elastic::hot_key(ring, self.ring_planner.rates()) {
            let fact = format!(
                "answers {} operations a second, more than a mean share of {}",
                rate / 60,
                mean / 60
            );
            let advice = "one or a few keys are hot, and moving slots cannot level this";
            hints.push(self.hot_hint(slot, &fact, advice));
        }
        hints
    }

    /// Returns the hint about a hot slot. The slot of a pinned database gets other advice than
    /// `advice`.
    fn hot_hint(&self, slot: SlotId, fact: &str, advice: &str) -> String {
        let mut pinned = self.map.placements().pinned.iter();
        match pinned.find(|database| self.map.pinned_slot(*database) == slot) {
            Some(database) => format!(
                "pinned database {database} {fact}: if it outgrows its servers, move it into a spread one, because more servers cannot share it"
            ),
            None => format!("slot {} alone {fact}: {advice}", slot.index()),
        }
    }

    pub(super) fn is_full(&self, server: ServerId) -> bool {
        self.peers.get(server).is_some_and(|peer| peer.full_since.is_some())
    }
}
