//! What operators are shown: the state of the cluster, the effect of a planned command, and the whole map. Pure functions return
//! these as types that the ECS writes as one line of JSON and that clients parse with the same code.
//!
//! | type | content |
//! |---|---|
//! | [`Status`] | each server with its shares, how many slots have all their members, which copies are being made, hints |
//! | [`Plan`] | for a [`PlannedCommand`]: how many slots and bytes each server would copy from which others, and the shares before and after |
//! | [`WholeMap`] | the whole map, with the cluster's number and shape: a coordinator can start from it |
//!
//! Bytes are as the primaries last reported them. After a restart of the ECS they are zero until reported again. A *move* is a
//! server that lacks slots which the ring gives it. No start of the move is recorded. *Done* counts the slots of its share that the
//! server already holds, so progress is also right after a restart.
//!
//! Ids are 32 hexadecimal digits. Readers ignore unknown names, so fields can be added.
//!
//! **Owns** no state.
//!
//! **May call** `coordinator/` and `map/`.

pub(super) mod activity;
pub(super) mod applications;
pub(super) mod databases;
pub(super) mod group;
pub(super) mod health;
pub(super) mod moves;
pub(super) mod pinned;
pub(super) mod waits;
pub(super) mod zones;

use std::collections::BTreeMap;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use self::activity::ServerUse;
use self::applications::ApplicationStatus;
use self::databases::DatabaseStatus;
use self::group::GroupStatus;
use self::pinned::PinnedStatus;
use self::waits::{Loss, WaitStatus};
use self::zones::ZoneStatus;
use super::coordinator_machine::Coordinator;
use super::differences::Difference;
use super::elastic::By;
use super::free_space::{Shortage, Space};
use super::replaced::without_replaced;
use super::scale::{Decided, Next};
use super::spawn::Spawned;
use crate::map::json_ids;
use crate::map::level::Level;
use crate::map::listed::{Server, Standing};
use crate::map::{Delta, Map};
use crate::types::{Incarnation, ServerId, Time, Version, millis};

/// The state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The cluster's number, 32 hexadecimal digits.
    pub cluster: String,
    /// The version of the map.
    pub version: Version,
    /// How many slots the ring is cut into.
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
    /// Servers that run without this ECS, because its folder belongs to another cluster or is old. The host fills this in.
    #[serde(default)]
    pub strangers: usize,
    /// Sentences that tell an operator what to know or do. Empty when all is well.
    pub hints: Vec<String>,
    /// The next automatic decision. `None` if these are off.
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
    /// The nodes of the ECS. The host fills this in, from version 0.1.4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupStatus>,
    /// The map's format level. An ECS before version 0.1.5 names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// A sentence about each server and node that keeps the level from rising.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_obstacles: Vec<String>,
    /// The zones, by name. An ECS before version 0.1.7 names none.
    #[serde(default)]
    pub zones: Vec<ZoneStatus>,
    /// How many slots get other members when an operator has the copies spread over the zones.
    #[serde(default)]
    pub slots_to_spread: usize,
    /// The servers whose copies differ from their primaries'. An ECS before version 0.1.14 names none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<Difference>,
    /// The servers that report that they wait, from format level 8 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<WaitStatus>,
    /// The copies that wait for room, by server.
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
}

impl Status {
    /// Returns how many servers are on the ring.
    #[must_use]
    pub fn ring_server_count(&self) -> usize {
        self.servers.iter().filter(|server| server.owned > 0).count()
    }

    /// Returns how many slots have a primary that the ECS does not hear.
    #[must_use]
    pub fn waiting_slot_count(&self) -> usize {
        self.servers.iter().filter(|server| !server.is_seen).map(|server| server.primary).sum()
    }
}

/// The state of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    /// Its id.
    #[serde(with = "json_ids::id")]
    pub id: ServerId,
    /// Where it listens.
    pub address: String,
    /// Its `--advertise`, if that has a host name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its zone. Empty from an ECS before version 0.1.7.
    #[serde(default)]
    pub zone: String,
    /// Its state in the cluster.
    pub standing: Standing,
    /// Whether it is connected and was heard lately.
    pub is_seen: bool,
    /// Whether it is stopping, or has stopped in good order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// The milliseconds since it was last heard. `None`: not since the start of the ECS.
    pub silent_ms: Option<u64>,
    /// Whether this incarnation reported a failed disk.
    pub has_failed: bool,
    /// Whether its disk or its memory is full.
    #[serde(default)]
    pub is_full: bool,
    /// Whether damage has taken records from its copies. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_records: bool,
    /// Whether its memory is full. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_memory_full: bool,
    /// Whether it is full, and has not yet been asked why. The host fills this in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cause_unknown: bool,
    /// Its newest incarnation.
    pub incarnation: Incarnation,
    /// The slots that the ring gives it: its share.
    pub owned: usize,
    /// Slots of which it is primary.
    pub primary: usize,
    /// Slots of which it is backup.
    pub backup: usize,
    /// Slots of which it is learner.
    pub learner: usize,
    /// Stored bytes of the slots that it is a member of.
    pub bytes: u64,
    /// Operations a second that it answers as primary.
    #[serde(default)]
    pub operations_a_second: u64,
    /// The version of its program, if it answers. The host fills this in.
    #[serde(default)]
    pub program: Option<String>,
    /// The folders in which it has set files aside. The host fills this in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aside: Vec<AsideFolder>,
    /// Its memory and its connections, if it answers. The host fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<ServerUse>,
}

/// A folder with the files of copies that a server has replaced (R103).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsideFolder {
    /// Its name in the server's data folder.
    pub name: String,
    /// The bytes of its files.
    pub bytes: u64,
}

impl Status {
    /// Notes that a server has said that its memory is full. The coordinator knows only that it is
    /// full, and has blamed its disk.
    #[doc(hidden)]
    pub fn note_full_memory(&mut self, id: ServerId, has_full_disk: bool) {
        let Some(server) = self.servers.iter_mut().find(|server| server.id == id) else { return };
        server.is_memory_full = server.is_full;
        if !has_full_disk {
            let wrong_hint = hint_of_full_disk(server);
            self.hints.retain(|hint| *hint != wrong_hint);
        }
    }

    /// Takes back the blame of the disk for the full servers that have named no cause yet. A server
    /// reports at once that it is full, but the host asks for its figures only now and then.
    #[doc(hidden)]
    pub fn note_unknown_causes(&mut self, has_full_disk: impl Fn(ServerId) -> bool) {
        for server in self.servers.iter_mut().filter(|it| it.is_full && !it.is_memory_full) {
            server.is_cause_unknown = !has_full_disk(server.id);
            let hint = hint_of_full_disk(server);
            if let Some(hint) =
                self.hints.iter_mut().find(|it| **it == hint && server.is_cause_unknown)
            {
                hint.insert_str(0, "the memory or ");
            }
        }
    }
}

fn hint_of_full_disk(ServerStatus { id, address, .. }: &ServerStatus) -> String {
    format!(
        "the disk of {id} ({address}) is full, so it refuses puts: make room, or let one more server join. If the disk stays full and the others have room, they take its copies"
    )
}

/// How many slots are in which state. Each slot counts in one of the first five fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotsStatus {
    /// All ideal members, the ideal primary, and no other member.
    pub complete: usize,
    /// No primary: no member is provably complete, or no server has joined yet. No reads or writes.
    pub without_primary: usize,
    /// A learner is being brought up to date.
    pub with_learner: usize,
    /// Fewer members than the slot should have, and no learner yet.
    pub short: usize,
    /// Enough members, but some must be replaced or removed, or the slot must be handed to another primary.
    pub moving: usize,
    /// Only a primary. If it is lost too, the slot is refused.
    pub without_backup: usize,
    /// Slots with fewer members than `--replicas`, also if the ring has too few servers for that.
    pub short_of_copies: usize,
    /// Slots that can be read but not written, because they have fewer members than `--min-copies`.
    #[serde(default)]
    pub refusing_writes: usize,
    /// Slots that are not served, because their primary reports that it waits for other copies.
    #[serde(default)]
    pub waiting: usize,
}

/// A server that does not hold all the slots that the ring gives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The server that gets the copies.
    #[serde(with = "json_ids::id")]
    pub to: ServerId,
    /// Slots of its share, as primary or backup, that it is a member of.
    pub done: usize,
    /// Slots of its share that it is not a member of yet.
    pub to_do: usize,
    /// Stored bytes of these.
    pub bytes_to_do: u64,
    /// Slots that it holds and should become primary of.
    pub hand_overs: usize,
    /// The primaries that send the copies.
    pub from: Vec<Source>,
}

/// A server that sends copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// How many slots.
    pub slots: usize,
    /// Their stored bytes.
    pub bytes: u64,
}

/// What a plan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedCommand {
    /// No command. Shows what happens if absent servers stay away and are taken off the ring.
    Nothing,
    /// The command `join`.
    Join(ServerId),
    /// The command `leave`.
    Leave(ServerId),
    /// The command `rebalance`.
    Rebalance(By),
    /// The command `spread`. The host adds the [refusal](Coordinator::spread_refusal).
    Spread,
}

/// The effect of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Why the command would be refused now. The other fields show its effect if it were not.
    pub refusal: Option<String>,
    /// Copies that would be made, by the server that gets them.
    pub moves: Vec<Move>,
    /// All slots that would be copied.
    pub slots: usize,
    /// Their stored bytes.
    pub bytes: u64,
    /// How many slots each server would own.
    pub shares: Vec<Share>,
    /// The next automatic decision. `None` if these are off, or if the plan is for a command.
    #[serde(default)]
    pub next: Option<Next>,
    /// Processes that the ECS started. The host fills this in.
    #[serde(default)]
    pub spawned: Option<Spawned>,
    /// Hints about slots that cannot be levelled, and about copies without room.
    #[serde(default)]
    pub hints: Vec<String>,
    /// The copies that would wait for room, by server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// What a `leave` would lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
}

/// A server's share before and after a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// Slots that it owns.
    pub before: usize,
    /// Slots that it would own.
    pub after: usize,
}

/// The whole map, with the other facts that a coordinator needs to start from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeMap {
    /// The cluster's number, 32 hexadecimal digits.
    pub cluster: String,
    /// How many members each slot should have.
    pub replica_count: usize,
    /// The map, as a change from the empty map.
    #[serde(flatten)]
    pub delta: Delta,
    /// Whether the server that sends this is connected to the coordinator. If so, the coordinator may have sent
    /// it a newer map that it has not read yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ecs: bool,
    /// The newest generation of the ECS that the server knows. Servers before version 0.1.4 know none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

impl WholeMap {
    /// Returns the map in this form.
    #[must_use]
    pub fn new(cluster: u128, map: &Map) -> Self {
        Self {
            cluster: format!("{cluster:032x}"),
            replica_count: map.replica_count(),
            delta: map.since(Version(0)),
            has_ecs: false,
            generation: None,
        }
    }
}

impl Coordinator {
    /// Returns the state of the cluster with this number.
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
        }
    }

    /// Returns the effect of a command.
    #[must_use]
    pub fn plan(&self, now: Time, wish: PlannedCommand) -> Plan {
        self.plan_with_spaces(now, wish, &BTreeMap::new())
    }

    /// Returns the effect of a command, with the copies that would not fit into these `spaces`.
    #[must_use]
    pub fn plan_with_spaces(
        &self,
        now: Time,
        wish: PlannedCommand,
        spaces: &BTreeMap<ServerId, Space>,
    ) -> Plan {
        let (ring, refusal) = self.ring_after_command(now, wish);
        let (shortages, mut hints) = self.shortages_with(&ring, spaces);
        hints.extend(self.hot_hints());
        let loss = match wish {
            PlannedCommand::Leave(server) => self.loss_by_leave(now, server),
            _ => None,
        };
        let moves = self.copies(&ring);
        let (before, after) = (owned(self.map.ring()), owned(&ring));
        let count = |counts: &BTreeMap<ServerId, usize>, server| {
            counts.get(server).copied().unwrap_or_default()
        };
        let servers = self.map.servers().keys();
        let shares = servers.map(|server| Share {
            server: *server,
            before: count(&before, server),
            after: count(&after, server),
        });
        Plan {
            refusal: refusal.map(str::to_owned),
            slots: moves.iter().map(|copies| copies.to_do).sum(),
            bytes: moves.iter().map(|copies| copies.bytes_to_do).sum(),
            shares: shares.filter(|share| share.before + share.after > 0).collect(),
            moves,
            next: if wish == PlannedCommand::Nothing { self.next(now) } else { None },
            spawned: None,
            hints,
            shortages,
            loss,
        }
    }

    /// Returns the ring after a command, and why the command would be refused.
    fn ring_after_command(&self, now: Time, wish: PlannedCommand) -> (Ring, Option<&'static str>) {
        let ring = self.map.ring();
        let is_known = |id| self.map.servers().contains_key(&id);
        match wish {
            PlannedCommand::Nothing => (self.without_unseen(now), None),
            PlannedCommand::Spread => (self.spread_ring(), None),
            PlannedCommand::Rebalance(by) => (self.levelled_ring(now, by), None),
            PlannedCommand::Join(id) | PlannedCommand::Leave(id) if !is_known(id) => {
                (ring.clone(), Some("no such server"))
            }
            PlannedCommand::Join(id) => {
                let refusal = (!self.is_seen(now, id)).then_some("it is not seen");
                (self.ring_planner.join(ring, id, self.zone_of(id)), refusal)
            }
            PlannedCommand::Leave(id) => match self.ring_planner.leave(ring, id) {
                Some(ring) => (ring, None),
                None => (ring.clone(), Some("no other server is on the ring")),
            },
        }
    }

    /// Returns the ring as it will be if the servers that are not seen now stay away.
    fn without_unseen(&self, now: Time) -> Ring {
        let mut ring = self.map.ring().clone();
        if !self.is_half_seen(now) {
            return ring;
        }
        for server in self.map.ring().servers() {
            if !self.is_seen(now, server)
                && let Some(left) = self.ring_planner.leave(&ring, server)
            {
                ring = left;
            }
        }
        ring
    }

    fn servers_status(&self, now: Time) -> Vec<ServerStatus> {
        let mut owned = owned(self.map.ring());
        let mut held = self.held();
        let servers = self.map.servers().iter().map(|(id, known)| {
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

    /// Returns what each server holds, in one pass: there may be a thousand servers.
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
            let is_refusing = (1..self.settings.min_copies).contains(&member_count);
            counts.refusing_writes += usize::from(is_refusing);
            counts.waiting += usize::from(self.has_waiting_primary(now, id));
        }
        counts
    }

    /// Returns the copies that are missing until the slots have the members that `ring` asks for.
    pub(super) fn copies(&self, ring: &Ring) -> Vec<Move> {
        let mut moves: BTreeMap<ServerId, Copies> = BTreeMap::new();
        for ((id, slot), load) in self.map.slots().zip(self.ring_planner.loads()) {
            let ideal = ring.ideal(id, self.map.replica_count());
            for server in &ideal {
                let copies = moves.entry(*server).or_default();
                if slot.is_member(*server) {
                    copies.done += 1;
                    let is_owner = ideal.first() == Some(server);
                    copies.hand_overs +=
                        usize::from(is_owner && slot.primary_id() != Some(*server));
                } else if let Some(primary) = slot.primary_id() {
                    let (slots, bytes) = copies.from.entry(primary).or_default();
                    *slots += 1;
                    *bytes = bytes.saturating_add(*load);
                }
            }
        }
        let is_open =
            |(_, copies): &(ServerId, Copies)| copies.hand_overs > 0 || !copies.from.is_empty();
        moves.into_iter().filter(is_open).map(|(to, copies)| copies.into_move(to)).collect()
    }

    /// Returns whether the coordinator has just started, and servers that hold slots have not had time to connect.
    pub(super) fn is_starting(&self, now: Time) -> bool {
        let is_awaited = |(id, server): (&ServerId, &Server)| {
            let is_heard = self.peers.get(*id).is_some_and(|peer| peer.heard_at.is_some());
            server.standing == Standing::Serving && !is_heard
        };
        let age = now.since(self.started_at.unwrap_or(now));
        age < self.unseen_after() && self.map.servers().iter().any(is_awaited)
    }

    fn hints(&self, now: Time, servers: &[ServerStatus], slots: &SlotsStatus) -> Vec<String> {
        let is_starting = self.is_starting(now);
        let (seen_count, count) = self.witness_counts(now);
        let is_stopped = !self.is_half_seen(now) && !is_starting;
        let mut hints = Vec::new();
        if self.map.version() == Version(0) {
            hints.push("no server has registered yet".to_owned());
        } else if !self.is_founded() {
            let (count, wait) = (self.map.replica_count(), millis(self.settings.gather_max));
            hints.push(format!(
                "the cluster is new: it begins to serve when {count} servers are connected, or {wait} ms after the first"
            ));
        } else if slots.without_primary > 0 {
            hints.push(self.hint_of_refused(slots.without_primary));
        }
        if slots.refusing_writes > 0 {
            hints.push(format!(
                "writes to {} slots are refused: fewer than {} servers have a complete copy, as `ecs --min-copies` requires",
                slots.refusing_writes, self.settings.min_copies
            ));
        }
        if is_starting {
            hints.push(format!(
                "the ECS has just started: {seen_count} of {count} servers are connected so far"
            ));
        }
        if is_stopped {
            hints.push(format!(
                "only {seen_count} of {count} servers are seen: the ECS changes nothing by itself until half are"
            ));
        }
        let shown = servers.iter().filter(|server| server.is_seen || !is_starting);
        hints.extend(shown.filter_map(|server| self.hint_about(now, server, servers, is_stopped)));
        hints.extend(self.hot_hints());
        let ring_count = self.map.ring().servers().len();
        if (1..self.map.replica_count()).contains(&ring_count) {
            let replica_count = self.map.replica_count();
            hints.push(format!(
                "each slot should have {replica_count} copies, but the ring has too few servers ({ring_count}): start more"
            ));
        }
        hints
    }

    fn hint_of_refused(&self, count: usize) -> String {
        let mut former: BTreeMap<ServerId, usize> = BTreeMap::new();
        for (_, slot) in self.map.slots().filter(|(_, slot)| slot.primary.is_none()) {
            for server in &slot.former {
                *former.entry(*server).or_default() += 1;
            }
        }
        let holders: Vec<_> =
            former.iter().map(|(server, count)| format!("{server} ({count})")).collect();
        format!(
            "{count} slots cannot be read or written: no complete copy is left; last held by {}. Start those again if they still have their disks. Otherwise `kvclient cluster recover` shows what is left, and recovers it if you agree",
            holders.join(", ")
        )
    }

    fn hint_about(
        &self,
        now: Time,
        server: &ServerStatus,
        servers: &[ServerStatus],
        is_stopped: bool,
    ) -> Option<String> {
        let ServerStatus { id, address, .. } = server;
        if server.has_failed {
            return Some(hint_of_failed(server));
        }
        if server.is_full && server.is_seen {
            return Some(hint_of_full_disk(server));
        }
        if self.was_removed_when_full(*id) {
            return Some(format!(
                "{id} ({address}) is off the ring because its memory or its disk was full; it joins again when it has room for twice its share"
            ));
        }
        let has_its_place = |other: &ServerStatus| {
            other.address == *address || (server.name.is_some() && other.name == server.name)
        };
        let is_replaced = || servers.iter().any(|other| other.is_seen && has_its_place(other));
        match server.standing {
            Standing::Serving if server.is_seen && server.is_stopping => {
                Some(format!("{id} ({address}) is stopping"))
            }
            Standing::Serving if !server.is_seen && is_stopped => Some(format!(
                "{id} ({address}) is not seen: start it, or run `kvclient cluster leave {}` if it will never come back",
                self.name_for_commands(now, *id)
            )),
            Standing::Serving if !server.is_seen => {
                let after_ms = millis(self.settings.rejoin_grace);
                Some(format!(
                    "{id} ({address}) is not seen: after {after_ms} ms it is taken off the ring"
                ))
            }
            Standing::Away if !server.is_seen && server.primary > 0 => Some(format!(
                "{id} ({address}) is away and holds the only complete copy of {} slots, which wait for it: start it",
                server.primary
            )),
            Standing::Away if !server.is_seen && is_replaced() => Some(format!(
                "{id} ({address}) is replaced by a new server, and leaves this list when all copies are made"
            )),
            Standing::Away if !server.is_seen => Some(format!(
                "{id} ({address}) is away; it joins again when it is started. If it will never come back, run `kvclient cluster leave {}`",
                self.name_for_commands(now, *id)
            )),
            Standing::Standby if server.is_seen && !self.grows_by_itself() => {
                Some(format!("{id} ({address}) waits on standby for `join`"))
            }
            Standing::Serving | Standing::Away | Standing::Standby | Standing::Leaving => None,
        }
    }

    /// Returns a hint for each server that is seen and was given up as a learner since its last promotion. Others may not reach its
    /// `--advertise` address, although the ECS hears it. The ECS cannot know the cause, but it knows which servers should send the
    /// copies, and to which address.
    fn hints_of_unreached(&self, servers: &[ServerStatus], moves: &[Move]) -> Vec<String> {
        let is_stuck = |server: &&ServerStatus| {
            server.is_seen && self.peers.get(server.id).is_some_and(|peer| peer.strikes > 0)
        };
        let hint = |server: &ServerStatus| {
            let copies = moves.iter().find(|copies| copies.to == server.id)?;
            let from: Vec<String> = copies
                .from
                .iter()
                .filter_map(|source| servers.iter().find(|server| server.id == source.server))
                .map(|source| format!("{} ({})", source.id, source.address))
                .collect();
            (!from.is_empty()).then(|| {
                format!(
                    "{} does not get its copies in time from {}: check that they can reach its --advertise address {}. Their logs say more",
                    server.id,
                    from.join(", "),
                    server.address
                )
            })
        };
        servers.iter().filter(is_stuck).filter_map(hint).collect()
    }
}

/// Returns advice about a failed disk. It must hold even if several disks fail.
fn hint_of_failed(server: &ServerStatus) -> String {
    let ServerStatus { id, address, primary, backup, .. } = server;
    let then = match primary + backup {
        0 => "If it fails again, start it with an empty folder on another disk: one server at a time, and keep the old folder \
             until all slots have all copies"
            .to_owned(),
        count => format!(
            "Do not replace the disk: {count} slots have no other complete copy"
        ),
    };
    format!(
        "a write to the disk of {id} ({address}) failed: start the server again on the same folder, and it reads its data back. {then}"
    )
}

/// What a server holds. Used while counting.
#[derive(Default)]
struct Held {
    primary: usize,
    backup: usize,
    learner: usize,
    bytes: u64,
    /// Operations a minute, as primary.
    rate: u64,
}

/// The copies that a server gets. Used while counting.
#[derive(Default)]
struct Copies {
    done: usize,
    hand_overs: usize,
    /// Slots and bytes, by the server that sends them.
    from: BTreeMap<ServerId, (usize, u64)>,
}

impl Copies {
    fn into_move(self, to: ServerId) -> Move {
        let from: Vec<_> = self
            .from
            .into_iter()
            .map(|(server, (slots, bytes))| Source { server, slots, bytes })
            .collect();
        Move {
            to,
            done: self.done,
            to_do: from.iter().map(|source| source.slots).sum(),
            bytes_to_do: from.iter().map(|source| source.bytes).sum(),
            hand_overs: self.hand_overs,
            from,
        }
    }
}

/// Returns how many slots each server on the ring owns.
fn owned(ring: &Ring) -> BTreeMap<ServerId, usize> {
    let mut counts = BTreeMap::new();
    for owner in ring.slots().filter_map(|slot| ring.owner(slot)) {
        *counts.entry(owner).or_default() += 1;
    }
    counts
}
