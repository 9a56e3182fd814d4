//! The state of the cluster as metrics for Prometheus.
//!
//! The metrics report the same values as the `status` command. Per-server metrics are labelled with
//! the server's id and address.

use std::time::Duration;

use access::Security;
use cluster::Standing;
use cluster::coordinator::{
    Activity, ApplicationStatus, DatabaseStatus, GroupStatus, NodeRole, NodeStatus, ServerStatus,
    Status, ZoneStatus,
};
use net::MetricsText;

/// A per-server metric: its name, value and help text.
type ServerMetric = (&'static str, fn(&ServerStatus) -> u64, &'static str);

const SERVERS: [ServerMetric; 9] = [
    (
        "ringcask_cluster_server_seen",
        |server| server.is_seen.into(),
        "1 while the ECS hears the server.",
    ),
    (
        "ringcask_cluster_server_disk_failed",
        |server| server.has_failed.into(),
        "1 if the server reported a failed disk.",
    ),
    (
        "ringcask_cluster_server_disk_full",
        |server| (server.is_full && !server.is_memory_full).into(),
        "1 while the server's disk is full.",
    ),
    (
        "ringcask_cluster_server_memory_full",
        |server| server.is_memory_full.into(),
        "1 while the server's memory is full.",
    ),
    (
        "ringcask_cluster_server_share_slots",
        |server| server.owned as u64,
        "Slots that the ring gives to the server as primary.",
    ),
    (
        "ringcask_cluster_server_slots",
        |server| (server.primary + server.backup) as u64,
        "Slots of which the server has a complete copy.",
    ),
    (
        "ringcask_cluster_server_stored_bytes",
        |server| server.bytes,
        "Bytes that the server stores, with all copies.",
    ),
    (
        "ringcask_cluster_server_aside_bytes",
        |server| server.aside.iter().map(|folder| folder.bytes).fold(0, u64::saturating_add),
        "Bytes of the files that the server has set aside, until an operator deletes them.",
    ),
    (
        "ringcask_cluster_server_operations_per_second",
        |server| server.operations_a_second,
        "Operations a second that the server answers as primary, averaged over about a minute.",
    ),
];

/// A per-application metric: its name, value and help text.
type ApplicationMetric = (&'static str, fn(&ApplicationStatus) -> f64, &'static str);

/// The per-application metrics. None is a counter, because a sum over servers drops when a server
/// restarts. The servers export the counters themselves.
const APPLICATIONS: [ApplicationMetric; 9] = [
    ("ringcask_cluster_application_keys", |it| it.keys as f64, "Keys of an application."),
    (
        "ringcask_cluster_application_bytes",
        |it| it.bytes as f64,
        "Bytes of one copy of an application's data, as its limit counts them.",
    ),
    (
        "ringcask_cluster_application_max_bytes",
        |it| it.max_bytes as f64,
        "An application's limit of data, or 0 if it has none of its own.",
    ),
    (
        "ringcask_cluster_application_connections",
        |it| it.connections as f64,
        "An application's connections to all servers.",
    ),
    (
        "ringcask_cluster_application_requests_per_second",
        |it| Activity::per_second(it.recent.requests),
        "An application's commands a second, averaged over ten seconds.",
    ),
    (
        "ringcask_cluster_application_errors_per_second",
        |it| Activity::per_second(it.recent.errors),
        "An application's error replies a second, averaged over ten seconds.",
    ),
    (
        "ringcask_cluster_application_slow_commands_per_second",
        |it| Activity::per_second(it.recent.slow_commands),
        "An application's slow commands a second, averaged over ten seconds.",
    ),
    (
        "ringcask_cluster_application_evictions_per_second",
        |it| Activity::per_second(it.recent.evictions),
        "An application's evicted keys a second, averaged over ten seconds.",
    ),
    (
        "ringcask_cluster_application_warnings",
        |it| it.warnings.len() as f64,
        "Warnings of kvclient cluster status about an application.",
    ),
];

/// A per-node metric: its name, value and help text.
type NodeMetric = (&'static str, fn(&NodeStatus) -> u64, &'static str);

const NODES: [NodeMetric; 2] = [
    (
        "ringcask_cluster_ecs_node_seen",
        |node| node.is_seen.into(),
        "1 while the leader hears the node.",
    ),
    (
        "ringcask_cluster_ecs_node_lag_entries",
        |node| node.lag.unwrap_or(0),
        "Committed entries that the node lacks.",
    ),
];

/// A per-zone metric: its name, value and help text.
type ZoneMetric = (&'static str, fn(&ZoneStatus) -> usize, &'static str);

const ZONES: [ZoneMetric; 3] = [
    ("ringcask_cluster_zone_servers", |zone| zone.server_count, "Servers in the zone."),
    (
        "ringcask_cluster_zone_slots_at_risk",
        |zone| zone.slots_at_risk,
        "Slots that would be lost with the zone, if it is one of several.",
    ),
    (
        "ringcask_cluster_zone_ecs_at_risk",
        |zone| zone.is_ecs_at_risk.into(),
        "1 if the ECS would lose its majority with the zone, if it is one of several.",
    ),
];

/// A metric that counts slots: its name, value and help text.
type SlotMetric = (&'static str, fn(&Status) -> usize, &'static str);

const SLOTS: [SlotMetric; 8] = [
    (
        "ringcask_cluster_slots_to_spread",
        |status| status.slots_to_spread,
        "Slots whose copies kvclient cluster spread would move to other zones.",
    ),
    (
        "ringcask_cluster_slots_unserved",
        |status| {
            if status.is_outdated() {
                return status.slot_count.into();
            }
            status.slots.without_primary
                + status.slots.waiting
                + if status.is_starting { 0 } else { status.waiting_slot_count() }
        },
        "Slots that can be neither read nor written: they have no primary, the ECS does not hear it, or it waits for other copies.",
    ),
    (
        "ringcask_cluster_slots_refusing_writes",
        |status| status.slots.refusing_writes,
        "Slots that refuse writes, because they have fewer copies than a write needs.",
    ),
    (
        "ringcask_cluster_slots_short_of_copies",
        |status| status.slots.short_of_copies,
        "Slots with fewer complete copies than ecs --replicas.",
    ),
    (
        "ringcask_cluster_differing_copies",
        |status| status.differences.iter().map(|difference| difference.slot_count).sum(),
        "Copies of slots that differ from the copy of their primary.",
    ),
    (
        "ringcask_cluster_copies_without_room",
        |status| status.shortages.iter().map(|shortage| shortage.slot_count).sum(),
        "Copies of slots that are not made, because their server has no space for them.",
    ),
    (
        "ringcask_cluster_slots_with_one_copy",
        |status| status.slots.without_backup,
        "Slots with a single complete copy, though they should have more.",
    ),
    (
        "ringcask_cluster_slots_complete",
        |status| {
            if status.ring_server_count() < status.replica_count {
                0
            } else {
                status.slots.complete
            }
        },
        "Slots with all copies on the servers where they belong.",
    ),
];

/// Returns the metrics of the ECS's own process.
fn own_metrics(cluster: &str, security: &Security) -> MetricsText {
    let mut text = MetricsText::default();
    text.metric("ringcask_ecs_info", "What identifies the ECS.");
    let version = env!("CARGO_PKG_VERSION");
    text.sample(&[("version", version), ("commit", process::COMMIT), ("cluster", cluster)], 1);
    text.metric("ringcask_logins_refused_total", "Logins that were refused.");
    text.sample(&[], security.refused_login_count());
    if let Some(terms) = security.certificate() {
        text.metric(
            "ringcask_certificate_expiry_timestamp_seconds",
            "When the certificate in use expires.",
        );
        text.sample(&[], terms.expires_at_s());
    }
    text
}

/// Returns a node's metrics. `status` is set only on the leader.
pub(crate) fn metrics(
    cluster: &str,
    group: &GroupStatus,
    status: Option<&Status>,
    security: &Security,
) -> String {
    let mut text = own_metrics(cluster, security);
    for (name, value, help) in [
        ("ringcask_ecs_is_leader", status.is_some().into(), "1 while this node leads."),
        (
            "ringcask_ecs_has_leader",
            group.leader.is_some().into(),
            "1 while this node is in contact with a leader.",
        ),
        ("ringcask_ecs_term", group.term, "Raft's term."),
        (
            "ringcask_ecs_commit_index",
            group.commit_index,
            "The newest entry that this node knows to be committed.",
        ),
        (
            "ringcask_ecs_elections_total",
            group.election_count,
            "Changes of leader that this node has seen.",
        ),
    ] {
        text.metric(name, help);
        text.sample(&[], value);
    }
    text.metric("ringcask_ecs_sync_seconds", "This node's slowest sync of the last ten seconds.");
    text.sample(&[], Duration::from_micros(group.sync_us).as_secs_f64());
    if let Some(status) = status {
        add_group(&mut text, group);
        add_cluster(&mut text, status);
        add_pinned(&mut text, status);
        add_databases(&mut text, status);
        add_applications(&mut text, status);
    }
    text.into_text()
}

/// Adds the size of each pinned database.
fn add_pinned(text: &mut MetricsText, status: &Status) {
    text.metric(
        "ringcask_cluster_pinned_database_bytes",
        "Bytes of one copy of a pinned database. A spread one has no sample.",
    );
    for pinned in &status.pinned {
        text.sample(&[("database", &pinned.database.to_string())], pinned.bytes);
    }
}

/// Adds the key count and size of each database in use, labelled with its placement and eviction
/// policy.
fn add_databases(text: &mut MetricsText, status: &Status) {
    type Figure = fn(&DatabaseStatus) -> u64;
    let figures: [(_, Figure, _); 2] = [
        ("ringcask_cluster_database_keys", |it| it.keys, "Keys of a database that is in use."),
        (
            "ringcask_cluster_database_bytes",
            |it| it.bytes,
            "About how many bytes one copy of it has.",
        ),
    ];
    for (name, figure, help) in figures {
        text.metric(name, help);
        for database in &status.databases {
            let number = database.database.to_string();
            let labels = [
                ("database", &*number),
                ("form", database.placement()),
                ("policy", &database.policy),
            ];
            text.sample(&labels, figure(database));
        }
    }
}

fn add_applications(text: &mut MetricsText, status: &Status) {
    for (name, figure, help) in APPLICATIONS {
        text.metric(name, help);
        for application in &status.applications {
            text.sample(&[("application", &application.name)], figure(application));
        }
    }
}

/// Adds the leader's metrics about all nodes of the ECS.
fn add_group(text: &mut MetricsText, group: &GroupStatus) {
    let voter_count = group.nodes.iter().filter(|node| node.role != NodeRole::Learner).count();
    for (name, count, help) in [
        ("ringcask_cluster_ecs_voters", voter_count, "Nodes of the ECS that vote."),
        (
            "ringcask_cluster_ecs_spare_voters",
            group.spare_count,
            "Voters that can still be lost before decisions stop.",
        ),
        (
            "ringcask_cluster_ecs_differing_flags",
            group.differing_flags.len(),
            "Flags whose values differ between nodes.",
        ),
    ] {
        text.metric(name, help);
        text.sample(&[], count);
    }
    for (name, value, help) in NODES {
        text.metric(name, help);
        for node in &group.nodes {
            let role = format!("{:?}", node.role).to_lowercase();
            text.sample(
                &[("node", &node.id), ("address", &node.address), ("role", &role)],
                value(node),
            );
        }
    }
}

fn add_cluster(text: &mut MetricsText, status: &Status) {
    for (name, value, help) in [
        ("ringcask_cluster_map_version", status.version.0, "Version of the cluster's map."),
        ("ringcask_cluster_slots", status.slot_count.into(), "Slots that the ring is cut into."),
        (
            "ringcask_cluster_copies_wanted",
            status.replica_count as u64,
            "Copies that each slot should have.",
        ),
        (
            "ringcask_cluster_decisions_stopped",
            status.is_stopped.into(),
            "1 while the ECS changes nothing by itself, because it hears fewer than half of the servers.",
        ),
        (
            "ringcask_cluster_copying_slots",
            status.moves.iter().map(|copies| copies.to_do as u64).sum(),
            "Copies of slots that are still to be made.",
        ),
        (
            "ringcask_cluster_copying_bytes",
            status.moves.iter().map(|copies| copies.bytes_to_do).sum(),
            "Bytes of these copies.",
        ),
        (
            "ringcask_cluster_warnings",
            status.hints.len() as u64,
            "Warnings of kvclient cluster status.",
        ),
    ] {
        text.metric(name, help);
        text.sample(&[], value);
    }
    for (name, count, help) in SLOTS {
        text.metric(name, help);
        text.sample(&[], count(status));
    }
    text.metric("ringcask_cluster_servers", "Registered servers, by their state in the cluster.");
    for standing in [Standing::Serving, Standing::Leaving, Standing::Away, Standing::Standby] {
        let name = format!("{standing:?}").to_lowercase();
        let count = status.servers.iter().filter(|server| server.standing == standing).count();
        text.sample(&[("state", &name)], count);
    }
    for (name, value, help) in ZONES {
        for zone in &status.zones {
            text.metric(name, help);
            text.sample(&[("zone", &zone.name)], value(zone));
        }
    }
    for (name, value, help) in SERVERS {
        for server in &status.servers {
            text.metric(name, help);
            let id = server.id.to_string();
            text.sample(&[("server", &id), ("address", &server.address)], value(server));
        }
    }
}
