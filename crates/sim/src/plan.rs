//! The plan of a run: the cluster's size and settings, the workloads and the kinds of faults.
//! Everything is drawn from the run's seed.

use std::time::Duration;

use cluster::Config;
use cluster::coordinator::Settings;
use cluster::coordinator::elastic::{Elastic, Limits, Mode};
use fastrand::Rng;

use crate::faults::restarts::Restarts;
use crate::faults::strain::Strain;
use crate::faults::zones::ZonePlan;
use crate::hosts::group::GroupPlan;
use crate::queue::{MS, Nanos, SECOND};
use crate::recording::RecorderPlan;
use crate::workloads::transactions::drills::Drill;

/// The sync policy: when appended records are reported as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// When they are really synced.
    Always,
    /// At once. They are really synced after a short interval.
    Interval,
    /// At once. They are really synced when the operating system writes them back.
    Never,
}

/// The storage that the servers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Under {
    /// A model of the engine's contract.
    Model,
    /// The engine itself on a simulated disk.
    Engine,
}

/// A kind of fault, or of operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A server's process is killed.
    Kill,
    /// A server's machine loses power.
    Power,
    /// Every machine loses power.
    PowerAll,
    /// A server or the coordinator pauses.
    Pause,
    /// A partition separates two nodes, in one direction or both.
    Partition,
    /// A node is cut off from all others, in one direction or both.
    Isolate,
    /// A partition splits the servers into two sides, one of which has the coordinator.
    Split,
    /// Connections of a node break.
    Break,
    /// Messages are slow.
    SlowNet,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full.
    FullDisk,
    /// A sync fails.
    FailDisk,
    /// The coordinator's process is killed.
    EcsCrash,
    /// A server is asked to leave, by the operator or by a signal.
    Leave,
    /// The operator rebalances the ring.
    Rebalance,
    /// The operator allows the format level to rise.
    RaiseLevel,
    /// A server never comes back.
    Lose,
    /// A disk completes no sync for a while, though the process keeps running (R16).
    Hang,
    /// A record on a disk becomes unreadable (R4).
    Damage,
    /// A server's state machine makes no step for a while, though its heartbeats continue (R16).
    Stuck,
    /// Nothing passes on a server's data connections, though its heartbeats do (R16).
    Choke,
    /// The time of day is wrong at one server, which is the same throughout a run (R29).
    WrongClock,
    /// A disk is rolled back to an old image, or a copy changes unnoticed (R99 to R103). This kind
    /// is not in `KINDS`.
    Image,
}

/// The kinds of faults that an ordinary plan draws from, each with its base weight.
pub const KINDS: [(Kind, u32); 21] = [
    (Kind::Kill, 20),
    (Kind::Power, 12),
    (Kind::PowerAll, 2),
    (Kind::Pause, 16),
    (Kind::Partition, 20),
    (Kind::Isolate, 8),
    (Kind::Split, 8),
    (Kind::Break, 16),
    (Kind::SlowNet, 6),
    (Kind::SlowDisk, 6),
    (Kind::FullDisk, 4),
    (Kind::FailDisk, 4),
    (Kind::EcsCrash, 8),
    (Kind::Leave, 5),
    (Kind::Rebalance, 3),
    (Kind::Lose, 1),
    (Kind::Hang, 4),
    (Kind::Damage, 4),
    (Kind::Stuck, 4),
    (Kind::Choke, 4),
    (Kind::WrongClock, 3),
];

/// The plan of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed from which all random choices derive.
    pub seed: u64,
    /// Whether the run has one standalone server instead of a cluster.
    pub is_standalone: bool,
    /// Servers that begin on the ring.
    pub servers: usize,
    /// Servers that begin in standby.
    pub standbys: usize,
    /// The servers' zones. With `None`, each server has its own host.
    pub zones: Option<ZonePlan>,
    /// Slots of the ring.
    pub slots: u16,
    /// The sync policy.
    pub policy: Policy,
    /// The storage that the servers use.
    pub storage: Under,
    /// The number of sequential clients.
    pub clients: usize,
    /// The kinds of faults, each with its weight. Empty in a run without faults.
    pub kinds: Vec<(Kind, u32)>,
    /// The percentage of changes to a slot's members at which one of its holders is cut off.
    pub cut_percent: u8,
    /// The percentage of hand-overs at which a one-way partition hits the new primary.
    pub one_way_partition_percent: u8,
    /// The percentage of map changes that a server is slow to persist while the faults last.
    pub late_map_percent: u8,
    /// Mean time between two faults.
    pub fault_every: Nanos,
    /// How long faults are injected.
    pub faulty_for: Nanos,
    /// How long the cluster may take to recover fully after the faults.
    pub heal_max: Nanos,
    /// The servers' settings.
    pub config: Config,
    /// The coordinator's settings.
    pub settings: Settings,
    /// The replicated ECS. With `None`, a bare coordinator with a log runs instead.
    pub group: Option<GroupPlan>,
    /// The period of the *tide*, a simulated load that rises and falls. It is set in plans whose
    /// coordinator grows and shrinks the cluster automatically.
    pub tide: Option<Nanos>,
    /// The kind of orderly restarts, if there are any.
    pub restarts: Option<Restarts>,
    /// Whether pairs of keys are changed together.
    pub has_pairs: bool,
    /// Whether connections send pipelines through the routers of servers.
    pub has_pipelines: bool,
    /// Whether slots are cleared.
    pub has_clearings: bool,
    /// Whether a database is pinned and spread again while it is used.
    pub has_placement_changes: bool,
    /// Whether the primaries of pinned slots follow their writes.
    pub has_busy_servers: bool,
    /// The offset added to the numbers of the databases that are pinned or change their placement.
    pub database_offset: u8,
    /// Whether applications are added, swapped and removed while they are used.
    pub has_applications: bool,
    /// Whether connections send transactions.
    pub has_transactions: bool,
    /// Whether the transactions' values expire while other clients renew and read them.
    pub has_close_deadlines: bool,
    /// Whether the transactions are Redis's list commands.
    pub has_lists: bool,
    /// Whether the model's full disks have a reserve, which list commands can use to drain them
    /// (R65).
    pub has_reserves: bool,
    /// A fixed choice of list commands, instead of random ones.
    pub drill: Option<Drill>,
    /// Whether the transactions come from *crowds*: more connections at fewer servers, whose
    /// requests may form groups.
    pub has_crowds: bool,
    /// Whether some of the transactions' requests list their database's keys first.
    pub has_listings: bool,
    /// Whether bits flip in several copies at once.
    pub has_rot: bool,
    /// Whether disks are rolled back to old images (snapshots of the disk).
    pub has_images: bool,
    /// Whether servers compare their replicas with the primaries every few seconds, as after a scrub.
    pub has_comparisons: bool,
    /// Whether keyspace notifications are switched on.
    pub has_events: bool,
    /// Whether keys are evicted, and clients keep caches.
    pub has_caches: bool,
    /// The recorder that keeps a history of the cluster, if there is one.
    pub recorder: Option<RecorderPlan>,
    /// Whether all databases are relaxed, except for `synced_database`.
    pub has_relaxed: bool,
    /// The database that stays synced beside the relaxed ones.
    pub synced_database: Option<u8>,
    /// Conditions that slow the cluster down or make its servers differ.
    pub strain: Strain,
    /// Whether the full trace is kept.
    pub is_traced: bool,
    /// The number of steps between two checks of a slot on all servers. 0 means never.
    pub check_every_steps: u64,
}

/// The earliest time of a fault. By then the cluster has formed.
pub const FAULTS_FROM: Nanos = 2 * SECOND;
/// The most slots that a run can have.
const SLOT_COUNT_MAX: u16 = 64;
/// The bytes of one copy of all slots at the tide's peak.
const TIDE_MAX: u64 = 1 << 30;
/// How long the cluster may take to recover fully after the faults.
const HEAL_MAX: Nanos = 60 * SECOND;

/// Draws the number of slots, and whether their moves are slow.
fn slots_and_pace(rng: &mut Rng) -> (u16, bool) {
    let few = [4, 8, 8, 16][rng.usize(0..4)];
    match rng.u8(0..32) {
        0..2 => (SLOT_COUNT_MAX, false),
        2..6 => (few, true),
        _ => (few, false),
    }
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed ^ 0x5eed_0001);
        let servers = [1, 2, 3, 3, 3, 4, 4, 5, 5, 6][rng.usize(0..10)];
        let standbys = rng.usize(0..=2).min(7 - servers);
        let replica_count = [3, 3, 3, 3, 3, 3, 3, 2, 2, 1][rng.usize(0..10)];
        let policy = policy(&mut rng);
        let kinds = kinds(&mut rng);
        let (slots, is_slow) = slots_and_pace(&mut rng);
        let config = if is_slow { slow_moves(&mut rng) } else { config(&mut rng) };
        let window_len_min = [100, 2_000, 1 << 20][stream(seed, 12).usize(0..3)];
        let rejoin = [1_500, 3_000, 3_000, 10_000][rng.usize(0..4)];
        let push_count_max = [None, Some(1), Some(3), Some(3)][stream(seed, 8).usize(0..4)];
        Self {
            seed,
            is_standalone: false,
            servers,
            standbys,
            zones: None,
            slots,
            policy,
            storage: Under::Model,
            clients: rng.usize(2..=6),
            kinds,
            cut_percent: [0, 0, 2, 10, 30][rng.usize(0..5)],
            one_way_partition_percent: [0, 0, 30, 90][rng.usize(0..4)],
            late_map_percent: [0, 0, 2, 20][rng.usize(0..4)],
            fault_every: rng.u64(250..=900) * MS,
            faulty_for: rng.u64(10..=30) * SECOND,
            heal_max: if is_slow || slots == SLOT_COUNT_MAX { 4 * HEAL_MAX } else { HEAL_MAX },
            config: Config { window_len_min, ..config },
            settings: Settings {
                slot_count: slots,
                replica_count,
                token_count: rng.usize(1..=4),
                rejoin_grace: Duration::from_millis(rejoin),
                learner_count_max: rng.usize(1..=8),
                learner_max: Duration::from_secs(rng.u64(2..=30).max(if is_slow { 60 } else { 0 })),
                push_count_max,
                ..Settings::default()
            },
            group: None,
            tide: None,
            restarts: None,
            has_pairs: false,
            has_pipelines: false,
            has_clearings: false,
            has_placement_changes: false,
            has_busy_servers: false,
            database_offset: 0,
            has_applications: false,
            has_transactions: false,
            has_close_deadlines: false,
            has_lists: false,
            has_reserves: false,
            drill: None,
            has_crowds: false,
            has_listings: false,
            has_rot: false,
            has_images: false,
            has_comparisons: false,
            has_events: false,
            has_caches: false,
            recorder: None,
            has_relaxed: false,
            synced_database: None,
            strain: Strain::draw(&mut stream(seed, 11)),
            is_traced: false,
            check_every_steps: 64,
        }
    }

    /// Returns the plan of a seed: usually one with faults, sometimes one with only load. A third
    /// of the plans have pipelines. Three fifths have transactions, and a third of those use lists.
    pub fn any(seed: u64) -> Self {
        match seed.is_multiple_of(20) {
            true => Self::loaded(seed),
            false => Self {
                has_pipelines: seed.is_multiple_of(3),
                has_transactions: matches!(seed % 5, 1 | 2 | 4),
                has_close_deadlines: seed % 10 == 4,
                has_lists: seed % 5 == 1,
                has_reserves: seed % 10 == 1,
                ..Self::new(seed).with_zones().with_held_level()
            },
        }
    }

    /// Returns the plan of a seed with a replicated ECS. About a third of the faults hit the ECS's
    /// nodes, and in every tenth plan all of them do.
    pub fn with_group(seed: u64) -> Self {
        let is_only_victim = seed.is_multiple_of(10);
        let plan = if is_only_victim {
            Self::calm(seed)
        } else {
            Self::new(seed).with_zones().with_held_level()
        };
        let mut rng = plan.rng(31);
        let group = GroupPlan {
            size: [1, 3, 3, 3, 3, 5, 5][rng.usize(0..7)],
            log_count_max: [2, 10, 1_000][rng.usize(0..3)],
            has_rebuild: !is_only_victim && rng.u8(0..8) == 0,
            is_only_victim,
        };
        let weight = plan.kinds.iter().map(|(_, weight)| weight).sum::<u32>() / 2 + 1;
        let kinds = plan.kinds.iter().copied().chain([(Kind::EcsCrash, weight)]).collect();
        let slots = plan.slots.min(8);
        Self {
            group: Some(group),
            kinds,
            slots,
            settings: Settings { slot_count: slots, ..plan.settings },
            clients: plan.clients.min(3),
            fault_every: rng.u64(200..=700) * MS,
            faulty_for: rng.u64(8..=16) * SECOND,
            ..plan
        }
    }

    /// Returns a plan with load and without faults, in which no server may be accused. Sizes in
    /// bytes are a 64th of those in a real cluster.
    pub fn loaded(seed: u64) -> Self {
        let calm = Self::calm(seed);
        let mut rng = calm.rng(13);
        let strain = Strain::draw_load(&mut rng);
        Self {
            servers: rng.usize(2..=5),
            faulty_for: 20 * SECOND,
            heal_max: 2 * HEAL_MAX,
            config: Config {
                window_len_min: 16 << 10,
                chunk_len: 1 << 10,
                move_rate: 1 << 20,
                ..calm.config
            },
            strain,
            ..calm
        }
    }

    /// Returns the settings of one server.
    pub fn config_of(&self, node: usize) -> Config {
        let lease = |ms: u64| Duration::from_millis(ms);
        let (lease, read_lease) = match self.strain.has_uneven_leases {
            true => {
                [(400, 400), (700, 200), (200, 500)].map(|(a, b)| (lease(a), lease(b)))[node % 3]
            }
            false => (self.config.lease, self.config.read_lease),
        };
        let write_report_every = self.write_report_every();
        Config { lease, read_lease, write_report_every, ..self.config.clone() }
    }

    /// Returns the plan of a seed in which the coordinator grows and shrinks the cluster
    /// automatically. The reported loads rise and fall more than any client could make them. The
    /// seed's other choices are unchanged.
    pub fn elastic(seed: u64) -> Self {
        let plan = Self::new(seed);
        let mut rng = plan.rng(6);
        let cool_down = Duration::from_millis(rng.u64(200..=2_000));
        let limits = Limits::new(TIDE_MAX / 4, TIDE_MAX / [8, 5][rng.usize(0..2)]);
        let elastic = Elastic { mode: Mode::On, limits, cool_down, ..Elastic::default() };
        Self {
            standbys: rng.usize(1..=3).min(7 - plan.servers),
            tide: Some(rng.u64(4..=20) * SECOND),
            settings: Settings { elastic, ..plan.settings },
            ..plan
        }
        .with_zones()
    }

    /// Makes a quarter of the plans begin at the format level of the last release. The operator
    /// raises the level during the faults (R48).
    fn with_held_level(mut self) -> Self {
        if self.rng(48).u8(0..4) == 0 {
            self.settings.level_max = Some(cluster::Level::OLDEST);
            let weight = self.kinds.iter().map(|(_, weight)| weight).sum::<u32>() / 4 + 1;
            self.kinds.push((Kind::RaiseLevel, weight));
        }
        self
    }

    /// Gives zones to half of the plans.
    fn with_zones(self) -> Self {
        let mut rng = self.rng(59);
        let zones = rng.bool().then(|| ZonePlan::draw(&mut rng, self.servers + self.standbys));
        Self { zones, ..self }
    }

    /// Returns the bytes that a slot is reported to store: nothing at low tide, and at high tide
    /// more than all servers may hold.
    pub fn load(&self, slot: u16, now: Nanos) -> u64 {
        let Some(tide) = self.tide else { return 0 };
        // The load freezes when the faults end, so that the moves can finish.
        let now = now.min(FAULTS_FROM + self.faulty_for);
        let height = (now % tide).min(tide - now % tide) * 2;
        let of_all = TIDE_MAX as u128 * u128::from(height) / u128::from(tide);
        let uneven = 90 + u128::from(slot) * 7 % 21;
        (of_all * uneven / 100 / u128::from(self.slots)) as u64
    }

    /// Returns a plan without faults, so that nothing disturbs a measurement.
    pub fn calm(seed: u64) -> Self {
        let plan = Self::new(seed);
        Self {
            servers: 5,
            standbys: 0,
            slots: 16,
            policy: Policy::Always,
            clients: 2,
            kinds: Vec::new(),
            cut_percent: 0,
            one_way_partition_percent: 0,
            late_map_percent: 0,
            faulty_for: 0,
            config: Config::default(),
            strain: Strain::default(),
            settings: Settings { slot_count: 16, ..Settings::default() },
            ..plan
        }
    }

    /// Returns a plan in which a server joins so slowly that other servers are lost meanwhile,
    /// along with data that only they have.
    pub fn with_disk_loss(seed: u64) -> Self {
        let calm = Self::calm(seed);
        let config = slow_moves(&mut calm.rng(10));
        let settings =
            Settings { rejoin_grace: Duration::from_millis(1_500), ..calm.settings.clone() };
        Self { standbys: 1, clients: 4, config, settings, ..calm }
    }

    /// Returns a separate random number generator for one purpose, so that an extra draw for one
    /// purpose does not shift the others.
    pub fn rng(&self, stream: u64) -> Rng {
        self::stream(self.seed, stream)
    }
}

fn stream(seed: u64, stream: u64) -> Rng {
    let mut rng = Rng::with_seed(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (stream << 32));
    Rng::with_seed(rng.u64(..))
}

/// Draws a sync policy.
fn policy(rng: &mut Rng) -> Policy {
    match rng.u8(0..10) {
        0 => Policy::Interval,
        1 => Policy::Never,
        _ => Policy::Always,
    }
}

/// Draws the kinds of faults, with their weights.
fn kinds(rng: &mut Rng) -> Vec<(Kind, u32)> {
    let mut kinds = Vec::new();
    for (kind, weight) in KINDS {
        if rng.u8(0..4) > 0 {
            kinds.push((kind, weight * rng.u32(1..=4)));
        }
    }
    if kinds.is_empty() {
        kinds.push((Kind::Kill, 1));
    }
    kinds
}

/// Draws the servers' settings: default times, and now and then small limits, so that runs reach
/// them.
fn config(rng: &mut Rng) -> Config {
    let default = Config::default();
    Config {
        chunk_len: [200, 1_000, 64 << 10][rng.usize(0..3)],
        move_rate: [20_000, 1 << 20, 64 << 20][rng.usize(0..3)],
        transfer_count_max: rng.usize(1..=8),
        pending_count_max: [4, 64, 16_384][rng.usize(0..3)],
        tombstone_age: Duration::from_millis([100, 1_000, 5_000, 600_000][rng.usize(0..4)]),
        ..default
    }
}

/// Draws settings with moves so slow that tombstones grow old during a move.
fn slow_moves(rng: &mut Rng) -> Config {
    Config {
        chunk_len: 60,
        move_rate: [5_000, 20_000][rng.usize(0..2)],
        transfer_count_max: 8,
        tombstone_age: Duration::from_millis([500, 1_000, 3_000][rng.usize(0..3)]),
        ..Config::default()
    }
}
