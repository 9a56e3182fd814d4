//! The HTTP endpoints for monitors (`--metrics-port`) of a follower, the process that keeps a
//! standby folder up to date.
//!
//! | path | |
//! |---|---|
//! | `/metrics` | the ages of the folder's restore points, for Prometheus |
//! | `/healthz` | 200 while the process runs |
//! | `/readyz` | 200 once the folder has a restore point that can be promoted |

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use history::follower::{Report, StandbyMetrics};
use net::{HttpReply, METRICS_TYPE, MetricsText, Site};
use transfer::histories::standby::Observation;
use transfer::histories::times::Now;

/// A follower's metrics, and the HTTP handler that serves them.
#[derive(Debug)]
pub(super) struct Metrics {
    delay: Duration,
    /// When the follower started, in Unix milliseconds. Ages are measured from this time until
    /// there is a restore point.
    started_ms: u64,
    values: Mutex<Values>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Values {
    metrics: StandbyMetrics,
    store_len: u64,
    failure_count: u64,
}

impl Metrics {
    pub(super) fn new(delay: Duration) -> Self {
        Self { delay, started_ms: Now::local().ms(), values: Mutex::default() }
    }

    pub(super) fn note(&self, observation: &Observation) {
        let mut values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        match observation {
            Observation::StandbyMetrics(metrics, store_len) => {
                values.metrics = *metrics;
                values.store_len = *store_len;
            }
            Observation::Report(Report::Trouble(_)) => values.failure_count += 1,
            Observation::Report(_) => {}
        }
    }

    fn text(&self, Values { metrics, store_len, failure_count }: Values) -> String {
        let now_ms = Now::local().ms();
        let age = |time_ms: Option<u64>| {
            let age_ms = now_ms.saturating_sub(time_ms.unwrap_or(self.started_ms));
            Duration::from_millis(age_ms).as_secs_f64()
        };
        let mut text = MetricsText::default();
        let mut add = |name, help, value: &dyn std::fmt::Display| {
            text.metric(name, help);
            text.sample(&[], value);
        };
        add(
            "ringcask_standby_moment_age_seconds",
            "Age of the restore point that is applied; before the first, of the follower.",
            &age(metrics.applied_ms),
        );
        add(
            "ringcask_standby_fetched_age_seconds",
            "Age of the newest restore point that has arrived; before the first, of the follower.",
            &age(metrics.fetched_ms),
        );
        add("ringcask_standby_delay_seconds", "The value of --delay.", &self.delay.as_secs_f64());
        add(
            "ringcask_standby_ready",
            "1 if a restore point can be promoted without the history.",
            &u8::from(metrics.fetched_ms.is_some()),
        );
        add("ringcask_standby_data_bytes", "Bytes of the folder's data files.", &store_len);
        add(
            "ringcask_standby_waiting_bytes",
            "Bytes of the fetched files that are not applied yet.",
            &metrics.waiting_len,
        );
        add("ringcask_standby_failures_total", "Failures to fetch or apply files.", &failure_count);
        text.into_text()
    }
}

impl Site for Metrics {
    fn get(&self, path: &str) -> Option<HttpReply> {
        let values = *self.values.lock().unwrap_or_else(PoisonError::into_inner);
        Some(match path {
            "/metrics" => HttpReply::new(METRICS_TYPE, self.text(values)),
            "/readyz" if values.metrics.fetched_ms.is_none() => {
                HttpReply::unavailable("no complete restore point has arrived yet")
            }
            "/healthz" | "/readyz" => HttpReply::text("ok"),
            _ => return None,
        })
    }
}
