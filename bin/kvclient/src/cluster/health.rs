//! `cluster health`: reports whether a cluster is healthy, in one line and as an exit code, for
//! scripts and monitoring.
//!
//! | exit code | means |
//! |---|---|
//! | 0 | every slot is served and has all its copies, and every voter of the ECS is there. The next server or zone may be stopped, if the layout allows that at all |
//! | 1 | every slot is served, but copies or voters of the ECS are missing, or copies differ or are not in their zones yet: another failure may do more harm. With `--settled` also: slots are moving |
//! | 2 | some slots cannot be read or written, or the state is unknown because the ECS cannot be reached |
//!
//! A standalone server counts as having all its copies as long as it accepts writes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use client::{Error, Interrupt};
use cluster::coordinator::{Health, HistoryStatus};
use cluster::{Standing, coordinator};
use terminal::answer::Answer;
use terminal::exit_status::Status;
use transfer::connections::server_info::figure;

use super::{ClusterArgs, find, printable, request_json, status};
use crate::session::Session;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long servers may take to connect to an ECS that has just started.
const START_MAX: Duration = Duration::from_secs(5);

/// How long the ECS may take to notice that a node or a server has died, even with slow disks.
const NOTICE_MAX: Duration = Duration::from_secs(6);

const SITE_CLOSED: &str = "; but the site is closed to all clients";

/// Reports the cluster's health, after waiting up to `wait` for it to become healthy. The servers
/// may still be starting.
pub(super) fn answer(
    args: &ClusterArgs,
    wait: Duration,
    must_be_settled: bool,
    session: &mut Session,
) -> Answer {
    let (start, interrupt) = (Instant::now(), session.config().interrupt.clone());
    loop {
        let waited = start.elapsed();
        let found = find(args, session)
            .and_then(|mut ecs| request_json::<coordinator::Status>(&mut ecs, "status"));
        // A machine that died just before this command still counts as seen. So report the cluster
        // as healthy only after the ECS has heard from each voter, and each server with copies,
        // since the command began.
        let is_confirmed =
            waited >= NOTICE_MAX || found.iter().all(|status| were_heard_within(status, waited));
        let (answer, wait_max) = match found {
            Ok(status) if status.is_starting => {
                (health_answer(&status, must_be_settled), wait.max(START_MAX))
            }
            Ok(status) => (health_answer(&status, must_be_settled), wait),
            Err(answer) => {
                let standalone = args.ecs.is_none().then(|| standalone_health(session)).flatten();
                (standalone.unwrap_or(Answer { status: Status::Unserved, ..answer }), wait)
            }
        };
        let is_interrupted = interrupt.as_ref().is_some_and(Interrupt::is_raised);
        let is_final = match answer.status {
            Status::Done => is_confirmed,
            _ => start.elapsed() >= wait_max,
        };
        if is_final || is_interrupted {
            return answer;
        }
        sleep(CHECK_INTERVAL);
    }
}

fn health_answer(found: &coordinator::Status, must_be_settled: bool) -> Answer {
    let unsettled =
        if must_be_settled && !is_settled(found) { Status::Refused } else { Status::Done };
    Answer { status: of(found).max(unsettled), ..Answer::done(verdict(found)) }
}

/// Returns the one-line summary of the slots, followed by any other problems.
fn verdict(found: &coordinator::Status) -> String {
    let mut line = status::verdict(found);
    for server in &found.servers {
        if server.has_failed && server.primary + server.backup > 0 {
            line += &format!("; but the disk of {} has failed", printable(&server.address));
        }
    }
    for server in found.servers.iter().filter(|server| server.lacks_records) {
        line += &format!("; but {} has damaged records", printable(&server.address));
    }
    for node in found.voters().filter(|node| !node.is_seen) {
        line += &format!("; but the ECS's node at {} is away", printable(&node.address));
    }
    if found.is_ecs_growing() {
        line += "; but the ECS's new nodes do not vote yet";
    }
    // The warnings below do not affect the exit code, because they say nothing about whether the
    // next server may be stopped.
    if found.is_site_closed {
        line += SITE_CLOSED;
    }
    for server in found.servers.iter().filter(|it| it.usage.is_some_and(|it| it.is_refusing)) {
        line += &format!("; but {} is at its limit of connections", printable(&server.address));
    }
    for server in &found.servers {
        let address = printable(&server.address);
        for folder in &server.aside {
            let name = printable(&folder.name);
            line += &format!("; but {address} keeps writes in {name} that the cluster may lack");
        }
    }
    for application in found.applications.iter().filter(|it| !it.warnings.is_empty()) {
        let name = printable(&application.name);
        line += &format!("; but application {name} needs care, as `cluster status` says");
    }
    for unowned in found.databases.iter().filter(|it| it.has_unowned_keys()) {
        line += &format!("; but database {} has keys and no owner", unowned.database);
    }
    line + &history_warnings(found.history)
}

/// Returns the summary's warnings about a history (continuous backup) that is stale or broken.
fn history_warnings(history: Option<HistoryStatus>) -> String {
    let old = history.filter(|history| history.is_old()).map(HistoryStatus::summary);
    let chain_end = history.and_then(HistoryStatus::recent_chain_end);
    old.into_iter().chain(chain_end).fold(String::new(), |line, clause| line + "; but " + &clause)
}

/// Returns whether all voters, and all servers with copies, were heard within `time`.
fn were_heard_within(found: &coordinator::Status, time: Duration) -> bool {
    let holders = found.servers.iter().filter(|server| server.primary + server.backup > 0);
    let of_servers = holders.map(|server| (server.is_seen, server.silent_ms));
    let of_voters = found.voters().map(|node| (node.is_seen, node.silent_ms));
    of_servers.chain(of_voters).all(|(is_seen, silent_ms)| {
        silent_ms.map_or(is_seen, |silent_ms| Duration::from_millis(silent_ms) <= time)
    })
}

/// Returns whether every slot is where it belongs, and no server is still waiting for its part of
/// the ring.
fn is_settled(found: &coordinator::Status) -> bool {
    let mut serving = found.servers.iter().filter(|server| server.standing == Standing::Serving);
    found.slots.complete == usize::from(found.slot_count)
        && found.moves.is_empty()
        && serving.all(|server| server.owned > 0)
}

/// Returns the health of the session's server, if that server is standalone.
fn standalone_health(session: &mut Session) -> Option<Answer> {
    let client = session.connected()?;
    if !matches!(client.ecs(), Err(Error::Rejected { .. } | Error::Complaint { .. })) {
        return None;
    }
    let info = client.info().ok().filter(|info| figure::<String>(info, "cluster").is_none())?;
    let is = |name, text: &str| figure::<String>(&info, name).is_some_and(|found| found == text);
    let damage =
        ["damaged_files", "damaged_records"].map(|name| figure(&info, name).unwrap_or(0_u64));
    let (status, state) = match damage {
        _ if is("writes", "refused") => {
            (Status::Unserved, "refuses writes, because its disk failed")
        }
        _ if is("disk_full", "yes") => (Status::Unserved, "refuses puts, because its disk is full"),
        _ if is("memory_full", "yes") => {
            (Status::Unserved, "refuses puts, because its memory is full")
        }
        _ if is("damage_unnamed", "yes") => {
            (Status::Unserved, "has lost records, so any key may have an older value or none")
        }
        [0, 0] => (Status::Done, "serves all keys, from its one copy"),
        _ => (Status::Unserved, "has damaged files, so some keys may not be readable"),
    };
    let mut line = format!("the standalone server {state}");
    if is("site_closed", "yes") {
        line += SITE_CLOSED;
    }
    // A standalone server has no `cluster status`, so this line also shows the age of a healthy
    // history.
    let history = HistoryStatus::from_info(|name| figure(&info, name));
    if let Some(history) = history.filter(|history| !history.is_old()) {
        line += &format!("; {}", history.summary());
    }
    Some(Answer { status, ..Answer::done(line + &history_warnings(history)) })
}

fn of(found: &coordinator::Status) -> Status {
    match found.health() {
        Health::Good => Status::Done,
        Health::Degraded => Status::Refused,
        Health::Unserved => Status::Unserved,
    }
}
