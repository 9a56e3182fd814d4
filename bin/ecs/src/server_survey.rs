//! Polls all connected servers for their `info` while this node is the leader. The polling has its
//! own thread, so that a slow server never delays a decision.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use cluster::coordinator::{Coordinator, Event, Space};
use cluster::{Incarnation, ServerId};

use crate::error::Error;
use crate::host::Host;
use crate::server_facts::{ServerFacts, room};
use crate::server_queries::{Cause, ServerQueries};

/// How often the thread checks for newly started servers.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum interval between two polls of the same server.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// Average time between two polls across all servers. It sets the polling interval in a large
/// cluster.
const POLL_SPACING: Duration = Duration::from_millis(50);

/// How long after the web page's last request the servers are still asked for key counts. Counting
/// may scan all keys.
const COUNT_FOR: Duration = Duration::from_secs(30);

/// How long the coordinator delays a server's first copies in order to learn its free space. One
/// polling round is usually enough, but a server that hangs delays the queries to the others.
pub(crate) const SPACE_WAIT: Duration = Duration::from_secs(3);

/// One incarnation of a server, with its address.
type Run = (ServerId, Incarnation, String);

/// Starts the polling thread, which exits after the host is dropped.
pub(crate) fn start(host: &Arc<Host>) -> Result<(), Error> {
    let (queries, host) = (host.queries.clone(), Arc::downgrade(host));
    let mut answers: BTreeMap<Run, ServerFacts> = BTreeMap::new();
    let mut reported_at = Instant::now();
    let mut spaces_asked_at = Instant::now();
    let mut poll_once = move || {
        thread::sleep(CHECK_INTERVAL);
        report_spaces(&queries, &host, &mut spaces_asked_at)?;
        let (runs, needs_space) = host.upgrade().map(|host| {
            (connected_runs(&host), host.peek_leader(Coordinator::wants_room) == Some(true))
        })?;
        let is_page_open =
            host.upgrade()?.page_seen_at().is_some_and(|at| at.elapsed() < COUNT_FOR);
        // While a disk is full, or a server will soon return to standby, the coordinator needs the
        // free space of all servers. So they are all polled and reported together.
        let is_report_due = needs_space && reported_at.elapsed() >= POLL_INTERVAL_MIN;
        let every = poll_interval(runs.len());
        let (mut before, mut fresh) = (std::mem::take(&mut answers), BTreeMap::new());
        for run in runs {
            let mut old = before.remove(&run);
            let is_due = old.as_ref().is_none_or(|old| old.answered_at.elapsed() >= every);
            let mut new = None;
            if is_due || is_report_due {
                new = ask_facts(&queries, &run.2, &mut old);
            }
            if is_page_open && let Some(new) = &mut new {
                new.key_counts = queries.json(&run.2, "keycounts").ok();
            }
            fresh.extend(new.clone().map(|new| (run.0, new)));
            answers.extend(new.or(old).map(|answer| (run, answer)));
        }
        let host = host.upgrade()?;
        if is_report_due {
            reported_at = Instant::now();
            host.handle(consensus::Event::Coordinator(Event::Room(room(&fresh))));
        }
        let open = answers.iter().filter(|(_, facts)| facts.is_open);
        host.open_ports.set_servers(open.map(|((_, _, address), _)| address.clone()).collect());
        *host.server_facts() =
            answers.iter().map(|((id, ..), facts)| (*id, facts.clone())).collect();
        Some(())
    };
    let started =
        thread::Builder::new().name("survey".into()).spawn(move || while poll_once().is_some() {});
    started.map(drop).map_err(|cause| Error::System { what: "start a thread", cause })
}

/// Queries a server for its facts. If the server has no free connection, records the refusal in
/// `old`.
fn ask_facts(
    queries: &ServerQueries,
    address: &str,
    old: &mut Option<ServerFacts>,
) -> Option<ServerFacts> {
    let info = match queries.info(address) {
        Ok(info) => info,
        Err(error) if error.cause == Cause::Busy => {
            let old = old.get_or_insert_with(|| ServerFacts::new(address, &BTreeMap::new(), None));
            old.connections.note_refusal();
            return None;
        }
        Err(_) => return None,
    };
    let mut facts = ServerFacts::new(address, &info, old.as_ref());
    facts.databases = queries.json(address, "databases").ok();
    if facts.databases.iter().flatten().any(|database| database.application.is_some()) {
        facts.applications = queries.json(address, "applications").unwrap_or_default();
    }
    Some(facts)
}

/// Asks the servers that lack copies for their free space, and reports it to the coordinator
/// (R115). Each server is asked immediately, and then periodically. Returns `None` if the host has
/// ended.
fn report_spaces(queries: &ServerQueries, host: &Weak<Host>, asked_at: &mut Instant) -> Option<()> {
    let (runs, receivers) = host.upgrade().map(|host| {
        let receivers = host.peek_leader(|it, _| it.receivers().collect::<BTreeMap<_, _>>());
        (connected_runs(&host), receivers.unwrap_or_default())
    })?;
    let is_due = asked_at.elapsed() >= poll_interval(receivers.len());
    for (id, incarnation, address) in runs {
        if receivers.get(&id).is_some_and(|is_awaited| *is_awaited || is_due) {
            let event = Event::Space((id, incarnation), ask_space(queries, &address));
            host.upgrade()?.handle(consensus::Event::Coordinator(event));
        }
    }
    if is_due {
        *asked_at = Instant::now();
    }
    Some(())
}

fn ask_space(queries: &ServerQueries, address: &str) -> Option<Space> {
    // Query the free space first. Otherwise a copy that grows between the two answers would count
    // twice.
    let space = ServerFacts::new(address, &queries.info(address).ok()?, None).space()?;
    Some(Space { copies: queries.json(address, "copies").ok()?, ..space })
}

/// Returns the free space that each of `servers` last reported. A server that has just started is
/// queried now.
pub(crate) fn spaces_of(
    host: &Host,
    servers: Vec<(ServerId, String)>,
) -> BTreeMap<ServerId, Space> {
    let space_of = |(id, address): (ServerId, String)| {
        let known = host.server_facts().get(&id).map(ServerFacts::space);
        Some((id, known.unwrap_or_else(|| ask_space(&host.queries, &address))?))
    };
    servers.into_iter().filter_map(space_of).collect()
}

/// Returns the polling interval of each server when there are `server_count` of them.
fn poll_interval(server_count: usize) -> Duration {
    POLL_INTERVAL_MIN.max(POLL_SPACING * u32::try_from(server_count).unwrap_or(u32::MAX))
}

fn connected_runs(host: &Host) -> Vec<Run> {
    let runs = host.peek_leader(|coordinator, now| {
        host.queries.note_names(coordinator.map());
        let run = |(id, address)| {
            Some((id, coordinator.map().known_servers().get(&id)?.incarnation, address))
        };
        coordinator.witnesses(now).into_iter().filter_map(run).collect()
    });
    runs.unwrap_or_default()
}
