//! Servers and slots, as the map lists them.

use serde::{Deserialize, Serialize};

use crate::map::json_ids;
use crate::map::marks::{Mark, Marks};
use crate::map::names::Names;
use crate::map::zone::{Zone, host_of};
use crate::types::{Epoch, Incarnation, ServerId, Version};

/// The state of a server in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// Not on the ring, and available. After it was drained it may still hold slots that other servers must take over first.
    Standby,
    /// On the ring.
    Serving,
    /// Leaving the ring on request. It still holds slots that other servers must take over first.
    Leaving,
    /// Off the ring because it was absent for too long. It joins again when it comes back.
    Away,
}

/// A server, as the map knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Where it listens: `ip:port`.
    pub address: String,
    /// Its `--zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
    /// Its other addresses.
    #[serde(default, skip_serializing_if = "Names::is_empty")]
    pub names: Names,
    /// Its newest incarnation.
    pub incarnation: Incarnation,
    /// The random number that its process drew at its start. It shows that a repeated registration comes from the same process.
    pub life: u64,
    /// Its state in the cluster.
    pub standing: Standing,
    /// Whether this incarnation is stopping or has stopped, so that it takes no roles (R58).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// The version of the map that last changed the server.
    pub changed: Version,
}

impl Server {
    /// Returns its zone: the one that it names, or else the host of its address.
    #[must_use]
    pub fn zone_name(&self) -> &str {
        self.zone.as_ref().map_or_else(|| host_of(&self.address), Zone::as_str)
    }

    /// Returns what a server that replaces it would have too: its host name with its port, or else
    /// its address.
    pub(crate) fn place(&self) -> String {
        self.names.own.as_ref().map_or_else(|| self.address.clone(), ToString::to_string)
    }

    /// Returns whether the server is on the ring, or joins it when it comes back.
    pub(crate) fn is_on_ring_or_away(&self) -> bool {
        matches!(self.standing, Standing::Serving | Standing::Away)
    }
}

/// The servers that hold a slot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The slot's epoch. It rises with each change of the slot. Zero if the slot never had a member.
    pub epoch: Epoch,
    /// The epoch in which the present primary began.
    pub term: Epoch,
    /// The version that changed the slot last.
    pub changed: Version,
    /// The primary, with its incarnation. `None` if no member is known to be complete; then the slot is refused.
    #[serde(with = "json_ids::pair")]
    pub primary: Option<(ServerId, Incarnation)>,
    /// The backups. They hold full copies and must acknowledge every write.
    #[serde(with = "json_ids::list")]
    pub backups: Vec<ServerId>,
    /// The learner, with its incarnation.
    #[serde(with = "json_ids::pair")]
    pub learner: Option<(ServerId, Incarnation)>,
    /// Without a primary: the last holders. With one: the servers that were given up in a recovery.
    #[serde(with = "json_ids::list", default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<ServerId>,
    /// The copies that are absent, ahead or different.
    #[serde(default, skip_serializing_if = "Marks::is_none")]
    pub marks: Marks,
    /// The server that is to be the primary in place of the ring's first, because the slot's clients
    /// are there (R196). It has no effect unless the ring asks for it as a member.
    #[serde(with = "json_ids::optional_id", default, skip_serializing_if = "Option::is_none")]
    pub preferred: Option<ServerId>,
}

impl Slot {
    /// Returns the primary's id.
    #[must_use]
    pub fn primary_id(&self) -> Option<ServerId> {
        self.primary.map(|(id, _)| id)
    }

    /// Returns the learner's id.
    #[must_use]
    pub fn learner_id(&self) -> Option<ServerId> {
        self.learner.map(|(id, _)| id)
    }

    /// Returns the primary and the backups.
    pub fn members(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.primary_id().into_iter().chain(self.backups.iter().copied())
    }

    /// Returns whether `server` is primary or backup.
    #[must_use]
    pub fn is_member(&self, server: ServerId) -> bool {
        self.members().any(|member| member == server)
    }

    /// Returns members and learner.
    pub fn holders(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members().chain(self.learner_id())
    }

    /// Returns whether `server` must not leave for good: it is a holder, a former holder, or has a
    /// copy that differs from the primary's.
    pub(crate) fn needs(&self, server: ServerId) -> bool {
        self.is_holder(server)
            || self.former.contains(&server)
            || self.marks.of(server).is_some_and(Mark::is_dispute)
    }

    /// Returns whether `server` is primary, backup or learner.
    #[must_use]
    pub fn is_holder(&self, server: ServerId) -> bool {
        self.holders().any(|holder| holder == server)
    }
}
