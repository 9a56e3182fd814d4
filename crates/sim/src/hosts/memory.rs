//! Simulates a server's memory (R78). The production [`MemoryLimit`] gets a reading at each tick.
//!
//! The process is a model. Its cache grows to all that it is allowed, and its allocator never
//! returns memory. The process is killed a sixteenth above its limit, as a real one is with the
//! default limit.

use bitcask::MemoryPressure;
use cluster::memory_limit::{MemoryLimit, Reading};

use crate::faults::Active;
use crate::queue::{MS, SECOND};
use crate::world::World;

/// The memory of a process that has a limit.
#[derive(Debug)]
pub struct Memory {
    len_max: u64,
    /// The allocator's overhead on keys and cache, in percent.
    waste_percent: u64,
    /// Whether the run fails if the process exceeds its limit.
    is_fatal: bool,
    machine: MemoryLimit,
    cache_len: u64,
    process_len: u64,
    /// The result of the last reading.
    pub pressure: MemoryPressure,
}

impl Memory {
    /// Returns the memory of a process that has just started. The cache may use half of `len_max`.
    pub fn new(len_max: u64, waste_percent: u64) -> Self {
        Self {
            len_max,
            waste_percent,
            is_fatal: true,
            machine: MemoryLimit::new(len_max, len_max / 2),
            cache_len: 0,
            process_len: 0,
            pressure: MemoryPressure::None,
        }
    }

    /// Returns the memory of the next process of the same server.
    pub(super) fn restarted(&self) -> Self {
        Self { is_fatal: self.is_fatal, ..Self::new(self.len_max, self.waste_percent) }
    }

    fn take_reading(&mut self, keys_len: u64) {
        let used_len = keys_len + self.cache_len;
        self.process_len = self.process_len.max(used_len + used_len * self.waste_percent / 100);
        let reading = Reading {
            program_len: 0,
            keys_len,
            cache_len: self.cache_len,
            process_len: self.process_len,
            ..Reading::default()
        };
        let allowance = self.machine.step(reading);
        // The cache fills gradually.
        self.cache_len = allowance.cache_len_max.min(self.cache_len + self.len_max / 100);
        self.pressure = allowance.pressure;
    }

    fn is_killed(&self) -> bool {
        self.is_fatal && self.process_len > self.len_max + self.len_max / 15
    }
}

impl World {
    /// Measures a server's memory, and tells its storage the memory pressure.
    pub(super) fn watch_memory(&mut self, node: usize) {
        let host = &mut self.servers[node];
        let Some(memory) = &mut host.memory else {
            return host.disk.set_memory_pressure(MemoryPressure::None);
        };
        memory.take_reading(host.disk.keys_len());
        host.disk.set_memory_pressure(memory.pressure);
        if memory.is_killed() {
            self.fail(format!("R78: s{} is killed for its memory", node + 1));
        }
    }

    /// Gives a server a temporary memory limit near the size of its keys. The keys may stay below
    /// their part of the limit, or exceed any of its thresholds.
    pub fn limit_memory(&mut self, node: usize) {
        let host = &mut self.servers[node];
        if host.machine.is_none() {
            return;
        }
        let len_max = host.disk.keys_len() * host.rng.u64(135..=190) / 100;
        // Exceeding this limit does not fail the run, because no rule can save a process whose
        // limit falls so suddenly.
        host.memory = Some(Memory { is_fatal: false, ..Memory::new(len_max, 10) });
        let what = format!("memory of s{} is full, or soon", node + 1);
        self.phase(what, Active::FullMemory(node), 300 * MS, 10 * SECOND);
    }
}
