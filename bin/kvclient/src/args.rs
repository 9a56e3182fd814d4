//! The command line of `kvclient`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use process::units::{Bare, DurationError, parse_duration_within};
use terminal::server_address::{join, parse_server};
use transfer::connections::redis_address::RedisOptions;
use transfer::connections::redis_databases::parse_database;
use transfer::restores::selection::Selection;

use crate::app::args::{AppArgs, NameParser};
use crate::cluster::ClusterArgs;
use crate::cluster::cache::CacheArgs;
use crate::data::compare::CompareArgs;
use crate::data::export::ExportArgs;
use crate::data::fetch::FetchArgs;
use crate::data::import::ImportArgs;
use crate::data::record::RecordArgs;
use crate::data::remote_backup::RemoteArgs;
use crate::data::retention::KeepArgs;
use crate::deploy::DeployArgs;
use crate::inside::entry::is_address;
use crate::standby::StandbyArgs;

/// Maximum value of `--timeout`: a day. A longer timeout is probably a mistake.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The environment variable that lists the servers, used if the command line names none.
const SERVERS: &str = "RINGCASK_SERVERS";

/// A prompt and one-shot commands for Ringcask servers.
///
/// Without a command it shows a prompt. If standard input is not a terminal, it reads one command per line and answers each with
/// one line.
#[derive(Debug, Parser)]
#[command(name = "kvclient", version = process::VERSION, args_override_self = true, after_help = AFTER_HELP)]
pub(crate) struct Args {
    /// Servers of the cluster; one is enough to find all. Or the address of an application [default: those in RINGCASK_SERVERS, or 127.0.0.1:5153].
    #[arg(
        short = 's',
        long = "servers",
        value_name = "IP:PORT[,IP:PORT...]",
        value_delimiter = ','
    )]
    #[arg(value_parser = parse_server_or_address, conflicts_with_all = ["address", "port"])]
    servers: Vec<String>,

    /// The address of the one server to use [default: 127.0.0.1].
    #[arg(short, long, value_name = "ADDRESS")]
    address: Option<String>,

    /// The port of the one server to use [default: 5153].
    #[arg(short, long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,

    /// How long an operation may take, retries included, in seconds.
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout, default_value = "10")]
    pub(crate) timeout: Duration,

    /// Work on this application's keys, as an administrator.
    #[arg(long, value_name = "NAME", value_parser = NameParser)]
    pub(crate) app: Option<String>,

    /// TLS and the user.
    #[command(flatten)]
    pub(crate) access: access::ClientFlags,

    /// The command to run; none for the prompt.
    #[command(subcommand)]
    pub(crate) command: Option<OneShot>,
}

/// The text after the options in `--help`.
const AFTER_HELP: &str = "\
Keys and values on the command line are used byte for byte. Escapes work only at the prompt (see `help put` there).
Options count anywhere, and -- ends them. Other words with one hyphen, such as -5, are part of a value.
At the prompt and in a pipe, the lines between `begin` and `commit` are one transaction; `rollback` drops them.
Exit codes: 0 done; 1 refused, failed or not found; 2 wrong usage; 3 a write may or may not have taken effect.

Examples:
  kvclient                            the prompt, with the server on this machine
  kvclient app add shop --queue       a Redis of its own for an application
  kvclient --app shop keys            that application's keys
  kvclient put greeting hello world   store
  kvclient put code 4711 --ttl 10m    store for ten minutes
  kvclient get greeting               fetch; byte for byte unless to a terminal
  echo 'get greeting' | kvclient      one command per line
  printf 'begin\\nput a 1\\nput b 2\\ncommit\\n' | kvclient
                                      both puts, or none
  kvclient export all.jsonl           all keys as text; the name chooses the format, such as .csv or .rdb
  kvclient show jobs --database 1     a key of any type
  kvclient backup --to all.backup     a snapshot of all data, in one file
  kvclient backup --to past --follow  a history; `restore past --at 14:02` brings that time back
  kvclient cluster status             servers, shares, moves, and whether all copies are there
";

/// A command given on the command line.
#[derive(Debug, Subcommand)]
pub(crate) enum OneShot {
    /// Store a value; several words are joined by spaces.
    Put {
        /// Read the value from standard input, byte for byte.
        #[arg(long, conflicts_with = "value")]
        stdin: bool,
        /// Let the value expire after so many seconds, or a time such as 500ms, 10m, 2h or 7d.
        #[arg(long, value_name = "TIME", value_parser = terminal::ttl::parse)]
        ttl: Option<Duration>,
        /// The key.
        key: OsString,
        /// The value.
        #[arg(
            required_unless_present = "stdin",
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        value: Vec<OsString>,
    },
    /// Write a key's value to standard output: byte for byte, or in readable form on a terminal.
    Get {
        /// The key.
        key: OsString,
    },
    /// Show a key of any type: its type, its time to live, and its elements, one in each line.
    Show {
        /// The key's database.
        #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = parse_database)]
        database: u8,
        /// The key.
        key: OsString,
    },
    /// Delete a key.
    Delete {
        /// The key.
        key: OsString,
    },
    /// List the keys, one in each line, in no order. One may appear twice while slots move.
    Keys {
        /// The database.
        #[arg(long, value_name = "NUMBER", default_value = "0", value_parser = parse_database)]
        database: u8,
        /// Only those that begin with this.
        prefix: Option<OsString>,
    },
    /// Show how many seconds a key's value has left.
    Ttl {
        /// The key.
        key: OsString,
    },
    /// Check that a server answers.
    Ping,
    /// Show which server is responsible for each arc of the ring.
    Keyrange,
    /// Show which servers answer reads for each arc of the ring.
    #[command(name = "keyrange_read")]
    KeyrangeRead,
    /// Show the server's statistics.
    Info,
    /// Add, show, change and remove applications. Each finds a Redis of its own at its address.
    App(AppArgs),
    /// Show the state of the cluster, and make it larger or smaller.
    Cluster(ClusterArgs),
    /// Show or change how much data the cluster or a database may have, and which keys are evicted there.
    Cache(CacheArgs),
    /// Measure the servers under load: runs `kvbench` with these flags, which `bench --help` lists.
    #[command(disable_help_flag = true)]
    Bench {
        /// Flags of `kvbench`.
        #[arg(value_name = "FLAGS", trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<OsString>,
    },
    /// Start a cluster on this machine for trying things out, cause failures, and stop it again; `local help` lists the commands.
    #[command(disable_help_flag = true)]
    Local {
        /// A command and its options.
        #[arg(value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<OsString>,
    },
    /// Write all files that the machines of a cluster need, with TLS, users and a history. Needs no server.
    Deploy(DeployArgs),
    /// Pull a backup of all data with --to or --remote, keep a history with --follow, or make the server copy its data to a new folder on its own machine.
    Backup {
        /// Make every server of the cluster copy its part of one snapshot, each in a folder inside this one, and write down what is where. Without it, the server must hold all slots.
        #[arg(long)]
        cluster: bool,
        /// Pull all data, or that of --app, over the network into this file, or with - to standard output. With --follow it names a folder.
        #[arg(long, value_name = "FILE", conflicts_with = "folder")]
        to: Option<PathBuf>,
        /// Do not tell the servers that the backup is saved. Run --confirm when it is stored for good.
        #[arg(long, requires = "to", conflicts_with = "folder")]
        no_confirm: bool,
        /// Make no backup, but tell the servers that one is saved, for the time of their last backup.
        #[arg(long, conflicts_with_all = ["cluster", "to", "no_confirm", "folder"])]
        confirm: bool,
        /// Make no backup, but tell the servers that the recorder was stopped for good. That ends the alert for its history, and deletes no file.
        #[arg(long, conflicts_with_all = ["cluster", "to", "no_confirm", "confirm", "folder"])]
        end_history: bool,
        #[command(flatten)]
        recording: RecordArgs,
        #[command(flatten)]
        sending: RemoteArgs,
        #[command(flatten)]
        keeping: KeepArgs,
        /// The folder to create: a full path on the server's machine.
        #[arg(required_unless_present_any = ["to", "remote", "confirm", "end_history"])]
        folder: Option<String>,
    },
    /// Check a backup, and store its data in a running cluster or standalone server; with FOLDER, create a server's folder from it.
    ///
    /// Without further options the store must be empty. Missing applications are added; --app restores only one. The backup is only read, so it may be on read-only media.
    Restore {
        /// Has no effect: without FOLDER the data goes to running servers.
        #[arg(long, conflicts_with = "folder")]
        cluster: bool,
        /// Begin at this part, where an earlier restore ended.
        #[arg(long, value_name = "NUMBER", default_value = "1", conflicts_with = "folder")]
        from_part: u64,
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        standby: StandbyArgs,
        /// Read the backup or the history from a remote, with the secret key in this file from age-keygen.
        #[arg(long, value_name = "KEY_FILE")]
        identity: Option<PathBuf>,
        /// The backup: a folder, a file, - for standard input, or a remote such as s3:bucket/history.
        backup: PathBuf,
        /// The data folder to create from a history or from one server's copy, which needs no server. It must be empty or not exist.
        #[arg(conflicts_with_all = ["database", "map_db", "prefix", "keep_existing", "replace", "new_name", "accept_risks", "rewind"])]
        folder: Option<PathBuf>,
    },
    /// Check all checksums and collections of a server's folder, its backup, the backup of a cluster, or a history, whose times it lists. No server may be using it.
    Verify {
        /// Read the backup or the history from a remote, with the secret key in this file from age-keygen.
        #[arg(long, value_name = "KEY_FILE")]
        identity: Option<PathBuf>,
        /// Of a history, check only the files of the newest restore point. From a remote that fetches much less.
        #[arg(long)]
        newest: bool,
        /// The folder, the file of `backup --to`, - for standard input, or a remote such as s3:bucket/history.
        #[arg(value_name = "BACKUP")]
        folder: PathBuf,
    },
    /// Copy the files of a remote's history that a folder lacks into it. A restore needs no such copy.
    Fetch(FetchArgs),
    /// Store the entries of a file (`put` lines, CSV, TSV, JSON Lines, a Redis dump), or all keys of a running Redis.
    Import(ImportArgs),
    /// Write all keys to a file as JSON Lines or a Redis dump, or the strings of database 0 as `put` lines, CSV or TSV.
    Export(ExportArgs),
    /// Name the keys that differ from those of a running Redis. The exit code is 0 only if none does.
    Compare(CompareArgs),
    /// Add a user to a file for `--users`, or change a user's password. Needs no server.
    ///
    /// It takes the password from RINGCASK_NEW_PASSWORD, asks for it, or reads it from standard input. To change only permissions or to remove a user, edit the file.
    Passwd {
        /// The file of users; created if it does not exist.
        file: PathBuf,
        /// The user's name.
        name: String,
        /// Any of read, write, admin, read=PREFIX, write=PREFIX, deny=COMMANDS and db=NUMBERS [default: those that the user has].
        rights: Vec<String>,
    },
}

impl OneShot {
    /// Returns whether the command can work inside an application. Other commands refuse `--app`,
    /// so that they never use the shared databases by mistake.
    pub(crate) fn takes_application(&self) -> bool {
        match self {
            Self::Put { .. } | Self::Get { .. } | Self::Delete { .. } | Self::Ping => true,
            Self::Show { .. } | Self::Keys { .. } | Self::Ttl { .. } => true,
            Self::Import(_) | Self::Compare(_) | Self::Export(_) => true,
            Self::Backup { to, recording, sending, .. } => {
                (to.is_some() || sending.remote.is_some()) && !recording.follow
            }
            Self::Restore { folder, .. } => folder.is_none(),
            _ => false,
        }
    }

    /// Returns the options for the source that the command imports from or compares with.
    pub(crate) fn redis_options(&mut self) -> Option<&mut RedisOptions> {
        match self {
            Self::Import(args) => Some(&mut args.redis),
            Self::Compare(args) => Some(&mut args.redis),
            _ => None,
        }
    }

    /// Returns whether the command connects to the servers that the command line names.
    pub(crate) fn uses_servers(&self) -> bool {
        match self {
            Self::Local { .. } | Self::Verify { .. } | Self::Passwd { .. } => false,
            Self::Fetch(_) | Self::Deploy(_) => false,
            Self::Restore { folder, .. } => folder.is_none(),
            _ => true,
        }
    }
}

impl Args {
    /// Fails if `RINGCASK_SERVERS` holds an application's address. Servers named on the command
    /// line would override that address and drop its login, so the command's keys would go to the
    /// shared database 0.
    pub(crate) fn check_no_login_is_dropped() -> Result<(), String> {
        if std::env::var(SERVERS).is_ok_and(|listed| is_address(&listed)) {
            return Err(format!(
                "{SERVERS} has an application's address, whose password -s, -a or -p would drop; leave those out, or unset it"
            ));
        }
        Ok(())
    }

    /// Returns the servers to try, in order.
    pub(crate) fn servers(&self) -> Result<Vec<String>, String> {
        if !self.servers.is_empty() {
            return Ok(self.servers.clone());
        }
        let listed = std::env::var(SERVERS).unwrap_or_default();
        if self.address.is_none() && self.port.is_none() && !listed.trim().is_empty() {
            let parse = |server: &str| {
                parse_server_or_address(server.trim()).map_err(|why| format!("{SERVERS}: {why}"))
            };
            return listed.split(',').map(parse).collect();
        }
        Ok(vec![join(self.address.as_deref().unwrap_or("127.0.0.1"), self.port.unwrap_or(5153))])
    }
}

/// Parses a server's address. An application's address is checked later, because the parser's error
/// message would print its password.
fn parse_server_or_address(text: &str) -> Result<String, String> {
    if is_address(text) { Ok(text.to_owned()) } else { parse_server(text) }
}

fn parse_timeout(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, Duration::from_millis(1)..=TIMEOUT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    fn parse(line: &[&str]) -> Result<Args, clap::Error> {
        let words = std::iter::once(&"kvclient").chain(line);
        Args::try_parse_from(crate::options::sort(words.map(OsString::from))?)
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Args::command().debug_assert();
    }

    #[test]
    fn servers_are_given_as_a_list_or_as_an_address_and_a_port() {
        for (line, servers) in [
            (&[][..], &["127.0.0.1:5153"][..]),
            (&["-p", "7"], &["127.0.0.1:7"]),
            (&["-a", "10.0.0.1"], &["10.0.0.1:5153"]),
            (&["--address", "::1", "--port", "7"], &["[::1]:7"]),
            (&["-s", "a:1,b:2"], &["a:1", "b:2"]),
        ] {
            assert_eq!(parse(line).unwrap().servers().unwrap(), servers);
        }
    }
}
