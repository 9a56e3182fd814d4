//! This crate's part of the reply to `info`.

use cluster::execution_paths::Exit;
use cluster::{Map, Standing};

use crate::host::machine::Core;
use crate::metrics::slot_counts::SlotCounts;
use crate::node::Node;
use crate::{clock, wall_clock};

/// The `info` fields that count *exits*: short writes that had to be executed as a batch instead.
/// Each field comes with the reasons that it counts.
const EXITS: [(&str, &[Exit]); 6] = [
    ("exits_size", &[Exit::Size]),
    ("exits_time", &[Exit::Time]),
    ("exits_keys", &[Exit::UndeclaredKey, Exit::OtherSlot]),
    ("exits_listing", &[Exit::Listing, Exit::Subscribers]),
    ("exits_expiry", &[Exit::Expiry]),
    ("exits_held", &[Exit::Held]),
];

fn pair(name: &'static str, value: String) -> protocol::InfoPair<'static> {
    (name.into(), value.into())
}

impl Node {
    /// Returns the metrics for `info` that depend on whether this server is standalone.
    pub fn metrics(&self) -> Vec<protocol::InfoPair<'static>> {
        let mut metrics = match self.is_standalone() {
            true => vec![
                pair("epoch", self.own_epoch().to_string()),
                pair("queued_bytes", self.queued_len().to_string()),
            ],
            false => {
                let dead = self.dead_servers();
                self.inspect(|core| {
                    let slots = SlotCounts::of(core.machine(), self.id, |id| dead.contains(&id));
                    let mut metrics = self.info_of(core, &slots);
                    metrics.push(pair("slots_unavailable", slots.unavailable.to_string()));
                    metrics
                })
            }
        };
        metrics.push(pair("pages", self.store.page_count().to_string()));
        metrics.push(pair("pages_swept", self.disk.swept_count().to_string()));
        metrics.extend(self.damage_metrics().map(|(name, value)| pair(name, value)));
        metrics.extend(self.group_counts().map(|(name, count)| pair(name, count.to_string())));
        self.inspect(|core| {
            metrics.push(pair("operations", core.submitted_count().to_string()));
            metrics.push(pair("awaited_keys", core.machine().awaited_key_count().to_string()));
            for (name, exits) in EXITS {
                let count: u64 = exits.iter().map(|why| core.machine().exit_count(*why)).sum();
                metrics.push(pair(name, count.to_string()));
            }
        });
        metrics
    }

    /// Returns the metrics for `info` about the cluster.
    pub fn info(&self) -> Vec<protocol::InfoPair<'static>> {
        self.inspect(|core| self.info_of(core, &SlotCounts::of(core.machine(), self.id, |_| false)))
    }

    fn info_of(&self, core: &Core, slots: &SlotCounts) -> Vec<protocol::InfoPair<'static>> {
        let machine = core.machine();
        let now = clock::now();
        let standing = machine.map().known_servers().get(&self.id).map(|server| server.standing);
        let standing = match standing {
            None => "unregistered",
            Some(Standing::Standby) => "standby",
            Some(Standing::Serving) => "serving",
            Some(Standing::Leaving) => "leaving",
            Some(Standing::Away) => "away",
        };
        let (waits, read_waits) = (machine.waits(), machine.read_waits());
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
            pair("server_names", server_names(machine.map())),
            pair("ecs", self.ecs_address().unwrap_or_default()),
            pair("ecs_nodes", core.ecs.nodes()),
            pair("ecs_connected", if core.ecs.has_leader() { "yes" } else { "no" }.into()),
            pair("links", core.links.count().to_string()),
            pair("replication_bytes", core.links.queued_len().to_string()),
            pair("writes_throttled", machine.throttled_count().to_string()),
            pair("clock_skew_us", wall_clock::skew_ms().saturating_mul(1000).to_string()),
            pair("operations_waiting", core.open_operation_count().to_string()),
            pair("transactions_committed", transactions.commit_count.to_string()),
            pair("transaction_conflicts", transactions.conflict_count.to_string()),
            pair("votes_cast", transactions.vote_count.to_string()),
            pair("votes_open", transactions.open_count.to_string()),
            pair("votes_stuck", transactions.stuck.len().to_string()),
            pair("oldest_stuck_vote", oldest.unwrap_or_else(|| "-".into())),
            pair("slots_primary", slots.primary.to_string()),
            pair("slots_backup", slots.replica.to_string()),
            pair("slots_learner", slots.learner.to_string()),
            pair("slots_readable", slots.readable.to_string()),
            pair("slots_writable", slots.writable.to_string()),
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
}

/// Returns `name/ip:port` for each server that has a host name, with commas between them.
fn server_names(map: &Map) -> String {
    let named = map.servers().filter_map(|(_, server)| {
        Some(format!("{}/{}", server.names.own.as_ref()?.host, server.address))
    });
    let named: Vec<String> = named.collect();
    if named.is_empty() { "-".to_owned() } else { named.join(",") }
}
