//! Answers queries about how this server sees the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::event::Seen;
use super::gossip_machine::Gossip;
use super::members::Member;
use crate::gossip::message::{Life, Load};
use crate::types::{ServerId, Time, Version};

/// One server's view of another server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The server.
    pub server: ServerId,
    /// The server's address.
    pub address: Arc<str>,
    /// The server's newest known incarnation and refutation count.
    pub life: Life,
    /// The server's state.
    pub seen: Seen,
    /// The servers whose own probes of `server` failed, up to the number that shortens a suspicion.
    pub accusers: BTreeSet<ServerId>,
    /// The version of the server's map, if known.
    pub version: Version,
    /// The server's load; `None` before its first report.
    pub load: Option<Load>,
    /// The age of the load report.
    pub load_age: Duration,
}

impl View {
    fn of(now: Time, server: ServerId, member: &Member) -> Self {
        let suspicion = member.suspicion.as_ref();
        Self {
            server,
            address: member.address.clone(),
            life: member.life,
            seen: member.seen,
            accusers: suspicion.map_or_else(BTreeSet::new, |suspicion| suspicion.by.clone()),
            version: member.version,
            load: member.load.map(|(load, _)| load),
            load_age: member.load.map_or(Duration::ZERO, |(_, at)| now.since(at)),
        }
    }
}

impl Gossip {
    /// Returns the state of a server; `None` if it is not known. This server itself is alive.
    #[must_use]
    pub fn seen(&self, server: ServerId) -> Option<Seen> {
        if server == self.me {
            return Some(Seen::Alive);
        }
        self.members.get(server).map(|member| member.seen)
    }

    /// Returns this server's view of `server`; `None` if `server` is unknown, or is this server
    /// itself.
    #[must_use]
    pub fn view(&self, now: Time, server: ServerId) -> Option<View> {
        self.members.get(server).map(|member| View::of(now, server, member))
    }

    /// Returns all known servers by id, including this one.
    #[must_use]
    pub fn views(&self, now: Time) -> Vec<View> {
        let me = View {
            server: self.me,
            address: self.address.clone(),
            life: self.life,
            seen: Seen::Alive,
            accusers: BTreeSet::new(),
            version: self.version(),
            load: Some(self.load),
            load_age: Duration::ZERO,
        };
        let others = self.members.iter().map(|(id, member)| View::of(now, id, member));
        let mut views: Vec<_> = others.chain([me]).collect();
        views.sort_unstable_by_key(|view| view.server);
        views
    }

    /// Returns the load of each server that has reported, and the age of the report. This server comes first.
    #[must_use]
    pub fn loads(&self, now: Time) -> Vec<(ServerId, Load, Duration)> {
        let others = self.members.iter().filter_map(|(id, member)| {
            let (load, heard_at) = member.load?;
            Some((id, load, now.since(heard_at)))
        });
        [(self.me, self.load, Duration::ZERO)].into_iter().chain(others).collect()
    }

    /// Returns this server's health, from 0 for healthy to [`HEALTH_MAX`](super::HEALTH_MAX).
    #[must_use]
    pub fn health(&self) -> u32 {
        self.health
    }

    /// Returns this server's incarnation and refutation count. Other servers know that this server
    /// is alive if they have heard of this `Life`.
    #[must_use]
    pub fn life(&self) -> Life {
        self.life
    }

    /// Returns how many members have rumours and reports that are still to be spread. This is for tests and measurements.
    #[must_use]
    pub fn waiting_count(&self) -> (usize, usize) {
        (self.rumors.len(), self.reports.len())
    }
}
