//! The command line of `kvbench queues`.

use std::net::SocketAddr;
use std::time::Duration;

use access::ClientFlags;
use clap::{Args, value_parser};

use super::workload::Workload;
use crate::number;

/// Maximum number of connections. Each has a thread.
const CONNECTION_COUNT_MAX: i64 = 1_000;

/// Maximum pipeline depth. A pipeline is written before any reply is read, so either the requests
/// or the replies must fit into the socket buffers.
const DEPTH_MAX: i64 = 1_000;

/// The arguments of `kvbench queues`.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueuesArgs {
    /// What one operation is
    #[arg(value_enum)]
    pub(super) workload: Workload,

    /// Servers that speak Redis's protocol. The connections are spread evenly over them
    #[arg(short, long, value_name = "IP:PORT[,IP:PORT...]", default_value = "127.0.0.1:5153")]
    #[arg(value_delimiter = ',', value_parser = crate::args::address)]
    pub(super) server: Vec<SocketAddr>,

    /// Number of connections; for xadd and brpop, of consumers beside the one producer
    #[arg(short, long, value_name = "COUNT", default_value_t = 50)]
    #[arg(value_parser = value_parser!(u32).range(1..=CONNECTION_COUNT_MAX))]
    pub(super) connections: u32,

    /// Send an operation's requests so many times in one pipeline. It still counts as one
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u32).range(1..=DEPTH_MAX))]
    pub(super) depth: u32,

    /// How long connections begin new operations
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = number::duration)]
    pub(super) duration: Duration,

    /// A burst: each connection does one operation
    #[arg(long)]
    pub(super) once: bool,

    /// Wait so long after each operation
    #[arg(long, value_name = "SECONDS", value_parser = number::duration)]
    pub(super) pause: Option<Duration>,

    /// Number of lists that the consumers of brpop wait for
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    pub(super) lists: u16,

    /// Trim the stream of job with `MAXLEN =`, for servers that lack `MAXLEN ~`
    #[arg(long)]
    pub(super) exact_trim: bool,

    /// The database
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(super) database: u8,

    /// The beginning of all keys, which may have a {tag}. No key may have it yet. The keys are not
    /// deleted afterwards [default: a random one]
    #[arg(long, default_value_t = format!("kvbench{}:", fastrand::u32(..)))]
    #[arg(hide_default_value = true)]
    pub(super) prefix: String,

    /// Print `ready` when connected. Wait for a line of input then and after the report, so that
    /// the caller can read the servers' counters
    #[arg(long)]
    pub(super) stepwise: bool,

    /// Has no effect: `kvclient bench` adds it in a pipe
    #[arg(long, hide = true)]
    json: bool,

    #[command(flatten)]
    pub(super) access: ClientFlags,
}
