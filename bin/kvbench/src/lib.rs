//! A load generator for Ringcask, Redis and memcached, as single servers and as clusters.
//!
//! A result is only meaningful next to another one that was measured on the same machine, within
//! the same minutes and with the same client. So the code for the three protocols differs only in
//! how requests are written and replies are parsed ([`proto`]). Keys, values, checks, clocks and
//! counters are shared.
//!
//! ```text
//!   args ─▶ plan ─▶ bench ─┬─▶ load     fills the key space
//!                          ├─▶ clean    empties it at the end
//!                          └─▶ run      connections × worker threads, one measured window
//!                                │
//!          source (which key) ─▶ worker ─▶ connection ─▶ server
//!          values (what to put)    └─▶ stats (counters, histograms) ─▶ report, json
//! ```
//!
//! Each connection has one blocking thread. The thread writes a batch of `--depth` requests with
//! one call, reads until every reply has arrived, checks the replies, and repeats. With `--rate`
//! each request has a due time. Its latency is measured from that time even if the request is sent
//! later, so a server cannot hide a stall.
//!
//! Every value contains its key and a version, and its other bytes are computed from these two
//! ([`values`]). So a wrong value is noticed when it is read. Whether a value is the *newest* is
//! not checked; the linearizability tests do that.
//!
//! In a cluster each request goes to the server that owns its key ([`routes`]). `kvbench outage`
//! measures how long writes wait when a cluster loses servers, and whether any acknowledged write
//! is lost ([`outage`]). `kvbench queues` runs job-queue workloads over Redis's protocol
//! ([`queues`]). `kvbench floor` is a baseline for comparison: a model of a server that only
//! replicates and syncs ([`floor`]).

mod args;
mod bench;
mod connection;
mod dial;
mod error;
mod floor;
mod json;
mod key_owners;
mod keys;
mod mix;
mod number;
mod outage;
mod plan;
mod proto;
mod queues;
mod report;
mod routes;
mod run;
mod schedule;
mod source;
mod stats;
mod target;
mod values;
mod worker;
mod zipf;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser};

use crate::args::{Args, Mode};
use crate::error::Error;
use crate::plan::Plan;

/// Exit code for wrong usage; 0 is success and 1 a failure.
const EXIT_USAGE: u8 = 2;

/// Runs the program with `args`, which include its name. Returns its exit code: 0 done, 1 failed or a reply was
/// wrong, 2 wrong usage.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let args: Vec<_> = args.into_iter().collect();
    if let Some(done) = process::generate(&args, Args::command) {
        return done;
    }
    let plan = match Args::try_parse_from(args) {
        Ok(Args { mode: Some(Mode::Outage(outage)), .. }) => {
            return finish(outage::run(&outage, &mut std::io::stdout().lock()));
        }
        Ok(Args { mode: Some(Mode::Queues(queues)), .. }) => {
            return finish(queues::run(&queues, &mut std::io::stdout().lock()));
        }
        Ok(Args { mode: Some(Mode::Floor(floor)), .. }) => {
            return finish(floor::run(&floor, &mut std::io::stdout().lock()));
        }
        Ok(args) => Plan::try_from(args),
        Err(error) => {
            // If standard output or error is closed, the exit code still shows the outcome.
            error.print().ok();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(EXIT_USAGE));
        }
    };
    finish(plan.and_then(|plan| bench::run(&plan, &mut std::io::stdout().lock())))
}

/// Prints the error, if there is one, and returns the exit code.
fn finish(result: error::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            writeln!(std::io::stderr(), "kvbench: {error}").ok();
            match error {
                Error::Usage(_) => ExitCode::from(EXIT_USAGE),
                _ => ExitCode::FAILURE,
            }
        }
    }
}
