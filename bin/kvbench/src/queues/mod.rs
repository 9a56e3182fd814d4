//! `kvbench queues`: job-queue workloads over Redis's protocol, from many connections that share
//! keys.
//!
//! Each connection has a thread, which repeats one [operation](workload). The clock starts when all
//! connections are open, and stops when every started operation has finished. Only operations with
//! correct replies are counted. The report is one JSON object.
//!
//! Limits: the ids of all jobs are kept in memory, 8 bytes each.
//!
//! **Owns** the workloads, their connections and the checks of their replies.
//!
//! **May call** no other folder.

mod args;
mod caller;
mod consumers;
mod tally;
mod workload;

use std::io::{self, Write};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use self::args::QueuesArgs;
use self::caller::Caller;
use self::consumers::Consumers;
use self::tally::Tally;
use self::workload::Client;
use crate::error::{Error, Result};

/// Runs the measurement and writes the report to `out`.
///
/// # Errors
/// If a connection fails, or a reply is wrong or an error.
pub(crate) fn run(args: &QueuesArgs, out: &mut dyn Write) -> Result<()> {
    let has_consumers = args.workload.has_consumers();
    if has_consumers && args.depth > 1 {
        return Err(Error::Usage("a workload with consumers has no --depth".to_owned()));
    }
    let scripts = workload::prepare(args)?;
    let consumers = if has_consumers { Some(Consumers::start(args)?) } else { None };
    let client_count = if has_consumers { 1 } else { args.connections };
    let mut clients = Vec::new();
    for (number, address) in (0..client_count).zip(args.server.iter().cycle()) {
        let caller = Caller::connect(args, *address)?;
        clients.push(Client::new(args, number, caller, &scripts, consumers.as_ref()));
    }
    let elapsed = measure(args, &mut clients, out)?;
    let tally = Tally::sum(clients.iter_mut().map(|client| &*client.tally()));
    announce(args, &tally.report(elapsed).to_string(), out)?;
    tally.verdict()
}

/// Starts all clients at the same time. Returns the time until the last one has finished.
fn measure(args: &QueuesArgs, clients: &mut [Client<'_>], out: &mut dyn Write) -> Result<Duration> {
    // The threads wait for this start time. `None` cancels the measurement.
    let start = OnceLock::<Option<Instant>>::new();
    thread::scope(|scope| {
        let spawn = |client| {
            let work = || start.wait().map(|began_at| repeat(args, client, began_at)).transpose();
            thread::Builder::new()
                .spawn_scoped(scope, work)
                .map_err(|source| Error::Thread { source })
        };
        let mut threads: Result<Vec<_>> = clients.iter_mut().map(spawn).collect();
        if args.stepwise {
            threads = threads.and_then(|all| announce(args, "ready", out).map(|()| all));
        }
        start.get_or_init(|| threads.is_ok().then(Instant::now));
        let mut elapsed = None;
        for thread in threads? {
            let ended = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            elapsed = elapsed.max(ended?);
        }
        Ok(elapsed.unwrap_or_default())
    })
}

/// Repeats a client's operation, at least once. Returns the time from `began_at` until the client
/// finished.
fn repeat(args: &QueuesArgs, client: &mut Client<'_>, began_at: Instant) -> Result<Duration> {
    loop {
        let sent_at = Instant::now();
        if client.operate()? {
            client.tally().record(sent_at.elapsed());
        }
        if let Some(pause) = args.pause {
            thread::sleep(pause);
        }
        let elapsed = began_at.elapsed();
        if args.once || elapsed >= args.duration {
            return Ok(elapsed);
        }
    }
}

/// Writes a line. With `--stepwise` it then waits for a line of input.
fn announce(args: &QueuesArgs, line: &str, out: &mut dyn Write) -> Result<()> {
    let failed = |source| Error::Report { source };
    writeln!(out, "{line}").and_then(|()| out.flush()).map_err(failed)?;
    if args.stepwise {
        io::stdin().read_line(&mut String::new()).map_err(failed)?;
    }
    Ok(())
}
