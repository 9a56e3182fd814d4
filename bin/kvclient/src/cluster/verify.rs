//! `cluster verify`: makes every server scrub its files (read them all and repair damage) and
//! compare its replicas with their primaries. Shows the progress, and reports the findings (R81,
//! R82).
//!
//! The exit code is 0 if all copies end up intact and equal, even if they needed repairs. It is 1
//! if damage remains, slots differ, or a part of the cluster could not be checked. The cluster's
//! map also *marks* copies that are known to differ. Each such mark counts as a problem, because
//! the marked server may not be a member of the slot, and only members are compared.
//!
//! The command sends two requests. Both need the permission `admin`, and are answered with
//! `verify_success <json>` or `error <why>`:
//!
//! * `verify start` begins a scrub, and compares the server's replicas with their primaries. The
//!   JSON shows the server's state before the scrub.
//! * `verify status` returns the progress, the slots that differ, and the counts of damage
//!   (`node/scrub/report.rs`).

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use client::{Config, Coordinator, Interrupt};
use cluster::coordinator::{self, Difference};
use indicatif::HumanBytes;
use node::VerifyReport;
use terminal::answer::{Answer, explain};
use terminal::exit_status::Status;
use terminal::progress;
use terminal::show;
use transfer::connections::server_info::figure;
use transfer::threads::at_once;

use super::status::difference_line;
use super::{ClusterArgs, find, printable, request_json};
use crate::session::Session;

/// How often the progress is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long the command waits for repairs and comparisons that make no progress, after a server's
/// scrub has ended.
const STALL_MAX: Duration = Duration::from_secs(15);

/// How long the map may still mark a copy as differing after a comparison has found it equal.
const UNMARK_MAX: Duration = Duration::from_secs(3);

/// Advice for the operator when copies differ.
const ADVICE: &str =
    "where copies differ, name the wrong server with `kvclient cluster discard SERVER`";

/// Maximum number of slots that one line lists.
const SHOWN_COUNT_MAX: usize = 100;

/// The check of one server.
struct Check {
    link: Coordinator,
    /// The server's state before the check.
    before: VerifyReport,
    /// The server's latest report, or the reason why the server can no longer be polled.
    report: Result<VerifyReport, String>,
    changed_at: Instant,
}

/// Checks all servers that hold slots.
pub(super) fn run(args: &ClusterArgs, session: &mut Session) -> Result<Answer, Answer> {
    let config = session.config().clone();
    let standalone = standalone(args, session)?;
    let is_standalone = standalone.is_some();
    let mut servers = match standalone {
        Some(address) => vec![address],
        None => holders(args, session)?,
    };
    let mut checks = at_once(&mut servers, |server| Check::begin(server, &config));
    let bar = progress::bar(progress::BYTES, "scrubbing", Some(0));
    loop {
        at_once(&mut checks, Check::look);
        if checks.iter().all(Check::has_ended) {
            break;
        }
        if config.interrupt.as_ref().is_some_and(Interrupt::is_raised) {
            return Err(Answer::failed(Status::Refused, "interrupted; the servers go on checking"));
        }
        let reports = || checks.iter().flat_map(|check| &check.report);
        let left_count: usize = reports().map(|it| it.comparison.left.len()).sum();
        bar.set_message(format!("{} to compare; scrubbing", show::count(left_count, "replica")));
        bar.set_length(reports().map(|report| report.total_bytes).sum());
        bar.set_position(reports().map(|report| report.read_bytes).sum());
        sleep(CHECK_INTERVAL);
    }
    let marked = if is_standalone { Ok(Vec::new()) } else { marked(args, session, &checks) };
    Ok(conclude(&checks, marked))
}

/// Returns the address of the session's server, if that server is standalone.
fn standalone(args: &ClusterArgs, session: &mut Session) -> Result<Option<String>, Answer> {
    if args.ecs.is_none() {
        let client = session.client()?;
        if figure::<String>(&client.info()?, "cluster").is_none() {
            return Ok(Some(client.connect()?.to_owned()));
        }
    }
    Ok(None)
}

/// Returns the addresses of the servers that hold slots.
fn holders(args: &ClusterArgs, session: &mut Session) -> Result<Vec<String>, Answer> {
    let status: coordinator::Status = request_json(&mut find(args, session)?, "status")?;
    if status.is_outdated() {
        let why = "copies cannot be compared until the format level is raised; see `kvclient cluster status`";
        return Err(Answer::failed(Status::Refused, why));
    }
    let holders = status.servers.into_iter().filter(|server| server.primary + server.backup > 0);
    Ok(holders.map(|server| server.address).collect())
}

/// Returns the differences that are marked in the map, but that the `checks` did not find. Waits up
/// to `UNMARK_MAX` for outdated marks to be cleared.
fn marked(
    args: &ClusterArgs,
    session: &mut Session,
    checks: &[Check],
) -> Result<Vec<Difference>, Answer> {
    let mut ecs = find(args, session)?;
    let began_at = Instant::now();
    loop {
        let mut marked = request_json::<coordinator::Status>(&mut ecs, "status")?.differences;
        marked.retain(|difference| !checks.iter().any(|check| check.has_found(difference)));
        if marked.is_empty() || began_at.elapsed() >= UNMARK_MAX {
            return Ok(marked);
        }
        sleep(CHECK_INTERVAL);
    }
}

/// Sends `verify <step>` to a server, and parses its report.
fn ask(link: &mut Coordinator, step: &str) -> Result<VerifyReport, String> {
    let reply = link.ask(&format!("verify {step}")).map_err(|error| explain(&error))?;
    let json = reply.strip_prefix("verify_success ");
    json.and_then(|json| serde_json::from_str(json).ok()).ok_or_else(|| {
        format!("it refused: {}", printable(reply.strip_prefix("error ").unwrap_or(&reply)))
    })
}

impl Check {
    fn begin(server: &str, config: &Config) -> Self {
        let mut link = Coordinator::new(server.to_owned(), config.clone());
        let report = ask(&mut link, "start");
        let before = report.clone().unwrap_or_default();
        Self { link, before, report, changed_at: Instant::now() }
    }

    fn look(&mut self) {
        if self.report.is_err() {
            return;
        }
        let report = match ask(&mut self.link, "status") {
            Ok(report) if report.run_id != self.before.run_id => Err("it has restarted".to_owned()),
            report => report,
        };
        if report != self.report {
            self.report = report;
            self.changed_at = Instant::now();
        }
    }

    fn has_ended(&self) -> bool {
        let Ok(report) = &self.report else { return true };
        let is_at_work =
            report.damaged_files + report.damaged_records > 0 || !report.comparison.left.is_empty();
        !report.is_reading && (!is_at_work || self.changed_at.elapsed() >= STALL_MAX)
    }

    /// Returns the addresses of the primaries from which the server differs, one for each slot.
    fn differing_primaries(&self) -> impl Iterator<Item = &String> {
        self.report.iter().flat_map(|report| report.comparison.differing.values())
    }

    fn has_found(&self, difference: &Difference) -> bool {
        self.link.address() == difference.address
            && self.differing_primaries().any(|primary| *primary == difference.primary_address)
    }

    /// Summarizes what the server has read, compared and repaired.
    fn summary(&self, report: &VerifyReport) -> String {
        let mut line = format!("read {}", HumanBytes(report.read_bytes));
        let comparison = &report.comparison;
        if comparison.slot_count > 0 {
            let count = comparison
                .slot_count
                .saturating_sub(comparison.left.len() + comparison.skipped.len());
            line += &format!(", compared {}", show::count(count, "slot"));
        }
        let found_count = report.damage_found.saturating_sub(self.before.damage_found);
        let repaired_count = report.records_repaired.saturating_sub(self.before.records_repaired);
        if found_count + repaired_count > 0 {
            let files = show::count(found_count, "damaged file");
            line += &format!(", found {files}, repaired {}", show::count(repaired_count, "record"));
        }
        line
    }
}

/// Returns a line for each problem at a server, and for anything that could not be checked.
fn problems(report: &VerifyReport) -> Vec<String> {
    let mut lines = Vec::new();
    if report.damaged_files + report.damaged_records > 0 {
        let records = show::count(report.damaged_records, "record");
        let files = show::count(report.damaged_files, "file");
        lines.push(format!("still damaged: {records} and {files}; the server's log names them"));
    }
    if report.has_unnamed_damage {
        lines.push("has lost records, so any key may have an older value or none there".into());
    }
    if report.skipped_files > 0 {
        lines.push(format!(
            "not read: {}; its log says why",
            show::count(report.skipped_files, "file")
        ));
    }
    let comparison = &report.comparison;
    let primaries: BTreeSet<&String> = comparison.differing.values().collect();
    for primary in primaries {
        let slots =
            comparison.differing.iter().filter(|(_, it)| *it == primary).map(|(slot, _)| *slot);
        lines.push(format!(
            "differs from the primary {} in {}",
            printable(primary),
            slot_list(slots)
        ));
    }
    let unchecked = &comparison.left | &comparison.skipped;
    if !unchecked.is_empty() {
        let slots = slot_list(unchecked.into_iter());
        lines.push(format!("not compared, because they moved or were not served: {slots}"));
    }
    lines
}

fn slot_list(slots: impl Iterator<Item = u16>) -> String {
    let all: Vec<String> = slots.map(|slot| slot.to_string()).collect();
    let (shown, rest) = all.split_at(all.len().min(SHOWN_COUNT_MAX));
    let noun = if all.len() == 1 { "slot" } else { "slots" };
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    format!("{noun} {}{more}", shown.join(", "))
}

/// Reports the findings of the checks, plus any further differences that are `marked` in the map.
fn conclude(checks: &[Check], marked: Result<Vec<Difference>, Answer>) -> Answer {
    let mut lines = Vec::new();
    let mut problem_count = 0;
    for check in checks {
        let server = printable(check.link.address());
        let found = match &check.report {
            Ok(report) => {
                lines.push(format!("{server}: {}", check.summary(report)));
                problems(report)
            }
            Err(why) => vec![format!("not checked: {why}")],
        };
        problem_count += found.len();
        lines.extend(found.into_iter().map(|problem| format!("{server}: {problem}")));
    }
    let has_differences = marked.as_ref().is_ok_and(|marked| !marked.is_empty())
        || checks.iter().any(|check| check.differing_primaries().next().is_some());
    let of_ecs = match marked {
        Ok(marked) => marked.iter().map(|it| format!("the ECS: {}", difference_line(it))).collect(),
        Err(answer) => vec![format!("the ECS: not checked: {}", answer.lines.join(" "))],
    };
    problem_count += of_ecs.len();
    lines.extend(of_ecs);
    if has_differences {
        lines.push(ADVICE.to_owned());
    }
    if problem_count == 0 {
        lines.push("all copies are whole and equal".to_owned());
        return Answer::table(lines, None);
    }
    lines.push(format!("found {}", show::count(problem_count, "problem")));
    Answer { status: Status::Refused, ..Answer::table(lines, None) }
}
