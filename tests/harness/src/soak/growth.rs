//! Decides whether a series of measurements keeps growing.
//!
//! ```text
//! |   warm-up   |   early   |   middle   |   late   |      the warm-up is a quarter of the run
//! ```
//!
//! The *level* of a part is the value that a tenth of its samples are below. Peaks, the sawtooth of merges and the load of other programs only
//! add to a measurement, so they hardly move it. A series keeps growing if the late level exceeds the early one by more than its [`Tolerance`],
//! and each of the two steps has a fifth of that rise. So a single step is no growth.
//!
//! A healthy server grows for its first minutes, until tombstones and expired values go as fast as they come. If the warm-up is shorter than
//! [`SETTLED_AFTER`], a wider tolerance applies: a short run finds a gross leak, and a long one a small leak.

use std::time::Duration;

/// When a server has stopped growing: an expired value stays for up to two minutes, its tombstone for two more, and merges come after that.
pub const SETTLED_AFTER: Duration = Duration::from_secs(6 * 60);
/// The fewest samples of a part that tell its level.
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
    /// The rise that is always allowed.
    settled: f64,
    /// The same for a server that has not settled.
    settling: f64,
    /// The share of the early level that is allowed besides.
    share: f64,
}

/// In bytes. The allocator keeps some of what large values have used.
pub const MEMORY: Tolerance = Tolerance { settled: 3.0 * MIB, settling: 48.0 * MIB, share: 0.03 };
/// For descriptors and threads. Clients and servers open their long-lived connections when they first need them.
pub const COUNT: Tolerance = Tolerance { settled: 3.0, settling: 24.0, share: 0.0 };
/// In bytes: half a data file, and while the first merges come, three.
pub const DISK: Tolerance = Tolerance { settled: 8.0 * MIB, settling: 48.0 * MIB, share: 0.0 };
/// In seconds. Other programs can double the time, and commands that look at all keys take longer until tombstones level off.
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

    /// Returns whether they show growth that does not end, in a run of `duration`.
    pub fn keep_growing(self, tolerance: Tolerance, duration: Duration) -> bool {
        let Self([early, middle, late]) = self;
        let is_settled = duration / 4 >= SETTLED_AFTER;
        let allowed = if is_settled { tolerance.settled } else { tolerance.settling };
        let rise = late - early;
        rise > allowed + tolerance.share * early
            && (middle - early).min(late - middle) >= rise / 5.0
    }
}
