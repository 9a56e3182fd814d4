//! The command line of `kvbench`.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use crate::floor::FloorArgs;
use crate::mix::Mix;
use crate::number;
use crate::outage::OutageArgs;
use crate::queues::QueuesArgs;
use crate::target::{Protocol, Target};

const EXAMPLES: &str = "\
Mixes:
  get, set    only gets, only sets
  mixed=P     P % gets, the rest sets
  a           YCSB A: 50 % gets, 50 % sets
  b           YCSB B: 95 % gets, 5 % sets
  c           YCSB C: gets
  d           YCSB D: 95 % gets of what was inserted last, 5 % inserts
  e           YCSB E: 95 % scans of 1 to 100 entries, 5 % inserts. Only Ringcask has scans. Keys have no order, so each
              scan starts where the last one ended. Scans count as gets
  f           YCSB F: 50 % gets, 50 % read-modify-writes (a get, then a set; they count as two requests)
  Mixes a to f choose keys by a Zipf distribution, and the others uniformly. --dist overrides this.

Counts may end in k, m, g (powers of 1,000) or ki, mi, gi (powers of 1,024). In sizes, k and KiB are both 1,024.
Durations are in seconds; 500ms and 2m work too.

Latency is measured from the moment the batch is written. With --rate it is measured from the moment the
request was due, so that it includes the time that requests wait while the server stalls.

Examples:
  kvbench --load --mix get
  kvbench -s 127.0.0.1:6379 --proto redis --mix a --depth 16 --json
  kvbench -s 127.0.0.1:7001,127.0.0.1:7002 --mix set --compare redis@127.0.0.1:6379 --redis-wait 2
  kvbench outage -s 127.0.0.1:7001,127.0.0.1:7002 --duration 30
  kvbench queues job -s 127.0.0.1:7001,127.0.0.1:7002 -c 300
  kvbench --mix set --compare redis@127.0.0.1:6379 --compare memcached@127.0.0.1:11211

Exit code: 0 if all went well, 1 if the run failed or a reply was wrong, refused or unknown, 2 for wrong usage.";

/// Measures the throughput and latency of a key-value server, and checks every value that it reads.
#[derive(Debug, Parser)]
#[command(name = "kvbench", version = process::VERSION, after_help = EXAMPLES)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    /// Run another measurement
    #[command(subcommand)]
    pub(crate) mode: Option<Mode>,

    /// Server to measure. For a Ringcask cluster, name any server: kvbench finds the others and sends each request to the
    /// server of its key. For Redis Cluster, name several
    #[arg(short, long, value_name = "IP:PORT[,IP:PORT...]", default_value = "127.0.0.1:5153")]
    #[arg(value_delimiter = ',', value_parser = address)]
    pub(crate) server: Vec<SocketAddr>,

    /// Protocol of the server
    #[arg(long, value_enum, default_value_t = Protocol::Ringcask)]
    pub(crate) proto: Protocol,

    /// Also measure this server or cluster, in alternating runs (A B A B …), and show ratios. May be repeated.
    /// It gets neither TLS nor a login
    #[arg(long, value_name = "PROTO@IP:PORT[,IP:PORT...]", value_parser = target)]
    pub(crate) compare: Vec<Target>,

    /// Number of connections. Each has its own thread
    #[arg(short, long, value_name = "COUNT", default_value = "50", value_parser = number::count)]
    pub(crate) connections: u64,

    /// Number of requests that a connection sends before it waits for the replies
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = number::count)]
    pub(crate) depth: u64,

    /// Mix of requests: get, set, mixed=PERCENT, or YCSB a to f (see below)
    #[arg(long, value_name = "MIX", default_value = "get")]
    pub(crate) mix: Mix,

    /// Distribution of the keys [default: depends on the mix]
    #[arg(long, value_enum)]
    pub(crate) dist: Option<Dist>,

    /// Number of different keys
    #[arg(long, value_name = "COUNT", default_value = "1m", value_parser = number::count)]
    pub(crate) keys: u64,

    /// Length of a key in bytes
    #[arg(long, value_name = "BYTES", default_value = "16", value_parser = process::units::parse_size)]
    pub(crate) key_bytes: u64,

    /// Length of a value in bytes: a number, or a range FROM-TO
    #[arg(long, value_name = "BYTES", default_value = "100", value_parser = number::range)]
    pub(crate) value_bytes: RangeInclusive<usize>,

    /// In a Ringcask cluster, send gets to all servers that have a copy of the key, not only to its primary
    #[arg(long)]
    pub(crate) spread_reads: bool,

    /// In a cluster, use each connection for one server and its keys only, as redis-benchmark does. Without this flag, each
    /// connection has a socket to every server, as a client has
    #[arg(long, conflicts_with = "spread_reads")]
    pub(crate) pin: bool,

    /// For Redis, send WAIT for this number of replicas after each batch with sets. The sets count as answered when WAIT is
    #[arg(long, value_name = "COPIES", default_value_t = 0)]
    pub(crate) redis_wait: u32,

    /// In Redis's protocol, send each set as MULTI, this many SETs and EXEC. Their keys are the set's with `+0`, `+1` and so on
    #[arg(long, value_name = "COUNT", default_value_t = 0, conflicts_with = "load")]
    pub(crate) transaction_keys: u16,

    /// Store every key once before the measurement
    #[arg(long)]
    pub(crate) load: bool,

    /// With --load: delete the stored and the inserted keys after the measurement
    #[arg(long, requires = "load", conflicts_with = "transaction_keys")]
    pub(crate) clean: bool,

    /// Requests per second over all connections, sent on time even if replies are late [default: as many as possible]
    #[arg(long, value_name = "PER-SECOND", value_parser = number::count)]
    pub(crate) rate: Option<u64>,

    /// Length of the warm-up before each run
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = number::duration)]
    pub(crate) warmup: Duration,

    /// Length of each run
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = number::duration)]
    pub(crate) duration: Duration,

    /// End each run after this number of requests instead. With --load, 0 stores the keys and measures nothing
    #[arg(long, value_name = "COUNT", conflicts_with = "duration", value_parser = number::count)]
    pub(crate) ops: Option<u64>,

    /// Number of runs. The report adds their medians
    #[arg(long, value_name = "COUNT", default_value = "1", value_parser = number::count)]
    pub(crate) runs: u64,

    /// Seed of the first run's requests. Each further run takes the next. A repeated seed asks for the same keys, which
    /// a server may have cached
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(crate) seed: u32,

    /// Print one JSON object instead of a table
    #[arg(long)]
    pub(crate) json: bool,

    /// Print one row of a Markdown table with this title: the median of ops/s, and the ratio to each --compare
    #[arg(long, value_name = "TITLE", conflicts_with = "json")]
    pub(crate) row: Option<String>,

    /// TLS and the user for --server
    #[command(flatten)]
    pub(crate) access: access::ClientFlags,
}

/// Another measurement.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Mode {
    /// Measure how long writes wait while a cluster changes, and check that it loses no acknowledged write
    Outage(OutageArgs),
    /// Measure the work of job queues in Redis's protocol, check every reply, and print JSON
    Queues(QueuesArgs),
    /// Run a model of a server, whose rate is the most that a thread for each connection and a sync at every copy allow.
    /// It answers each Redis command with +OK when all copies have synced its bytes, and executes nothing
    Floor(FloorArgs),
}

/// A distribution of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dist {
    /// Every key is equally likely
    Uniform,
    /// The scrambled Zipf distribution of YCSB, with constant 0.99
    Zipf,
}

/// Reads an address, whose host may be a name. Prefers IPv4 if the name has several addresses.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let found = text.to_socket_addrs().map_err(|error| error.to_string())?;
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| "the name has no address".into())
}

fn target(text: &str) -> Result<Target, String> {
    let (proto, address) = text.split_once('@').ok_or("expected PROTO@IP:PORT")?;
    let protocol = Protocol::from_str(proto, true)?;
    Ok(Target::plain(protocol, address.split(',').map(self::address).collect::<Result<_, _>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_may_be_a_name() {
        assert_eq!(address("localhost:7"), Ok(SocketAddr::from(([127, 0, 0, 1], 7))));
        for wrong in ["localhost", "127.0.0.1", "127.0.0.1:x", ":7:"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_target_is_a_protocol_at_an_address() {
        let found = target("redis@127.0.0.1:6379").unwrap();
        assert_eq!((found.protocol, found.address().port()), (Protocol::Redis, 6379));
        let found = target("ringcask@127.0.0.1:1,127.0.0.1:2").unwrap();
        assert!(found.is_cluster() && found.addresses() == "127.0.0.1:1,127.0.0.1:2");
        for text in ["", "redis", "redis@", "mysql@127.0.0.1:1", "redis@localhost", "@127.0.0.1:1"]
        {
            assert!(target(text).is_err(), "{text}");
        }
    }
}
