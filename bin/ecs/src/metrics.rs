//! The state of the cluster as metrics for Prometheus.
//!
//! They have the figures of the command `status`. Those of each server are labelled with its id and address.

use access::Security;
use cluster::Standing;
use cluster::coordinator::{ServerStatus, Status};
use net::MetricsText;

/// A figure of a server.
type OfServer = (&'static str, fn(&ServerStatus) -> u64, &'static str);

const SERVERS: [OfServer; 7] = [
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
        |server| server.is_full.into(),
        "1 while the server's disk is full.",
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
        "ringcask_cluster_server_operations_per_second",
        |server| server.operations_a_second,
        "Operations a second that the server answers as primary, averaged over about a minute.",
    ),
];

/// A number of slots.
type OfSlots = (&'static str, fn(&Status) -> usize, &'static str);

const SLOTS: [OfSlots; 5] = [
    (
        "ringcask_cluster_slots_unserved",
        |status| {
            status.slots.without_primary
                + if status.is_starting { 0 } else { status.waiting_slot_count() }
        },
        "Slots that can be neither read nor written: they have no primary, or the ECS does not hear it.",
    ),
    (
        "ringcask_cluster_slots_refusing_writes",
        |status| status.slots.refusing_writes,
        "Slots that refuse writes, because they have fewer copies than ecs --min-copies.",
    ),
    (
        "ringcask_cluster_slots_short_of_copies",
        |status| status.slots.short_of_copies,
        "Slots with fewer complete copies than ecs --replicas.",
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

/// Returns the metrics.
pub(crate) fn metrics(status: &Status, security: &Security) -> String {
    let mut text = own_metrics(&status.cluster, security);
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
    for (name, value, help) in SERVERS {
        for server in &status.servers {
            text.metric(name, help);
            let id = server.id.to_string();
            text.sample(&[("server", &id), ("address", &server.address)], value(server));
        }
    }
    text.into_text()
}
