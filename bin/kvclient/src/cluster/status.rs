//! `cluster status`: formats the state of a cluster as tables of servers and ECS nodes, progress
//! bars for moves, hints, and a summary line.

use std::collections::BTreeMap;

use cluster::Standing;
use cluster::coordinator::{Difference, Health, HistoryStatus, Move, Next, ServerStatus, Status};

use super::plan::{copies, decided_line, next_lines, spawned_lines};
use super::table::{Names, add_part, bar, bytes, percent, seen, table};
use super::{activity, nodes, printable};
use terminal::show::{count, number};

/// Maximum number of pairs of differing servers that the summary line names. The hints list all of
/// them.
const SHOWN_DIFFERENCE_COUNT_MAX: usize = 3;

/// Maximum number of absent servers that the summary line names. The hints list all of them.
const SHOWN_ABSENT_COUNT_MAX: usize = 3;

/// Explains the two columns with unusual headings. The headings cannot change, because scripts rely
/// on them.
const LEGEND: &str =
    "backup: slots of which the server is a replica; life: how often it has started";

/// Returns the lines of a status. `hints` are added after the ECS's own.
pub(super) fn lines(status: &Status, hints: Vec<String>) -> Vec<String> {
    let names = Names::new(&status.servers);
    let mut lines = vec![format!(
        "cluster {:.8}, map version {}, {}, {} of each{}",
        status.cluster,
        status.version.0,
        count(status.slot_count, "slot"),
        copies(status.replica_count),
        status.level.map(|level| format!(", format level {}", level.0)).unwrap_or_default(),
    )];
    add_part(&mut lines, servers(status, &names));
    add_part(&mut lines, [LEGEND.to_owned()]);
    if let Some(group) = status.group.as_ref().filter(|group| group.nodes.len() > 1) {
        add_part(&mut lines, nodes::node_table(group).into_iter().chain([nodes::verdict(group)]));
    }
    add_part(&mut lines, zones(status, &names));
    add_part(&mut lines, activity::applications(status));
    add_part(&mut lines, activity::databases(status));
    add_part(&mut lines, activity::legend(status));
    add_part(&mut lines, pinned_databases(status, &names));
    add_part(&mut lines, status.history.map(HistoryStatus::summary));
    add_part(&mut lines, versions(status));
    add_part(&mut lines, level_obstacles(status));
    add_part(&mut lines, status.moves.iter().map(|moved| progress(moved, &names)));
    add_part(&mut lines, nodes::hints(&status.hints));
    add_part(&mut lines, hints);
    let next = status.next.as_ref().filter(|next| is_worth_showing(next));
    let spawned = status.spawned.as_ref();
    let mut elastic: Vec<String> = status.decided.iter().map(decided_line).collect();
    elastic.extend(next.into_iter().flat_map(|next| next_lines(next, spawned)));
    elastic.extend(spawned.into_iter().flat_map(spawned_lines));
    add_part(&mut lines, elastic);
    add_part(&mut lines, [verdict(status)]);
    lines
}

/// Returns whether the next automatic step would change what a server stores or does. A rebalance
/// by bytes that copies nothing changes neither. That happens, for example, when every server holds
/// all slots.
fn is_worth_showing(next: &Next) -> bool {
    let levels_bytes = next.step == "rebalance" && !next.why.contains("by operations");
    next.step != "none" && !(levels_bytes && next.slots == 0)
}

fn servers(status: &Status, names: &Names) -> Vec<String> {
    let heads = [
        "<server", "<address", "<state", ">share", ">primary", ">backup", ">learner", ">data",
        ">ops/s", ">life", "<seen",
    ];
    let rows = status.servers.iter().filter(|server| !has_left(server)).map(|server| {
        vec![
            names.of(server.id),
            printable(server.name.as_deref().unwrap_or(&server.address)),
            state(server).to_owned(),
            percent(server.owned, usize::from(status.slot_count)),
            number(server.primary),
            number(server.backup),
            number(server.learner),
            bytes(server.bytes),
            number(server.operations_a_second),
            server.incarnation.0.to_string(),
            seen(server.is_seen, server.silent_ms),
        ]
    });
    table(&heads, rows)
}

/// Returns a table of the zones, if there are several.
fn zones(status: &Status, names: &Names) -> Vec<String> {
    if status.zones.len() < 2 {
        return Vec::new();
    }
    let rows = status.zones.iter().map(|zone| {
        let servers = status.servers.iter().filter(|it| it.zone == zone.name && !has_left(it));
        let servers: Vec<String> = servers.map(|server| names.of(server.id)).collect();
        vec![printable(&zone.name), number(zone.voter_count), servers.join(" ")]
    });
    table(&["<zone", ">ECS voters", "<servers"], rows)
}

/// Returns a table of the pinned databases, if there are any.
fn pinned_databases(status: &Status, names: &Names) -> Vec<String> {
    if status.pinned.is_empty() {
        return Vec::new();
    }
    let rows = status.pinned.iter().map(|pinned| {
        let mut members = pinned.members.iter().map(|id| names.of(*id));
        let owner = status.applications.iter().find(|it| it.databases.contains(&pinned.database));
        let owner = owner.map(|it| format!(" ({})", printable(&it.name))).unwrap_or_default();
        vec![
            format!("{}{owner}", pinned.database),
            pinned.slot.to_string(),
            bytes(pinned.bytes),
            members.next().unwrap_or_else(|| "none".to_owned()),
            members.collect::<Vec<_>>().join(" "),
        ]
    });
    table(&["<pinned database", ">slot", ">data", "<primary", "<replicas"], rows)
}

/// Lists which processes run which version, if they run more than one.
fn versions(status: &Status) -> Vec<String> {
    let servers = status.servers.iter().map(|server| (&server.program, server.address.as_str()));
    let mut by_version: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for (version, who) in std::iter::once((&status.program, "the ECS")).chain(servers) {
        version.iter().for_each(|version| by_version.entry(version).or_default().push(who));
    }
    let lines = by_version
        .iter()
        .map(|(version, all)| printable(&format!("version {version}: {}", all.join(", "))));
    lines.filter(|_| by_version.len() > 1).collect()
}

/// Lists the obstacles that keep the format level from rising, if there are any.
fn level_obstacles(status: &Status) -> Vec<String> {
    if status.level_obstacles.is_empty() {
        return Vec::new();
    }
    let head = if status.is_outdated() {
        "the cluster serves nothing until its format level is raised:"
    } else {
        "new features wait for a higher format level:"
    };
    let obstacles = status.level_obstacles.iter().map(|it| format!("  {}", printable(it)));
    std::iter::once(head.to_owned()).chain(obstacles).collect()
}

/// Returns whether a server was taken off the ring, has handed over all its slots, and has stopped.
fn has_left(server: &ServerStatus) -> bool {
    let holds = server.primary + server.backup + server.learner > 0;
    server.standing == Standing::Leaving && !server.is_seen && !holds
}

/// Returns the state of a server as a short text.
fn state(server: &ServerStatus) -> &'static str {
    match server.standing {
        _ if server.has_failed => "disk failed",
        Standing::Serving if server.is_seen && server.is_memory_full => "memory full",
        Standing::Serving if server.is_seen && server.is_full => "disk full",
        Standing::Serving if !server.is_seen => "silent",
        Standing::Serving => "serving",
        Standing::Leaving => "leaving",
        Standing::Away => "away",
        Standing::Standby => "standby",
    }
}

fn progress(moved: &Move, names: &Names) -> String {
    let all = moved.done.saturating_add(moved.to_do);
    let mut line = format!(
        "{} {} {} of {}",
        names.of(moved.to),
        bar(moved.done, all),
        number(moved.done),
        count(all, "slot")
    );
    if moved.to_do > 0 {
        let sources: Vec<String> =
            moved.from.iter().map(|source| names.of(source.server)).collect();
        line += &format!(", {} to copy from {}", bytes(moved.bytes_to_do), sources.join(", "));
    }
    if moved.hand_overs > 0 {
        line += &format!(", {} to take over as primary", number(moved.hand_overs));
    }
    line
}

/// Returns a summary in one line.
pub(super) fn verdict(status: &Status) -> String {
    slots_line(status) + &absence_clause(status)
}

/// Returns the summary's advice to restart absent servers, if there are any.
fn absence_clause(status: &Status) -> String {
    // Give no advice if the ECS has just started, or uses the wrong folder: it then fails to see
    // servers that are in fact running.
    if status.health() == Health::Good || status.is_starting || status.is_disowned() {
        return String::new();
    }
    let place = |server: &ServerStatus| printable(server.name.as_ref().unwrap_or(&server.address));
    let places: Vec<String> = status.absent_servers().map(place).collect();
    let (shown, rest) = places.split_at(places.len().min(SHOWN_ABSENT_COUNT_MAX));
    let names = shown.join(", ");
    match (shown.len(), rest.len()) {
        (0, _) => String::new(),
        (1, _) => format!("; {names} is not seen: start it again"),
        (_, 0) => format!("; {names} are not seen: start them again"),
        (_, more) => format!("; {names} and {more} more are not seen: start them again"),
    }
}

/// Returns the part of the summary line that describes the slots.
fn slots_line(status: &Status) -> String {
    let all = usize::from(status.slot_count);
    let slots = &status.slots;
    if status.is_disowned() {
        return format!(
            "this ECS does not have the folder of its cluster; still running without it: {}",
            count(status.strangers, "server")
        );
    }
    if status.is_outdated() {
        return "no slot is served until the format level is raised".to_owned();
    }
    if slots.without_primary > 0 {
        return format!(
            "{} of {} can be neither read nor written",
            number(slots.without_primary),
            count(all, "slot")
        );
    }
    let waiting = status.waiting_slot_count();
    if waiting > 0 && status.is_starting {
        return "the ECS has just started, and not all servers are connected yet".to_owned();
    }
    if slots.waiting > 0 {
        return format!(
            "{} of {} can be neither read nor written: they wait for the copies of absent servers",
            number(slots.waiting + waiting),
            count(all, "slot")
        );
    }
    if waiting > 0 {
        let all = count(all, "slot");
        return format!("{} of {all} wait for servers that are not seen", number(waiting));
    }
    let mut line = copies_line(status) + &differences_clause(&status.differences);
    let holders = status.servers.iter().filter(|server| server.primary + server.backup > 0);
    for server in holders {
        let address = printable(&server.address);
        if !status.is_starting && status.absent_servers().any(|absent| absent.id == server.id) {
            // Skip absent servers, because `absence_clause` names them.
            continue;
        }
        if !server.is_seen {
            line += &format!("; but {address}, which has copies, is not seen");
        } else if server.is_stopping {
            line += &format!("; but {address}, which has copies, is stopping");
        } else if server.is_full {
            let what = match server {
                ServerStatus { is_memory_full: true, .. } => "memory",
                ServerStatus { is_cause_unknown: true, .. } => "memory or the disk",
                _ => "disk",
            };
            line += &format!("; but puts are refused, because the {what} of {address} is full");
        }
    }
    for shortage in &status.shortages {
        let slots = count(shortage.slot_count, "slot");
        line += &format!("; {} has no space for {slots}", printable(&shortage.address));
    }
    if slots.refusing_writes > 0 {
        line += &format!("; writes to {} are refused", count(slots.refusing_writes, "slot"));
    }
    line + &zones_clause(status)
}

/// Returns the summary's clause about the zone whose loss would do the most harm.
fn zones_clause(status: &Status) -> String {
    let riskiest = status.zones.iter().max_by_key(|zone| zone.slots_at_risk);
    if let Some(zone) = riskiest.filter(|zone| zone.slots_at_risk > 0) {
        let lost = count(zone.slots_at_risk, "slot");
        return format!("; losing zone {} would lose {lost}", printable(&zone.name));
    }
    if let Some(zone) = status.zones.iter().max_by_key(|zone| zone.slots_not_ready)
        && let Some(slot_count @ 1..) = zone.slots_not_ready
    {
        let slots = count(slot_count, "slot");
        return format!("; losing zone {} would stop writes to {slots}", printable(&zone.name));
    }
    String::new()
}

/// Returns a sentence about two servers whose copies differ.
pub(super) fn difference_line(difference: &Difference) -> String {
    format!(
        "{} differs from the primary {} in {}",
        printable(&difference.address),
        printable(&difference.primary_address),
        count(difference.slot_count, "slot")
    )
}

/// Returns the summary's clause about differing copies, if there are any.
fn differences_clause(differences: &[Difference]) -> String {
    if differences.is_empty() {
        return String::new();
    }
    let (shown, rest) = differences.split_at(differences.len().min(SHOWN_DIFFERENCE_COUNT_MAX));
    let mut parts: Vec<String> = shown.iter().map(difference_line).collect();
    if !rest.is_empty() {
        parts.push(format!("and {}", count(rest.len(), "more pair")));
    }
    format!("; but {}: name the wrong server with `cluster discard`", parts.join(", "))
}

/// Returns a sentence that says how many slots have all the copies that `--replicas` asks for.
fn copies_line(status: &Status) -> String {
    let (slots, wanted) = (&status.slots, copies(status.replica_count));
    let (all, server_count) = (count(status.slot_count, "slot"), status.ring_server_count());
    let short = slots.short_of_copies;
    let moving = usize::from(status.slot_count).saturating_sub(slots.complete);
    let mut line = match short {
        0 if moving == 0 => format!("all {all} have their {wanted}"),
        0 => format!(
            "all {all} have their {wanted}; {} are on their way to other servers",
            number(moving)
        ),
        _ => format!("all {all} are served; {} have fewer than {wanted}", number(short)),
    };
    if short > 0 && slots.with_learner > 0 {
        line += &format!(", {} are being copied", number(slots.with_learner));
    }
    if status.needs_more_servers() {
        let servers = count(server_count, "server");
        line += &format!(
            "; the ring has {servers}, and each slot should have {wanted}: start more servers"
        );
    }
    line
}
