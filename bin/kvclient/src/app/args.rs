//! The command line of `app`.

use std::ffi::OsStr;
use std::path::PathBuf;

use applications::{Durability, Kind, Options, check_name};
use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgGroup, Args, Command, Subcommand};
use eviction::Policy;
use record_names::{DATABASE_COUNT, STORED_DATABASE_COUNT};

use crate::cluster::cache::{parse_durability, parse_policy};

/// The arguments of `app`.
#[derive(Debug, Args)]
pub(crate) struct AppArgs {
    /// Write the result as one line of JSON.
    #[arg(long, global = true)]
    pub(super) json: bool,

    /// The command.
    #[command(subcommand)]
    pub(super) verb: Verb,
}

/// A command about applications.
#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Add an application, and print its address with a new password.
    #[command(group = any_of(&["queue", "store", "cache", "adopt"]))]
    Add(AddArgs),
    /// Show all applications with their data, connections and requests.
    List,
    /// Show one application, with its slow commands and its largest collections.
    Show {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
    },
    /// Change an application's settings. For another placement its keys are copied while its clients wait, and it asks first.
    #[command(group = any_of(&[
        "queue", "store", "cache", "maxmemory", "policy", "durability", "databases", "cluster_clients",
        "pinned", "spread", "deny",
    ]))]
    Set {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        copying: Copying,
    },
    /// Give an application a second password. When all its clients use that, --drop-old ends the first.
    Password(PasswordArgs),
    /// Add an application, or change the settings that are given. May be repeated.
    Apply {
        #[command(flatten)]
        args: AddArgs,
        #[command(flatten)]
        copying: Copying,
        #[command(flatten)]
        keeping: Keeping,
    },
    /// End the connections of an application, and keep its clients waiting until it is opened.
    Close {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
    },
    /// Let the clients of an application in again. A swap, rewind or change of placement that has not swapped yet is given up.
    Open {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
        /// Do not ask if a restore has stored only a part of its keys.
        #[arg(long)]
        yes: bool,
    },
    /// Exchange the keys and functions of two applications. Their addresses and settings stay, and their clients connect again.
    Swap {
        /// One application.
        #[arg(value_parser = NameParser)]
        name: String,
        /// The other one.
        #[arg(value_parser = NameParser)]
        other: String,
        /// Do not ask if clients without an application may use their databases.
        #[arg(long)]
        yes: bool,
    },
    /// Remove an application, and delete its keys. Asks before it acts.
    Remove {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

/// The arguments of `add` and `apply`.
#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// The application's name: small letters, digits, - and _.
    #[arg(value_parser = NameParser)]
    pub(super) name: String,
    #[command(flatten)]
    settings: Settings,
    /// Take over these databases with their keys, placements and policies, as its databases 0, 1 and so on. These are shared databases, or those that have lost their owner.
    #[arg(long, value_name = "NUMBER,...", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u8).range(..i64::from(STORED_DATABASE_COUNT)))]
    adopt: Option<Vec<u8>>,
    /// File with the application's one or two passwords, the newer last [default: a new one, for a new application].
    #[arg(long, value_name = "FILE")]
    pub(super) password_file: Option<PathBuf>,
}

/// The settings that may change later.
#[derive(Debug, Args)]
pub(super) struct Settings {
    /// For job queues, and other users of scripts and transactions: pinned, and nothing is evicted.
    #[arg(long, conflicts_with_all = ["store", "cache"])]
    queue: bool,
    /// For data that must stay: spread over all servers, and nothing is evicted.
    #[arg(long, conflicts_with = "cache")]
    store: bool,
    /// For a cache: with the policy allkeys-lru, and relaxed. A new one of up to 2GiB is pinned, and any other spread.
    #[arg(long)]
    cache: bool,
    /// The most live bytes of one copy of its data, such as 4GiB; 0 for no limit [default: 1GiB, for a new application].
    #[arg(long, value_name = "BYTES", value_parser = process::units::parse_size)]
    maxmemory: Option<u64>,
    /// Which keys go at that limit: noeviction, allkeys-lru, or another policy of `kvclient cache`.
    #[arg(long, value_name = "POLICY", value_parser = parse_policy)]
    policy: Option<Policy>,
    /// When a write is answered: synced, or relaxed, which waits for no disk [default: relaxed for --cache, otherwise synced].
    #[arg(long, value_name = "DURABILITY", value_parser = parse_durability)]
    durability: Option<Durability>,
    /// How many databases its clients can select, from 1 to 16 [default: 1, for a new application].
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=i64::from(DATABASE_COUNT)))]
    databases: Option<u8>,
    /// Answer as a Redis Cluster, for clients that need one; =false ends that.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    cluster_clients: Option<bool>,
    /// Keep each database in one slot, whatever the kind [default: for --queue, and a new --cache of up to 2GiB].
    #[arg(long, conflicts_with = "spread")]
    pinned: bool,
    /// Spread the keys over all servers, whatever the kind [default: for --store, and any other --cache].
    #[arg(long)]
    spread: bool,
    /// The commands that its clients may not give, in scripts too, such as flushall,flushdb. It replaces the list; none empties it.
    #[arg(long, value_name = "COMMAND,...", value_parser = parse_denied)]
    deny: Option<Denied>,
}

/// The names of denied commands, in lower case and sorted.
#[derive(Clone, Debug)]
struct Denied(Vec<String>);

fn parse_denied(list: &str) -> Result<Denied, String> {
    let list = list.to_ascii_lowercase();
    let mut names: Vec<_> = list.split(',').map(|name| name.trim().to_owned()).collect();
    if names == ["none"] {
        names.clear();
    }
    names.iter().try_for_each(|name| access::check_deniable(name))?;
    names.sort();
    names.dedup();
    Ok(Denied(names))
}

/// What becomes of the keys at a change of placement.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct Copying {
    /// Do not ask before a change of placement.
    #[arg(long)]
    pub(super) yes: bool,
    /// At a change of placement, begin empty in place of the copy. Only for an application that may evict any key.
    #[arg(long)]
    pub(super) empty: bool,
}

/// What `apply` leaves to an application that exists.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct Keeping {
    /// Add the file's passwords to those that it has, and end none.
    #[arg(long, requires = "password_file")]
    pub(super) keep_passwords: bool,
    /// Take nothing from running clients: keep its databases, cluster clients, and its limit if the data would fill 80 % of a lower one.
    #[arg(long)]
    pub(super) keep_serving: bool,
}

/// The arguments of `password`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("drop").args(["drop_old", "drop_new", "drop_read_only"]))]
pub(super) struct PasswordArgs {
    /// The application.
    #[arg(value_parser = NameParser)]
    pub(super) name: String,
    /// File with the password to add [default: a new one].
    #[arg(long, value_name = "FILE", conflicts_with = "drop")]
    pub(super) password_file: Option<PathBuf>,
    /// End the older of two passwords, and its connections. Counts them, and asks before it acts.
    #[arg(long)]
    pub(super) drop_old: bool,
    /// End the newer one instead, for example because it was lost.
    #[arg(long)]
    pub(super) drop_new: bool,
    /// Add a password that only reads, for a developer or a GUI. It does not count as one of the two.
    #[arg(long, conflicts_with = "drop")]
    pub(super) read_only: bool,
    /// End the password that only reads, and its connections.
    #[arg(long)]
    pub(super) drop_read_only: bool,
    /// Change nothing, and fail if the application exists and refuses a password of the file.
    #[arg(long, requires = "password_file", conflicts_with_all = ["read_only", "drop"])]
    pub(super) check: bool,
    /// Do not ask.
    #[arg(long, requires = "drop")]
    pub(super) yes: bool,
}

impl Settings {
    pub(super) fn options(&self) -> Options {
        let kinds =
            [(self.queue, Kind::Queue), (self.store, Kind::Store), (self.cache, Kind::Cache)];
        Options {
            kind: kinds.into_iter().find(|(is_given, _)| *is_given).map(|(_, kind)| kind),
            database_count: self.databases,
            len_max: self.maxmemory,
            policy: self.policy,
            durability: self.durability,
            has_cluster_clients: self.cluster_clients,
            is_pinned: (self.pinned || self.spread).then_some(self.pinned),
            denied: self.deny.clone().map(|Denied(names)| names),
            adopted: None,
            event_letters: None,
            restored: None,
        }
    }
}

impl AddArgs {
    pub(super) fn options(&self) -> Options {
        Options { adopted: self.adopt.clone(), ..self.settings.options() }
    }
}

/// Returns an argument group that requires at least one of these flags.
fn any_of(flags: &[&'static str]) -> ArgGroup {
    ArgGroup::new("needed").args(flags.iter().copied()).multiple(true).required(true)
}

/// Parses an application's name. An error does not repeat the input, which may be a misplaced
/// password or address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameParser;

impl TypedValueParser for NameParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &Command,
        _: Option<&Arg>,
        word: &OsStr,
    ) -> Result<String, clap::Error> {
        let name = word.to_string_lossy().into_owned();
        check_name(&name).map_err(|why| command.clone().error(ErrorKind::ValueValidation, why))?;
        Ok(name)
    }
}
