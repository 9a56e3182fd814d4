//! Benchmarks an etcd cluster over gRPC, in the same way as kvbench benchmarks servers with text
//! protocols.
//!
//! ```text
//! cargo run --release -- --etcd IP:PORT,IP:PORT,IP:PORT -c 50 --duration 4
//! {"address":…,"connections":50,"latency_us":{"p50":…,"p99":…},"ops_per_second":…,"sets":…,"version":"3.4.23"}
//! ```
//!
//! To compare the two stores, start etcd and a Ringcask cluster, and run this program and
//! `kvbench --mix set --pin` in turn. This is a separate package, so that only those who want the
//! comparison need to build a gRPC client.
//!
//! These rules keep the comparison fair:
//!
//! * The load matches `kvbench --mix set`. Each connection has one request in flight, and sends the
//!   next as soon as the reply arrives. Keys have the same format and length, and are chosen
//!   uniformly from a key space of the same size. Latency is measured from before the request is
//!   built until its reply has been read.
//! * Every connection goes to the leader, just as kvbench goes to a key's primary. No put is
//!   forwarded, which is etcd's best case. With `--spread`, the connections go to all members in
//!   turn.
//! * The cluster's revision counts its puts. At the end, it must have grown by at least the number
//!   of answered puts.
//!
//! | module | what |
//! |---|---|
//! | `etcd` | sends requests, and finds the cluster's leader |
//! | `load` | the loop of each connection, and its measurements |
//!
//! Not supported: gets, pipelining (gRPC has streams instead) and TLS. This program measures only
//! etcd, and computes no ratios to other servers.

mod etcd;
mod load;

use std::io::Write;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use serde_json::{Value, json};

use crate::load::{Found, Load};

/// The result of every fallible function here. Errors are only printed and never matched on, so
/// they are boxed.
pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Puts load on an etcd cluster and prints what it found as one JSON object
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// The members' addresses for clients
    #[arg(long, value_name = "IP:PORT[,IP:PORT...]", value_delimiter = ',', required = true)]
    etcd: Vec<SocketAddr>,
    /// Connections, each with one request in flight
    #[arg(short, long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..))]
    connections: u16,
    /// Keys in the key space
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Length of a value, bytes
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Put this many keys in each request, as a transaction
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    transaction_keys: u16,
    /// Seconds before anything is measured
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    warmup: Duration,
    /// Seconds measured
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = seconds)]
    duration: Duration,
    /// Connect to all members in turn, not only to the leader
    #[arg(long)]
    spread: bool,
}

fn seconds(text: &str) -> std::result::Result<Duration, process::units::DurationError> {
    process::units::parse_duration(text, process::units::Bare::Seconds)
}

async fn measure(args: &Args) -> Result<Value> {
    let before = etcd::find_leader(&args.etcd).await?;
    let targets = if args.spread { args.etcd.clone() } else { vec![before.address] };
    let load = Load {
        connections: args.connections,
        keys: args.keys,
        value_len: args.value_bytes,
        transaction_keys: args.transaction_keys,
        warmup: args.warmup,
        duration: args.duration,
    };
    let found = load::run(&load, &targets).await?;
    let after = etcd::find_leader(&args.etcd).await?;
    let grown = after.revision.saturating_sub(before.revision);
    if grown < found.answered() {
        return Err(format!("{} puts were answered, {grown} were done", found.answered()).into());
    }
    Ok(report(args, &before, &found))
}

/// Returns the report, with the field names that kvbench uses.
fn report(args: &Args, leader: &etcd::Leader, found: &Found) -> Value {
    let micros = |quantile| found.latency.value_at_quantile(quantile) as f64 / 1000.0;
    json!({
        "address": leader.address.to_string(),
        "version": leader.version,
        "connections": args.connections,
        "spread": args.spread,
        "sets": found.latency.len(),
        "ops_per_second": found.latency.len() as f64 / found.elapsed.as_secs_f64(),
        "latency_us": { "p50": micros(0.5), "p99": micros(0.99), "max": micros(1.0) },
    })
}

fn run(args: &Args) -> Result<()> {
    // Use one thread per processor, so that the servers never wait for a thread of this client.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let report = runtime.block_on(measure(args))?;
    writeln!(std::io::stdout(), "{report}")?;
    Ok(())
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If standard error cannot be written, there is no other way to report the error.
            drop(writeln!(std::io::stderr(), "kvbench-etcd: {error}"));
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn seconds_may_have_a_fraction_but_not_be_negative() {
        assert_eq!(seconds("0.5"), Ok(Duration::from_millis(500)));
        assert!(seconds("-1").is_err() && seconds("soon").is_err());
    }
}
