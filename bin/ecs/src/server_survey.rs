//! The leader asks all connected servers for their `info`, in a thread of its own, so that a slow one delays no decision.
//!
//! Servers do not report these facts themselves, because an older ECS would refuse the line, and older
//! servers without authentication would stay unnoticed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::coordinator::{Coordinator, Event};
use cluster::{Incarnation, ServerId};

use crate::error::Error;
use crate::host::Host;
use crate::server_facts::{ServerFacts, room};

/// How often the thread looks for servers that have started.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How often a server is asked again, at most.
const ASK_EVERY_MIN: Duration = Duration::from_secs(2);

/// In a large cluster, the time between two questions to any servers.
const ASK_STEP: Duration = Duration::from_millis(50);

/// How long servers count their keys after the page has last asked. Counting may look at all keys.
const COUNT_FOR: Duration = Duration::from_secs(30);

/// A process of a server, with its address.
type Run = (ServerId, Incarnation, String);

/// Starts the thread. It ends after the host.
pub(crate) fn start(host: &Arc<Host>) -> Result<(), Error> {
    let (queries, host) = (host.queries.clone(), Arc::downgrade(host));
    let mut answers: BTreeMap<Run, ServerFacts> = BTreeMap::new();
    let mut reported_at = Instant::now();
    let mut look = move || {
        thread::sleep(LOOK_EVERY);
        let (runs, needs_space) = host.upgrade().map(|host| {
            (connected_runs(&host), host.peek_leader(Coordinator::wants_room) == Some(true))
        })?;
        let is_page_open =
            host.upgrade()?.page_seen_at().is_some_and(|at| at.elapsed() < COUNT_FOR);
        // While a disk is full or a drain is near, the state machine needs all servers' free space.
        let is_report_due = needs_space && reported_at.elapsed() >= ASK_EVERY_MIN;
        let every = ASK_EVERY_MIN.max(ASK_STEP * u32::try_from(runs.len()).unwrap_or(u32::MAX));
        let (mut before, mut fresh) = (std::mem::take(&mut answers), BTreeMap::new());
        for run in runs {
            let old = before.remove(&run);
            let is_due = old.as_ref().is_none_or(|old| old.answered_at.elapsed() >= every);
            let info = (is_due || is_report_due).then(|| queries.info(&run.2)).flatten();
            let mut new = info.map(|info| {
                // Servers have had this field as long as they know that request.
                let databases = if info.contains_key("votes_cast") {
                    queries.json(&run.2, "databases").ok()
                } else {
                    None
                };
                let mut facts = ServerFacts::new(&run.2, &info, old.as_ref());
                facts.databases = databases;
                facts
            });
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
        thread::Builder::new().name("survey".into()).spawn(move || while look().is_some() {});
    started.map(drop).map_err(|cause| Error::System { what: "start a thread", cause })
}

fn connected_runs(host: &Host) -> Vec<Run> {
    let runs = host.peek_leader(|coordinator, now| {
        host.queries.note_names(coordinator.map());
        let run =
            |(id, address)| Some((id, coordinator.map().servers().get(&id)?.incarnation, address));
        coordinator.witnesses(now).into_iter().filter_map(run).collect()
    });
    runs.unwrap_or_default()
}
