//! The counters and latency histograms of a run. Each thread has its own, and they are merged at
//! the end.
//!
//! The histograms have a resolution of 0.1 %, but no finer than half a microsecond. They cover
//! latencies up to 60 s, and longer ones count as 60 s. A connection fails after 30 s without a
//! reply.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::proto::{Kind, Outcome};

/// The latency histograms' bounds in nanoseconds, and their significant digits.
const LATENCY_MIN: u64 = 1_000;
const LATENCY_MAX: u64 = 60_000_000_000;
const DIGITS: u8 = 3;

/// Longest part of a server's message that is kept, in bytes.
const WORDS_LEN_MAX: usize = 120;

/// Counts of requests answered in the measured window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Reads: gets, or scans.
    pub(crate) gets: u64,
    pub(crate) sets: u64,
    /// Bytes of values, both read and put.
    pub(crate) value_bytes: u64,
    pub(crate) not_found: u64,
    pub(crate) refused: u64,
    pub(crate) unknown: u64,
    /// Number of wrong replies: values that were never stored under their key, and replies for a
    /// different key.
    pub(crate) wrong: u64,
}

impl Counts {
    /// Returns the number of all requests.
    pub(crate) fn ops(&self) -> u64 {
        self.gets + self.sets
    }

    /// Adds the counts of another run or thread.
    pub(crate) fn add(&mut self, other: &Self) {
        self.gets += other.gets;
        self.sets += other.sets;
        self.value_bytes += other.value_bytes;
        self.not_found += other.not_found;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.wrong += other.wrong;
    }
}

/// All results of one thread, or of a whole run.
#[derive(Clone, Debug)]
pub(crate) struct Stats {
    pub(crate) counts: Counts,
    pub(crate) get_latency: Histogram<u32>,
    pub(crate) set_latency: Histogram<u32>,
    /// The first reply that was wrong, refused or unknown, as text.
    pub(crate) first_bad: Option<String>,
    /// The time of the last reply.
    pub(crate) ended_at: Option<Instant>,
}

impl Stats {
    /// Returns empty statistics.
    pub(crate) fn new() -> Self {
        Self {
            counts: Counts::default(),
            get_latency: histogram(),
            set_latency: histogram(),
            first_bad: None,
            ended_at: None,
        }
    }

    /// Counts `count` replies of one kind that were sent together and arrived together.
    pub(crate) fn record(&mut self, kind: Kind, latency: Duration, count: u32) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        let (total, histogram) = match kind {
            Kind::Get | Kind::Scan => (&mut self.counts.gets, &mut self.get_latency),
            Kind::Set | Kind::Delete => (&mut self.counts.sets, &mut self.set_latency),
        };
        *total += u64::from(count);
        histogram.saturating_record_n(nanos, count);
    }

    /// Counts any reply other than a correct value or a successful write. Such replies are counted
    /// outside the measured window too, because a wrong value always matters.
    pub(crate) fn record_bad(&mut self, key: &[u8], outcome: Outcome<'_>) {
        let (what, words) = match outcome {
            Outcome::Stored | Outcome::Scanned { .. } => return,
            Outcome::NotFound => {
                self.counts.not_found += 1;
                return;
            }
            Outcome::Value(value) => {
                self.counts.wrong += 1;
                ("a wrong value of", value)
            }
            Outcome::OtherKey(words) => {
                self.counts.wrong += 1;
                ("another key in reply to", words)
            }
            Outcome::Refused(words) => {
                self.counts.refused += 1;
                ("a refusal of", words)
            }
            Outcome::Unknown(words) => {
                self.counts.unknown += 1;
                ("an unknown outcome of", words)
            }
        };
        if self.first_bad.is_none() {
            let key = String::from_utf8_lossy(key);
            self.first_bad = Some(format!("{what} {key}: \"{}\"", shortened(words)));
        }
    }

    /// Adds the results of another thread.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.counts.add(&other.counts);
        // The additions cannot fail: all histograms come from `histogram`, so they have the same
        // bounds.
        self.get_latency.add(&other.get_latency).ok();
        self.set_latency.add(&other.set_latency).ok();
        if self.first_bad.is_none() {
            self.first_bad.clone_from(&other.first_bad);
        }
        self.ended_at = self.ended_at.max(other.ended_at);
    }

    /// Returns the latencies of gets and sets together.
    pub(crate) fn latency(&self) -> Histogram<u32> {
        let mut all = self.get_latency.clone();
        all.add(&self.set_latency).ok();
        all
    }
}

/// Returns the beginning of a server's message in printable form.
pub(crate) fn shortened(words: &[u8]) -> String {
    let front = words.get(..WORDS_LEN_MAX).unwrap_or(words);
    let dots = if front.len() < words.len() { "…" } else { "" };
    format!("{}{dots}", front.escape_ascii())
}

pub(crate) fn histogram() -> Histogram<u32> {
    match Histogram::new_with_bounds(LATENCY_MIN, LATENCY_MAX, DIGITS) {
        Ok(histogram) => histogram,
        Err(error) => unreachable!("constant bounds: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_precise_to_a_thousandth_and_very_long_ones_still_count() {
        let mut stats = Stats::new();
        stats.record(Kind::Get, Duration::from_micros(500), 99);
        stats.record(Kind::Set, Duration::from_secs(3600), 1);
        let all = stats.latency();
        assert_eq!(all.len(), 100);
        assert!(all.value_at_quantile(0.5).abs_diff(500_000) <= 1_000);
        assert!(all.max() >= LATENCY_MAX);
        assert_eq!((stats.counts.gets, stats.counts.sets), (99, 1));
    }

    #[test]
    fn merging_adds_counters_and_keeps_the_first_bad_reply() {
        let mut total = Stats::new();
        for words in ["one", "two"] {
            let mut stats = Stats::new();
            stats.record(Kind::Get, Duration::from_micros(10), 3);
            stats.record_bad(b"key", Outcome::Refused(words.as_bytes()));
            stats.record_bad(b"key", Outcome::NotFound);
            total.merge(&stats);
        }
        assert_eq!((total.counts.ops(), total.counts.refused, total.counts.not_found), (6, 2, 2));
        assert_eq!(total.first_bad.as_deref(), Some("a refusal of key: \"one\""));
    }

    #[test]
    fn a_servers_message_is_truncated_and_made_printable() {
        assert_eq!(shortened(b"a\r\nb\xff"), "a\\r\\nb\\xff");
        assert_eq!(shortened(&[b'x'; 500]).chars().count(), WORDS_LEN_MAX + 1);
    }
}
