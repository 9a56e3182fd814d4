//! The command line of `app`.

use std::ffi::OsStr;
use std::path::PathBuf;

use applications::{Kind, Options, check_name};
use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgGroup, Args, Command, Subcommand};
use eviction::{Durability, Policy};
use names::DATABASE_COUNT;

use crate::cluster::cache::{parse_durability, parse_policy};
use crate::keys::parse_database;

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
    /// Change an application's settings. Another form, or fewer databases, needs empty databases.
    #[command(group = any_of(&[
        "queue", "store", "cache", "maxmemory", "policy", "durability", "databases", "cluster_clients",
    ]))]
    Set {
        /// The application.
        #[arg(value_parser = NameParser)]
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Give an application a second password. When all its clients use that, --drop-old ends the first.
    Password(PasswordArgs),
    /// Add an application, or change the settings that are given. May be repeated.
    Apply(AddArgs),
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
    /// Take over these databases with their keys, forms and policies, as its databases 0, 1 and so on.
    #[arg(long, value_name = "NUMBER,...", value_delimiter = ',', value_parser = parse_database)]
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
    /// For a cache: spread over all servers, with the policy allkeys-lru, and relaxed.
    #[arg(long)]
    cache: bool,
    /// The most live bytes of one copy of its data, such as 4GiB; 0 for no limit [default: 1GiB, for a new application].
    #[arg(long, value_name = "BYTES", value_parser = units::parse_size)]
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
}

/// The arguments of `password`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("drop").args(["drop_old", "drop_new"]))]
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
            ..Options::default()
        }
    }
}

impl AddArgs {
    pub(super) fn options(&self) -> Options {
        Options { adopted: self.adopt.clone(), ..self.settings.options() }
    }
}

/// Returns the demand for at least one of these flags.
fn any_of(flags: &[&'static str]) -> ArgGroup {
    ArgGroup::new("needed").args(flags.iter().copied()).multiple(true).required(true)
}

/// Reads an application's name. Its error leaves out the word, which may be a password or an
/// address in the wrong place.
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
