//! `ecs`: the configuration service. It runs one node of `crates/consensus`, whose leader makes all decisions.
//!
//! ```text
//!   net (sockets, threads) ──lines──▶ service ─┬─ servers ────▶ host (node) ─┬─▶ journal (log, synced)
//!                                              ├─ nodes ─────────▶│        └─▶ lines, node_links
//!                                              └─ operators ──▶ verbs
//! ```
//!
//! | module | |
//! |---|---|
//! | `args` | the command line |
//! | `running` | startup and shutdown, without process-level setup |
//! | `folder`, `migration` | the folder's files and how they are read; conversion of older versions' folders |
//! | `journal` | makes decisions durable |
//! | `host` | runs the node and executes its actions |
//! | `node_links` | connections to the other nodes |
//! | `service`, `verbs`, `reply`, `status` | connections and operators' commands |
//! | `monitoring`, `metrics` | metrics and health checks for monitors |
//! | `page` | the web page |
//! | `refusing_servers` | servers that refuse this ECS |
//! | `spawn` | servers that the ECS starts and stops itself |
//! | `server_survey`, `server_facts` | polls servers for their `info`; the facts derived from it |
//! | `open_ports` | processes without authentication |
//! | `recover` | slots whose members are all lost |
//! | `rebuild` | makes a new folder from the servers' maps |
//! | `server_queries` | sends requests to servers |
//!
//! If no users are configured, anyone who can reach the port can send operators' commands.

mod args;
mod clock;
mod error;
mod folder;
mod host;
mod journal;
mod metrics;
mod migration;
mod monitoring;
mod node_links;
mod open_ports;
mod page;
mod rebuild;
mod recover;
mod refusing_servers;
mod reply;
mod running;
mod server_facts;
mod server_queries;
mod server_survey;
mod service;
mod spawn;
mod spread;
mod status;
#[cfg(test)]
mod testing;
mod verbs;

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

use crossbeam_channel::select;

pub use args::{Args, Rebuild, Serve, Task};
pub use error::Error;
pub use running::Running;
pub use spawn::template::Template;

/// Runs the program with the command line `argv`, which includes its name, until a signal ends it.
pub fn main(argv: impl IntoIterator<Item = OsString>) -> ExitCode {
    process::main(argv, Args::parse_from_argv, |args| match &args.command {
        None => serve(&args.serve),
        Some(Task::Rebuild(settings)) => rebuild::rebuild(settings, &mut io::stdout().lock()),
    })
}

fn serve(args: &Serve) -> Result<(), Error> {
    let signals = process::set_up(args.log_level, args.log_file.as_deref())?;
    if let Err(error) = net::raise_descriptor_limit() {
        log::warn!("cannot raise the limit of open files: {error}");
    }
    let running = Running::start(args)?;
    process::announce(running.address())?;
    signals.begin_serving();
    let outcome = select! {
        recv(signals.requests()) -> signal => {
            if let Ok(signal) = signal {
                log::info!("ending on signal {signal}");
            }
            Ok(())
        }
        recv(running.failed()) -> error => match error {
            Ok(Error::Node(why @ consensus::Stop::Removed)) => {
                log::info!("{why}");
                Ok(())
            }
            error => error.map_or(Ok(()), Err),
        },
    };
    signals.begin_shutdown();
    running.stop();
    log::info!("stopped");
    outcome
}
