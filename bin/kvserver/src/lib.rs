//! `kvserver`: a server in a cluster, or a standalone server.
//!
//! This crate holds the flags, the sockets and the wiring. The crate `execution` answers requests.
//!
//! | module | |
//! |---|---|
//! | `args` | the command line |
//! | `addresses` | the addresses that the server advertises |
//! | `running` | startup and shutdown, without process-level setup |
//! | `copied_folder` | gives a copy of a standalone server's folder its own id |
//! | `shutdown` | what stops a server, and whether it leaves the ring first |
//! | `first_line` | tells the connections of clients and servers apart |
//! | `redis_ports` | the ports `--redis-port` and `--sentinel-port` |
//! | `scheduling` | the priority of clients' threads |
//! | `watchers` | the threads that keep Sentinel's answers and `INFO keyspace` up to date |
//! | `monitoring` | metrics and health checks |
//! | `memory/` | keeps the process within `--max-memory` |
//! | `timed_service` | measures how long requests take |

mod activity_metrics;
mod addresses;
mod args;
mod copied_folder;
mod error;
mod first_line;
mod memory;
mod monitoring;
mod redis_ports;
mod running;
mod scheduling;
mod shutdown;
mod timed_service;
mod watchers;

use std::ffi::OsString;
use std::process::ExitCode;

use crossbeam_channel::unbounded;

pub use args::{Args, RedisMode};
pub use error::Error;
pub use node::{EcsAddress, MetadataError};
pub use running::Running;

/// Runs the program with the command line `argv`, which includes its name, until a signal ends it.
pub fn main(argv: impl IntoIterator<Item = OsString>) -> ExitCode {
    let argv: Vec<_> = argv.into_iter().collect();
    process::main(argv.clone(), Args::parse_from_argv, |args| serve(args, &argv))
}

fn serve(args: &Args, argv: &[OsString]) -> Result<(), Error> {
    let tuned = memory::tune_allocator(&memory::Sizes::of(args), argv);
    let signals = process::set_up(args.log_level, args.log_file.as_deref())?;
    if let Err(error) = tuned {
        log::warn!("cannot start again with the allocator's settings for little memory: {error}");
    }
    if let Err(error) = net::raise_descriptor_limit() {
        log::warn!("cannot raise the limit of open files: {error}");
    }
    let (ends, ended) = unbounded();
    let running = Running::start_and_report(args, signals.is_end_requested(), ends.clone())?;
    process::announce(running.address())?;
    signals.begin_serving();
    let outcome = shutdown::wait(args, &running, &signals, &ended);
    signals.begin_shutdown();
    let stopped = running.stop();
    drop(ends);
    outcome.and(stopped)
}
