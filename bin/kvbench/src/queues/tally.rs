//! Checks replies, and counts operations and errors.

use std::time::Duration;

use hdrhistogram::Histogram;
use resp::{Reply, parse_integer};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::stats::{histogram, shortened};

/// Length of a job in bytes.
pub(super) const JOB_LEN: usize = 400;

/// Prefixes of the errors which mean that the command was not executed.
const REFUSALS: [&str; 4] = ["TRYAGAIN", "OOM", "NOREPLICAS", "ERR the command was not executed"];

/// Prefix of the remaining errors that a failure in the cluster can cause. They count as unknown
/// outcomes.
const UNKNOWN: &str = "ERR the command ";

/// Returns a value of `len` bytes that begins with `id`.
pub(super) fn padded(id: i64, len: usize) -> String {
    let id = id.to_string();
    let padding = ".".repeat(len.saturating_sub(id.len()));
    id + &padding
}

/// What a reply must be.
#[derive(Debug)]
pub(super) enum Expected {
    /// This simple string.
    Status(&'static str),
    /// This bulk string.
    Value(String),
    /// The id of a stream's entry.
    EntryId,
    /// 0 or 1.
    Flag,
    /// A positive number.
    Positive,
    /// A positive number that occurs in no other `Unique` reply.
    Unique,
    /// A job that occurs in no other reply.
    Job,
    /// An array with these elements.
    Array(&'static [Expected]),
}

impl Expected {
    pub(super) const OK: Self = Self::Status("OK");
    pub(super) const QUEUED: Self = Self::Status("QUEUED");
}

/// The results of one connection, or of all connections together.
pub(super) struct Tally {
    /// The latency of each successful operation, in nanoseconds.
    latency: Histogram<u32>,
    /// The ids that must be unique.
    ids: Vec<i64>,
    refused: u64,
    unknown: u64,
    wrong: u64,
    first_bad: Option<String>,
}

impl Tally {
    pub(super) fn new() -> Self {
        let latency = histogram();
        Self { latency, ids: Vec::new(), refused: 0, unknown: 0, wrong: 0, first_bad: None }
    }

    /// Adds up the connections' results. Each repetition of an id counts as a wrong reply.
    pub(super) fn sum<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::new();
        let mut ids = Vec::new();
        for part in parts {
            // The addition cannot fail: both histograms come from `histogram`, so they have the
            // same bounds.
            sum.latency.add(&part.latency).ok();
            sum.refused += part.refused;
            sum.unknown += part.unknown;
            sum.wrong += part.wrong;
            sum.first_bad = sum.first_bad.or_else(|| part.first_bad.clone());
            ids.extend_from_slice(&part.ids);
        }
        ids.sort_unstable();
        for id in ids.chunk_by(i64::eq).flat_map(|equal| equal.iter().skip(1)) {
            sum.record_wrong(&format!("{id} came twice"));
        }
        sum
    }

    /// Counts an operation that succeeded.
    pub(super) fn record(&mut self, latency: Duration) {
        self.latency.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Returns whether the reply is as expected. If it is not, counts it as bad.
    pub(super) fn check(&mut self, expected: &Expected, reply: &Reply<'_>) -> bool {
        let is_right = match (expected, reply) {
            (Expected::Status(text), Reply::Simple(found)) => text.as_bytes() == *found,
            (Expected::Value(text), Reply::Bulk(found)) => text.as_bytes() == *found,
            (Expected::EntryId, Reply::Bulk(found)) => found.contains(&b'-'),
            (Expected::Flag, Reply::Integer(0 | 1)) | (Expected::Positive, Reply::Integer(1..)) => {
                true
            }
            (Expected::Unique, Reply::Integer(id @ 1..)) => {
                self.ids.push(*id);
                true
            }
            (Expected::Job, Reply::Bulk(job)) => {
                let id = job.split(|byte| *byte == b'.').next().and_then(parse_integer);
                self.ids.extend(id);
                id.is_some_and(|id| padded(id, JOB_LEN).as_bytes() == *job)
            }
            (Expected::Array(all), Reply::Array(found)) if all.len() == found.len() => {
                return all.iter().zip(found).all(|(expected, item)| self.check(expected, item));
            }
            _ => false,
        };
        if !is_right {
            self.record_bad(reply);
        }
        is_right
    }

    /// Counts a reply that is not as expected.
    pub(super) fn record_bad(&mut self, reply: &Reply<'_>) {
        let (Reply::Error(text) | Reply::Simple(text) | Reply::Bulk(text)) = reply else {
            return self.record_wrong(&format!("{reply:?}"));
        };
        if REFUSALS.iter().any(|refusal| text.starts_with(refusal.as_bytes())) {
            self.refused += 1;
        } else if text.starts_with(UNKNOWN.as_bytes()) {
            self.unknown += 1;
        } else {
            self.wrong += 1;
        }
        self.first_bad.get_or_insert_with(|| shortened(text));
    }

    /// Counts a wrong result: one that no failure of the cluster explains.
    pub(super) fn record_wrong(&mut self, what: &str) {
        self.wrong += 1;
        self.first_bad.get_or_insert_with(|| shortened(what.as_bytes()));
    }

    /// Returns the report of a run that took `elapsed`.
    pub(super) fn report(&self, elapsed: Duration) -> Value {
        json!({
            "operations": self.latency.len(),
            "seconds": elapsed.as_secs_f64(),
            "p50_us": self.latency.value_at_quantile(0.5) / 1000,
            "p99_us": self.latency.value_at_quantile(0.99) / 1000,
            "refused": self.refused,
            "unknown": self.unknown,
            "wrong": self.wrong,
        })
    }

    /// Fails if any reply was not as expected.
    pub(super) fn verdict(&self) -> Result<()> {
        let Some(first) = self.first_bad.clone() else { return Ok(()) };
        let Self { wrong, refused, unknown, .. } = *self;
        Err(Error::Replies { wrong, refused, unknown, first })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_counted_as_refused_unknown_or_wrong() {
        const PAIR: Expected = Expected::Array(&[Expected::Flag, Expected::Positive]);
        let job = padded(7, JOB_LEN);
        for (expected, reply, counts) in [
            (Expected::Job, Reply::Bulk(job.as_bytes()), [0, 0, 0]),
            (Expected::Job, Reply::Bulk(b"7..."), [0, 0, 1]),
            (Expected::Job, Reply::Null, [0, 0, 1]),
            (PAIR, Reply::Array(vec![Reply::Integer(1); 2]), [0, 0, 0]),
            (PAIR, Reply::Array(vec![Reply::Integer(0); 2]), [0, 0, 1]),
            (PAIR, Reply::Array(vec![Reply::Integer(1)]), [0, 0, 1]),
            (PAIR, Reply::Error(b"ERR the command was not executed: locked"), [1, 0, 0]),
            (PAIR, Reply::Error(b"ERR the command may or may not"), [0, 1, 0]),
            (PAIR, Reply::Error(b"NOSCRIPT"), [0, 0, 1]),
        ] {
            let mut tally = Tally::new();
            assert_eq!(tally.check(&expected, &reply), counts == [0; 3], "{reply:?}");
            assert_eq!([tally.refused, tally.unknown, tally.wrong], counts, "{reply:?}");
            assert_eq!(tally.verdict().is_ok(), counts == [0; 3], "{reply:?}");
        }
    }

    #[test]
    fn a_job_delivered_to_two_connections_counts_as_wrong() {
        let parts = [7, 8, 7].map(|id| {
            let mut tally = Tally::new();
            assert!(tally.check(&Expected::Job, &Reply::Bulk(padded(id, JOB_LEN).as_bytes())));
            tally
        });
        let sum = Tally::sum(parts.iter());
        assert_eq!((sum.wrong, sum.first_bad.as_deref()), (1, Some("7 came twice")));
    }
}
