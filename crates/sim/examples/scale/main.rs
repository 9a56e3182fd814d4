//! The tables of `docs/reference/simulated-clusters.md`: gossip, coordinator and ring at up to 1,000 servers, in virtual time.
//!
//! ```text
//! cargo run --release -p sim --example scale -- spread              a map change on all servers
//! … -- idle                                                         what servers say when nothing happens
//! … -- wrong                                                        false suspicions and deaths an hour
//! … -- slow                                                         one slow server among eight
//! … -- death                                                        how soon a death is known
//! … -- told                                                         messages of the coordinator for a change
//! … -- signs                                                        signs of life that the coordinator gets
//! … -- balance                                                      shares after random joins and leaves
//! … -- restore                                                      third copies after the loss of a server
//! … -- all                                                          all of it: about an hour on two processors
//! ```
//!
//! The state machines and the counted lines are the real ones. The network, clocks and pauses are
//! simulated from seeds, so every result except the running time is reproducible. The simulated
//! world is `sim::swim`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    unreachable_pub,
    missing_docs,
    reason = "it is test code"
)]

mod arbitration;
mod talk;

use std::io::{self, Write};

use clap::{Parser, ValueEnum};
use sim::one_server::host;
use sim::pool;
use sim::swim::{arbiter, measure};

/// The number of servers in each row of a table.
pub const COUNTS: [usize; 6] = [3, 10, 30, 100, 300, 1000];

/// Gossip, coordinator and ring at scale, in virtual time.
#[derive(Debug, Parser)]
#[command(name = "scale", version)]
pub struct Args {
    /// Which table
    #[arg(value_enum)]
    pub table: Table,

    /// Only rows of up to so many servers
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub servers_max: usize,

    /// A tenth of the trials and times: a look in minutes
    #[arg(long)]
    pub quick: bool,

    /// Threads, each with a row or a seed of its own; 0: one a processor
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub threads: usize,

    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Table {
    /// A map change on all servers
    Spread,
    /// What servers say when nothing happens
    Idle,
    /// False suspicions and deaths an hour
    Wrong,
    /// One slow server among eight
    Slow,
    /// How soon a death is known
    Death,
    /// Messages of the coordinator for a change
    Told,
    /// Signs of life that the coordinator gets
    Signs,
    /// Shares after random joins and leaves
    Balance,
    /// Third copies after the loss of a server
    Restore,
    /// Every table
    All,
}

impl Args {
    /// Returns the number of servers for each row.
    pub fn counts(&self) -> Vec<usize> {
        COUNTS.into_iter().filter(|count| *count <= self.servers_max).collect()
    }

    /// Returns `full`, or a tenth of it with `--quick`.
    pub fn share(&self, full: usize) -> usize {
        if self.quick { (full / 10).max(1) } else { full }
    }

    /// Runs `work` on each job, using all threads, and returns the results in the order of `jobs`.
    pub fn each<J: Sync, R: Send>(&self, jobs: &[J], work: impl Fn(&J) -> R + Sync) -> Vec<R> {
        let threads = match self.threads {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            count => count,
        };
        let numbered: Vec<_> = jobs.iter().enumerate().collect();
        let mut results: Vec<_> = jobs.iter().map(|_| None).collect();
        pool::each(
            &numbered,
            threads,
            |(_, job)| work(job),
            |(index, _), result| {
                results[*index] = Some(result);
                true
            },
        );
        results.into_iter().map(|result| result.expect("every job was done")).collect()
    }
}

/// Prints a line. Errors are ignored, so that a closed pipe does not stop the run.
pub fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

/// Computes a table, and prints it.
type Run = fn(&Args);

fn main() {
    let args = Args::parse();
    let tables: [(Table, Run); 9] = [
        (Table::Spread, talk::spread),
        (Table::Idle, talk::idle),
        (Table::Wrong, talk::wrong),
        (Table::Slow, talk::slow),
        (Table::Death, talk::death),
        (Table::Told, arbitration::told),
        (Table::Signs, arbitration::signs),
        (Table::Balance, arbitration::balance),
        (Table::Restore, arbitration::restore),
    ];
    for (table, run) in tables {
        if args.table == table || args.table == Table::All {
            run(&args);
            say("");
        }
    }
}
