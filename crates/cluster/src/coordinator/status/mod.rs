//! Reports for operators: the state of the cluster, the effect of a planned command, and the whole
//! map.
//!
//! Pure functions build the reports. The ECS writes each as one line of JSON, and clients parse it
//! with the same types.
//!
//! | type | content |
//! |---|---|
//! | [`Status`] | each server with its shares, how many slots have all their members, which copies are being made, hints |
//! | [`Plan`] | for a [`PlannedCommand`]: how many slots and bytes each server would copy from which others, and the shares before and after |
//! | [`WholeMap`] | the whole map, with the cluster's number and shape: a coordinator can start from it |
//!
//! Byte counts are what the primaries last reported. After a restart of the ECS they are zero until
//! reported again.
//!
//! A *move* describes a server that lacks some of the slots which the ring assigns to it. The start
//! of a move is not recorded. *Done* counts the assigned slots that the server already holds, so
//! progress is correct after a restart too.
//!
//! Ids are 32 hexadecimal digits. Readers ignore unknown names, so fields can be added.
//!
//! **Owns** no state.
//!
//! **May call** `coordinator/`, `departures/`, `elastic/` and `map/`.

mod absent;
pub(super) mod activity;
pub(super) mod applications;
pub(super) mod common_errors;
mod copies;
pub(super) mod databases;
pub(super) mod group;
pub(super) mod health;
mod hints;
pub(super) mod history;
pub(super) mod indexes;
pub(super) mod moves;
pub(super) mod pinned;
mod plan;
pub(super) mod waits;
mod whole_map;
pub(super) mod zones;

use std::collections::BTreeMap;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use self::activity::ServerUse;
use self::applications::ApplicationStatus;
pub use self::copies::{Move, Source};
use self::databases::DatabaseStatus;
use self::group::GroupStatus;
use self::history::HistoryStatus;
use self::pinned::PinnedStatus;
pub use self::plan::{Plan, PlannedCommand, Share};
use self::waits::WaitStatus;
pub use self::whole_map::WholeMap;
use self::zones::ZoneStatus;
use super::coordinator_machine::Coordinator;
use super::departures::replaced::without_replaced;
use super::differences::Difference;
use super::free_space::Shortage;
use super::scale::{Decided, Next};
use super::spawn::Spawned;
use crate::map::json_ids;
use crate::map::level::Level;
use crate::map::listed::{Server, Standing};
use crate::types::{Incarnation, ServerId, Time, Version, millis};

/// The state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The cluster's number, 32 hexadecimal digits.
    pub cluster: String,
    /// The version of the map.
    pub version: Version,
    /// How many slots the ring is divided into.
    pub slot_count: u16,
    /// How many members each slot should have.
    pub replica_count: usize,
    /// Every registered server, by id, except those that were replaced (R85).
    pub servers: Vec<ServerStatus>,
    /// How many slots are in which state.
    pub slots: SlotsStatus,
    /// Copies that must be made, by the server that receives them.
    pub moves: Vec<Move>,
    /// Whether the ECS makes no changes by itself, because it sees fewer than half of the servers.
    pub is_stopped: bool,
    /// Whether the ECS has just started, and some servers have not had time to connect.
    #[serde(default)]
    pub is_starting: bool,
    /// How many servers run without this ECS, because the ECS's folder belongs to another cluster
    /// or is old. The host fills this in.
    #[serde(default)]
    pub strangers: usize,
    /// Sentences that tell an operator what to know or do. Empty when all is well.
    pub hints: Vec<String>,
    /// The next automatic decision. `None` if automatic decisions are off.
    #[serde(default)]
    pub next: Option<Next>,
    /// The last automatic decision since the start of the ECS.
    #[serde(default)]
    pub decided: Option<Decided>,
    /// Processes that the ECS started. The host fills this in.
    #[serde(default)]
    pub spawned: Option<Spawned>,
    /// The version of the ECS's program. The host fills this in.
    #[serde(default)]
    pub program: Option<String>,
    /// The nodes of the ECS. The host fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupStatus>,
    /// The map's format level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// A sentence about each server and node that keeps the format level from rising.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_obstacles: Vec<String>,
    /// The zones, by name.
    #[serde(default)]
    pub zones: Vec<ZoneStatus>,
    /// How many slots would get other members if an operator spread the copies over the zones.
    #[serde(default)]
    pub slots_to_spread: usize,
    /// The servers whose copies differ from their primaries'.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<Difference>,
    /// The servers that report waiting for other copies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<WaitStatus>,
    /// The copies that wait for free space, by server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// The pinned databases. All others are spread.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pinned: Vec<PinnedStatus>,
    /// The databases that have keys or are pinned. Empty until all primaries have reported theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<DatabaseStatus>,
    /// The applications, by name. The host fills this in, from version 0.1.15 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applications: Vec<ApplicationStatus>,
    /// The history, if a recorder keeps one or has kept one. The host fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryStatus>,
    /// Whether `cluster close` has locked out all clients. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_site_closed: bool,
}

impl Status {
    /// Returns how many servers are on the ring.
    #[must_use]
    pub fn ring_server_count(&self) -> usize {
        self.servers.iter().filter(|server| server.owned > 0).count()
    }

    /// Returns whether nothing is served until the format level is raised (R155). A low level alone
    /// does not show that, because older programs do serve at such a level. So the status must
    /// report waiting slots too.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.level < Some(Level::OLDEST) && self.slots.waiting > 0
    }

    /// Returns how many slots have a primary that the ECS does not hear from.
    #[must_use]
    pub fn waiting_slot_count(&self) -> usize {
        self.servers.iter().filter(|server| !server.is_seen).map(|server| server.primary).sum()
    }
}

/// The state of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// The server's id.
    #[serde(with = "json_ids::id")]
    pub id: ServerId,
    /// The server's address.
    pub address: String,
    /// The server's `--advertise`, if that has a host name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The server's zone.
    #[serde(default)]
    pub zone: String,
    /// The server's state in the cluster.
    pub standing: Standing,
    /// Whether the server is connected and was heard from recently.
    pub is_seen: bool,
    /// Whether the server is stopping, or has stopped cleanly.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// The milliseconds since the server was last heard from. `None`: not since the start of the
    /// ECS.
    pub silent_ms: Option<u64>,
    /// Whether this incarnation reported a failed disk.
    pub has_failed: bool,
    /// Whether the server's disk or memory is full.
    #[serde(default)]
    pub is_full: bool,
    /// Whether the server's copies have lost records through damage. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_records: bool,
    /// Whether the server's memory is full. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_memory_full: bool,
    /// Whether the server is full, and has not yet been asked why. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cause_unknown: bool,
    /// The server's newest incarnation.
    pub incarnation: Incarnation,
    /// The slots that the server owns on the ring: its share.
    pub owned: usize,
    /// Slots of which the server is primary.
    pub primary: usize,
    /// Slots of which the server is a replica.
    pub backup: usize,
    /// Slots of which the server is the learner.
    pub learner: usize,
    /// Stored bytes of the slots of which the server is a member.
    pub bytes: u64,
    /// Operations per second that the server answers as primary.
    #[serde(default)]
    pub operations_a_second: u64,
    /// The version of the server's program, if the server answers. The host fills this in.
    #[serde(default)]
    pub program: Option<String>,
    /// The folders in which the server has saved the files of copies that it has replaced. The host
    /// fills this in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aside: Vec<AsideFolder>,
    /// The server's memory and connections, if the server answers. The host fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<ServerUse>,
}

/// A folder with the files of copies that a server has replaced (R103).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsideFolder {
    /// The folder's name inside the server's data folder.
    pub name: String,
    /// The total size of the folder's files.
    pub bytes: u64,
}

/// How many slots are in which state. Each slot counts in one of the first five fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotsStatus {
    /// The slot has exactly the members and the primary that the ring assigns to it.
    pub complete: usize,
    /// No primary: no member is provably complete, or no server has joined yet. No reads or writes.
    pub without_primary: usize,
    /// A learner is being brought up to date.
    pub with_learner: usize,
    /// Fewer members than the slot should have, and no learner yet.
    pub short: usize,
    /// Enough members, but some must be replaced or removed, or the slot must be handed to another primary.
    pub moving: usize,
    /// The primary is the only member. If it is lost too, the slot is refused.
    pub without_backup: usize,
    /// Slots with fewer members than `--replicas`, even if the ring has too few servers to provide
    /// that many.
    pub short_of_copies: usize,
    /// Slots that can be read but not written, because they have fewer members than a write needs.
    #[serde(default)]
    pub refusing_writes: usize,
    /// Slots that are not served, because their primary reports that it waits for other copies. All
    /// slots count while the cluster waits for its format level (R155).
    #[serde(default)]
    pub waiting: usize,
}

impl Coordinator {
    /// Returns the state of the cluster. `cluster` is the cluster's number.
    #[must_use]
    pub fn status(&self, now: Time, cluster: u128) -> Status {
        let servers = without_replaced(self.servers_status(now));
        let (slots, is_stopped) = (self.slots_status(now), !self.is_half_seen(now));
        let moves = self.copies(self.map.ring());
        let (waits, mut hints) = self.waits_status(now);
        hints.extend(self.hints(now, &servers, &slots));
        let (shortages, shortage_hints) = self.shortages(now);
        hints.extend(shortage_hints);
        hints.extend(self.hints_of_unreached(&servers, &moves));
        let differences = self.differences();
        hints.extend(differences.iter().map(Difference::hint));
        let zones = self.zones_status(&servers);
        let slots_to_spread = self.misplaced_count();
        hints.extend(zones::hints(&zones, slots_to_spread));
        let pinned = self.pinned_status();
        hints.extend(pinned.iter().filter_map(|pinned| self.hint_of_pinned(pinned)));
        hints.extend(self.unused_pin_hint());
        Status {
            cluster: format!("{cluster:032x}"),
            version: self.map.version(),
            slot_count: self.map.slot_count(),
            replica_count: self.map.replica_count(),
            hints,
            servers,
            slots,
            moves,
            is_stopped,
            is_starting: self.is_starting(now),
            strangers: 0,
            next: self.next(now),
            decided: self.decided(now),
            spawned: None,
            program: None,
            group: None,
            level: Some(self.map.level()),
            level_obstacles: self.level_obstacles(now),
            zones,
            slots_to_spread,
            differences,
            waits,
            shortages,
            pinned,
            databases: Vec::new(),
            applications: Vec::new(),
            is_site_closed: false,
            history: None,
        }
    }

    fn servers_status(&self, now: Time) -> Vec<ServerStatus> {
        let mut owned = owned(self.map.ring());
        let mut held = self.held();
        let servers = self.map.known_servers().iter().map(|(id, known)| {
            let heard_at = self.peers.get(*id).and_then(|peer| peer.heard_at);
            let held = held.remove(id).unwrap_or_default();
            ServerStatus {
                id: *id,
                address: known.address.clone(),
                name: known.names.own.as_ref().map(ToString::to_string),
                zone: self.zone_of(*id).to_owned(),
                standing: known.standing,
                is_seen: self.is_seen(now, *id),
                is_stopping: known.is_stopping,
                silent_ms: heard_at.map(|heard_at| millis(now.since(heard_at))),
                has_failed: self.has_failed(*id),
                lacks_records: false,
                is_full: self.is_full(*id),
                is_memory_full: false,
                is_cause_unknown: false,
                incarnation: known.incarnation,
                owned: owned.remove(id).unwrap_or_default(),
                primary: held.primary,
                backup: held.backup,
                learner: held.learner,
                bytes: held.bytes,
                operations_a_second: held.rate / 60,
                program: None,
                aside: Vec::new(),
                usage: None,
            }
        });
        servers.collect()
    }

    /// Returns what each server holds. Uses a single pass, because there may be a thousand servers.
    fn held(&self) -> BTreeMap<ServerId, Held> {
        let mut held: BTreeMap<ServerId, Held> = BTreeMap::new();
        let loads = self.ring_planner.loads().iter().zip(self.ring_planner.rates());
        for ((_, slot), (load, rate)) in self.map.slots().zip(loads) {
            if let Some(primary) = slot.primary_id() {
                let of_primary = held.entry(primary).or_default();
                of_primary.primary += 1;
                of_primary.rate = of_primary.rate.saturating_add(*rate);
            }
            for backup in &slot.backups {
                held.entry(*backup).or_default().backup += 1;
            }
            if let Some(learner) = slot.learner_id() {
                held.entry(learner).or_default().learner += 1;
            }
            for member in slot.members() {
                let of_member = held.entry(member).or_default();
                of_member.bytes = of_member.bytes.saturating_add(*load);
            }
        }
        held
    }

    fn slots_status(&self, now: Time) -> SlotsStatus {
        let mut counts = SlotsStatus::default();
        let min_copies = self.map.min_copies(self.settings.min_copies);
        for (id, slot) in self.map.slots() {
            let (member_count, ideal_count) = (slot.members().count(), self.map.ideal(id).len());
            let list = if slot.primary.is_none() {
                &mut counts.without_primary
            } else if slot.learner.is_some() {
                &mut counts.with_learner
            } else if member_count < ideal_count {
                &mut counts.short
            } else if self.map.is_ideal(id) {
                &mut counts.complete
            } else {
                &mut counts.moving
            };
            *list += 1;
            counts.without_backup += usize::from(member_count == 1 && self.map.replica_count() > 1);
            counts.short_of_copies += usize::from(member_count < self.map.replica_count());
            // Count a slot only if one of its members is seen. Any other slot is not served at all,
            // which calls for other remedies.
            let is_refusing =
                member_count < min_copies && slot.members().any(|member| self.is_seen(now, member));
            counts.refusing_writes += usize::from(is_refusing);
            counts.waiting +=
                usize::from(self.map.is_outdated() || self.has_waiting_primary(now, id));
        }
        counts
    }

    /// Returns whether the coordinator has just started, and servers that hold slots have not had time to connect.
    pub(super) fn is_starting(&self, now: Time) -> bool {
        let is_awaited = |(id, server): (&ServerId, &Server)| {
            let is_heard = self.peers.get(*id).is_some_and(|peer| peer.heard_at.is_some());
            server.standing == Standing::Serving && !is_heard
        };
        let age = now.since(self.started_at.unwrap_or(now));
        age < self.unseen_after() && self.map.known_servers().iter().any(is_awaited)
    }
}

/// Accumulates what one server holds.
#[derive(Default)]
struct Held {
    primary: usize,
    backup: usize,
    learner: usize,
    bytes: u64,
    /// Operations per minute, as primary.
    rate: u64,
}

/// Returns how many slots each server on the ring owns.
fn owned(ring: &Ring) -> BTreeMap<ServerId, usize> {
    let mut counts = BTreeMap::new();
    for owner in ring.slots().filter_map(|slot| ring.owner(slot)) {
        *counts.entry(owner).or_default() += 1;
    }
    counts
}
