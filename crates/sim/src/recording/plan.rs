//! The recorder's settings and faults for a seed, and the workloads of `simulate --history`.

use std::time::Duration;

use cluster::history::Limits;
use fastrand::Rng;
use history::Config;

use crate::plan::{FAULTS_FROM, Plan, Under};
use crate::queue::{MS, Nanos, SECOND};

/// The settings and faults of a recorder. The default is a healthy recorder with the production
/// limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecorderPlan {
    /// The recorder's tiny limits, or `None` for the production ones.
    tiny: Option<TinyLimits>,
    /// The servers' limits.
    pub limits: Limits,
    /// The maximum extra delay of a request or a reply while the faults last.
    pub lag_max: Nanos,
    /// The percentage of requests and replies that are lost while the faults last.
    pub loss_percent: u8,
    /// The maximum extra delay of messages between a snapshot's taker and the primaries while the
    /// faults last.
    pub link_lag_max: Nanos,
    /// The mean time between two faults of the recorder itself, if it has any.
    pub fault_every: Option<Nanos>,
    /// Whether databases become caches, whose keys are left out, and stop being caches.
    pub has_caches: bool,
    /// When the recorder goes away. It comes back after the faults, when the slots' tombstone
    /// floors have passed the lsns that it has saved.
    pub leaves_at: Option<Nanos>,
    /// Whether the clock that dates the restore points jumps.
    pub has_clock_jumps: bool,
    /// Whether a cache evicts for lack of memory, so that the tombstone floors rise soon.
    pub is_memory_short: bool,
}

#[derive(Clone, Copy, Debug)]
struct TinyLimits {
    every: Duration,
    keep: Duration,
    page_len_max: u64,
}

fn one_of<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

impl RecorderPlan {
    /// Returns a healthy recorder that takes several snapshots per second.
    pub fn hasty() -> Self {
        let every = Duration::from_millis(300);
        let tiny = TinyLimits { every, keep: Duration::from_secs(2), page_len_max: 1_000 };
        Self { tiny: Some(tiny), ..Self::default() }
    }

    fn draw(rng: &mut Rng, faulty_for: Nanos) -> Self {
        let ms = Duration::from_millis;
        let leaves_at = (rng.u8(..8) == 0).then(|| FAULTS_FROM + rng.u64(..=faulty_for));
        let long_hold_ms = if leaves_at.is_some() { 1_000 } else { 3_600_000 };
        Self {
            tiny: Some(TinyLimits {
                every: ms(one_of(rng, &[100, 300, 300, 700])),
                keep: ms(one_of(rng, &[500, 2_000])),
                page_len_max: one_of(rng, &[1, 300, 300, 1 << 20]),
            }),
            limits: Limits {
                kept_len_max: one_of(rng, &[100, 1_000, 64 << 20]),
                silence_max: ms(one_of(rng, &[400, 60_000])),
                hold_max: ms(one_of(rng, &[800, long_hold_ms, long_hold_ms])),
                full_hold_max: ms(300),
                tombstones_len_max: if rng.u8(..8) == 0 { 200 } else { u64::MAX },
            },
            lag_max: one_of(rng, &[0, 10 * MS, 10 * MS, 60 * MS]),
            loss_percent: one_of(rng, &[0, 0, 1, 3]),
            link_lag_max: one_of(rng, &[0, 20 * MS, 70 * MS]),
            fault_every: one_of(rng, &[None, Some(3 * SECOND), Some(SECOND)]),
            has_caches: rng.u8(..3) == 0,
            leaves_at,
            has_clock_jumps: rng.u8(..4) == 0,
            is_memory_short: false,
        }
    }

    /// Returns the settings of a recorder that first asks these servers.
    pub(super) fn config(&self, servers: Vec<String>) -> Config {
        let Some(TinyLimits { every, keep, page_len_max }) = self.tiny else {
            return Config::new(servers, Duration::from_secs(10), Duration::from_secs(60 * 60));
        };
        Config {
            idle_every: Duration::from_secs(1),
            base_every_max: Duration::from_secs(3),
            timeout: Duration::from_millis(700),
            retry_after: Duration::from_millis(100),
            page_len_max,
            ..Config::new(servers, every, keep)
        }
    }
}

impl Plan {
    /// Returns this plan with a recorder beside its workload.
    pub fn with_recorder(mut self) -> Self {
        let mut rng = self.rng(129);
        let mut recorder = RecorderPlan::draw(&mut rng, self.faulty_for);
        if recorder.leaves_at.is_none() && (self.has_caches || rng.u8(..8) == 0) {
            recorder.is_memory_short = true;
            recorder.limits.tombstones_len_max = 200;
            recorder.limits.full_hold_max = Duration::from_secs(2);
        }
        if recorder.leaves_at.is_some() || recorder.is_memory_short {
            self.config.tombstone_age = Duration::from_millis(200);
        }
        Self { recorder: Some(recorder), ..self }
    }

    /// Returns the plan of a seed with a recorder beside one of the workloads. The run is small and
    /// short, because a snapshot needs all slots at once, and few are taken in a long outage.
    pub fn with_history(seed: u64) -> Self {
        let mut rng = Self::new(seed).rng(130);
        let mut plan = match rng.u8(..24) {
            0..3 => Self::new(seed),
            3..7 => Self::with_transactions(seed),
            7..9 => Self::with_lists(seed),
            9 => Self::with_crowds(seed),
            10 => Self::with_caches(seed),
            11 => Self::with_close_deadlines(seed),
            12..14 => Self::with_pinned(seed),
            14 => Self::with_applications(seed),
            15..17 => Self::with_clearings(seed),
            17 => Self { storage: Under::Engine, ..Self::with_transactions(seed) },
            18 => Self::with_rot(seed),
            19 => Self::with_images(seed),
            20..23 => Self { has_transactions: rng.bool(), ..Self::with_group(seed) },
            _ => Self::restarted(seed),
        };
        // Use few slots, except in runs with only restarts. Their checks need each server to own a
        // part of the ring, which too few slots would prevent.
        if !plan.has_only_restarts() {
            plan.slots = plan.slots.min(one_of(&mut rng, &[2, 4, 4, 8]));
        }
        plan.settings.slot_count = plan.slots;
        plan.clients = plan.clients.min(3);
        if plan.has_images {
            // Allow time for a disk image to be taken, get old, and serve.
            plan.faulty_for = 10 * SECOND;
        } else {
            plan.faulty_for = plan.faulty_for.min(rng.u64(1..=5) * SECOND);
            plan.fault_every *= one_of(&mut rng, &[1, 1, 2]);
        }
        if rng.u8(..6) == 0 {
            plan = plan.with_restarts();
        }
        plan.with_recorder()
    }
}
