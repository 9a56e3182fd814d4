//! What clients and operators can ask about the cluster: key ranges, the map, and the metrics of `info`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use cluster::coordinator::WholeMap;
use cluster::{Event, Role, ServerId, SlotId, SlotStatus, Standing};
use hashring::arcs_by;
use protocol::{Range, write_ranges};

use crate::clock;
use crate::host::machine::Core;
use crate::node::{Node, Ranges};
use crate::storage::adapter::engine_slot;
use crate::wall_clock;

/// Most slots in which one step of the state machine removes a client's entries.
const FORGET_COUNT_MAX: usize = 64;

fn pair(name: &'static str, value: String) -> protocol::InfoPair<'static> {
    (name.into(), value.into())
}

impl Node {
    /// Returns the key ranges with their primaries, as in `keyrange`, or with all members, as in `keyrange_read`.
    pub fn ranges(&self, has_members: bool) -> Arc<str> {
        let mut ranges = self.ranges.lock().unwrap_or_else(PoisonError::into_inner);
        let map = self.map();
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
    pub fn is_primary(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        slot.is_some_and(|slot| {
            self.inspect(|core| core.machine.map().slot(slot).primary_id()) == Some(self.id)
        })
    }

    /// Returns whether this server may serve reads of the slot now.
    pub fn may_read(&self, slot: bitcask::SlotId) -> bool {
        let slot = SlotId::new(slot.index());
        slot.is_some_and(|slot| {
            self.inspect(|core| core.machine.slot_status(clock::now(), slot).can_read)
        })
    }

    /// Returns a number that differs for each run of the server.
    pub fn epoch(&self) -> u32 {
        u32::try_from(self.run_id & u64::from(u32::MAX)).unwrap_or_default()
    }

    /// Appends the newest map that this server has received, as one line.
    pub fn write_map(&self, out: &mut Vec<u8>) {
        let (map, has_ecs, generation) = self.inspect(|core| {
            let links = core.ecs_links.as_ref();
            let has_ecs = core.ecs.is_some() || links.is_some_and(|it| it.is_awaiting_welcome());
            (core.machine.newest_heard(), has_ecs, links.map(|links| links.generation()))
        });
        let map = WholeMap { has_ecs, generation, ..WholeMap::new(self.welcome.cluster, &map) };
        out.extend_from_slice(b"map_success ");
        // Our own types can always be written as JSON.
        out.extend_from_slice(&serde_json::to_vec(&map).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }

    /// Returns the metrics for `info` that depend on whether this server is standalone.
    pub fn metrics(&self) -> Vec<protocol::InfoPair<'static>> {
        let mut metrics = match self.is_standalone() {
            true => vec![
                pair("epoch", self.own_epoch().to_string()),
                pair("queued_bytes", self.queued_len().to_string()),
            ],
            false => {
                let mut metrics = self.info();
                metrics.push(pair("slots_unavailable", self.unavailable_count().to_string()));
                metrics
            }
        };
        metrics.push(pair("pages", self.store.page_count().to_string()));
        metrics.push(pair("pages_swept", self.swept_count.load(Ordering::Relaxed).to_string()));
        metrics
    }

    /// Returns how many slots of the ring cannot complete a write. For its own slots this server knows; for others it trusts gossip.
    pub fn unavailable_count(&self) -> usize {
        let dead = self.dead_servers();
        self.inspect(|core| {
            let now = clock::now();
            let slots = core.machine.map().slots().filter(|(id, slot)| {
                let status = core.machine.slot_status(now, *id);
                match status.role {
                    // Without the leases of all its replicas it cannot read, and their acknowledgements will not come.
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

    /// Returns the metrics for `info` about the cluster.
    pub fn info(&self) -> Vec<protocol::InfoPair<'static>> {
        self.inspect(|core| self.info_of(core))
    }

    pub(crate) fn info_of(&self, core: &Core) -> Vec<protocol::InfoPair<'static>> {
        let (machine, now) = (&core.machine, clock::now());
        let (mut primary, mut replica, mut learner) = (0_u32, 0_u32, 0_u32);
        let (mut readable, mut writable) = (0_u32, 0_u32);
        for slot in SlotId::all().take(usize::from(self.welcome.slot_count)) {
            let status = machine.slot_status(now, slot);
            match status.role {
                Role::None => {}
                Role::Learner => learner += 1,
                Role::Backup => replica += 1,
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
        let transactions = machine.transaction_counts(now);
        let oldest = transactions.stuck.iter().max_by_key(|(.., age)| *age);
        let oldest = oldest.map(|(slot, home, age)| {
            format!("{}:{}:{}", slot.index(), home.index(), age.as_secs())
        });
        vec![
            pair("server", self.id.to_string()),
            pair("cluster", format!("{:032x}", self.welcome.cluster)),
            pair("standing", standing.into()),
            pair("incarnation", machine.incarnation().to_string()),
            pair("map_version", machine.map().version().to_string()),
            pair("format_level", machine.map().level().0.to_string()),
            pair("ecs", self.ecs_address().unwrap_or_default()),
            pair(
                "ecs_nodes",
                core.ecs_links.as_ref().map(|links| links.nodes()).unwrap_or_default(),
            ),
            pair("ecs_connected", if core.ecs.is_some() { "yes" } else { "no" }.into()),
            pair("links", core.links.len().to_string()),
            pair("replication_bytes", replication_len.to_string()),
            pair("writes_throttled", machine.throttled_count().to_string()),
            pair("clock_skew_us", wall_clock::skew_ms().saturating_mul(1000).to_string()),
            pair("operations_waiting", core.ops.count().to_string()),
            pair("transactions_committed", transactions.commit_count.to_string()),
            pair("transaction_conflicts", transactions.conflict_count.to_string()),
            pair("votes_open", transactions.open_count.to_string()),
            pair("votes_stuck", transactions.stuck.len().to_string()),
            pair("oldest_stuck_vote", oldest.unwrap_or_else(|| "-".into())),
            pair("slots_primary", primary.to_string()),
            pair("slots_backup", replica.to_string()),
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
    pub fn own_epoch(&self) -> u32 {
        self.inspect(|core| core.machine.map().slots().next().map_or(0, |(_, slot)| slot.epoch.0))
    }

    /// Returns the bytes of clients' batches that wait for the state machine.
    pub fn queued_len(&self) -> usize {
        self.inbox.len()
    }

    /// Returns the address of the ECS.
    pub fn ecs_address(&self) -> Option<String> {
        self.ecs.as_ref().map(|ecs| ecs.address.to_string())
    }

    /// Returns this server's id, and the random number of this run.
    pub fn identity(&self) -> (ServerId, u64) {
        (self.id, self.run_id)
    }

    /// Returns the cluster's number, unless this is a standalone server.
    pub fn cluster(&self) -> Option<u128> {
        self.ecs.as_ref().map(|_| self.welcome.cluster)
    }

    /// Returns the servers that are the primary of some slot, each with the first of these. One that
    /// gossip has found dead is left out if `is_alive`.
    pub fn primaries(&self, is_alive: bool) -> BTreeMap<ServerId, SlotId> {
        let (map, mut primaries) = (self.map(), BTreeMap::new());
        for (slot, id) in map.slots().filter_map(|(slot, it)| Some((slot, it.primary_id()?))) {
            primaries.entry(id).or_insert(slot);
        }
        let dead = if is_alive { self.dead_servers() } else { Default::default() };
        primaries.retain(|id, _| *id == self.id || !dead.contains(id));
        primaries
    }

    /// Returns the slots of a whole ring whose state here is wanted, in order.
    pub fn slots_where(&self, is_wanted: impl Fn(&SlotStatus) -> bool) -> Vec<u16> {
        self.inspect(|core| {
            let now = clock::now();
            let status =
                |slot: &SlotId| core.machine.slot_status(now, self.slot_of(slot.first_token()));
            SlotId::all().filter(|slot| is_wanted(&status(slot))).map(SlotId::index).collect()
        })
    }

    /// Appends the list of this server's copies as one line, for an operator who recovers slots.
    pub fn write_copies(&self, out: &mut Vec<u8>) {
        let copies = self.inspect(|core| core.machine.copies(&core.storage));
        out.extend_from_slice(b"copies_success ");
        // Our own types can always be written as JSON.
        out.extend_from_slice(&serde_json::to_vec(&copies).unwrap_or_default());
        out.extend_from_slice(b"\r\n");
    }

    /// Tells the state machine that a client no longer needs its request ids.
    ///
    /// Only the slots that remember the client are told, a few at a time, so that the lock is held only briefly.
    /// Writes that are still under way leave entries, which expire by age.
    pub fn forget(self: &Arc<Self>, client: u64) {
        let all = SlotId::all().take(usize::from(self.welcome.slot_count));
        let knows = |slot: &SlotId| self.store.request(engine_slot(*slot), client).is_some();
        let slots: Vec<SlotId> = all.filter(knows).collect();
        for slots in slots.chunks(FORGET_COUNT_MAX) {
            self.run(|core| {
                for slot in slots {
                    core.step(Event::Forget { slot: *slot, client });
                }
            });
        }
    }
}
