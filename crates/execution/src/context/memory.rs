//! The last reading of the memory, which `kvserver` takes and requests show.

use std::sync::{Mutex, PoisonError};

/// What `info` shows of the last reading, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryFigures {
    /// The limit of the process.
    pub limit_len: u64,
    /// The memory of the keys.
    pub keys_len: u64,
    /// The keys at which the server is full.
    pub keys_len_max: u64,
    /// The same without what a recent burst has taken. Eviction goes by it.
    pub lasting_keys_len_max: u64,
    /// How many connections the memory allows, at all ports together.
    pub connection_count_max: usize,
    /// Whether the server refuses new data.
    pub is_full: bool,
}

impl MemoryFigures {
    /// Returns how full the server is, in hundredths.
    #[must_use]
    pub fn percent(&self) -> u64 {
        self.keys_len.saturating_mul(100).checked_div(self.keys_len_max).unwrap_or(100)
    }
}

/// The last reading, for all threads.
#[derive(Debug, Default)]
pub struct MemoryGauge(Mutex<MemoryFigures>);

impl MemoryGauge {
    /// Returns the reading.
    pub fn read(&self) -> MemoryFigures {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the reading.
    pub fn set(&self, figures: MemoryFigures) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = figures;
    }
}
