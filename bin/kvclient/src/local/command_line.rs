//! The command line of `kvclient local`, which `scripts/cluster.sh` shares.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};

use super::folder::{Name, SERVER_COUNT_MAX};

/// Ends the options. The flags for `kvserver` follow.
const END: &str = "--";

/// Start a cluster on this machine, cause the failures that clusters meet, and stop it again. Unix only.
#[derive(Debug, Parser)]
#[command(disable_version_flag = true, after_help = AFTER_HELP)]
pub(super) struct Options {
    /// The folder of data, logs and process ids [default: ringcask-local; demo: ringcask-demo; of scripts/cluster.sh:
    /// target/cluster and target/demo]
    #[arg(long, value_name = "DIR", global = true)]
    pub(super) dir: Option<PathBuf>,

    /// The port of server 1; server 2 is at PORT + 1 and so on, the ECS at PORT - 1 and downwards; 0 for any [default: 5153, or any
    /// where that is taken]
    #[arg(long, value_name = "PORT", global = true)]
    pub(super) port: Option<u16>,

    /// Another port of server 1, for Redis clients only; server 2 has PORT + 1 and so on. Redis clients can also use the usual ports, but
    /// `redis-benchmark` and some health checks cannot
    #[arg(long, value_name = "PORT", global = true, value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) redis_port: Option<u16>,

    /// What to do.
    #[command(subcommand)]
    pub(super) verb: Option<Verb>,

    /// The flags after `--`, if there was one: none at all and no flags are not the same.
    #[arg(skip)]
    pub(super) flags: Option<Vec<OsString>>,
}

/// The text after the options in `--help`.
const AFTER_HELP: &str = "\
I is a server's number or, for kill, pause, resume, restart and logs, the word ecs.
The nodes of an ECS of several are ecs 1, ecs 2 and so on: kill ecs 2.

Flags after -- are for the servers that are started, now and whenever this folder's servers are started again.
`add` starts servers with the port and the flags of the last `up`.

Environment:
  RINGCASK_BINARIES   a folder with the programs ecs and kvserver to start
                      [default: the folder of kvclient, or else one on PATH; of scripts/cluster.sh: they are built]
  RINGCASK_ECS_FLAGS  flags for the ECS, such as --pin=0, which are remembered as well
                      ecs 2 adds 1 to --page-port and --metrics-port, ecs 3 adds 2 and so on

Exit codes: 0 done; 1 failed, or not running; 2 wrong usage.
Example: up 5 --port 7000 -- --sync interval=100
";

/// A command.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(super) enum Verb {
    /// Start an ECS and N servers, or those of them that do not run, and wait until every slot has its copies.
    Up(Wish),
    /// Show every process, the ring, and what the ECS says.
    Status,
    /// Start one more server, or one that was removed; it joins the ring.
    Add,
    /// Have server I hand everything over, leave the ring, and end.
    Remove {
        /// The server's number.
        #[arg(value_name = "I", value_parser = server)]
        name: Name,
    },
    /// End a process as a crash would: kill -9.
    Kill(One),
    /// Stop a process where it stands: SIGSTOP.
    Pause(One),
    /// Let a paused process go on: SIGCONT.
    Resume(One),
    /// Start a process again; one that runs is ended first, and remains a member.
    Restart(One),
    /// Show the last lines of the logs, or of one.
    Logs {
        /// A server's number, or ecs, or a node such as ecs 2.
        #[arg(value_name = "I")]
        name: Option<Name>,
        /// Go on with the lines that follow.
        #[arg(short)]
        follow: bool,
    },
    /// Stop all processes cleanly; the data stays.
    Down,
    /// Make certificates for trying TLS, in DIR/certs; from then on `up` uses them.
    Certs {
        /// Names and IP addresses of servers on other machines.
        #[arg(value_name = "HOST", value_parser = host)]
        hosts: Vec<String>,
    },
    /// On a cluster of its own: write, kill, read back, add, remove. Takes a minute.
    Demo {
        /// `elastic`: fill the cluster until it has grown from 3 to 6 servers, and empty it until it is back at 3.
        #[arg(value_name = "KIND")]
        kind: Option<DemoKind>,
    },
}

/// The cluster that `up` is asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Wish {
    /// How many servers, 1 to 32 [default: those that the folder has, or 3]
    #[arg(value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(SERVER_COUNT_MAX)))]
    pub(super) count: Option<u8>,
    /// How many nodes the ECS has: 1, 3 or 5. Three go on deciding when one fails [default: those that the folder has, or 1]
    #[arg(long, value_name = "NODES", value_parser = node_count)]
    pub(super) ecs: Option<u8>,
    /// So many servers more, which wait until they are wanted on the ring.
    #[arg(long, value_name = "S", default_value = "0", hide_default_value = true)]
    #[arg(value_parser = clap::value_parser!(u8).range(..i64::from(SERVER_COUNT_MAX)))]
    pub(super) standby: u8,
    /// Have the ECS grow and shrink the ring: it grows when a server stores more than 256 MiB, and shrinks when one server fewer
    /// would store less than 128 MiB each. RINGCASK_ECS_FLAGS may say otherwise.
    #[arg(long)]
    pub(super) elastic: bool,
    /// As --elastic, and the ECS starts up to three servers when they are wanted, and ends them when not.
    #[arg(long)]
    pub(super) spawn: bool,
}

/// The process that a command is about.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(super) struct One {
    /// A server's number, or ecs, or a node such as ecs 2.
    #[arg(value_name = "I")]
    pub(super) name: Name,
}

/// A demonstration besides the usual one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum DemoKind {
    /// Growing and shrinking.
    Elastic,
}

/// Parses the words after `local`. `program` is the name that the help shows.
pub(super) fn parse(mut words: Vec<OsString>, program: &str) -> Result<Options, clap::Error> {
    let end = words.iter().position(|word| word == END);
    let flags = end.map(|end| words.split_off(end).into_iter().skip(1).collect());
    join_node_name(&mut words);
    let command = Options::command().no_binary_name(true).bin_name(program);
    let options = Options::from_arg_matches(&command.try_get_matches_from(words)?)?;
    Ok(Options { flags, ..options })
}

/// Joins `ecs 2` into one word, unless `ecs` is the value of `--dir`.
fn join_node_name(words: &mut Vec<OsString>) {
    let is_number = |word: &OsString| word.to_str().is_some_and(|word| word.parse::<u8>().is_ok());
    let is_name = |three: &[OsString]| match three {
        [before, ecs, number] => before != "--dir" && ecs == "ecs" && is_number(number),
        _ => false,
    };
    if let Some(at) = words.windows(3).position(is_name) {
        let mut name = OsString::from("ecs ");
        name.push(words.remove(at + 2));
        words.splice(at + 1..at + 2, [name]);
    }
}

/// Parses the number of ECS nodes.
fn node_count(text: &str) -> Result<u8, &'static str> {
    let count = text.parse().ok().filter(|count| matches!(count, 1 | 3 | 5));
    count.ok_or("expected 1, 3 or 5: an even number bears no more failures than one less")
}

/// Parses a host name for a certificate.
fn host(text: &str) -> Result<String, &'static str> {
    let is_name =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.*".contains(c));
    let is_host = is_name || text.parse::<std::net::IpAddr>().is_ok();
    is_host.then(|| text.to_owned()).ok_or("expected a host name or an IP address, without a port")
}

/// Parses the number of a server.
fn server(text: &str) -> Result<Name, String> {
    match text.parse()? {
        Name::Ecs | Name::Node(_) => Err("this command is for servers".to_owned()),
        name => Ok(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, clap::Error> {
        parse(line.split_whitespace().map(OsString::from).collect(), "kvclient local")
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Options::command().debug_assert();
    }

    #[test]
    fn options_may_precede_or_follow_the_command_and_server_flags_follow_two_hyphens() {
        for line in ["up 5 --port 7000 --dir x -- -p 1", "--dir x --port 7000 up 5 -- -p 1"] {
            let options = read(line).unwrap();
            assert_eq!(options.verb, Some(Verb::Up(Wish { count: Some(5), ..Wish::default() })));
            assert_eq!((options.port, options.dir), (Some(7000), Some("x".into())));
            assert_eq!(options.flags, Some(vec!["-p".into(), "1".into()]));
        }
        assert_eq!(read("up").unwrap().flags, None);
        assert_eq!(read("up --").unwrap().flags, Some(Vec::new()));
    }

    #[test]
    fn a_node_of_the_ecs_is_named_in_two_words_or_one() {
        for line in ["kill ecs 2", "kill ecs2", "--dir ecs kill ecs 2 --port 1"] {
            assert_eq!(read(line).unwrap().verb, Some(Verb::Kill(One { name: Name::Node(2) })));
        }
        assert_eq!(read("up --dir ecs 3").unwrap().dir, Some("ecs".into()));
        for line in ["kill ecs 0", "kill ecs 6", "remove ecs 2", "up --ecs 2", "up --ecs 7"] {
            assert!(read(line).is_err(), "{line}");
        }
    }

    #[test]
    fn impossible_server_counts_and_process_names_are_refused() {
        for line in ["up 33", "kill 0", "kill 01", "kill +1", "kill one", "remove ecs"] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
