//! Decides whether a series of measurements keeps growing.
//!
//! ```text
//! |   warm-up   |   early   |   middle   |   late   |      the warm-up is a quarter of the run
//! ```
//!
//! The *level* of a part is the tenth percentile of its samples. Peaks, the sawtooth of merges and
//! the load of other programs only increase a measurement, so they hardly change the level. A
//! series keeps growing if the late level exceeds the early one by more than its [`Tolerance`], and
//! each of the two steps between the parts contributes a fifth of that rise. So a single step does
//! not count as growth.
//!
//! A healthy server grows during its first minutes, until tombstones and expired values are dropped
//! as fast as they are created. If the warm-up is shorter than [`SETTLED_AFTER`], a wider tolerance
//! applies. So a short run finds only a large leak, and a long run finds a small one too.

use std::time::Duration;

/// The time after which a healthy server has stopped growing. An expired value stays for up to two
/// minutes, its tombstone for two more, and merges come after that.
pub const SETTLED_AFTER: Duration = Duration::from_secs(6 * 60);
/// The fewest samples from which a part's level is computed.
const SAMPLE_COUNT_MIN: usize = 3;
const MIB: f64 = (1 << 20) as f64;

/// A measurement.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The time since the run began.
    pub at: Duration,
    pub value: f64,
}

/// How far a level may rise.
#[derive(Clone, Copy, Debug)]
pub struct Tolerance {
    /// The rise that is allowed for a server that has settled.
    settled: f64,
    /// The rise that is allowed for a server that has not settled yet.
    settling: f64,
    /// A further allowed rise, as a fraction of the early level.
    share: f64,
}

/// The tolerance for memory, in bytes. The allocator keeps some of the memory that large values
/// have used.
pub const MEMORY: Tolerance = Tolerance { settled: 3.0 * MIB, settling: 48.0 * MIB, share: 0.03 };
/// The tolerance for descriptors and threads. Clients and servers open their long-lived connections
/// only when they first need them.
pub const COUNT: Tolerance = Tolerance { settled: 3.0, settling: 24.0, share: 0.0 };
/// The tolerance for disk usage, in bytes: half a data file, or three files until the first merges
/// have run.
pub const DISK: Tolerance = Tolerance { settled: 8.0 * MIB, settling: 48.0 * MIB, share: 0.0 };
/// The tolerance for request times, in seconds. Other programs can double the time, and commands
/// that visit all keys get slower until the number of tombstones levels off.
pub const TIME: Tolerance = Tolerance { settled: 0.000_2, settling: 0.1, share: 1.0 };

/// The levels of a series: early, middle and late.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Levels(pub [f64; 3]);

impl Levels {
    /// Returns the levels of a run of `duration`; `None` if a part has too few samples.
    pub fn of(samples: &[Sample], duration: Duration) -> Option<Self> {
        let level = |quarter: u32| {
            let part = duration * quarter / 4..=duration * (quarter + 1) / 4;
            let inside = samples.iter().filter(|sample| part.contains(&sample.at));
            let mut values: Vec<_> = inside.map(|sample| sample.value).collect();
            values.sort_by(f64::total_cmp);
            (values.len() >= SAMPLE_COUNT_MIN).then(|| values[values.len() / 10])
        };
        Some(Self([level(1)?, level(2)?, level(3)?]))
    }

    /// Returns whether these levels show continuing growth, in a run of `duration`.
    pub fn keep_growing(self, tolerance: Tolerance, duration: Duration) -> bool {
        let Self([early, middle, late]) = self;
        let is_settled = duration / 4 >= SETTLED_AFTER;
        let allowed = if is_settled { tolerance.settled } else { tolerance.settling };
        let rise = late - early;
        rise > allowed + tolerance.share * early
            && (middle - early).min(late - middle) >= rise / 5.0
    }
}
