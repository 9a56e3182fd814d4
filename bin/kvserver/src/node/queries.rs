//! What clients and operators can ask about the cluster: key ranges, the map, and the figures of `info`.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};

use cluster::coordinator::WholeMap;
use cluster::{Role, ServerId, SlotId, Standing};
use hashring::arcs_by;
use protocol::{Range, write_ranges};

use super::clock;
use super::host::{Node, Ranges};
use super::machine::Core;
use crate::{info, wall_clock};

impl Node {
    /// Returns the key ranges with their primaries, as in `keyrange`, or with all members, as in `keyrange_read`.
    pub(crate) fn ranges(&self, has_members: bool) -> Arc<str> {
        let mut ranges = self.ranges.lock().unwrap_or_else(PoisonError::into_inner);
        // Writing thousands of arcs takes milliseconds, so do it without the lock.
        let map = self.inspect(|core| core.machine.shared_map());
        if ranges.version != map.version() {
            let address = |id: &ServerId| map.servers().get(id)?.address.parse().ok();
            let text = |members: &dyn Fn(SlotId) -> Vec<ServerId>| {
                let arcs = arcs_by(map.slot_count(), members);
                let all = arcs.iter().flat_map(|(arc, members)| {
                    let servers = members.iter().filter_map(address);
                    servers.map(|server: SocketAddr| Range { arc: *arc, server })
                });
                Arc::<str>::from(write_ranges(&all.collect::<Vec<_>>()))
            };
            *ranges = Ranges {
                version: map.version(),
                primaries: text(&|slot| map.slot(slot).primary_id().into_iter().collect()),
                members: text(&|slot| map.slot(slot).members().collect()),
            };
        }
        Arc::clone(if has_members { &ranges.members } else { &ranges.primaries })
    }

    /// Returns whether this server is the slot's primary in the present map.
    pub(crate) fn is_primary(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        let primary = |core: &Core, slot| core.machine.map().slot(slot).primary_id();
        slot.is_some_and(|slot| self.inspect(|core| primary(core, slot)) == Some(self.id))
    }

    /// Returns whether this server may serve reads of the slot now.
    pub(crate) fn may_read(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        slot.is_some_and(|slot| {
            self.inspect(|core| core.machine.slot_status(clock::now(), slot).can_read)
        })
    }

    /// Returns a number that differs for each run of the server.
    pub(crate) fn epoch(&self) -> u32 {
        u32::try_from(self.life & u64::from(u32::MAX)).unwrap_or_default()
    }

    /// Appends the newest map that this server has received, as one line.
    pub(crate) fn write_map(&self, out: &mut Vec<u8>) {
        // Check in the order in which a connection passes through the two states, so that none is missed.
        let is_awaiting_welcome = self.ecs.as_ref().is_some_and(|ecs| ecs.is_awaiting_welcome());
        let (map, has_ecs) = self.inspect(|core| (core.machine.newest_heard(), core.ecs.is_some()));
        let map = WholeMap::new(self.welcome.cluster, &map);
        let map = WholeMap { has_ecs: has_ecs || is_awaiting_welcome, ..map };
        out.extend_from_slice(b"map_success ");
        // Our own types can always be written as JSON.
        out.extend_from_slice(&serde_json::to_vec(&map).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }

    /// Returns the figures for `info` that depend on whether this server is standalone.
    pub(crate) fn figures(&self) -> Vec<protocol::InfoPair<'static>> {
        match self.is_standalone() {
            true => vec![
                info::pair("epoch", self.own_epoch().to_string()),
                info::pair("queued_bytes", self.queued_len().to_string()),
            ],
            false => {
                let mut figures = self.info();
                figures.push(info::pair("slots_unavailable", self.unavailable_count().to_string()));
                figures
            }
        }
    }

    /// Returns how many slots of the ring cannot complete a write. For its own slots this server knows; for others it trusts gossip.
    fn unavailable_count(&self) -> usize {
        let dead = self.dead_servers();
        self.inspect(|core| {
            let now = clock::now();
            let slots = core.machine.map().slots().filter(|(id, slot)| {
                let status = core.machine.slot_status(now, *id);
                match status.role {
                    // Without the leases of all its backups it cannot read, and their acknowledgements will not come.
                    Role::Primary => !status.can_write || !status.can_read,
                    Role::Backup => !status.can_read,
                    Role::None | Role::Learner => {
                        slot.primary.is_none() || slot.members().any(|id| dead.contains(&id))
                    }
                }
            });
            slots.count()
        })
    }

    /// Returns the figures for `info` about the cluster.
    pub(crate) fn info(&self) -> Vec<protocol::InfoPair<'static>> {
        self.inspect(|core| self.info_of(core))
    }

    pub(super) fn info_of(&self, core: &Core) -> Vec<protocol::InfoPair<'static>> {
        let (machine, now) = (&core.machine, clock::now());
        let (mut primary, mut backup, mut learner) = (0_u32, 0_u32, 0_u32);
        let (mut readable, mut writable) = (0_u32, 0_u32);
        for slot in SlotId::all().take(usize::from(self.welcome.slot_count)) {
            let status = machine.slot_status(now, slot);
            match status.role {
                Role::None => {}
                Role::Learner => learner += 1,
                Role::Backup => backup += 1,
                Role::Primary => primary += 1,
            }
            readable += u32::from(status.can_read);
            writable += u32::from(status.can_write);
        }
        let standing = machine.map().servers().get(&self.id).map(|server| server.standing);
        let standing = match standing {
            None => "unregistered",
            Some(Standing::Standby) => "standby",
            Some(Standing::Serving) => "serving",
            Some(Standing::Leaving) => "leaving",
            Some(Standing::Away) => "away",
        };
        let (waits, read_waits) = (machine.waits(), machine.read_waits());
        let replication_len: usize = core.links.values().map(net::Sender::queued_len).sum();
        let pair = |name: &'static str, value: String| (name.into(), value.into());
        vec![
            pair("server", self.id.to_string()),
            pair("cluster", format!("{:032x}", self.welcome.cluster)),
            pair("standing", standing.into()),
            pair("incarnation", machine.incarnation().to_string()),
            pair("map_version", machine.map().version().to_string()),
            pair("ecs", self.ecs_address().unwrap_or_default()),
            pair("ecs_connected", if core.ecs.is_some() { "yes" } else { "no" }.into()),
            pair("links", core.links.len().to_string()),
            pair("replication_bytes", replication_len.to_string()),
            pair("writes_throttled", machine.throttled_count().to_string()),
            pair("clock_skew_us", wall_clock::skew_ms().saturating_mul(1000).to_string()),
            pair("operations_waiting", core.ops.count().to_string()),
            pair("slots_primary", primary.to_string()),
            pair("slots_backup", backup.to_string()),
            pair("slots_learner", learner.to_string()),
            pair("slots_readable", readable.to_string()),
            pair("slots_writable", writable.to_string()),
            pair("writes_deferred", waits.count.to_string()),
            pair("writes_deferred_us", waits.total.as_micros().to_string()),
            pair("writes_deferred_us_p50", waits.median.as_micros().to_string()),
            pair("writes_deferred_us_p99", waits.p99.as_micros().to_string()),
            pair("writes_deferred_us_max", waits.longest.as_micros().to_string()),
            pair("reads_deferred", read_waits.count.to_string()),
            pair("reads_deferred_us", read_waits.total.as_micros().to_string()),
            pair("reads_deferred_us_p50", read_waits.median.as_micros().to_string()),
            pair("reads_deferred_us_p99", read_waits.p99.as_micros().to_string()),
            pair("reads_deferred_us_max", read_waits.longest.as_micros().to_string()),
        ]
    }

    /// Returns the epoch of a standalone server's writes.
    pub(crate) fn own_epoch(&self) -> u32 {
        self.inspect(|core| core.machine.map().slots().next().map_or(0, |(_, slot)| slot.epoch.0))
    }

    /// Returns the bytes of clients' batches that wait for the machine.
    pub(crate) fn queued_len(&self) -> usize {
        self.inbox.len()
    }

    /// Returns the address of the ECS.
    pub(crate) fn ecs_address(&self) -> Option<String> {
        self.ecs.as_ref().map(|ecs| ecs.address.to_string())
    }
}
