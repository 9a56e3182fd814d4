//! `import --follow` and `--finish`: copies a running Redis as a replica does, and applies each of
//! its changes exactly once (R74).
//!
//! ```text
//!   Redis ──▶ link ──┬▶ a snapshot ──▶ first_copy ─────────────┬▶ batches ──▶ target ──▶ Ringcask
//!                    └▶ spool ──▶ stream ──▶ units, translate ─┘
//! ```
//!
//! `follower` and `finish` run the two commands. All that they must remember is the `checkpoint`,
//! a key that commits with each batch. So they may be killed at any moment, and handle no signal.
//! `deadlines` keeps keys from expiring until the move is finished. `unfinished` shows such a move
//! to other commands.
//!
//! **Owns** the link to the Redis, its temporary files, and the checkpoint.
//!
//! **May call** `data/`, `transfer/` for libraries and the pause of eviction, and the crate `client`.

mod batches;
pub(crate) mod checkpoint;
pub(crate) mod deadlines;
mod finish;
mod first_copy;
mod follower;
mod link;
mod mutants;
mod retries;
mod spool;
mod stream;
mod target;
mod translate;
pub(crate) mod unfinished;
mod units;
mod watch;

use std::io::{self, Write as _};
use std::path::Path;

use client::Client;

use crate::data::redis_address::{Redis, RedisOptions};
use crate::exit_status::{Status, complain};
use crate::transfer::eviction_pause::EvictionPause;

use checkpoint::Checkpoint;
use target::Target;

/// Advice for a move that cannot continue. It follows the way that deletes nothing (R86).
const START_OVER: &str = "--follow --start-over deletes all keys in the databases of the move, also those that clients have written, and copies again";

/// The options of `import` for a Redis that stays in use.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FollowArgs {
    /// Copy the Redis as a replica does, and apply its changes until --finish. It may be stopped and run again.
    #[arg(long, conflicts_with_all = ["dry_run", "keep_going", "from_line"])]
    follow: bool,
    /// With --follow: delete all keys in the databases of an unfinished move, and copy again.
    #[arg(long, requires = "follow", conflicts_with = "finish")]
    start_over: bool,
    /// End a --follow after the writers have stopped: wait for the last changes, and let keys expire.
    #[arg(long, conflicts_with_all = ["follow", "dry_run", "keep_going", "from_line"])]
    finish: bool,
    /// With --finish: do not ask the Redis, keep the keys that Ringcask has, and give up any changes that have not been applied.
    #[arg(long, requires = "finish", conflicts_with = "follow")]
    without_source: bool,
}

impl FollowArgs {
    /// Returns whether the import is one that [`run`] executes.
    pub(crate) fn is_given(&self) -> bool {
        self.follow || self.finish
    }
}

/// Why the work ends early.
#[derive(Debug, PartialEq, Eq)]
enum Stop {
    Failed(String),
    /// Another process has changed the checkpoint to this.
    Superseded(Option<Checkpoint>),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

impl From<&str> for Stop {
    fn from(why: &str) -> Self {
        Self::Failed(why.to_owned())
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Follows the Redis at `address`, or finishes doing so.
pub(crate) fn run(
    client: &mut Client,
    address: &Path,
    options: &RedisOptions,
    args: &FollowArgs,
) -> Status {
    let redis = Redis::parse(address, options, client.config().timeout);
    let Ok(redis) = redis.inspect_err(|why| complain(why)) else { return Status::Usage };
    let work = if args.finish { finish::run } else { follower::run };
    let target = Target::open(client, &redis.databases);
    // Servers also evict nothing while they see the checkpoint. This covers the time before that.
    let _pause = (target.is_ok() && !args.finish).then(|| EvictionPause::begin(client));
    match target.and_then(|mut target| work(&redis, &mut target, args)) {
        Ok(()) => return Status::Done,
        Err(Stop::Failed(why)) => complain(&why),
        Err(Stop::Superseded(_)) => complain(&"another kvclient has taken over this move"),
    }
    Status::Refused
}

/// Prints a line of progress. The move goes on if nobody reads it.
fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}
