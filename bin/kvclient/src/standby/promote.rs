//! Produces a folder on which a server can start (R209). `restore HISTORY FOLDER --finish` promotes
//! a follower's folder. Without `--finish`, the folder is built in one pass and then promoted.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use client::Interrupt;
use eviction::Databases;
use history::Folder;
use history::follower::{Applied, Goal, Refusal, Report};
use indicatif::HumanDuration;
use node::promotion::{MANIFEST_NAME, Promotion};
use terminal::exit_status::complain;
use terminal::signals::Signals;
use transfer::histories::disk_folder::DiskFolder;
use transfer::histories::standby::{
    Following, Observation, StandbyFolder, StandbyStore, State, promote, resume_promotion,
};
use transfer::histories::times::Now;

use super::{Request, refused};
use transfer::backups::remote_source::{RemoteSource, is_remote};
use transfer::restores::history_point::{find, lacking};

/// Promotes a folder that has followed a history. If a promotion has already begun, it is
/// completed.
pub(super) fn finish(request: &Request<'_>, interrupt: Interrupt) -> io::Result<()> {
    // `now` sets no time limit, so that it selects the newest restore point even if this machine's
    // clock is behind the source's.
    let at = request.at.filter(|text| !text.trim().eq_ignore_ascii_case("now"));
    let at_ms = at.map(|text| Now::local().parse(text)).transpose().map_err(io::Error::other)?;
    // Check before taking the folder over, so that a refused command does not stop a running
    // follower.
    check_time(request, at_ms)?;
    let given_up = Interrupt::default();
    let origin = request.origin(&given_up)?;
    let promotion = Signals::take_all(interrupt.clone())?.finish(|| {
        let folder = StandbyFolder::take_over(request.dir, &interrupt)?;
        check_time(request, at_ms)?;
        if let Some(promotion) = resume_promotion(&folder)? {
            return Ok(promotion);
        }
        let standby = StandbyStore::new(folder, request.args.memory_len())?;
        if standby.state().promotion.is_some() {
            return promote(standby);
        }
        let following = Following::new(standby, origin, given_up);
        let goal = Goal::Finish { at_ms, accepts_loss: request.args.accept_loss };
        let outcome = following.run(goal, &interrupt, print_observation)?;
        let outcome = outcome.map_err(|refusal| refused_with_advice(refusal, request.dir))?;
        promote(outcome.ok_or_else(|| io::Error::other("interrupted"))?)
    })?;
    announce(request.dir, promotion)
}

/// Checks that a folder follows a history, and can be promoted at a restore point no later than
/// `at_ms`.
fn check_time(request: &Request<'_>, at_ms: Option<u64>) -> io::Result<()> {
    let dir = request.dir;
    let refuse = |why: &str| Err(io::Error::other(why));
    // Refuse a future time, which a wrong time zone can cause. It would apply all changes,
    // including the mistake that `--delay` has kept out of the folder.
    if let Some(at_ms) = at_ms.filter(|at_ms| *at_ms > Now::local().ms()) {
        let time = Now::local().show(at_ms);
        return refuse(&format!(
            "{time} is in the future; `--at now` takes the newest restore point"
        ));
    }
    let state = State::read(dir)?;
    let promotion = Promotion::read(dir)?;
    if promotion.is_none() && dir.join(MANIFEST_NAME).exists() {
        return refuse("it has the data of a server");
    }
    let reached_ms = match (promotion.or(state.and_then(|it| it.promotion)), state) {
        (Some(promotion), _) => Some(promotion.time_ms),
        (None, None) => {
            return refuse("it follows no history; without --finish it is built at once");
        }
        (None, Some(state)) if state.is_delayed && request.at.is_none() => {
            return refuse(
                "it follows with --delay, so --at must name a time before the mistake, or `now` for the newest restore point",
            );
        }
        (None, Some(state)) => state.reached_ms(),
    };
    match reached_ms.zip(at_ms) {
        Some((reached_ms, at_ms)) if reached_ms > at_ms => refuse(&format!(
            "it is at the restore point {} already, which is after --at; restore that time into an empty folder, without --finish",
            Now::local().show(reached_ms)
        )),
        _ => Ok(()),
    }
}

/// Returns the error for a refusal. If applying a file has failed, the message suggests the restore
/// point that is already applied, because promoting that one needs no further file.
fn refused_with_advice(refusal: Refusal, dir: &Path) -> io::Error {
    let applied = State::read(dir).ok().flatten().and_then(|state| state.applied);
    match (refusal, applied) {
        (Refusal::Step(error), Some(Applied { progress, begun: None })) => {
            let time = Now::local().show(progress.last.time_ms());
            io::Error::other(format!("{error}. `--at {time}` promotes what is applied"))
        }
        (refusal, _) => refused(refusal),
    }
}

fn print_observation(observation: Observation) {
    match observation {
        Observation::Report(Report::Base(base)) => complain(&format!("fetching the base {base}")),
        Observation::Report(Report::Trouble(text)) => complain(&format!("warning: {text}")),
        Observation::Report(Report::RestorePoint(_)) | Observation::StandbyMetrics(..) => {}
    }
}

/// Builds a folder at the restore point that a restore into running servers would choose, and
/// promotes the folder.
pub(super) fn build_once(request: &Request<'_>, interrupt: Interrupt) -> io::Result<()> {
    let promotion = Signals::take_all(interrupt.clone())?.finish(|| {
        let history = open_history(request, &interrupt)?;
        let (plan, notes) =
            find(&*history, &Now::local(), request.at, 1).map_err(io::Error::other)?;
        notes.iter().for_each(|note| complain(&format!("note: {note}")));
        if State::read(request.dir)?.is_some() {
            return Err(io::Error::other("it follows a history; --finish promotes it"));
        }
        let folder = StandbyFolder::create(request.dir)?;
        let mut standby = StandbyStore::new(folder, request.args.memory_len())?;
        let built = standby.build_from(&*history, &plan, &interrupt).and_then(|contents| {
            let lack = lacking(&contents, Databases(plan.left_out), |_| true).pop();
            lack.map_or(Ok(()), |lack| Err(io::Error::other(lack)))
        });
        if let Err(error) = built {
            drop(standby.discard());
            return Err(error);
        }
        promote(standby)
    })?;
    announce(request.dir, promotion)
}

fn open_history(request: &Request<'_>, interrupt: &Interrupt) -> io::Result<Box<dyn Folder>> {
    let Request { history, identity, .. } = *request;
    if !is_remote(history, identity) {
        return Ok(Box::new(DiskFolder::at(history)));
    }
    match RemoteSource::open(history, identity, None, interrupt.clone())? {
        RemoteSource::History(folder) => Ok(Box::new(folder)),
        RemoteSource::Backup(_) => Err(io::Error::other(
            "a backup at a remote is restored into running servers: `kvclient restore REMOTE`",
        )),
    }
}

/// Prints the promoted restore point, and what the operator has to do next.
fn announce(dir: &Path, promotion: Promotion) -> io::Result<()> {
    let dir = dir.display();
    let now = Now::local();
    let age = HumanDuration(Duration::from_millis(now.ms().saturating_sub(promotion.time_ms)));
    let old_site = if promotion.was_closed {
        "the old site was closed at this restore point, so no write is lost unless it was opened again"
    } else {
        "the old site was not closed; if it still runs or comes back, keep it from taking writes with `kvclient cluster close --no-wait` there"
    };
    let mut out = io::stdout().lock();
    writeln!(
        out,
        "promoted {dir} at the restore point {} ({age} ago)",
        now.show(promotion.time_ms)
    )?;
    writeln!(out, "{old_site}")?;
    writeln!(
        out,
        "start a server on it with: kvserver --dir {dir}, and for a cluster add --bootstrap"
    )
}
