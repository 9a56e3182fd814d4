//! The options of `restore HISTORY FOLDER`.

use std::time::Duration;

use process::units::{Bare, DurationError, YEAR, parse_duration_within, parse_size};

/// The options of a standby folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(multiple = true, requires = "folder")]
pub(crate) struct StandbyArgs {
    /// Keep FOLDER at the history's newest restore point, for a standby site. Runs until it is stopped, or until --finish.
    #[arg(long, conflicts_with_all = ["finish", "at"])]
    pub(super) follow: bool,
    /// With --follow: apply each restore point only when it is so old, such as 1h. Its files are fetched at once.
    #[arg(long, value_name = "TIME", requires = "follow", value_parser = parse_delay)]
    pub(super) delay: Option<Duration>,
    /// Promote the FOLDER of --follow: stop its follower, apply what has arrived until --at, and print that restore point. A server can then start on it.
    #[arg(long)]
    pub(super) finish: bool,
    /// With --finish: promote what has arrived, although the history may have later writes that cannot be fetched.
    #[arg(long, requires = "finish")]
    pub(super) accept_loss: bool,
    /// With a history and FOLDER: the --max-memory of the folder's server. Data whose keys do not fit is refused [default: what this machine allows].
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    max_memory: Option<u64>,
    /// With --follow: TCP port for monitors: `/metrics` for Prometheus, `/healthz` and `/readyz`; 0 lets the system choose.
    #[arg(long, value_name = "PORT", requires = "follow")]
    pub(super) metrics_port: Option<u16>,
    /// Address or name on which --metrics-port listens; everyone who can reach it can read [default: 127.0.0.1].
    #[arg(long, value_name = "HOST", requires = "metrics_port")]
    pub(super) metrics_address: Option<String>,
}

/// Parses `--delay`. A number without a unit is refused, because `1` would mean a second where an
/// hour was intended.
pub(crate) fn parse_delay(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Refused, Duration::ZERO..=YEAR)
}

impl StandbyArgs {
    /// Returns whether the command is about a standby folder: `--follow` or `--finish`.
    pub(crate) fn is_standby(&self) -> bool {
        self.follow || self.finish
    }

    /// Returns the memory limit that the folder's server will have.
    pub(super) fn memory_len(&self) -> u64 {
        let limits = [process::memory::machine_len(), process::memory::cgroup_limit()];
        let of_system = limits.into_iter().flatten().min().map(process::memory::just_below);
        self.max_memory.or(of_system).unwrap_or(u64::MAX)
    }
}
