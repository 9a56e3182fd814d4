//! The soak test: a cluster of three with TLS and users answers every request of both protocols, over and over. Run it with
//! `scripts/soak.sh --minutes N`.
//!
//! It fails at the first unexpected reply, change of the cluster's map, or error in a process's
//! log. At the end, it fails if memory, file descriptors, threads, disk usage or request latency
//! kept growing.
//!
//! [`usage`] measures the processes, and [`report`] prints the tables. The clients are in
//! [`harness::soak`], and their quick tests in `tests/self_checks/soak.rs`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the whole program is a test"
)]

mod report;
mod usage;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;

use harness::Setup;
use harness::soak::dialogue::{self, Dialogue};
use harness::soak::growth::Sample;
use harness::soak::target::Target;
use harness::soak::worker::{Worker, wait_out};
use report::Timings;
use usage::Usage;

/// The time between two samples of the processes.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// The longest that a thread sleeps before it checks whether the run has ended.
const SLEEP_MAX: Duration = Duration::from_millis(200);
/// How many of the last lines of each log are shown after a failure.
const SHOWN_LINE_COUNT: usize = 30;

/// Runs a cluster under every request, and fails on a wrong reply, a removal, or growth that does not end.
#[derive(Debug, Parser)]
#[command(name = "soak")]
struct Args {
    /// How long clients work
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// The pace of the clients, in percent of the usual one. At less than half, servers would close idle connections
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(50..))]
    load: u32,
    /// Folder with kvserver, ecs and kvclient [default: those that the tests use]
    #[arg(long)]
    binaries: Option<PathBuf>,
}

/// What the threads of a run share.
struct Run {
    begun_at: Instant,
    duration: Duration,
    /// The first failure, which ends the run.
    failure: OnceLock<String>,
}

impl Run {
    /// Waits until `at`. Returns whether the run continues.
    fn wait_until(&self, at: Instant) -> bool {
        while self.failure.get().is_none() && self.begun_at.elapsed() < self.duration {
            let Some(left) = at.checked_duration_since(Instant::now()) else { return true };
            wait_out(left.min(SLEEP_MAX));
        }
        false
    }

    fn fail(&self, why: &str) {
        self.failure.get_or_init(|| format!("after {:.0?}: {why}", self.begun_at.elapsed()));
    }
}

fn main() -> ExitCode {
    // `cargo test` runs this program too, with flags that are meant for others.
    if !std::env::args().any(|arg| arg.starts_with("--minutes")) {
        println!("soak: not run; it takes minutes: see scripts/soak.sh --help");
        return ExitCode::SUCCESS;
    }
    let args = Args::parse();
    if let Some(folder) = &args.binaries {
        harness::binaries::take_from(folder);
    }
    // Small files, so that even a short run has many merges.
    let target =
        Target::start(Setup::of(3).with_whole_ring().with_servers(&["--file-bytes=16MiB"]));
    let failures = soak(&target, &args);
    if failures.is_empty() {
        println!("\nsoak: passed");
        return ExitCode::SUCCESS;
    }
    for (name, log) in target.logs() {
        let lines: Vec<_> = log.lines().collect();
        let last = &lines[lines.len().saturating_sub(SHOWN_LINE_COUNT)..];
        eprintln!("\nThe log of {name}:\n{}", last.join("\n"));
    }
    failures.iter().for_each(|failure| eprintln!("\nsoak: FAILED: {failure}"));
    ExitCode::FAILURE
}

/// Runs the clients, prints the measurements, and returns the failures.
fn soak(target: &Target, args: &Args) -> Vec<String> {
    let dialogues = dialogue::all();
    println!("soak: {} clients for {} min", dialogues.len(), args.minutes);
    let duration = Duration::from_secs(60 * u64::from(args.minutes));
    let run = &Run { begun_at: Instant::now(), duration, failure: OnceLock::new() };
    let (usages, timings) = thread::scope(|scope| {
        let start = |dialogue| scope.spawn(move || repeat(dialogue, target, run, args.load));
        let workers: Vec<_> = dialogues.iter().map(start).collect();
        let usages = watch(target, run);
        (usages, workers.into_iter().map(|worker| worker.join().unwrap()).collect::<Vec<_>>())
    });
    let growing = report::print(&usages, &timings, run.begun_at.elapsed());
    let mut failures = target.logged_troubles();
    if let Some(failure) = run.failure.get() {
        failures.push(failure.clone());
    } else {
        let unused = timings.iter().filter(|timings| timings.samples.is_empty());
        failures.extend(unused.map(|timings| format!("`{}` never ran", timings.name)));
        failures.extend(target.map_change());
        failures.extend(growing);
    }
    failures
}

/// Repeats a dialogue at its pace until the run ends.
fn repeat(dialogue: &Dialogue, target: &Target, run: &Run, load_percent: u32) -> Timings {
    let (mut worker, mut samples) = (Worker::new(dialogue, target), Vec::new());
    let every = dialogue.every * 100 / load_percent;
    // Rare dialogues take their first turn early enough for the shortest run.
    let mut at = run.begun_at + every.min(run.duration / 2).mul_f64(fastrand::f64());
    while run.wait_until(at) {
        match worker.take_turn() {
            Ok(time) => {
                samples.push(Sample { at: run.begun_at.elapsed(), value: time.as_secs_f64() })
            }
            Err(why) => run.fail(&why),
        }
        // A client that is late does not catch up, so a slow machine gets less load.
        at = Instant::now().max(at + every.mul_f64(0.5 + fastrand::f64()));
    }
    let request_count = samples.len() * dialogue.requests().count();
    let (name, connection_count) = (dialogue.name.clone(), worker.connection_count());
    Timings { name, request_count, connection_count, samples }
}

/// Samples the processes' resource usage, and watches their logs, until the run ends.
fn watch(target: &Target, run: &Run) -> Vec<Usage> {
    let mut usages: Vec<_> = target.processes().map(|(name, _)| Usage::new(name)).collect();
    let (mut at, mut minute) = (run.begun_at, 0);
    while run.wait_until(at) {
        let elapsed = run.begun_at.elapsed();
        for (usage, (name, process)) in usages.iter_mut().zip(target.processes()) {
            if let Err(error) = usage.sample(process, elapsed) {
                run.fail(&format!("{name} is gone: {error}"));
            }
        }
        if !target.logged_troubles().is_empty() {
            run.fail("a process logged an error or a change of the map");
        }
        if elapsed.as_secs() / 60 > minute {
            minute += 1;
            report::print_progress(minute, &usages);
        }
        at += SAMPLE_EVERY;
    }
    usages
}
