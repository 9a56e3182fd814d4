//! `cluster compact`: makes every server erase deleted, replaced and expired data from its files,
//! and waits for all of them (R187).
//!
//! The exit code is 0 only if no such data remains in any server's folder. A server without slots
//! counts too, because its files may contain records of slots that it once held.

use std::thread::sleep;
use std::time::Duration;

use client::{Config, Coordinator, Interrupt};
use indicatif::HumanBytes;
use node::{CompactionReport, CompactionStage};
use terminal::answer::{Answer, explain};
use terminal::exit_status::Status;
use terminal::{progress, show};
use transfer::threads::at_once;

use super::{ClusterArgs, printable, servers};
use crate::session::Session;

/// How often the progress is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The problem that is reported if a server has received copies of slots since its compaction
/// began.
const NEW_COPIES: &str = "it has got copies of slots meanwhile, which may have old data";

/// The compaction of one server.
struct Compaction {
    link: Coordinator,
    /// The server's reply to `compact start`.
    first: CompactionReport,
    /// The server's latest report, or the reason why the server can no longer be polled.
    report: Result<CompactionReport, String>,
}

/// Compacts all servers.
pub(super) fn run(args: &ClusterArgs, session: &mut Session) -> Result<Answer, Answer> {
    let config = session.config().clone();
    let mut addresses = servers(args, session)?;
    let mut all = at_once(&mut addresses, |address| Compaction::begin(address, &config));
    let bar = progress::bar(progress::WAIT, "compacting", None);
    while !all.iter().all(Compaction::has_ended) {
        if config.interrupt.as_ref().is_some_and(Interrupt::is_raised) {
            let message = "interrupted; the servers go on compacting";
            return Err(Answer::failed(Status::Refused, message));
        }
        bar.set_message(activity(&all));
        sleep(CHECK_INTERVAL);
        at_once(&mut all, Compaction::look);
    }
    drop(bar);

    let mut results: Vec<_> = all.iter().map(|it| (it.link.address(), it.problems())).collect();
    let present = servers(args, session)?;
    let joined = present.iter().filter(|address| !addresses.contains(address));
    results.extend(joined.map(|address| (address.as_str(), vec![NEW_COPIES.to_owned()])));
    Ok(conclude(&results))
}

/// Sends `compact` with the subcommand `step` to a server, and returns the server's report.
fn ask(link: &mut Coordinator, step: &str) -> Result<CompactionReport, String> {
    let reply = link.ask(&format!("compact {step}")).map_err(|error| explain(&error))?;
    let json = reply.strip_prefix("compact_success ");
    json.and_then(|json| serde_json::from_str(json).ok())
        .ok_or_else(|| format!("it refused: {}", reply.strip_prefix("error ").unwrap_or(&reply)))
}

impl Compaction {
    fn begin(address: &str, config: &Config) -> Self {
        let mut link = Coordinator::new(address.to_owned(), config.clone());
        let report = ask(&mut link, "start");
        let first = report.clone().unwrap_or_default();
        Self { link, first, report }
    }

    fn look(&mut self) {
        if self.report.is_ok() {
            self.report = match ask(&mut self.link, "status") {
                Ok(report) if report.run_id != self.first.run_id => Err("it has restarted".into()),
                report => report,
            };
        }
    }

    fn has_ended(&self) -> bool {
        self.report.as_ref().ok().is_none_or(|it| it.ended_count >= self.first.requested_count)
    }

    fn problems(&self) -> Vec<String> {
        let report = match &self.report {
            Ok(report) => report,
            Err(why) => return vec![why.clone()],
        };
        let mut problems = report.problems.clone();
        if report.created_slot_count != self.first.created_slot_count {
            problems.push(NEW_COPIES.to_owned());
        }
        problems
    }
}

/// Returns what the slowest server is doing.
fn activity(all: &[Compaction]) -> String {
    let reports = || all.iter().flat_map(|compaction| &compaction.report);
    match reports().map(|report| report.stage).min().unwrap_or_default() {
        CompactionStage::Writes => "waiting for pending writes".into(),
        CompactionStage::Sweep => "waiting for the sweep of deleted collections".into(),
        CompactionStage::Expiry => "waiting up to three minutes for replies to expire".into(),
        CompactionStage::Tombstones => "waiting until nobody needs the tombstones".into(),
        CompactionStage::Merges | CompactionStage::Idle => {
            let left_len = reports().map(|report| report.left_bytes).sum();
            format!("merging; {} left in this pass", HumanBytes(left_len))
        }
    }
}

/// Builds the command's answer from each server's address and problems.
fn conclude(results: &[(&str, Vec<String>)]) -> Answer {
    let mut lines = Vec::new();
    for (address, problems) in results {
        if problems.is_empty() {
            lines.push(printable(&format!("{address}: compacted")));
        }
        let line = |problem| printable(&format!("{address}: not done: {problem}"));
        lines.extend(problems.iter().map(line));
    }
    let failed_count = results.iter().filter(|(_, problems)| !problems.is_empty()).count();
    if failed_count == 0 {
        lines.push("deleted data has left all servers; backups and histories still have it".into());
        return Answer::table(lines, None);
    }
    let failed = show::count(failed_count, "server");
    lines.push(format!("deleted data may remain on {failed}; remove the cause, and compact again"));
    Answer { status: Status::Refused, ..Answer::table(lines, None) }
}
