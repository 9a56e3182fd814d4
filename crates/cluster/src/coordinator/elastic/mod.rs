//! Decides when the ring should grow, shrink or be rebalanced, based on each slot's stored bytes
//! and operations.
//!
//! [`next_step`] is a pure function: it returns the step that the current load calls for, or the
//! reason why there is none. [`StepTimer`] delays the step until it has been needed for long
//! enough, and until enough time has passed since the ring last changed.
//!
//! ```text
//! bytes that the fullest server stores
//!   ──────────────── up ──── above it: a standby server joins, or the shares are levelled if that is enough
//!        dead band           no change because of bytes
//!   ─────────────── down ─── if all data would fit below it with one server fewer: the emptiest goes back to standby
//! ```
//!
//! | no step is taken | because |
//! |---|---|
//! | while fewer than half of the servers are seen, or one on the ring is silent | it will come back, or be taken off the ring |
//! | while copies are being made or moved | the stored bytes are about to change |
//! | until every slot's primary has reported its load, also after a restart | an unknown load is not zero |
//! | for a cool-down after any change of the ring, and after the start of the ECS | changes are made one at a time |
//! | to drain a server, with only as many servers as copies | a copy would be lost |
//!
//! **Noise.** Growing must have been needed without a break for an eighth of a cool-down;
//! rebalancing and draining for a whole cool-down. So under a load that changes between day and
//! night, the ring grows at the peak. It shrinks only if the peak load of a whole cool-down would
//! fit. A step does not undo the previous step, unless the load stays outside the *dead band*, the
//! range between the two limits.
//!
//! **Rebalancing** (*levelling* in the code). A server's *share* is the part of the load that it
//! owns, in stored bytes or in operations ([`By`]). Shares are rebalanced if the busiest server
//! owns more than 1.10 times the mean and moving whole slots helps. As few bytes as possible are
//! moved. When shares count operations, a busy arc is split, but no server may store too much
//! afterwards. A slot that exceeds the mean share by itself is reported ([`hot_slot`], [`hot_key`])
//! and not moved around. Only bytes decide the number of servers.
//!
//! **Disks.** A server with a full disk counts as the fullest, whatever it stores. One more server joins, and none is drained.
//!
//! **Pinned databases.** No server is added for a pinned database that by itself nearly reaches the
//! limit or fills a server. If there is a large pinned database, a server's share is everything
//! that it stores, including replicas (`large_slots`).
//!
//! **Zones.** A standby server joins only if, given its zone, it can relieve a server that is too
//! full. No server is drained if slots would then have copies in fewer zones.
//!
//! Not supported: growing by operations, forecasts, and servers of different sizes.
//!
//! **Owns** the timer of the next step.
//!
//! **May call** `rules/`.

mod large_slots;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use hashring::{Ring, placement};
use serde::{Deserialize, Serialize};

use crate::rules::scaling;
use crate::types::{ServerId, SlotId, Time};
use large_slots::{LargeSlots, most};

/// Growing must have been needed for the cool-down divided by this. A server that is filling up
/// cannot wait long.
const GROW_PART: u32 = 8;

/// Shares are rebalanced if the busiest server owns more than this percentage of the mean.
const LEVEL_ABOVE_PERCENT: u64 = 110;

/// The minimum gain of rebalancing, in percent of the mean. A smaller gain is not worth the
/// copying.
const LEVEL_GAIN_PERCENT: u64 = 2;

/// Rebalancing replaces growing only if the fullest server then stores at most this percentage of
/// the upper limit.
const LEVEL_ENOUGH_PERCENT: u64 = 90;

/// The lower limit is at most this percentage of the upper limit. The gap is the dead band.
const DOWN_PERCENT_MAX: u64 = 80;

/// A join relieves a server if the server keeps less than this fraction of its copies. The margin
/// allows for rounding.
const RELIEVED_BELOW: f64 = 0.9999;

/// The weight of one operation per minute, in bytes. Placement adds a constant weight for each
/// slot, and one operation per second weighs as much as that constant. So an almost idle ring is
/// balanced by slot count, and a few operations do not matter.
const RATE_WEIGHT: u64 = 64 * 1024 / 60;

/// A slot with fewer operations per minute is not reported as hot. This is 100 per second.
const HOT_RATE_MIN: u64 = 6000;

/// The measure by which shares are rebalanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum By {
    /// Stored bytes.
    #[default]
    Bytes,
    /// Operations that primaries answer.
    Operations,
}

/// Who decides when the ring changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Operators decide. The ECS suggests nothing.
    Off,
    /// Operators decide. The ECS suggests steps.
    #[default]
    Suggest,
    /// The ECS decides.
    On,
}

/// The limits between which a server is neither too full nor too empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// A server joins if the fullest server stores more than this.
    pub up_bytes: u64,
    /// A server is drained if no remaining server would then store more than this.
    pub down_bytes: u64,
}

impl Limits {
    /// Returns limits with a dead band between them, or `None` if they are too close together.
    #[must_use]
    pub fn new(up_bytes: u64, down_bytes: u64) -> Option<Self> {
        let is_apart = down_bytes <= percent(up_bytes, DOWN_PERCENT_MAX);
        (is_apart && down_bytes > 0).then_some(Self { up_bytes, down_bytes })
    }
}

/// Settings of the scaling policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Elastic {
    /// Who decides when the ring changes.
    pub mode: Mode,
    /// The byte limits. Without them the number of servers stays the same, and the ring is only
    /// rebalanced.
    pub limits: Option<Limits>,
    /// The measure by which shares are rebalanced.
    pub level_by: By,
    /// How long the ring stays the same after each change.
    pub cool_down: Duration,
    /// The most bytes that each server sends per second. Used to estimate how long a move takes.
    pub move_rate: u64,
}

impl Default for Elastic {
    fn default() -> Self {
        let cool_down = Duration::from_secs(600);
        Self {
            mode: Mode::Suggest,
            limits: None,
            level_by: By::Bytes,
            cool_down,
            move_rate: 64 << 20,
        }
    }
}

/// A server on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingServer {
    /// The server's id.
    pub id: ServerId,
    /// Whether the ECS has heard from the server recently.
    pub is_seen: bool,
    /// Whether the server's disk is full.
    pub is_full: bool,
    /// Whether the host started the server's process on demand. Such servers are drained first.
    pub is_spawned: bool,
}

/// The facts that [`next_step`] uses.
#[derive(Clone, Debug)]
pub struct RingFacts<'a> {
    /// The ring.
    pub ring: &'a Ring,
    /// Stored bytes of each slot.
    pub loads: &'a [u64],
    /// Operations per minute of each slot.
    pub rates: &'a [u64],
    /// The slots of the pinned databases.
    pub pinned_slots: Vec<SlotId>,
    /// The measure by which shares are rebalanced.
    pub level_by: By,
    /// How many slots' loads have not been reported yet.
    pub unknown_count: usize,
    /// How many copies each slot should have.
    pub replica_count: usize,
    /// The most arcs that a joining server takes.
    pub token_count: usize,
    /// The servers on the ring, by id.
    pub seated: Vec<RingServer>,
    /// The servers on standby, by id.
    pub standbys: Vec<ServerId>,
    /// The zones of the servers on standby.
    pub standby_zones: BTreeMap<ServerId, &'a str>,
    /// Whether at least half of the servers are seen.
    pub is_half_seen: bool,
    /// How many slots still need changes.
    pub move_count: usize,
}

/// A useful change of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A standby server joins, to relieve the fullest server.
    Add {
        /// The server that joins.
        server: ServerId,
        /// The fullest server.
        fullest: ServerId,
        /// The bytes that the fullest server stores.
        bytes: u64,
    },
    /// A server should join, but no standby server would help.
    Lack {
        /// The fullest server.
        fullest: ServerId,
        /// The bytes that the fullest server stores.
        bytes: u64,
    },
    /// The shares are rebalanced.
    Level {
        /// The measure by which shares are rebalanced.
        by: By,
        /// The server with the largest share.
        busiest: ServerId,
        /// The busiest server's share now, in percent of the mean. If there is a large pinned
        /// database, all copies count.
        before_percent: u64,
        /// The largest share afterwards, in percent of the mean.
        after_percent: u64,
    },
    /// The emptiest server goes back to standby.
    Drain {
        /// The emptiest server.
        server: ServerId,
        /// The bytes that the emptiest server stores.
        bytes: u64,
        /// What the fullest of the other servers would store afterwards.
        then_bytes: u64,
    },
}

/// The reason why no scaling step should be taken now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoStep {
    /// No server is on the ring.
    Nobody,
    /// Fewer than half of the servers are seen.
    Unseen,
    /// A server on the ring is not seen.
    Silent(ServerId),
    /// This many slots still need changes.
    Moving(usize),
    /// The loads of this many slots are not known.
    Unknown(usize),
    /// No change is needed.
    Fits,
}

/// A slot that exceeds the mean share by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HotSlot {
    /// The slot.
    pub slot: SlotId,
    /// The bytes that the slot stores.
    pub bytes: u64,
    /// The mean share of a server.
    pub mean_bytes: u64,
}

/// Returns the scaling step that the current load calls for.
///
/// # Errors
/// The reason why no step should be taken now.
///
/// # Panics
/// If the number of loads is not the number of slots.
pub fn next_step(limits: Option<Limits>, known: &RingFacts<'_>) -> Result<Step, NoStep> {
    if scaling::must_await_half(known.is_half_seen) {
        return Err(NoStep::Unseen);
    }
    let silent = known.seated.iter().find(|server| !server.is_seen);
    if let Some(silent) = scaling::awaited(silent) {
        return Err(NoStep::Silent(silent.id));
    }
    if scaling::must_await_moves(known.move_count) {
        return Err(NoStep::Moving(known.move_count));
    }
    if scaling::must_await_loads(known.unknown_count) {
        return Err(NoStep::Unknown(known.unknown_count));
    }
    let stored = known.stored(known.ring);
    let weigh = |server: &&RingServer| known.relievable(server, &stored, limits);
    let bytes_of = |server: &RingServer| weigh(&server).1;
    let fullest = known.seated.iter().max_by_key(weigh).ok_or(NoStep::Nobody)?;
    let (is_full, bytes) = weigh(&fullest);
    let level = known.levelled(known.level_by, limits, &stored);
    if let Some(limits) = limits
        && (is_full || bytes > limits.up_bytes)
    {
        if let Some((ring, step)) = level
            && !is_full
            && known.level_by == By::Bytes
            && most(&known.stored(&ring)) <= percent(limits.up_bytes, LEVEL_ENOUGH_PERCENT)
        {
            return Ok(step);
        }
        // With a large pinned database, prefer any rebalancing that brings all servers within the
        // limit, because a join relieves that database's members only by chance.
        if !is_full
            && known.large_slots(By::Bytes).is_some()
            && let Some((ring, step)) = known.levelled(By::Bytes, Some(limits), &stored)
            && (RingFacts { ring: &ring, ..known.clone() }).is_within(limits)
        {
            return Ok(step);
        }
        let is_too_full = |server: &&RingServer| weigh(server) > (false, limits.up_bytes);
        let mut too_full: Vec<_> = known.seated.iter().filter(is_too_full).collect();
        too_full.sort_by_key(weigh);
        let too_full: Vec<_> = too_full.iter().rev().map(|it| (it.id, bytes_of(it))).collect();
        return Ok(known.added(&too_full).unwrap_or(Step::Lack { fullest: fullest.id, bytes }));
    }
    // Prefer draining: data that is rebalanced just before a server is drained would move twice.
    let drained = limits.and_then(|limits| known.drained(limits, &stored));
    drained.or(level.map(|(_, step)| step)).ok_or(NoStep::Fits)
}

/// Returns the ring, rebalanced by stored bytes or by operations. `loads` and `rates` have one
/// value for each slot.
#[must_use]
pub fn levelled(
    ring: &Ring,
    by: By,
    (loads, rates): (&[u64], &[u64]),
    settings: placement::Settings,
) -> Ring {
    match by {
        By::Bytes => placement::rebalance(ring, loads, settings),
        By::Operations => placement::rebalance_at(ring, &weights(rates), loads, settings),
    }
}

/// Converts each slot's operations per minute into a weight.
fn weights(rates: &[u64]) -> Vec<u64> {
    rates.iter().map(|rate| rate.saturating_mul(RATE_WEIGHT)).collect()
}

/// Returns the slot that is too busy for rebalancing to help, if any, with its operations per
/// minute and the mean share of a server.
#[must_use]
pub fn hot_key(ring: &Ring, rates: &[u64]) -> Option<(SlotId, u64, u64)> {
    let hot = hot_slot(ring, &weights(rates))?;
    let (rate, mean) = (hot.bytes / RATE_WEIGHT, hot.mean_bytes / RATE_WEIGHT);
    (rate >= HOT_RATE_MIN).then_some((hot.slot, rate, mean))
}

/// Returns the slot that is too large for rebalancing to help, if any.
#[must_use]
pub fn hot_slot(ring: &Ring, loads: &[u64]) -> Option<HotSlot> {
    let count = u64::try_from(ring.servers().len()).unwrap_or(u64::MAX);
    let all: u64 = placement::shares(ring, loads).values().sum();
    let mean_bytes = all.checked_div(count)?;
    let (slot, bytes) = ring.slots().zip(loads.iter().copied()).max_by_key(|(_, load)| *load)?;
    (count > 1 && bytes > mean_bytes).then_some(HotSlot { slot, bytes, mean_bytes })
}

impl RingFacts<'_> {
    /// Returns the ring that results from `step`.
    #[must_use]
    pub fn ring_after(&self, step: &Step) -> Ring {
        match step {
            Step::Add { server, .. } => placement::join_in_zone(
                self.ring,
                *server,
                self.standby_zone(*server),
                self.loads,
                self.settings(),
            ),
            Step::Lack { .. } => self.ring.clone(),
            Step::Level { by, .. } => self.levelled_ring(*by),
            Step::Drain { server, .. } => {
                placement::leave(self.ring, *server, self.loads, self.settings())
            }
        }
    }

    /// Returns whether a server is full and how many bytes it stores, not counting a load that
    /// another server could not relieve. Such a load is a pinned database, which cannot be split,
    /// and would fill any other server just the same (R105).
    fn relievable(
        &self,
        server: &RingServer,
        stored: &BTreeMap<ServerId, u64>,
        limits: Option<Limits>,
    ) -> (bool, u64) {
        let bytes = stored.get(&server.id).copied().unwrap_or_default();
        let is_held =
            |slot: &&SlotId| self.ring.ideal(**slot, self.replica_count).contains(&server.id);
        let loads = self.pinned_slots.iter().filter(is_held);
        let loads = loads.filter_map(|slot| self.loads.get(usize::from(slot.index())));
        let pinned_bytes: u64 = loads.clone().sum();
        let largest = loads.max().copied().unwrap_or_default();
        let is_full = scaling::counts_as_fullest(server.is_full)
            && pinned_bytes <= percent(bytes, LEVEL_ENOUGH_PERCENT);
        let is_too_large =
            limits.is_some_and(|limits| largest > percent(limits.up_bytes, LEVEL_ENOUGH_PERCENT));
        (is_full, if is_too_large { bytes.saturating_sub(largest) } else { bytes })
    }

    /// Returns whether every server is within the upper limit, so that no server needs to join.
    fn is_within(&self, limits: Limits) -> bool {
        let stored = self.stored(self.ring);
        let bytes_of = |server| self.relievable(server, &stored, Some(limits)).1;
        self.seated.iter().all(|server| bytes_of(server) <= limits.up_bytes)
    }

    fn standby_zone(&self, server: ServerId) -> &str {
        self.standby_zones.get(&server).copied().unwrap_or_default()
    }

    /// Returns the step that adds a standby server, to relieve the first server in `too_full` that
    /// any standby server can relieve.
    fn added(&self, too_full: &[(ServerId, u64)]) -> Option<Step> {
        let steps = self.standbys.iter().filter_map(|server| {
            let relieved = self.relieved_by(*server);
            let index = too_full.iter().position(|(id, _)| relieved.contains(id))?;
            let (fullest, bytes) = *too_full.get(index)?;
            Some((index, Step::Add { server: *server, fullest, bytes }))
        });
        steps.min_by_key(|(index, _)| *index).map(|(_, step)| step)
    }

    /// Returns the servers that `standby` would relieve by joining. A server is relieved if it
    /// holds more now than either that server or `standby` would hold afterwards.
    fn relieved_by(&self, standby: ServerId) -> BTreeSet<ServerId> {
        let all = || self.seated.iter().map(|server| server.id).collect();
        let Some(before) = self.ring.zones() else { return all() };
        let mut after = before.clone();
        after.names.insert(standby, self.standby_zone(standby).to_owned());
        if !after.has_effect() || self.seated.len() < self.replica_count {
            return all();
        }
        let parts = after.fair_parts();
        let then = |server| parts.get(&server).copied().unwrap_or_default();
        let is_relieved =
            |(id, now): &(ServerId, f64)| then(*id).max(then(standby)) < now * RELIEVED_BELOW;
        before.fair_parts().into_iter().filter(is_relieved).map(|(id, _)| id).collect()
    }

    /// Returns the servers without which slots would have copies in fewer zones.
    fn needed_for_zones(&self) -> BTreeSet<ServerId> {
        let mut by_zone: BTreeMap<&str, Vec<ServerId>> = BTreeMap::new();
        for (server, name) in self.ring.zones().into_iter().flat_map(|zones| &zones.names) {
            by_zone.entry(name).or_default().push(*server);
        }
        if by_zone.len() > self.replica_count {
            return BTreeSet::new();
        }
        by_zone.into_values().filter(|servers| servers.len() == 1).flatten().collect()
    }

    fn settings(&self) -> placement::Settings {
        placement::Settings { tokens: self.token_count }
    }

    /// Returns the bytes of each server, with all copies, if the ring were `ring`.
    fn stored(&self, ring: &Ring) -> BTreeMap<ServerId, u64> {
        large_slots::stored(ring, self.loads, scaling::copy_count(self.replica_count))
    }

    /// Returns the large pinned databases, if the ring is rebalanced by bytes.
    fn large_slots(&self, by: By) -> Option<LargeSlots<'_>> {
        match by {
            By::Bytes => {
                LargeSlots::find(self.ring, self.loads, &self.pinned_slots, self.replica_count)
            }
            By::Operations => None,
        }
    }

    /// Returns the rebalanced ring.
    pub(super) fn levelled_ring(&self, by: By) -> Ring {
        match self.large_slots(by) {
            Some(large) => {
                let takers = self.seated.iter().filter(|server| server.is_seen && !server.is_full);
                let takers: Vec<_> = takers.map(|server| server.id).collect();
                large.levelled(&takers, self.settings())
            }
            None => levelled(self.ring, by, (self.loads, self.rates), self.settings()),
        }
    }

    /// Returns the rebalanced ring and its step, if the shares are uneven and rebalancing helps.
    fn levelled(
        &self,
        by: By,
        limits: Option<Limits>,
        stored: &BTreeMap<ServerId, u64>,
    ) -> Option<(Ring, Step)> {
        if self.large_slots(by).is_some() {
            return self.levelled_beside_large_slots(stored);
        }
        let shares = |ring: &Ring| match by {
            By::Bytes => placement::shares(ring, self.loads),
            By::Operations => placement::shares(ring, &weights(self.rates)),
        };
        let (busiest, before_percent) = busiest_percent(&shares(self.ring))?;
        if before_percent <= LEVEL_ABOVE_PERCENT {
            return None;
        }
        let ring = self.levelled_ring(by);
        let (_, after_percent) = busiest_percent(&shares(&ring))?;
        // Rebalancing by operations must not make a server too full. Otherwise the ring would grow,
        // and then be rebalanced again.
        let most_bytes = limits.map_or(u64::MAX, |limits| limits.up_bytes).max(most(stored));
        if scaling::must_check_bytes(by == By::Operations) && most(&self.stored(&ring)) > most_bytes
        {
            return None;
        }
        let is_better =
            scaling::is_worth_moving(after_percent + LEVEL_GAIN_PERCENT <= before_percent);
        let step = Step::Level { by, busiest, before_percent, after_percent };
        is_better.then_some((ring, step))
    }

    /// Like `levelled`, but compares all that the servers store, including replicas, instead of
    /// what they own.
    fn levelled_beside_large_slots(
        &self,
        stored: &BTreeMap<ServerId, u64>,
    ) -> Option<(Ring, Step)> {
        let mean = stored.values().sum::<u64>().checked_div(stored.len() as u64)?;
        let of_mean = |bytes: u64| bytes.saturating_mul(100) / mean.max(1);
        if of_mean(most(stored)) <= LEVEL_ABOVE_PERCENT {
            return None;
        }
        let ring = self.levelled_ring(By::Bytes);
        let relief = large_slots::relief(stored, &self.stored(&ring))?;
        let step = Step::Level {
            by: By::Bytes,
            busiest: relief.server,
            before_percent: of_mean(relief.before),
            after_percent: of_mean(relief.after),
        };
        Some((ring, step))
    }

    /// Returns the step that drains the emptiest server, if its data fits on the others.
    fn drained(&self, limits: Limits, stored: &BTreeMap<ServerId, u64>) -> Option<Step> {
        let server_count = self.seated.len();
        if scaling::needs_every_server(server_count, self.replica_count) || server_count < 2 {
            return None;
        }
        let bytes_of = |server: &RingServer| stored.get(&server.id).copied().unwrap_or_default();
        let needed = self.needed_for_zones();
        // In a tie the last server is drained, because the first servers are usually the oldest.
        let spare = self.seated.iter().rev().filter(|server| !needed.contains(&server.id));
        let emptiest = spare.clone().min_by_key(|server| bytes_of(server))?;
        let is_any_full = self.seated.iter().any(|server| server.is_full);
        let all: u64 = stored.values().fold(0, |sum, bytes| sum.saturating_add(*bytes));
        let others = u64::try_from(self.seated.len() - 1).unwrap_or(u64::MAX);
        if is_any_full || all.checked_div(others)? > limits.down_bytes {
            return None;
        }
        let spawned = spare.filter(|server| server.is_spawned);
        let spawned = spawned.min_by_key(|server| bytes_of(server));
        let without = |server: &RingServer| {
            let left = placement::leave(self.ring, server.id, self.loads, self.settings());
            let then_bytes = most(&self.stored(&left));
            let step = Step::Drain { server: server.id, bytes: bytes_of(server), then_bytes };
            (then_bytes <= limits.down_bytes).then_some(step)
        };
        spawned.and_then(without).or_else(|| without(emptiest))
    }
}

/// Returns the server with the largest share, and that share in percent of the mean.
fn busiest_percent(shares: &BTreeMap<ServerId, u64>) -> Option<(ServerId, u64)> {
    let (busiest, most) = shares.iter().max_by_key(|(_, bytes)| **bytes)?;
    let all: u128 = shares.values().map(|bytes| u128::from(*bytes)).sum();
    let of_mean = u128::from(*most) * 100 * u128::try_from(shares.len()).ok()?;
    Some((*busiest, u64::try_from(of_mean.checked_div(all)?).unwrap_or(u64::MAX)))
}

/// Returns `percent` percent of `bytes`.
fn percent(bytes: u64, percent: u64) -> u64 {
    (u128::from(bytes) * u128::from(percent) / 100).try_into().unwrap_or(u64::MAX)
}

impl Step {
    /// Returns the name of the step.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Add { .. } => "add",
            Self::Lack { .. } => "start",
            Self::Level { .. } => "rebalance",
            Self::Drain { .. } => "drain",
        }
    }

    /// Returns the server that joins or is drained.
    #[must_use]
    pub fn server(&self) -> Option<ServerId> {
        match self {
            Self::Add { server, .. } | Self::Drain { server, .. } => Some(*server),
            Self::Lack { .. } | Self::Level { .. } => None,
        }
    }

    /// Returns the kind of step. The timer keeps running while the kind stays the same, even if the
    /// step names another server.
    fn kind(&self) -> Kind {
        match self {
            Self::Add { .. } | Self::Lack { .. } => Kind::Grow,
            Self::Level { .. } => Kind::Level,
            Self::Drain { .. } => Kind::Drain,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { server, fullest, bytes } => {
                write!(f, "add {server} to relieve {fullest}, which stores {bytes} bytes")
            }
            Self::Lack { fullest, bytes } => {
                write!(
                    f,
                    "start one more server to relieve {fullest}, which stores {bytes} bytes; none is on standby"
                )
            }
            Self::Level { by, busiest, before_percent, after_percent } => {
                let (how, what) = match by {
                    By::Bytes => ("rebalance", "owns"),
                    By::Operations => ("rebalance by operations", "answers"),
                };
                write!(
                    f,
                    "{how}, because {busiest} {what} {before_percent} % of a mean share; afterwards the busiest {what} {after_percent} %"
                )
            }
            Self::Drain { server, bytes, then_bytes } => {
                write!(
                    f,
                    "drain {server}, which stores {bytes} bytes; afterwards the fullest stores {then_bytes} bytes"
                )
            }
        }
    }
}

impl fmt::Display for NoStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nobody => f.write_str("no server is on the ring"),
            Self::Unseen => f.write_str("fewer than half of the servers are seen"),
            Self::Silent(server) => write!(f, "{server} is not seen"),
            Self::Moving(count) => write!(f, "{count} slots are still being copied or moved"),
            Self::Unknown(count) => write!(f, "the loads of {count} slots are not known yet"),
            Self::Fits => f.write_str("no change is needed"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Grow,
    Level,
    Drain,
}

impl Kind {
    /// Returns how long a step of this kind must have been needed before it is taken.
    fn hold(self, cool_down: Duration) -> Duration {
        match self {
            Self::Grow => cool_down / GROW_PART,
            Self::Level => cool_down,
            Self::Drain => scaling::drains_after(cool_down),
        }
    }
}

/// Decides when a step is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepTimer {
    cool_down: Duration,
    /// When the ring last changed, or the ECS started.
    cool_down_from: Time,
    /// The kind of step that is needed, and since when.
    wish: Option<(Kind, Time)>,
}

impl StepTimer {
    /// Returns a timer that begins with a cool-down, because an ECS that has just started does not
    /// know when the ring last changed.
    #[must_use]
    pub fn new(now: Time, cool_down: Duration) -> Self {
        Self { cool_down, cool_down_from: now, wish: None }
    }

    /// Records that the ring changed.
    pub fn ring_changed(&mut self, now: Time) {
        self.wish = None;
        self.cool_down_from = scaling::cools_down_from(self.cool_down_from, now);
    }

    /// Records that `step` is needed now, and returns how long to wait before taking it. Zero means
    /// now.
    pub fn wait(&mut self, now: Time, step: &Step) -> Duration {
        if self.wish.is_none_or(|(needed_kind, _)| needed_kind != step.kind()) {
            self.wish = Some((step.kind(), now));
        }
        self.wait_of(now, step)
    }

    /// Returns how long to wait before taking `step`, assuming that it remains needed.
    #[must_use]
    pub fn wait_of(&self, now: Time, step: &Step) -> Duration {
        let kind = step.kind();
        let since = self
            .wish
            .filter(|(needed_kind, _)| *needed_kind == kind)
            .map_or(now, |(_, since)| since);
        let until = (since + kind.hold(self.cool_down)).max(self.cool_down_from + self.cool_down);
        until.since(now)
    }

    /// Records that no step is needed now.
    pub fn note_no_step(&mut self) {
        self.wish = None;
    }
}
