//! `kvserver`: a server in a cluster, or a standalone server.
//!
//! ```text
//!   net (sockets, threads) ─▶ first_line ─┬─▶ lines ─────────────────┬─▶ the crate `node`
//!                                         └─▶ resp ─▶ the crate `redis` ┘
//! ```
//!
//! | module | |
//! |---|---|
//! | `args` | the command line |
//! | `addresses` | what the server tells others of its addresses |
//! | `running` | start and stop, without the process around them |
//! | `shutdown` | what stops a server, and whether it leaves the ring first |
//! | `first_line` | tells the connections of clients and servers apart |
//! | `lines`, `resp` | the two front ends |
//! | `context`, `server_facts` | the state that connections share |
//! | `info`, `monitoring` | the reply to `info`; metrics and health checks |
//! | `memory` | keeps the process within `--max-memory` |
//! | `cache` | runs the rounds of eviction |
//! | `timed_service` | measures how long requests take |

mod addresses;
mod args;
mod cache;
mod context;
mod error;
mod first_line;
mod idle_timeouts;
mod info;
mod lines;
mod memory;
mod monitoring;
mod process_usage;
mod resp;
mod running;
mod server_facts;
mod shutdown;
mod timed_service;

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

/// Returns an empty list with the memory of `list`. `T` and `U` differ only in their lifetimes.
fn recycle<T, U>(mut list: Vec<T>) -> Vec<U> {
    list.clear();
    list.into_iter().map(|_| unreachable!("there is none")).collect()
}
