//! The map's entries for servers and slots.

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
    /// Off the ring, and available to join. A drained server may still hold slots that other
    /// servers must take over first.
    Standby,
    /// On the ring.
    Serving,
    /// Leaving the ring on request. The server still holds slots that other servers must take over
    /// first.
    Leaving,
    /// Off the ring because it was absent for too long. The server joins again when it comes back.
    Away,
}

/// A server, as the map knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// The server's address: `ip:port`.
    pub address: String,
    /// The server's `--zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
    /// The server's other addresses.
    #[serde(default, skip_serializing_if = "Names::is_empty")]
    pub names: Names,
    /// The server's newest incarnation.
    pub incarnation: Incarnation,
    /// The run id: a random number that the server's process drew at its start. It shows that a
    /// repeated registration comes from the same process.
    pub life: u64,
    /// The server's state in the cluster.
    pub standing: Standing,
    /// Whether this incarnation is stopping or has stopped, so that it takes no roles (R58).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// The version of the map that last changed the server.
    pub changed: Version,
}

impl Server {
    /// Returns the server's zone: its `--zone`, or else the host of its address.
    #[must_use]
    pub fn zone_name(&self) -> &str {
        self.zone.as_ref().map_or_else(|| host_of(&self.address), Zone::as_str)
    }

    /// Returns the location by which a replacement of this server is recognised: its host name with
    /// its port, or else its address.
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
    /// The primary, with its incarnation. `None` if no member is known to have a complete copy;
    /// then requests for the slot are refused.
    #[serde(with = "json_ids::pair")]
    pub primary: Option<(ServerId, Incarnation)>,
    /// The replicas. They hold full copies and must acknowledge every write.
    #[serde(with = "json_ids::list")]
    pub backups: Vec<ServerId>,
    /// The learner, with its incarnation.
    #[serde(with = "json_ids::pair")]
    pub learner: Option<(ServerId, Incarnation)>,
    /// If the slot has no primary: its last holders. Otherwise: the servers that were abandoned in
    /// a recovery.
    #[serde(with = "json_ids::list", default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<ServerId>,
    /// The copies that are absent, ahead or different.
    #[serde(default, skip_serializing_if = "Marks::is_none")]
    pub marks: Marks,
    /// The server that should be primary instead of the ring's first choice, because the slot's
    /// clients connect to it (R196). This has no effect unless the ring assigns the slot to that
    /// server.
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

    /// Returns the primary and the replicas.
    pub fn members(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.primary_id().into_iter().chain(self.backups.iter().copied())
    }

    /// Returns whether `server` is the primary or a replica.
    #[must_use]
    pub fn is_member(&self, server: ServerId) -> bool {
        self.members().any(|member| member == server)
    }

    /// Returns the members and the learner.
    pub fn holders(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.members().chain(self.learner_id())
    }

    /// Returns whether the slot keeps `server` from leaving for good: the server is a holder or a
    /// former holder, or has a copy that differs from the primary's.
    pub(crate) fn needs(&self, server: ServerId) -> bool {
        self.is_holder(server)
            || self.former.contains(&server)
            || self.marks.of(server).is_some_and(Mark::is_dispute)
    }

    /// Returns whether `server` is the primary, a replica or the learner.
    #[must_use]
    pub fn is_holder(&self, server: ServerId) -> bool {
        self.holders().any(|holder| holder == server)
    }
}
