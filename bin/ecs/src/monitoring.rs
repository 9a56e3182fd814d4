//! What monitors see of the ECS (`--metrics-port`).
//!
//! | path | |
//! |---|---|
//! | `/metrics` | the state of the cluster, for Prometheus |
//! | `/healthz` | 200 while the process runs |
//! | `/readyz` | 200 while it can decide; otherwise 503 and why not |

use std::sync::Arc;
use std::time::Duration;

use cluster::coordinator::Status;
use net::{HttpReply, METRICS_TYPE, Site};

use crate::host::Host;
use crate::metrics::metrics;

/// How long a reply waits until all decisions are on disk: longer than a working disk takes, and less than monitors wait.
const DURABLE_WAIT_MAX: Duration = Duration::from_secs(3);

/// The site for monitors.
#[derive(Debug)]
pub(crate) struct Monitoring(pub(crate) Arc<Host>);

impl Site for Monitoring {
    fn get(&self, path: &str) -> Option<HttpReply> {
        match path {
            "/healthz" => Some(HttpReply::text("ok")),
            "/metrics" => Some(reply_with_status(&self.0, |status| {
                HttpReply::new(METRICS_TYPE, metrics(&status, &self.0.open_ports.security))
            })),
            "/readyz" => Some(reply_with_status(&self.0, |_| HttpReply::text("ok"))),
            _ => None,
        }
    }
}

/// Returns the reply that `reply` makes of the state of the cluster, or the reason why nobody may see it now.
pub(crate) fn reply_with_status(host: &Host, reply: impl FnOnce(Status) -> HttpReply) -> HttpReply {
    host.durable_status(DURABLE_WAIT_MAX).map_or_else(
        || {
            HttpReply::unavailable(
                "the ECS cannot store its decisions: look at its disk and its log",
            )
        },
        reply,
    )
}
