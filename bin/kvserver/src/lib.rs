//! `kvserver`: a server in a cluster, or a standalone server.
//!
//! ```text
//!   net (sockets, threads) ──lines──▶ node ─┬─ writes ─▶ machine (cluster::Server) ─▶ bitcask ─▶ replies
//!                                           └─ reads, scan, info ────────────────────▶ bitcask
//! ```
//!
//! | module | |
//! |---|---|
//! | `args` | the command line |
//! | `ecs_address` | the address of the ECS |
//! | `running` | start and stop, without the process around them |
//! | `shutdown` | what stops a server, and whether it leaves the ring first |
//! | `node` | runs the machine; a standalone server is a cluster of one |
//! | `unsettled_keys` | lets a connection see its own writes |
//! | `context`, `server_facts` | the state that connections share |
//! | `read_replies`, `scan`, `info` | replies to reads, `scan` and `info` |
//! | `redis` | Redis's commands |
//! | `wall_clock` | the time of day |
//! | `request_counts`, `failed_requests`, `latencies`, `timed_service`, `merge_report` | counts for `info`, how long requests take, and reports of merges |
//! | `monitoring` | metrics and health checks |

mod args;
mod context;
mod ecs_address;
mod error;
mod failed_requests;
mod idle_timeouts;
mod info;
mod latencies;
mod merge_report;
mod monitoring;
mod node;
mod read_replies;
mod redis;
mod request_counts;
mod running;
mod scan;
mod server_facts;
mod shutdown;
mod sync_times;
mod timed_service;
mod unsettled_keys;
mod wall_clock;

use std::ffi::OsString;
use std::process::ExitCode;

use crossbeam_channel::unbounded;

pub use args::Args;
pub use ecs_address::EcsAddress;
pub use error::Error;
pub use node::MetadataError;
pub use running::Running;

/// Runs the program with the command line `argv`, which includes its name, until a signal ends it.
pub fn main(argv: impl IntoIterator<Item = OsString>) -> ExitCode {
    process::main(argv, Args::parse_from_argv, serve)
}

fn serve(args: &Args) -> Result<(), Error> {
    let signals = process::set_up(args.log_level, args.log_file.as_deref())?;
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
