//! The command line of `ecs`.
//!
//! Everything that can be checked without a disk or socket is checked here and reported as wrong usage (exit 2).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Args as ClapArgs, CommandFactory as _, Parser, Subcommand};
use cluster::coordinator::elastic::{By, Elastic, Limits, Mode};
use cluster::coordinator::spawn::{self, SPAWN_COUNT_MAX};
use cluster::lines::{REPLICA_COUNT_MAX, is_address};
use log::LevelFilter;
use process::flags::{long_form, parse_count, parse_level};
use process::units::{Bare, DurationError, SizeError, parse_duration_within, parse_size_within};

use crate::spawn::template::Template;

/// Default number of copies of each slot.
pub(crate) const REPLICAS: usize = 3;

/// The configuration service of a Ringcask cluster: decides who is on the ring and who holds each slot.
///
/// Servers register here (`kvserver -b ADDRESS`) and receive the map. Reads and writes do not pass through the ECS
/// and continue while it is down. Start three nodes with the same --join, and any one of them may fail. It prints `listening <ip:port>` when it is ready, and logs to standard error.
/// SIGTERM or SIGINT ends it cleanly. Exit code: 0 done, 1 failed (one line says why), 2 wrong usage.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "ecs",
    version = process::VERSION,
    args_conflicts_with_subcommands = true,
    args_override_self = true,
    after_help = "Also: -ll LEVEL for --log-level. Sizes: 4096, 64KiB, 16MiB, 60GiB. Times may have a unit: 500ms, 30s, 10m, 2h, 7d. Of a flag that is given twice the last one counts.\n\
        Each flag can come from a variable, such as RINGCASK_ECS_LOG_LEVEL=debug or RINGCASK_ECS_INSECURE=true. The command line takes precedence."
)]
pub struct Args {
    /// What to do instead of serving
    #[command(subcommand)]
    pub command: Option<Task>,

    /// The settings of the service
    #[command(flatten)]
    pub serve: Serve,
}

/// The commands of `ecs` besides serving.
#[derive(Clone, Debug, Subcommand)]
pub enum Task {
    /// Makes a new folder from the newest map that the servers keep, when the old folder is lost
    ///
    /// The new folder is that of a single node, which others can join. The old ECS must have ended for good. Each server is asked for its map, and the newest one is used. Ask all
    /// servers of that map, because a server may know a decision that no other knows.
    Rebuild(Rebuild),
}

/// The settings of the service.
#[derive(Clone, Debug, ClapArgs)]
pub struct Serve {
    /// Address or name to listen on; 0.0.0.0 for all addresses of the machine
    #[arg(short, long, value_name = "HOST", default_value = "127.0.0.1")]
    pub address: String,

    /// TCP port to listen on; 0 lets the system choose
    #[arg(short, long, value_name = "PORT", default_value_t = 5152)]
    pub port: u16,

    /// All nodes of the ECS, this one too; give each node the same list. A node on an empty folder joins the others, and the first
    /// of the list founds a cluster when all are empty. Three or five nodes decide by majority [default: an empty folder founds a
    /// cluster at once]
    #[arg(long, value_name = "HOST:PORT[,…]", value_delimiter = ',', value_parser = parse_node)]
    pub join: Vec<String>,

    /// Where other nodes, servers and clients reach this node [default: the listening address]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_node)]
    pub advertise: Option<String>,

    /// This node's zone, for the warning that one zone has the majority [default: that of the servers on its host, or the host]
    #[arg(long, value_name = "NAME")]
    pub zone: Option<cluster::Zone>,

    /// Hold the cluster at this format level, so that an upgrade can be taken back, until `kvclient cluster raise-level`. A level below 9 counts as 9
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(u8).range(..=i64::from(cluster::Level::OWN.0)))]
    pub max_format_level: Option<u8>,

    /// Databases that a new cluster pins, such as 0,3: each keeps all its keys in one slot. Later use `kvclient cluster pin`
    #[arg(long, value_name = "DATABASES", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(..i64::from(record_names::DATABASE_COUNT)))]
    pub pin: Vec<u8>,

    /// For a standby site: found the cluster only with the folder that `kvclient restore --finish` has promoted. Empty servers wait for it, and --pin has no effect
    #[arg(long)]
    pub await_data: bool,

    /// Use a node's folder that was moved or copied: it is the newest and only copy
    #[arg(long)]
    pub moved: bool,

    /// TCP port for monitors: `/metrics` for Prometheus, `/healthz` and `/readyz` for load balancers; 0 lets the system choose
    #[arg(long, value_name = "PORT")]
    pub metrics_port: Option<u16>,

    /// Address or name on which --metrics-port listens; everyone who can reach it can read
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1", requires = "metrics_port")]
    pub metrics_address: String,

    /// TCP port for browsers: a page that shows the cluster and changes nothing; 0 lets the system choose
    #[arg(long, value_name = "PORT")]
    pub page_port: Option<u16>,

    /// Address or name on which --page-port listens; everyone who can reach it can read
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1", requires = "page_port")]
    pub page_address: String,

    /// Folder for the decisions; created if it does not exist
    #[arg(short, long, value_name = "FOLDER", default_value = "ringcask-ecs")]
    pub dir: PathBuf,

    /// File to append the log to [default: standard error]
    #[arg(short, long, value_name = "FILE")]
    pub log_file: Option<PathBuf>,

    /// Least severe level logged: off, error, warn, info, debug or trace (ALL, FINE, SEVERE … are understood)
    #[arg(long, value_name = "LEVEL", default_value = "info", value_parser = parse_level)]
    pub log_level: LevelFilter,

    /// Number of copies of each slot (1 to 16); it cannot be changed later [default: 3]
    #[arg(long, value_name = "COUNT", value_parser = parse_replicas)]
    pub replicas: Option<usize>,

    /// Complete copies that a slot needs to accept writes; at most --replicas [default: 2 once all slots have had 3, else 1]
    #[arg(long, value_name = "COUNT", value_parser = parse_replicas)]
    pub min_copies: Option<usize>,

    /// Slots that the ring is cut into, fixed when the folder is made: a power of two up to 4096 [default: 4096]
    #[arg(long, value_name = "COUNT", value_parser = parse_slots, hide = true)]
    pub slots: Option<u16>,

    /// Most arcs of the ring that a joining server gets (1 to 256)
    #[arg(long, value_name = "COUNT", default_value_t = 8,
          value_parser = clap::value_parser!(u16).range(1..=256))]
    pub tokens: u16,

    /// How long a server may be away before its slots go to other servers, in milliseconds
    #[arg(long, value_name = "MS", default_value = "10000", value_parser = parse_grace)]
    pub rejoin_grace_ms: Duration,

    /// The --grace-ms of the servers, in milliseconds; for this long after its start the ECS declares no server absent
    #[arg(long, value_name = "MS", default_value = "1000", value_parser = parse_grace)]
    pub grace_ms: Duration,

    /// What to do when servers are too full, too empty or unevenly loaded: nothing (off), suggest changes (suggest), or let
    /// standby servers join, return others to standby and rebalance (on)
    #[arg(long, value_name = "MODE", default_value = "suggest", value_parser = parse_mode)]
    pub elastic: Mode,

    /// Bytes stored on the fullest server above which another server joins [default: none: the number of servers stays]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    pub scale_up_bytes: Option<u64>,

    /// The emptiest server returns to standby if no other server would then store more than this many bytes; at most
    /// 80 % of --scale-up-bytes [default: half of --scale-up-bytes]
    #[arg(long, value_name = "BYTES", requires = "scale_up_bytes", value_parser = parse_bytes)]
    pub scale_down_bytes: Option<u64>,

    /// What rebalancing makes even: stored bytes (bytes), or the operations that primaries serve (ops)
    #[arg(long, value_name = "WHAT", default_value = "bytes", value_parser = parse_by)]
    pub level_by: By,

    /// Seconds to wait after the start, and after each change of the ring, before the next automatic change
    #[arg(long, value_name = "SECONDS", default_value = "600", value_parser = parse_wait)]
    pub cool_down_s: Duration,

    /// The --move-rate of the servers, in bytes a second; the ECS uses it to estimate how long a move takes
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_bytes)]
    pub move_rate: u64,

    /// Command that starts another server with --standby when one is needed and none is on standby; needs --elastic
    /// on and --scale-up-bytes. It runs without a shell: spaces separate words, '…' and "…" keep them together. {ecs}
    /// becomes the ECS's address, {number} a number from 1, {dir} a folder for that number. The server must print
    /// `listening <ip:port>` on standard output. It is told to end (SIGTERM) when it was not needed for a cool-down
    #[arg(long, value_name = "COMMAND", value_parser = Template::parse)]
    pub spawn_command: Option<Template>,

    /// Most servers started by --spawn-command that may run at one time (1 to 256)
    #[arg(long, value_name = "COUNT", default_value_t = 3, requires = "spawn_command",
          value_parser = clap::value_parser!(u16).range(1..=i64::from(SPAWN_COUNT_MAX)))]
    pub spawn_max: u16,

    /// Seconds after which a started server that has not registered is stopped
    #[arg(long, value_name = "SECONDS", default_value = "60", requires = "spawn_command", value_parser = parse_wait)]
    pub spawn_timeout_s: Duration,

    /// File whose first line is the secret that servers and ECS share, 1 to 256 bytes
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,

    /// Most connections of operators and clients at one time; 1,024 more are reserved for servers
    #[arg(long, value_name = "COUNT", default_value_t = 1024, value_parser = parse_count)]
    pub max_connections: usize,

    /// TLS and users
    #[command(flatten)]
    pub access: access::ServerFlags,
}

/// The settings of a rebuild.
#[derive(Clone, Debug, ClapArgs)]
pub struct Rebuild {
    /// Servers to ask for the map they kept
    #[arg(long, value_name = "IP:PORT[,…]", value_delimiter = ',', required = true)]
    pub from: Vec<String>,

    /// The new folder; it must hold no cluster
    #[arg(short, long, value_name = "FOLDER")]
    pub dir: PathBuf,

    /// Continue without the servers that do not answer; decisions that only they know are lost
    #[arg(long)]
    pub accept_loss: bool,

    /// File with the secret of the cluster; needed if its servers have users
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,

    /// The certificates, if the servers use TLS
    #[command(flatten)]
    pub tls: access::TlsFiles,
}

impl Args {
    /// Reads a command line, the program's name first.
    ///
    /// Returns the parser's error, or the help text if that was requested. The error knows its
    /// output stream and exit code.
    pub fn parse_from_argv(argv: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let args = Self::try_parse_from(argv.into_iter().map(long_form))?;
        match args.serve.elastic().and_then(|_| args.serve.spawning()) {
            Ok(_) => Ok(args),
            Err(why) => Err(Self::command().error(ErrorKind::ValueValidation, why)),
        }
    }
}

impl Serve {
    /// Returns the settings for automatic scaling.
    ///
    /// # Errors
    /// Returns a message that says which setting is invalid.
    pub fn elastic(&self) -> Result<Elastic, &'static str> {
        let limits = match self.scale_up_bytes {
            None => None,
            Some(up) => {
                let limits = Limits::new(up, self.scale_down_bytes.unwrap_or(up / 2));
                Some(limits.ok_or(
                    "--scale-down-bytes must be at most 80 % of --scale-up-bytes: what joins in the morning would leave at night",
                )?)
            }
        };
        let (mode, level_by) = (self.elastic, self.level_by);
        let (cool_down, move_rate) = (self.cool_down_s, self.move_rate);
        Ok(Elastic { mode, limits, level_by, cool_down, move_rate })
    }

    /// Returns the values of the flags that affect the coordinator's decisions, keyed by flag name,
    /// so that nodes can compare their flags.
    pub(crate) fn deciding_flags(&self) -> BTreeMap<String, String> {
        let number = |number: Option<u64>| number.map(|number| number.to_string());
        let flags = [
            ("--slots", number(self.slots.map(u64::from))),
            ("--replicas", self.replicas.map(|count| count.to_string())),
            // Nodes up to 0.1.15 report 1 when the flag is absent, so this node does too. A second
            // entry distinguishes an explicit 1 from an absent flag.
            ("--min-copies", Some(self.min_copies.unwrap_or(1).to_string())),
            ("--min-copies 1", (self.min_copies == Some(1)).then(String::new)),
            ("--await-data", self.await_data.then(String::new)),
            ("--tokens", Some(self.tokens.to_string())),
            ("--grace-ms", Some(self.grace_ms.as_millis().to_string())),
            ("--rejoin-grace-ms", Some(self.rejoin_grace_ms.as_millis().to_string())),
            ("--elastic", Some(format!("{:?}", self.elastic))),
            ("--scale-up-bytes", number(self.scale_up_bytes)),
            ("--scale-down-bytes", number(self.scale_down_bytes)),
            ("--level-by", Some(format!("{:?}", self.level_by))),
            ("--cool-down-s", Some(self.cool_down_s.as_secs_f64().to_string())),
            ("--move-rate", Some(self.move_rate.to_string())),
            // Only the flag's presence is compared: the command may differ from machine to machine.
            ("--spawn-command", self.spawn_command.as_ref().map(|_| String::new())),
        ];
        flags.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Returns the command that starts servers, if there is one, and its limits.
    ///
    /// # Errors
    /// Returns a message that names the missing flags.
    pub fn spawning(&self) -> Result<Option<(Template, spawn::Settings)>, &'static str> {
        let Some(template) = self.spawn_command.clone() else { return Ok(None) };
        if self.elastic != Mode::On || self.scale_up_bytes.is_none() {
            return Err(
                "--spawn-command needs --elastic on and --scale-up-bytes: else no server is ever wanted",
            );
        }
        let settings = spawn::Settings {
            count_max: self.spawn_max,
            register_max: self.spawn_timeout_s,
            idle_max: self.cool_down_s,
        };
        Ok(Some((template, settings)))
    }
}

fn parse_node(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let has_port = |(host, port): (&str, &str)| {
        !["", "0.0.0.0", "[::]"].contains(&host)
            && !host.contains('/')
            && port.parse::<u16>().is_ok_and(|it| it > 0)
    };
    let is_valid = is_address(text) && text.rsplit_once(':').is_some_and(has_port);
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected ip:port or name:port at which a node can be reached")
}

fn parse_replicas(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ 1..=REPLICA_COUNT_MAX) => {
            usize::try_from(count).map_err(|error| error.to_string())
        }
        _ => Err(format!("expected a number from 1 to {REPLICA_COUNT_MAX}")),
    }
}

fn parse_slots(text: &str) -> Result<u16, String> {
    match text.parse::<u16>() {
        Ok(count) if count.is_power_of_two() && count <= hashring::SLOT_COUNT => Ok(count),
        _ => Err("expected a power of two up to 4096".into()),
    }
}

/// Longest duration that a flag accepts: a week. A longer one is a mistake.
const TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

fn parse_grace(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Milliseconds, Duration::from_millis(1)..=TIME_MAX)
}

fn parse_wait(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, Duration::from_secs(1)..=TIME_MAX)
}

fn parse_mode(text: &str) -> Result<Mode, &'static str> {
    match text {
        "off" => Ok(Mode::Off),
        "suggest" => Ok(Mode::Suggest),
        "on" => Ok(Mode::On),
        _ => Err("expected off, suggest or on"),
    }
}

fn parse_by(text: &str) -> Result<By, &'static str> {
    match text {
        "bytes" => Ok(By::Bytes),
        "ops" => Ok(By::Operations),
        _ => Err("expected bytes or ops"),
    }
}

fn parse_bytes(text: &str) -> Result<u64, SizeError> {
    parse_size_within(text, 1..=u64::MAX)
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
            "ecs -a ::1 -p 0 -d data -l log.txt -ll FINE",
            "ecs --address ::1 --port 0 --dir data --log-file log.txt --log-level debug",
        ] {
            let args = parse(line).unwrap().serve;
            assert_eq!((args.address.as_str(), args.port), ("::1", 0));
            assert_eq!(args.dir, PathBuf::from("data"));
            assert_eq!(args.log_file, Some(PathBuf::from("log.txt")));
            assert_eq!(args.log_level, LevelFilter::Debug);
        }
    }

    #[test]
    fn the_default_flags_match_the_coordinators_default_settings() {
        let (args, machine) =
            (parse("ecs").unwrap().serve, cluster::coordinator::Settings::default());
        assert_eq!(usize::from(args.tokens), machine.token_count);
        assert_eq!((args.grace_ms, args.rejoin_grace_ms), (machine.grace, machine.rejoin_grace));
        assert_eq!(REPLICAS, machine.replica_count);
        assert_eq!((args.replicas, args.slots), (None, None));
        assert_eq!(args.elastic(), Ok(machine.elastic));
    }

    #[test]
    fn values_at_their_limits_are_read_and_one_past_is_wrong_usage() {
        for (good, bad) in [
            ("--replicas 16", "--replicas 17"),
            ("--replicas 1", "--replicas 0"),
            ("--slots 4096", "--slots 8192"),
            ("--slots 1", "--slots 3"),
            ("--tokens 256", "--tokens 257"),
            ("--tokens 1", "--tokens 0"),
            ("--grace-ms 1", "--grace-ms 0"),
            ("--rejoin-grace-ms 604800000", "--rejoin-grace-ms 604800001"),
            ("--max-connections 1", "--max-connections 0"),
            ("--elastic on", "--elastic yes"),
            ("--level-by ops", "--level-by keys"),
            ("--cool-down-s 1", "--cool-down-s 0"),
            ("--cool-down-s 604800", "--cool-down-s 604801"),
            ("--scale-up-bytes 2", "--scale-up-bytes 1"),
            ("--cool-down-s 7d", "--cool-down-s 999ms"),
            ("--rejoin-grace-ms 7d", "--rejoin-grace-ms 7d1ms"),
            ("--scale-up-bytes 60GB", "--scale-up-bytes 60XB"),
            ("--move-rate 1k", "--move-rate 0k"),
            (
                "--scale-up-bytes 10 --scale-down-bytes 8",
                "--scale-up-bytes 10 --scale-down-bytes 9",
            ),
            ("--scale-up-bytes 10 --scale-down-bytes 1", "--scale-down-bytes 8"),
            ("--move-rate 1", "--move-rate 0"),
            (
                "--elastic on --scale-up-bytes 10 --spawn-command x",
                "--elastic suggest --scale-up-bytes 10 --spawn-command x",
            ),
            (
                "--elastic on --scale-up-bytes 10 --spawn-command {number}",
                "--elastic on --scale-up-bytes 10 --spawn-command {m}",
            ),
            (
                "--elastic on --scale-up-bytes 10 --spawn-command x --spawn-max 256",
                "--elastic on --scale-up-bytes 10 --spawn-command x --spawn-max 257",
            ),
            (
                "--elastic on --scale-up-bytes 10 --spawn-command x --spawn-timeout-s 1",
                "--elastic on --scale-up-bytes 10 --spawn-command x --spawn-timeout-s 0",
            ),
            (
                "--elastic on --scale-up-bytes 10 --spawn-command x --spawn-max 1",
                "--elastic on --scale-up-bytes 10 --spawn-max 1",
            ),
            ("--join a:1,[::1]:2", "--join a:1,b"),
            ("--advertise a:1", "--advertise 0.0.0.0:1"),
            ("--advertise a:65535", "--advertise a:0"),
            ("--zone rack-1", "--zone a,b"),
            ("-ll OFF", "-ll LOUD"),
            ("-p 65535", "-p 65536"),
            ("rebuild --from a:1,b:2 --dir x", "rebuild --dir x"),
            ("rebuild --from a:1 -d x --accept-loss", "rebuild --from a:1"),
        ] {
            assert!(parse(&format!("ecs {good}")).is_ok(), "{good}");
            let error = parse(&format!("ecs {bad}")).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{bad}");
        }
    }
}
