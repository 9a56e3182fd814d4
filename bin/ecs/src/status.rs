//! Builds the cluster's status for operators and monitors, from the coordinator's status and from
//! facts that only the host knows.

use std::time::Duration;

use cluster::coordinator::{ServerStatus, Status};

use crate::host::{Host, Unanswered};
use crate::server_facts::pinned::{advice_to_spread, size_warning};
use crate::server_facts::{certificate_warning, room};

const SITE_CLOSED: &str = "this site is closed to all clients: promote the standby site, or else run `kvclient cluster open`";

/// Returns the cluster's status, if this node is the leader.
pub(crate) fn status(host: &Host, wait_max: Duration) -> Result<Status, Unanswered> {
    let (mut status, group) = host.look(wait_max, |node, coordinator, now| {
        let mut status = coordinator.status(now, node.state().map_or(0, |it| it.cluster));
        status.level_obstacles.extend(node.level_obstacles());
        (status, node.status(now))
    })?;
    status.spawned = host.spawned();
    host.refusing_servers().tell(&mut status);
    status.program = Some(process::VERSION.to_owned());
    status.add_group(group);
    let facts = host.server_facts();
    for server in &mut status.servers {
        let Some(facts) = facts.get(&server.id) else { continue };
        server.program.clone_from(&facts.program);
        server.lacks_records = facts.lacks_records;
        server.aside.clone_from(&facts.aside);
        status.hints.extend_from_slice(&facts.warnings);
        server.usage = facts.connections.usage();
        status.hints.extend(server.usage.and_then(|usage| usage.warning(&server.address)));
    }
    let seen = status.servers.iter().filter(|it| it.is_seen).filter_map(|it| facts.get(&it.id));
    status.is_site_closed = seen.clone().any(|facts| facts.is_site_closed);
    if status.is_site_closed {
        status.hints.push(SITE_CLOSED.to_owned());
    }
    let histories: Vec<_> =
        seen.filter_map(|it| Some(it.history?.after(it.answered_at.elapsed().as_secs()))).collect();
    status.add_history(histories);
    status.add_applications(facts.values().flat_map(|it| &it.applications));
    let has_reported = |server: &ServerStatus| {
        server.primary == 0 || facts.get(&server.id).is_some_and(|it| it.databases.is_some())
    };
    if status.servers.iter().all(has_reported) {
        status.add_databases(facts.values().flat_map(|it| it.databases.iter().flatten()));
    }
    for pinned in &status.pinned {
        let mut members = status.servers.iter().filter(|it| pinned.members.contains(&it.id));
        status.hints.extend(members.find_map(|member| {
            size_warning(pinned.database, pinned.bytes, &member.address, facts.get(&member.id)?)
        }));
    }
    status.hints.extend(advice_to_spread(&status, &room(&facts)));
    for (id, facts) in facts.iter().filter(|(_, it)| it.memory.is_some_and(|it| it.is_full)) {
        status.note_full_memory(*id, facts.has_full_disk);
    }
    status.note_unknown_causes(|id| facts.get(&id).is_some_and(|it| it.has_full_disk));
    let expiry = host.open_ports.security.certificate().map(|terms| terms.expires_at_s());
    status.hints.extend(certificate_warning("the ECS", expiry));
    status.hints.extend(host.open_ports.warning());
    Ok(status)
}
