//! `import --follow` and `--finish`: migrate from a Redis that stays in use.

use std::path::Path;

use client::Client;
use terminal::exit_status::{Status, complain};
use transfer::connections::redis_address::{Redis, RedisOptions};
use transfer::follow::{self, Options};
use transfer::inventory::gaps::Without;

/// The options of `import` for a Redis that stays in use.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FollowArgs {
    /// Copy the Redis, and its changes until --finish: as a replica, or else by its keyspace events. It may be stopped and run again.
    #[arg(long, group = "move", conflicts_with_all = ["dry_run", "keep_going", "from_line"])]
    follow: bool,
    /// With --follow: delete all keys in the databases of an unfinished migration, and copy again.
    #[arg(long, requires = "follow", conflicts_with = "finish")]
    start_over: bool,
    /// With --follow: follow by keyspace events, also where the Redis allows a replica. It continues a migration that a replica has begun.
    #[arg(long, requires = "follow", conflicts_with = "finish")]
    by_events: bool,
    /// Only warn if Ringcask's policies or limits would evict keys or refuse writes. A migration needs it with both --follow and --finish.
    #[arg(long)]
    pub(super) accept_risks: bool,
    /// End a --follow after the writers have stopped: wait for the last changes, and let keys expire.
    #[arg(long, group = "move", conflicts_with_all = ["follow", "dry_run", "keep_going", "from_line"])]
    finish: bool,
    /// With --follow or --finish: the source has all data, although it has restarted, been replaced, or cannot be recognized. Its keys replace Ringcask's, and those that it lacks are deleted.
    #[arg(long, requires = "move", conflicts_with = "without_source")]
    trust_source: bool,
    /// With --finish: do not ask the Redis, keep the keys that Ringcask has, and give up any changes that have not been applied.
    #[arg(long, requires = "finish", conflicts_with = "follow")]
    without_source: bool,
}

impl FollowArgs {
    /// Returns whether `--follow` or `--finish` is given, so that [`run`] handles the import.
    pub(crate) fn is_given(&self) -> bool {
        self.follow || self.finish
    }
}

/// Follows the Redis at `address`, or with `--finish` completes the migration.
pub(crate) fn run(
    client: &mut Client,
    address: &Path,
    options: &RedisOptions,
    args: &FollowArgs,
    without: &Without,
) -> Status {
    let redis = Redis::parse(address, options, client.config().timeout);
    let Ok(redis) = redis.inspect_err(|why| complain(why)) else { return Status::Usage };
    let FollowArgs { start_over, trust_source, accept_risks, by_events, without_source, .. } =
        *args;
    let without = without.clone();
    let options =
        Options { start_over, trust_source, accept_risks, by_events, without_source, without };
    let work = if args.finish { follow::finish } else { follow::follow };
    match work(client, &redis, &options) {
        Ok(()) => Status::Done,
        Err(why) => {
            complain(&why);
            Status::Refused
        }
    }
}
