//! The simulator's command line: runs seeds, replays one, plants defects, measures.
//!
//! ```text
//! cargo run --release -p sim --example simulate -- --seeds 1..1000           live through seeds, on all processors
//! … -- --seed 7 --trace                                                      one seed, told as a story
//! … -- --seed 7 --operations FILE                                            what its clients saw, as JSON lines
//! … -- --ecs --fresh 1000                                                    with a replicated ECS
//! … -- --standalone --fresh 1000                                             a standalone server
//! … -- mutants                                                               after how many seeds each planted defect is found
//! … -- measure                                                               how long a failover takes
//! … -- check FILE                                                            the checks, on a history from anywhere
//! ```
//!
//! The exit code is 0 if no promise was broken, 1 if one was, and 2 if the command could not be
//! executed.
//!
//! Without flags a seed draws from most modes, and a flag gives its mode to every seed. Seeds also
//! draw low bandwidth, slow disks, heavy load, full memory, zones, pipelines, and a raise of the
//! format level. Every seventh seed compares copies every few seconds, as after a scrub. In no mode
//! may a copy be marked as different or ahead without a fault that explains it.
//!
//! A new flag needs a row in `tests.rs`, which runs new seeds in every mode.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    clippy::print_stderr,
    unreachable_pub,
    missing_docs,
    reason = "it is test code"
)]

mod args;
mod metrics;
mod mutants;
mod seeds;
#[cfg(test)]
mod tests;

use std::io::{self, BufReader, Write};
use std::process::ExitCode;

use clap::Parser;

use args::{Args, Command};
use sim::{check, check::history, measure, plan, pool, report, run};

/// Holds `true` if no check found a violation. An error means that the command could not be
/// executed.
pub type Outcome = Result<bool, String>;

fn main() -> ExitCode {
    let args = Args::parse();
    if !args.is_traced {
        // Silence panics. A panic in a state machine is reported as a violation.
        std::panic::set_hook(Box::new(|_| {}));
    }
    let outcome = match &args.command {
        None => seeds::run(&args),
        Some(Command::Mutants { names, seeds_max }) => mutants::run(&args, names, *seeds_max),
        Some(Command::Measure { runs }) => metrics::run(*runs),
        Some(Command::Check { file }) => check_file(file),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(text) => {
            say(&format!("simulate: {text}"));
            ExitCode::from(2)
        }
    }
}

/// Prints a line. Errors are ignored, so that a closed pipe does not stop the run.
pub fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

fn check_file(path: &std::path::Path) -> Outcome {
    let context = |error: io::Error| format!("{}: {error}", path.display());
    let file = std::fs::read(path).map_err(context)?;
    let history = history::History::read(BufReader::new(&file[..]))?;
    let counts = history.counts();
    say(&format!(
        "{} operations: {} ok, {} failed, {} unknown, {} without an end",
        history.operations().len(),
        counts.ok,
        counts.fail,
        counts.info,
        counts.open
    ));
    match check::check(&history) {
        Ok(summary) => {
            say(&format!("{} keys, no complaint", summary.key_count));
            Ok(true)
        }
        Err(complaint) => {
            say(&complaint);
            Ok(false)
        }
    }
}
