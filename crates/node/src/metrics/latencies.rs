//! Latency histograms, one for each kind of request.
//!
//! Requests that arrive together are read, executed and answered together. So all of them have the
//! same latency: the time from that read until all their replies are ready to be sent. The front
//! end measures this time.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::metrics::request_counts::KIND_COUNT;

/// Upper bounds of the buckets in microseconds. One more bucket is for longer times.
const BOUNDS_US: [u32; 16] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000,
];

/// Number of buckets.
const BUCKET_COUNT: usize = BOUNDS_US.len() + 1;

/// The number of shards. A connection's number selects its shard.
const SHARD_COUNT: usize = 16;

/// The histograms of all connections, sharded like the request counters.
#[derive(Debug, Default)]
pub struct Latencies {
    shares: [Share; SHARD_COUNT],
}

/// One shard of the histograms, aligned to cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Share([Histogram; KIND_COUNT]);

#[derive(Debug, Default)]
struct Histogram {
    buckets: [AtomicU64; BUCKET_COUNT],
    nanos: AtomicU64,
}

impl Latencies {
    /// Records the requests from one read of connection number `session`: how many there were of
    /// each kind, and how long they took.
    pub fn add(&self, session: u64, counts: [u32; KIND_COUNT], took: Duration) {
        let index = usize::try_from(session).unwrap_or_default() % SHARD_COUNT;
        let Some(Share(histograms)) = self.shares.get(index) else { return };
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| nanos > u64::from(*bound) * 1000);
        for (histogram, count) in histograms.iter().zip(counts).filter(|(_, count)| *count > 0) {
            if let Some(bucket) = histogram.buckets.get(bucket) {
                bucket.fetch_add(count.into(), Relaxed);
            }
            histogram.nanos.fetch_add(nanos.saturating_mul(count.into()), Relaxed);
        }
    }

    /// Returns the histogram of the kind with this index: upper bounds in seconds, each with its
    /// number of requests, and the sum of all times in seconds.
    pub fn histogram(&self, kind: usize) -> (Vec<(f64, u64)>, f64) {
        let all = || self.shares.iter().filter_map(|Share(histograms)| histograms.get(kind));
        let count = |bucket: usize| {
            let counts = all().filter_map(|histogram| histogram.buckets.get(bucket));
            counts.map(|count| count.load(Relaxed)).sum()
        };
        let bounds = BOUNDS_US.iter().map(|us| f64::from(*us) / 1e6).chain([f64::INFINITY]);
        let nanos = all().map(|histogram| histogram.nanos.load(Relaxed)).sum();
        let buckets = bounds.enumerate().map(|(index, bound)| (bound, count(index)));
        (buckets.collect(), Duration::from_nanos(nanos).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_of_one_read_is_recorded_with_their_common_latency() {
        let latencies = Latencies::default();
        latencies.add(3, [2, 0, 1, 0], Duration::from_micros(250));
        latencies.add(4, [1, 0, 0, 0], Duration::from_micros(251));
        latencies.add(19, [0, 0, 0, 1], Duration::from_secs(11));
        let filled = |kind| {
            let (buckets, sum) = latencies.histogram(kind);
            (buckets.into_iter().filter(|(_, count)| *count > 0).collect::<Vec<_>>(), sum)
        };
        assert_eq!(filled(0), (vec![(0.000_25, 2), (0.0005, 1)], 0.000_751));
        assert_eq!(filled(1), (vec![], 0.0));
        assert_eq!(filled(2), (vec![(0.000_25, 1)], 0.000_25));
        assert_eq!(filled(3), (vec![(f64::INFINITY, 1)], 11.0));
    }
}
