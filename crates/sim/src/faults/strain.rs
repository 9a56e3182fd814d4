//! What slows a cluster down or sets its servers apart, without being a fault.
//!
//! Seeds differ in bandwidth, the cost of a step, the lengths of leases, firewalls that refuse
//! connections, and servers without heartbeats.

use fastrand::Rng;

use crate::queue::{MS, Nanos};

/// The strain of a run.
#[derive(Clone, Debug, Default)]
pub struct Strain {
    /// Whether the run has no faults, so that nobody may be accused and no outcome be unknown.
    pub is_load_alone: bool,
    /// Bytes a second from one server to another, if that is limited.
    pub bandwidth: Option<u64>,
    /// How long each step of a server's machine takes, at most.
    pub step_cost: Nanos,
    /// How long each server's syncs take at least.
    pub syncs: [Nanos; 3],
    /// Writers that send one write after the other.
    pub writer_count: usize,
    /// The length of their values.
    pub value_len: usize,
    /// How long their scripts take; 0 if they send puts.
    pub script_cost: Nanos,
    /// Whether connections across a partition are refused, as if the server had ended.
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

    /// Draws the load of a run without faults: one kind of writers, on disks that may be slow.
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

    /// Returns one writer whose values take longer to arrive than a stall may last.
    pub fn huge_values() -> Self {
        Self { bandwidth: Some(200_000), writer_count: 1, value_len: 1 << 20, ..Self::load() }
    }

    /// Returns fifty writers of large values on a slow network.
    pub fn crowd() -> Self {
        Self { bandwidth: Some(200_000), writer_count: 50, value_len: 64 << 10, ..Self::load() }
    }

    /// Returns writers of scripts that take so long each.
    pub fn scripts(writer_count: usize, script_cost: Nanos) -> Self {
        Self { writer_count, script_cost, ..Self::load() }
    }
}
