//! The ECS's HTTP endpoints for monitors (`--metrics-port`).
//!
//! | path | |
//! |---|---|
//! | `/metrics` | the node's state for Prometheus, and on the leader the cluster's |
//! | `/healthz` | 200 while the process runs |
//! | `/readyz` | 200 while it can store and is in contact with a leader; otherwise 503 and why not |

use std::sync::Arc;
use std::time::Duration;

use cluster::coordinator::{GroupStatus, Status};
use net::{HttpReply, METRICS_TYPE, Site};

use crate::host::{Host, Unanswered};
use crate::metrics::metrics;
use crate::status::status;

/// How long a reply waits for all decisions to be durable. This is longer than a working disk
/// takes, and shorter than a monitor's timeout.
const DURABLE_WAIT_MAX: Duration = Duration::from_secs(3);

/// The HTTP handler for monitors.
#[derive(Debug)]
pub(crate) struct Monitoring(pub(crate) Arc<Host>);

impl Site for Monitoring {
    fn get(&self, path: &str) -> Option<HttpReply> {
        let host = &self.0;
        match path {
            "/healthz" => Some(HttpReply::text("ok")),
            "/metrics" => Some(reply_with_status(host, |group, status| {
                let cluster = host.peek(|node, _| node.state().map(|state| state.cluster));
                let cluster = cluster.map(|cluster| format!("{cluster:032x}")).unwrap_or_default();
                let text = metrics(&cluster, &group, status.as_ref(), &host.open_ports.security);
                HttpReply::new(METRICS_TYPE, text)
            })),
            "/readyz" => Some(reply_with_status(host, |group, _| match group.leader {
                Some(_) => HttpReply::text("ok"),
                None => HttpReply::unavailable("this node of the ECS is in contact with no leader"),
            })),
            _ => None,
        }
    }
}

/// Calls `reply` with the status of the Raft group and, on the leader, the status of the cluster.
/// If the node cannot store its decisions, returns an "unavailable" reply instead.
pub(crate) fn reply_with_status(
    host: &Host,
    reply: impl FnOnce(GroupStatus, Option<Status>) -> HttpReply,
) -> HttpReply {
    let status = status(host, DURABLE_WAIT_MAX);
    let (group, sync_age) = host.peek(|node, now| (node.status(now), node.sync_age(now)));
    match status {
        Ok(status) => reply(status.group.clone().unwrap_or(group), Some(status)),
        Err(Unanswered::NotLeader(_)) if sync_age < DURABLE_WAIT_MAX => reply(group, None),
        Err(_) => HttpReply::unavailable(
            "the ECS cannot store its decisions: look at its disk and its log",
        ),
    }
}
