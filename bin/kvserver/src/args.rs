//! The command line of `kvserver`.
//!
//! Everything that can be checked without a disk or socket is checked here and reported as wrong usage (exit 2).

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use bitcask::SyncPolicy;
use clap::Parser;
use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::error::ErrorKind;
use cluster::Endpoint;
use execution::BudgetName;
use log::LevelFilter;
use node::EcsAddress;
use process::flags::{long_form, parse_count, parse_level};
use process::units::{
    Bare, DurationError, SizeError, YEAR, parse_duration, parse_duration_within, parse_size,
    parse_size_within,
};
use protocol::Dialect;

/// A Ringcask server: keeps keys and values on disk and answers requests, one line each.
///
/// Prints `listening <ip:port>` when it is ready, and logs to standard error. SIGTERM or SIGINT ends it cleanly.
/// Exit code: 0 done, 1 failed (one line says why), 2 wrong usage.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "kvserver",
    version = process::VERSION,
    args_override_self = true,
    after_help = "Also: -ll LEVEL for --log-level. Sizes: 4096, 64KiB, 16MiB, 2GiB. Times may have a unit: 500ms, 30s, 10m, 2h, 7d. Of a flag that is given twice the last one counts.\n\
        Each flag can come from a variable, such as RINGCASK_SERVER_LOG_LEVEL=debug or RINGCASK_SERVER_STAY=true. The command line takes precedence."
)]
pub struct Args {
    /// Address or name to listen on; 0.0.0.0 for all addresses of the machine
    #[arg(short, long, value_name = "HOST", default_value = "127.0.0.1")]
    pub address: String,

    /// TCP port to listen on; 0 lets the system choose
    #[arg(short, long, value_name = "PORT", default_value_t = 5153)]
    pub port: u16,

    /// Another TCP port, for clients of Redis only; 0 lets the system choose [default: they use --port, too]
    #[arg(long, value_name = "PORT")]
    pub redis_port: Option<u16>,

    /// What INFO, HELLO and CLUSTER tell Redis clients [default: cluster with --bootstrap, else standalone]
    #[arg(long, value_name = "MODE")]
    pub redis_mode: Option<RedisMode>,

    /// Name under which Sentinel clients find a server; for several, repeat the flag or use commas
    #[arg(long, value_name = "NAME", default_value = "mymaster", value_delimiter = ',', value_parser = parse_sentinel_name)]
    pub sentinel_name: Vec<String>,

    /// A TCP port that is only a Sentinel; the other ports then are none. 0 lets the system choose
    #[arg(long, value_name = "PORT")]
    pub sentinel_port: Option<u16>,

    /// Where clients reach --sentinel-port [default: that port of the host for Redis clients]
    #[arg(long, value_name = "HOST:PORT", requires = "sentinel_port")]
    pub sentinel_advertise: Option<Endpoint>,

    /// Have clients of --sentinel-port log in as one of --users [default: they need no password]
    #[arg(long, requires_all = ["sentinel_port", "users"])]
    pub sentinel_login: bool,

    /// Most processor time of a Lua script, in milliseconds. Beyond 10 ms it holds up only the writes to its own keys
    #[arg(long, value_name = "MS", default_value = "15000", value_parser = parse_script_time)]
    pub max_script_ms: Duration,

    /// Forces an execution path, for tests
    #[arg(long, hide = true, value_enum, default_value_t = BudgetName::Usual)]
    pub budget: BudgetName,

    /// TCP port for monitors: `/metrics` for Prometheus, `/healthz` and `/readyz` for load balancers; 0 lets the system choose
    #[arg(long, value_name = "PORT")]
    pub metrics_port: Option<u16>,

    /// Address or name on which --metrics-port listens; everyone who can reach it can read
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1", requires = "metrics_port")]
    pub metrics_address: String,

    /// Folder for the data; created if it does not exist
    #[arg(short, long, value_name = "FOLDER", default_value = "ringcask-data",
          value_parser = PathBufValueParser::new().map(full_path))]
    pub dir: PathBuf,

    /// Address of the configuration service (ECS), `ip:port` or `name:port`, or those of its nodes with commas: the server is one of
    /// its cluster [default: a cluster of one]
    #[arg(short, long, value_name = "IP:PORT[,…]")]
    pub bootstrap: Option<EcsAddress>,

    /// Machine, rack or site of this server: a slot's copies go to different zones [default: the host of its advertised address]
    #[arg(long, value_name = "NAME")]
    pub zone: Option<cluster::Zone>,

    /// Start as a standby: join the ring only when an operator asks for it (`kvclient cluster join`)
    #[arg(long, requires = "bootstrap")]
    pub standby: bool,

    /// If the folder of a standalone server has both pinned and spread keys of these databases, serve the spread ones
    #[arg(long, value_name = "DATABASES", value_delimiter = ',', conflicts_with = "bootstrap")]
    #[arg(value_parser = clap::value_parser!(u8).range(..i64::from(record_names::STORED_DATABASE_COUNT)))]
    pub unpin: Vec<u8>,

    /// Start a standalone server that has lost records. Its refusal names the ID, which accepts no later loss
    #[arg(long, value_name = "ID")]
    pub accept_loss: Option<String>,

    /// On SIGTERM, let the other copies take over and keep the place on the ring, for a restart [default: hand all slots over and leave the ring, if as many servers as `ecs --replicas` remain]
    #[arg(long)]
    pub stay: bool,

    /// Longest time for leaving the ring, in seconds; after it the server stops and remains a member
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = parse_timeout)]
    pub leave_timeout_s: Duration,

    /// After `kvclient cluster leave`, wait for a signal instead of exiting. For supervisors that would start it again, so that it joins
    #[arg(long)]
    pub wait_after_leave: bool,

    /// File whose first line is the secret that servers and ECS share, 1 to 256 bytes
    #[arg(long, value_name = "FILE", requires = "bootstrap")]
    pub secret_file: Option<PathBuf>,

    /// Time between two heartbeats or lease renewals to each other server, in milliseconds
    #[arg(long, value_name = "MS", default_value = "100", value_parser = parse_failure_timeout)]
    pub beacon_ms: Duration,

    /// How long a primary may serve reads after a heartbeat from each replica, in milliseconds
    #[arg(long, value_name = "MS", default_value = "400", value_parser = parse_failure_timeout)]
    pub lease_ms: Duration,

    /// How long a replica may serve reads after a heartbeat from its primary, in milliseconds
    #[arg(long, value_name = "MS", default_value = "400", value_parser = parse_failure_timeout)]
    pub read_lease_ms: Duration,

    /// Silence after which a replica asks for its primary to be replaced, in milliseconds. It must be longer than both leases,
    /// and the same for all servers and the ECS
    #[arg(long, value_name = "MS", default_value = "1000", value_parser = parse_failure_timeout)]
    pub grace_ms: Duration,

    /// Silence after which a primary asks for a replica to be removed, in milliseconds
    #[arg(long, value_name = "MS", default_value = "600", value_parser = parse_failure_timeout)]
    pub silence_ms: Duration,

    /// How long a server that sends heartbeats may make no progress before it is replaced, in milliseconds: the longest sync
    /// that counts as slow and not as hung
    #[arg(long, value_name = "MS", default_value = "3000", value_parser = parse_failure_timeout)]
    pub stall_ms: Duration,

    /// Rate at which this server copies data to other servers, in bytes a second
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_rate)]
    pub move_rate: u64,

    /// Where other servers and clients reach this one, by IP address or host name [default: the one they connected to]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<Endpoint>,

    /// Where Redis clients reach it, if that is elsewhere: a published port or a load balancer [default: the advertised host]
    #[arg(long, value_name = "HOST:PORT")]
    pub redis_advertise: Option<Endpoint>,

    /// Where Redis clients reach all servers, such as at a load balancer; `kvclient app add` prints it. Give every server the same
    #[arg(long, value_name = "HOST:PORT")]
    pub one_address: Option<Endpoint>,

    /// File to append the log to [default: standard error]
    #[arg(short, long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,

    /// Least severe level logged: off, error, warn, info, debug or trace (ALL, FINE, SEVERE … are understood)
    #[arg(long, value_name = "LEVEL", default_value = "info", value_parser = parse_level)]
    pub log_level: LevelFilter,

    /// When writes are synced to disk: `always` before the reply, `interval=MS` at most MS milliseconds after it, or
    /// `never`, which leaves it to the operating system
    #[arg(long, value_name = "POLICY", default_value = "always", value_parser = parse_sync)]
    pub sync: SyncPolicy,

    /// Folder in which clients may create backups [default: anywhere if only this machine can connect, else nowhere]
    #[arg(long, value_name = "FOLDER")]
    pub backup_dir: Option<PathBuf>,

    /// Format of the replies: native, toronto or tum
    #[arg(long, value_name = "NAME", default_value = "native", value_parser = parse_dialect)]
    pub dialect: Dialect,

    /// Longest key, in bytes (1 to 65535); without this flag Redis clients may use 4096 [default: 1024]
    #[arg(long, value_name = "BYTES", value_parser = parse_key_len)]
    pub max_key_bytes: Option<usize>,

    /// Longest value, in bytes (at most 128MiB)
    #[arg(long, value_name = "BYTES", default_value = "16MiB", value_parser = parse_value_len)]
    pub max_value_bytes: usize,

    /// Most client connections at one time; further ones are refused
    #[arg(long, value_name = "COUNT", default_value_t = 4096, value_parser = parse_count)]
    pub max_connections: usize,

    /// Most memory of the process, in bytes (at least 64MiB). Keys may take 50 to 60 % of it; then what adds keys is refused
    /// [default: 15/16 of the lowest of the cgroup's limit, the rlimits and the machine's memory]
    #[arg(long, value_name = "BYTES", value_parser = parse_memory_len)]
    pub max_memory: Option<u64>,

    /// Memory for large requests and long pipelines that are being received, in bytes; requests that do not fit wait. The same limit applies
    /// separately to writes that wait for the log, to large replies, and to replies that wait for slow readers. Open transactions,
    /// watched keys and subscriptions may have twice as much together [default: 1/16 of --max-memory, at most 256MiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub buffer_bytes: Option<u64>,

    /// Seconds without a request after which a connection is closed; 0 for never [default: 300, and never for Redis clients]
    #[arg(long, value_name = "SECONDS", value_parser = parse_idle_timeout)]
    pub idle_timeout_s: Option<Duration>,

    /// Longest time for receiving one request, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_timeout)]
    pub request_timeout_s: Duration,

    /// Seconds after which a client that does not read its replies is disconnected [default: after 10, but only if
    /// others wait for its memory or its pipeline is too long]
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    pub write_timeout_s: Option<Duration>,

    /// Size at which a data file is closed and a new one started, in bytes (64KiB to 2GiB)
    #[arg(long, value_name = "BYTES", default_value = "128MiB", value_parser = parse_file_len)]
    pub file_bytes: u64,

    /// Free disk space reserved for deletes and merges, in bytes; puts are refused when only this much is left
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_size)]
    pub reserve_bytes: u64,

    /// Memory for the cache of recent records, in bytes; 0 turns the cache off. It shrinks when keys need the memory
    /// [default: 1/8 of --max-memory, at most 256MiB]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub cache_bytes: Option<u64>,

    /// Percentage of dead bytes in the data files at which merges start (1 to 95). While more than 1 MiB a second is written, it
    /// is two thirds higher, up to 50. Merges also wait for dead bytes of half of --file-bytes, while the disk has free space for twice as much
    #[arg(long, value_name = "PERCENT", default_value_t = 30,
          value_parser = clap::value_parser!(u8).range(1..=95))]
    pub merge_dead_percent: u8,

    /// Rate at which merges read data, in bytes a second; up to 16 times as much when there are far too many dead bytes
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_rate)]
    pub merge_rate: u64,

    /// Read all files once in so many seconds, to find and repair damage; 0: only for `kvclient cluster verify`
    #[arg(long, value_name = "SECONDS", default_value = "604800", value_parser = parse_scrub_interval)]
    pub scrub_interval_s: Duration,

    /// Rate at which the scrub reads files, in bytes a second
    #[arg(long, value_name = "BYTES", default_value = "16MiB", value_parser = parse_rate)]
    pub scrub_rate: u64,

    /// TLS and users
    #[command(flatten)]
    pub access: access::ServerFlags,
}

/// What a server calls itself to Redis clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RedisMode {
    /// One Redis, with databases and commands on any keys
    Standalone,
    /// A Redis Cluster, which cluster clients need
    Cluster,
}

/// Default maximum key length for Redis clients. Caches use whole URLs as keys.
const REDIS_KEY_LEN_MAX: usize = 4096;

impl Args {
    /// Returns the limits of the line protocol.
    pub(crate) fn limits(&self) -> protocol::Limits {
        let key_len_max = self.max_key_bytes.unwrap_or(protocol::KEY_LEN_MAX);
        protocol::Limits { key_len_max, value_len_max: self.max_value_bytes }
    }

    /// Returns the maximum key length for Redis clients.
    pub(crate) fn redis_key_len_max(&self) -> usize {
        self.max_key_bytes.unwrap_or(REDIS_KEY_LEN_MAX)
    }

    /// Returns the settings of the scrub.
    #[must_use]
    pub fn scrub_settings(&self) -> node::ScrubSettings {
        node::ScrubSettings {
            interval: Some(self.scrub_interval_s).filter(|it| !it.is_zero()),
            rate: self.scrub_rate,
        }
    }

    /// Reads a command line, the program's name first.
    ///
    /// Returns the parser's error, or the help text if that was requested. The error knows its
    /// output stream and exit code.
    pub fn parse_from_argv(argv: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let args = Self::try_parse_from(argv.into_iter().map(long_form))?;
        let wrong = |text: String| clap::Error::raw(ErrorKind::ValueValidation, text + "\n");
        args.cluster_config().check().map_err(|error| wrong(error.to_string()))?;
        Ok(args)
    }

    /// Returns the settings of a server in a cluster.
    #[must_use]
    pub fn cluster_config(&self) -> cluster::Config {
        cluster::Config {
            beacon_every: self.beacon_ms,
            lease: self.lease_ms,
            read_lease: self.read_lease_ms,
            grace: self.grace_ms,
            silence_max: self.silence_ms,
            stall: self.stall_ms,
            move_rate: self.move_rate,
            is_durable_when_written: self.sync != SyncPolicy::Always,
            ..cluster::Config::default()
        }
    }
}

fn parse_sync(text: &str) -> Result<SyncPolicy, String> {
    let interval =
        text.strip_prefix("interval=").map(|time| parse_duration(time, Bare::Milliseconds));
    match (text, interval) {
        ("always", _) => Ok(SyncPolicy::Always),
        ("never", _) => Ok(SyncPolicy::Never),
        (_, Some(Ok(interval))) if !interval.is_zero() => Ok(SyncPolicy::Interval(interval)),
        _ => {
            Err("expected always, never or interval=MS (milliseconds from 1, or a time such as 2s)"
                .into())
        }
    }
}

/// Returns the absolute path, so that logs and `info` show a path that is valid everywhere.
fn full_path(path: PathBuf) -> PathBuf {
    std::path::absolute(&path).unwrap_or(path)
}

/// Parses a Sentinel name. It must have no spaces, because clients split the message of
/// `+switch-master` at spaces.
fn parse_sentinel_name(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(|it: char| it.is_whitespace() || it.is_control()) {
        return Err("expected a name without spaces".into());
    }
    Ok(text.to_owned())
}

fn parse_dialect(text: &str) -> Result<Dialect, String> {
    text.parse().or(Err("expected native, toronto or tum".into()))
}

fn parse_key_len(text: &str) -> Result<usize, SizeError> {
    let len = parse_size_within(text, 1..=bitcask::Config::KEY_LEN_CEILING as u64)?;
    usize::try_from(len).or(Err(SizeError::TooLarge(usize::MAX as u64)))
}

fn parse_value_len(text: &str) -> Result<usize, SizeError> {
    let len = parse_size_within(text, 0..=bitcask::Config::VALUE_LEN_CEILING as u64)?;
    usize::try_from(len).or(Err(SizeError::TooLarge(usize::MAX as u64)))
}

fn parse_file_len(text: &str) -> Result<u64, SizeError> {
    parse_size_within(text, 64 << 10..=bitcask::Config::FILE_LEN_CEILING)
}

/// Parses `--max-memory`. The program itself needs half of the smallest allowed limit.
fn parse_memory_len(text: &str) -> Result<u64, SizeError> {
    parse_size_within(text, 64 << 20..=1 << 50)
}

fn parse_rate(text: &str) -> Result<u64, SizeError> {
    parse_size_within(text, 64 << 10..=u64::MAX)
}

/// Shortest allowed lease or timeout.
const TIME_MIN: Duration = Duration::from_millis(1);

/// Longest allowed lease or failure timeout. Nobody wants more than ten minutes without writes.
const FAILURE_TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// Longest allowed timeout for a connection or for leaving the ring. A longer one is a mistake.
const TIMEOUT_MAX: Duration = YEAR;

fn parse_failure_timeout(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Milliseconds, TIME_MIN..=FAILURE_TIMEOUT_MAX)
}

fn parse_timeout(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, TIME_MIN..=TIMEOUT_MAX)
}

fn parse_idle_timeout(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, Duration::ZERO..=TIMEOUT_MAX)
}

fn parse_script_time(text: &str) -> Result<Duration, DurationError> {
    let range = Duration::from_millis(100)..=Duration::from_secs(60);
    parse_duration_within(text, Bare::Milliseconds, range)
}

fn parse_scrub_interval(text: &str) -> Result<Duration, DurationError> {
    parse_duration(text, Bare::Seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::parse_from_argv(line.split(' ').map(OsString::from))
    }

    #[test]
    fn short_and_long_forms_of_the_common_flags_are_parsed() {
        for line in [
            "kvserver -a ::1 -p 0 -d data -l log.txt -ll FINE",
            "kvserver --address ::1 --port 0 --dir data --log-file log.txt --log-level debug",
        ] {
            let args = parse(line).unwrap();
            assert_eq!((args.address.as_str(), args.port), ("::1", 0));
            assert_eq!(args.dir, std::env::current_dir().unwrap().join("data"));
            assert_eq!(args.log_file, Some(PathBuf::from("log.txt")));
            assert_eq!(args.log_level, LevelFilter::Debug);
        }
    }

    #[test]
    fn the_default_flags_match_the_defaults_of_the_engine_and_the_protocol() {
        let (args, engine) = (parse("kvserver").unwrap(), bitcask::Config::default());
        assert_eq!(args.sync, SyncPolicy::Always);
        assert_eq!(args.limits().key_len_max, protocol::KEY_LEN_MAX);
        assert_eq!(args.max_value_bytes, protocol::VALUE_LEN_MAX);
        assert_eq!(args.file_bytes, engine.file_len_max);
        assert_eq!(args.reserve_bytes, engine.reserve_len);
        let ample = crate::memory::Sizes::of(&parse("kvserver --max-memory 4GiB").unwrap());
        assert_eq!(ample.cache_len, engine.cache_len);
        assert_eq!(args.merge_dead_percent, engine.merge.dead_percent);
        assert_eq!(args.merge_rate, engine.merge.rate);
    }

    #[test]
    fn values_at_their_limits_are_read_and_one_past_is_wrong_usage() {
        for (good, bad) in [
            ("--max-key-bytes 65535", "--max-key-bytes 65536"),
            ("--max-key-bytes 1", "--max-key-bytes 0"),
            ("--max-value-bytes 128MiB", "--max-value-bytes 134217729"),
            ("--max-value-bytes 0", "--max-value-bytes -1"),
            ("--file-bytes 2GiB", "--file-bytes 2147483649"),
            ("--file-bytes 64KiB", "--file-bytes 65535"),
            ("--max-memory 64MiB", "--max-memory 67108863"),
            ("--sync interval=1", "--sync interval=0"),
            ("--sync interval=2s", "--sync interval=2x"),
            ("--max-script-ms 100", "--max-script-ms 99"),
            ("--max-script-ms 1m", "--max-script-ms 60001"),
            ("--stall-ms 10m", "--stall-ms 600001"),
            ("--leave-timeout-s 1y", "--leave-timeout-s 1y1s"),
            ("--scrub-interval-s 0", "--scrub-interval-s never"),
            ("--sync never", "--sync sometimes"),
            ("--max-connections 1", "--max-connections 0"),
            ("--idle-timeout-s 0", "--idle-timeout-s -1"),
            ("--request-timeout-s 0.5", "--request-timeout-s 0"),
            ("--merge-dead-percent 95", "--merge-dead-percent 96"),
            ("--dialect tum", "--dialect latin"),
            ("--redis-mode cluster", "--redis-mode sentinel"),
            ("--sentinel-name a,b", "--sentinel-name a\tb"),
            ("--sentinel-name=a", "--sentinel-name="),
            ("-ll OFF", "-ll LOUD"),
            ("-p 65535", "-p 65536"),
            ("-b localhost:5152", "-b localhost"),
        ] {
            assert!(parse(&format!("kvserver {good}")).is_ok(), "{good}");
            let error = parse(&format!("kvserver {bad}")).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{bad}");
        }
    }

    #[test]
    fn a_bare_number_has_the_unit_in_the_name_of_its_flag() {
        let bare = "kvserver --max-memory 2147483648 --grace-ms 2000 --idle-timeout-s 120 \
                    --max-script-ms 1000 --scrub-interval-s 86400 --sync interval=1000";
        let with_units = "kvserver --max-memory 2GB --grace-ms 2s --idle-timeout-s 2m \
                          --max-script-ms 1s --scrub-interval-s 1d --sync interval=1s";
        let [bare, with_units] =
            [bare, with_units].map(|line| format!("{:?}", parse(line).unwrap()));
        assert_eq!(bare, with_units);
    }

    #[test]
    fn an_unsafe_combination_of_timeouts_is_wrong_usage() {
        assert!(parse("kvserver -b 127.0.0.1:5100 --standby --grace-ms 850").is_ok());
        for bad in ["--grace-ms 849", "--beacon-ms 201", "--silence-ms 449", "--lease-ms 0"] {
            let error = parse(&format!("kvserver -b 127.0.0.1:5100 {bad}")).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{bad}");
        }
    }

    #[test]
    fn the_default_cluster_flags_match_the_state_machines_defaults() {
        let args = parse("kvserver -b 127.0.0.1:5100").unwrap();
        assert_eq!(args.cluster_config(), cluster::Config::default());
        assert!(parse("kvserver --standby").is_err(), "of no cluster");
    }
}
