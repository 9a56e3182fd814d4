//! The command line of the fault test: its own flags, and those that cargo passes to every test
//! program.

use std::path::PathBuf;

use clap::Parser;

use crate::fault::Kind;

/// Kills, pauses, cuts off and starves a cluster of real processes under load, and judges what its clients saw.
#[derive(Clone, Debug, Parser)]
#[command(name = "faults")]
pub(crate) struct Args {
    /// Decides which faults come when [default: another one each time]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// How long clients work under faults, in all
    #[arg(long)]
    pub(crate) minutes: Option<f64>,
    /// Servers, 3 to 5: three at least stay on the ring
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(3..=5))]
    pub(crate) servers: u8,
    /// Nodes of the ECS: 1, 3 or 5
    #[arg(long, default_value_t = 3, value_parser = node_count)]
    pub(crate) ecs: u8,
    /// Client threads
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) clients: u32,
    /// Operations a second that the clients ask for together at most
    #[arg(long, default_value_t = 6000, value_parser = clap::value_parser!(u32).range(100..))]
    pub(crate) rate: u32,
    /// Only these faults, by name, and no everyday events
    #[arg(long, value_delimiter = ',')]
    pub(crate) only: Vec<Kind>,
    /// No everyday events, so that no released version is built
    #[arg(long)]
    no_everyday: bool,
    /// No joins, leaves and rebalances
    #[arg(long)]
    pub(crate) still: bool,
    /// The ECS makes the ring grow and shrink by itself in each round, not just in one of four
    #[arg(long, conflicts_with = "still")]
    pub(crate) elastic: bool,
    /// One fault at a time
    #[arg(long)]
    pub(crate) alone: bool,
    /// Keep logs and histories below target/tmp also of a run that finds nothing
    #[arg(long)]
    pub(crate) keep: bool,
    /// Set by the program itself, inside its namespaces: the folder with the binaries
    #[arg(long, hide = true)]
    pub(crate) inside: Option<PathBuf>,
    /// Set by the program itself: the folder with the binaries of the release that is upgraded
    #[arg(long, hide = true)]
    pub(crate) released: Option<PathBuf>,
    /// As cargo's test programs have it: run what takes minutes
    #[arg(long)]
    ignored: bool,
    #[arg(long, hide = true)]
    include_ignored: bool,
    #[arg(long, hide = true)]
    nocapture: bool,
    #[arg(long, hide = true)]
    exact: bool,
    #[arg(long, short, hide = true)]
    quiet: bool,
    #[arg(long, hide = true)]
    list: bool,
    #[arg(long, hide = true)]
    show_output: bool,
    #[arg(long, hide = true)]
    test_threads: Option<String>,
    #[arg(long, hide = true)]
    skip: Vec<String>,
    #[arg(long, hide = true)]
    color: Option<String>,
    #[arg(hide = true)]
    names: Vec<String>,
}

fn node_count(text: &str) -> Result<u8, &'static str> {
    text.parse().ok().filter(|count| [1, 3, 5].contains(count)).ok_or("1, 3 or 5 nodes have votes")
}

/// Parses the command line. Exits if it is invalid, or asks for help.
pub(crate) fn read() -> Args {
    Args::parse()
}

impl Args {
    /// Returns whether the arguments ask for this program to run. One cargo command passes the same
    /// arguments to all test programs.
    pub(crate) fn is_asked(&self) -> bool {
        let is_own = self.seed.is_some() || self.minutes.is_some() || !self.has_everyday_events();
        let is_named =
            self.names.is_empty() || self.names.iter().any(|name| "faults".contains(name.as_str()));
        let is_heavy = (self.ignored || self.include_ignored) && is_named;
        !self.list && (is_heavy || is_own || self.is_inside())
    }

    /// Returns whether the run begins with a released version and the everyday events.
    pub(crate) fn has_everyday_events(&self) -> bool {
        self.only.is_empty() && !self.no_everyday
    }

    /// Returns whether this process already runs inside the test's namespaces.
    pub(crate) fn is_inside(&self) -> bool {
        self.inside.is_some()
    }
}
