//! Servers that refuse this ECS, because its folder is old or belongs to another cluster.
//!
//! These servers continue without an ECS, so the cluster seems healthy until a decision is needed. `status` therefore
//! reports them first.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::ServerId;
use cluster::coordinator::Status;

/// How long a server is still reported after its last refusal.
const KEPT_FOR: Duration = Duration::from_secs(15);

/// Maximum number of servers to remember.
const COUNT_MAX: usize = 4096;

/// Servers that refuse this ECS, with the time and reason of the last refusal.
#[derive(Debug, Default)]
pub(crate) struct RefusingServers(BTreeMap<ServerId, (Instant, String)>);

impl RefusingServers {
    /// Notes why a server refuses this ECS. Returns whether the reason is new.
    pub(crate) fn note(&mut self, server: ServerId, why: String) -> bool {
        self.forget();
        let is_news = self.0.get(&server).is_none_or(|(_, before)| *before != why);
        if self.0.len() < COUNT_MAX || self.0.contains_key(&server) {
            self.0.insert(server, (Instant::now(), why));
        }
        is_news
    }

    /// Adds a warning about the refusing servers to `status`, ahead of the warnings derived from
    /// the map.
    pub(crate) fn tell(&mut self, status: &mut Status) {
        self.forget();
        let Some((_, why)) = self.0.values().next() else { return };
        if !status.servers.iter().any(|server| server.is_seen) {
            status.hints.clear();
        }
        status.strangers = self.0.len();
        let who = if self.0.len() == 1 {
            "1 server goes"
        } else {
            &format!("{} servers go", self.0.len())
        };
        let hint = format!(
            "{who} on without this ECS, whose folder is that of another cluster or an old one: {why}. Start the ECS on the folder \
             that they know, or make one from what they know with `ecs rebuild`"
        );
        status.hints.insert(0, hint);
    }

    fn forget(&mut self) {
        self.0.retain(|_, (at, _)| at.elapsed() < KEPT_FOR);
    }
}
