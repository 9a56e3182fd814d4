//! `compare`: lists the keys, libraries, indexes and settings that differ between a Redis and
//! Ringcask.
//!
//! For each database, the command scans the Redis and compares a `summary` of each key on both
//! sides. Then it scans Ringcask for keys that the Redis lacks. A separate module, `audit`, checks
//! an import that used `SCAN`.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use client::Client;

use terminal::exit_status::{Status, complain};
use terminal::progress;
use terminal::show;
use transfer::connections::redis_address::{Redis, RedisOptions};
use transfer::inventory::Inventory;
use transfer::inventory::gaps::Without;
use transfer::inventory::present::Present;
use transfer::keys::piece::shown_key;

use transfer::compare::sides::Sides;
use transfer::compare::summary;

/// The arguments of `compare`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// The Redis: `redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE]`.
    #[arg(value_name = "ADDRESS")]
    address: PathBuf,
    /// By how much two expiry times may differ. An import without --follow moves them a little.
    #[arg(long, value_name = "TIME", value_parser = terminal::ttl::parse, default_value = "5s")]
    ttl_tolerance: Duration,
    #[command(flatten)]
    pub(crate) redis: RedisOptions,
    #[command(flatten)]
    without: Without,
}

/// Compares all keys. Returns [`Status::Done`] only if all keys could be read and are equal.
pub(crate) fn run(client: &mut Client, args: &CompareArgs) -> Status {
    let redis = Redis::parse(&args.address, &args.redis, client.config().timeout);
    let Ok(redis) = redis.inspect_err(|why| complain(why)) else { return Status::Usage };
    // A closed pipe is an error too: `compare | head` must not report success.
    compare(client, &redis, args).unwrap_or_else(|error| {
        complain(&format!("the comparison is not complete: {error}"));
        Status::Refused
    })
}

fn compare(client: &mut Client, redis: &Redis, args: &CompareArgs) -> io::Result<Status> {
    let inventory = Inventory::take(redis, &args.without)?;
    let mut sides = Sides::open(client, &inventory)?;
    if sides.has_shifted_deadlines() {
        complain(&"note: the migration is not finished, so Ringcask's keys do not expire yet");
    }
    let bar = progress::bar(progress::KEYS_SO_FAR, "comparing", None);
    let mut different_count = 0_u64;
    for (source, target) in redis.databases.pairs() {
        let mut report = |key: &[u8], how: &str| {
            different_count += 1;
            bar.suspend(|| writeln!(io::stdout(), "{}: {how}", shown_key(target, key)))
        };
        sides.choose(source, target);
        sides.visit_different_keys(args.ttl_tolerance, &bar, &mut report)?;
        sides.visit_extra_keys(|key| report(key, summary::ONLY_IN_TARGET))?;
    }
    bar.finish_and_clear();
    let present = Present::beside(client, &inventory)?;
    let mut differences = inventory.differences(&present);
    differences.extend(inventory.event_difference(&present));
    for difference in &differences {
        different_count += 1;
        writeln!(io::stdout(), "{}", difference.what)?;
    }
    inventory.print_notes("compared");
    let unreadable = inventory.unreadable(&present);
    let mut unread = sides.unread();
    unread.extend(unreadable.iter().map(|gap| gap.what.clone()));
    for line in &unread {
        complain(&format!("not compared: {line}"));
    }
    if let Some(option) = args.without.option_for(&[differences, unreadable].concat()) {
        complain(&format!("note: {option} compares only the rest"));
    }
    let keys = show::count(bar.position(), "key");
    let result =
        format!("compared {keys} of the Redis: {}", show::count(different_count, "difference"));
    if different_count > 0 || !unread.is_empty() {
        complain(&result);
        return Ok(Status::Refused);
    }
    writeln!(io::stdout(), "{result}")?;
    Ok(Status::Done)
}
