//! The last memory measurement, which `kvserver` takes and requests report.

use std::sync::{Mutex, PoisonError};

/// The last memory measurement as `info` shows it, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryMetrics {
    /// The memory limit of the process.
    pub limit_len: u64,
    /// The memory that the keys use.
    pub keys_len: u64,
    /// The value of `keys_len` at which the server is full.
    pub keys_len_max: u64,
    /// Like `keys_len_max`, but not reduced by a recent burst of memory use. Eviction uses this
    /// limit.
    pub lasting_keys_len_max: u64,
    /// How many connections the memory allows, at all ports together.
    pub connection_count_max: usize,
    /// Whether the server refuses new data.
    pub is_full: bool,
}

impl MemoryMetrics {
    /// Returns how full the server is, in percent.
    #[must_use]
    pub fn percent(&self) -> u64 {
        self.keys_len.saturating_mul(100).checked_div(self.keys_len_max).unwrap_or(100)
    }
}

/// Shares the last measurement among all threads.
#[derive(Debug, Default)]
pub struct MemoryGauge(Mutex<MemoryMetrics>);

impl MemoryGauge {
    /// Returns the last measurement.
    pub fn read(&self) -> MemoryMetrics {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a new measurement.
    pub fn set(&self, metrics: MemoryMetrics) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = metrics;
    }
}
