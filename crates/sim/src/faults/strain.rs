//! Conditions that slow a cluster down or make its servers differ, but are not faults.
//!
//! Seeds differ in bandwidth, the cost of a step, the lengths of leases, firewalls that refuse
//! connections, and servers without heartbeats.

use fastrand::Rng;

use crate::queue::{MS, Nanos};

/// The conditions that slow a run down: its load, bandwidth and disk speeds.
#[derive(Clone, Debug, Default)]
pub struct Strain {
    /// Whether the run has no faults, so that no server may be accused and no outcome may be
    /// unknown.
    pub is_load_alone: bool,
    /// The bytes per second from one server to another, if there is a limit.
    pub bandwidth: Option<u64>,
    /// The maximum duration of a step of a server's state machine.
    pub step_cost: Nanos,
    /// The minimum duration of each server's syncs.
    pub syncs: [Nanos; 3],
    /// The number of writers, each of which sends one write at a time.
    pub writer_count: usize,
    /// The length of the writers' values.
    pub value_len: usize,
    /// How long each of the writers' scripts takes, or 0 if they send puts.
    pub script_cost: Nanos,
    /// Whether connections across a partition are refused, as if the server had exited.
    pub has_firewalls: bool,
    /// Whether the servers' leases have different lengths.
    pub has_uneven_leases: bool,
}

impl Strain {
    /// Draws the strain of a run with faults.
    pub fn draw(rng: &mut Rng) -> Self {
        Self {
            bandwidth: [None, None, None, Some(1 << 20), Some(100_000)][rng.usize(0..5)],
            step_cost: [0, 0, 0, 100_000][rng.usize(0..4)],
            has_firewalls: rng.bool(),
            has_uneven_leases: rng.u8(0..3) == 0,
            ..Self::default()
        }
    }

    /// Draws the load of a run without faults: one kind of writer, on disks that may be slow.
    pub fn draw_load(rng: &mut Rng) -> Self {
        let writers = match rng.u8(0..5) {
            0 => Self::huge_values(),
            1 => Self::crowd(),
            2 => Self::scripts(50, 70 * MS),
            3 => Self::scripts(1, 2_400 * MS),
            _ => Self { writer_count: 50, value_len: 10, ..Self::load() },
        };
        let syncs = match rng.u8(0..4) {
            0 => [rng.u64(300..=2_000) * MS, 0, 0],
            1 => [700 * MS, 800 * MS, 900 * MS],
            _ => [0; 3],
        };
        Self { syncs, ..writers }
    }

    fn load() -> Self {
        Self { is_load_alone: true, step_cost: 100_000, ..Self::default() }
    }

    /// Returns a load of one writer, whose values take longer to arrive than a stall may last.
    pub fn huge_values() -> Self {
        Self { bandwidth: Some(200_000), writer_count: 1, value_len: 1 << 20, ..Self::load() }
    }

    /// Returns a load of fifty writers of large values on a slow network.
    pub fn crowd() -> Self {
        Self { bandwidth: Some(200_000), writer_count: 50, value_len: 64 << 10, ..Self::load() }
    }

    /// Returns a load of writers whose scripts each take `script_cost`.
    pub fn scripts(writer_count: usize, script_cost: Nanos) -> Self {
        Self { writer_count, script_cost, ..Self::load() }
    }
}
