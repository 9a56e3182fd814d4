//! `import`: stores every entry of a file or of a running Redis.
//!
//! Databases of a Redis that have keys and were not chosen are named, and the exit code stays 0.
//! Libraries of functions replace those of the same names.

use std::io;
use std::path::PathBuf;

use client::Client;
use terminal::exit_status::{Status, complain};
use transfer::connections::clock::Clock;
use transfer::connections::redis_address::{Redis, RedisOptions, shown};
use transfer::connections::routes::Routes;
use transfer::connections::server_info;
use transfer::formats::reading::{Form, Reading};
use transfer::moves::unfinished::Unfinished;
use transfer::preflight::admission::{Admission, Intake};
use transfer::sources::open::Origin;
use transfer::sources::source::Amount;
use transfer::sources::source::Source;
use transfer::writer::pieces::Existing;
use transfer::writer::store::{Rules, store};

use super::dry_run;
use super::follow::FollowArgs;

/// The arguments of `import`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// Continue after lines that are invalid or refused; they are reported, and the exit code is 1.
    #[arg(long)]
    keep_going: bool,
    /// Show what would be stored, and store nothing. Needs no server, but uses its limits if one answers.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    form: Form,
    /// Begin at this line, where an earlier import ended.
    #[arg(long, value_name = "NUMBER", default_value = "1")]
    from_line: u64,
    /// The file, - for standard input, or `redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE]` for the keys of a running Redis.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) redis: RedisOptions,
    #[command(flatten)]
    pub(crate) moving: FollowArgs,
}

/// Shows what an import would store. `has_limits` says whether those in `config` are a server's.
pub(crate) fn show(
    args: &ImportArgs,
    config: &client::Config,
    has_limits: bool,
) -> io::Result<Status> {
    match open(&origin_of(args, config, Clock::LOCAL), args) {
        Some((mut source, _)) => dry_run::run(
            &mut *source,
            &shown(&args.file),
            args.from_line,
            config.limits,
            &args.redis.scope,
            has_limits,
        ),
        None => Ok(Status::Refused),
    }
}

/// Stores the entries of a file, of standard input or of a Redis.
pub(crate) fn run(client: &mut Client, args: &ImportArgs) -> io::Result<Status> {
    if let Err(why) = server_info::adopt_limits(client) {
        complain(&why);
        return Ok(Status::Refused);
    }
    let clock = Clock::beside(client);
    let scope = args.redis.scope.clone();
    let routes = Routes::within(&scope);
    let mut origin = origin_of(args, client.config(), clock);
    let mut admission = Admission::begin(client, &routes);
    if examine(client, &mut admission, &mut origin, args).is_none() {
        return Ok(Status::Refused);
    }
    let Some((source, amount)) = open(&origin, args) else { return Ok(Status::Refused) };
    let Ok(forecast) = admission.decide(args.moving.accept_risks).inspect_err(|why| complain(why))
    else {
        return Ok(Status::Refused);
    };
    let moves = Unfinished::find(client, &scope);
    for note in
        moves.notes("Its keys do not expire; --finish --without-source ends it and keeps them")
    {
        complain(&note);
    }
    let rules = Rules {
        moves,
        from: args.from_line,
        keep_going: args.keep_going,
        existing: Existing::Replace,
        clock,
        forecast,
        scope,
        routes,
        is_resumable: true,
        libraries: Vec::new(),
    };
    let status = store(client, source, amount, &args.file, rules)?;
    Ok(status.max(admission.confirm(client)))
}

/// Compares the source with the target's policies and limits. Returns `None` after it has reported
/// why the source cannot be read.
fn examine(
    client: &mut Client,
    admission: &mut Admission,
    origin: &mut Origin<'_>,
    args: &ImportArgs,
) -> Option<()> {
    if let Ok(redis) = Redis::parse(&args.file, &args.redis, client.config().timeout) {
        admission.compare_with_redis(client, &redis);
    }
    if args.moving.accept_risks || !admission.needs_sizes() {
        return Some(());
    }
    let name = shown(&args.file);
    let report = |error| complain(&format!("cannot measure {name}: {error}; nothing was stored"));
    origin.keep().map_err(report).ok()?;
    let (mut source, _) = open(origin, args)?;
    let intake = Intake { from: args.from_line, keeps_existing: false };
    admission.measure(client, &mut *source, intake).map_err(report).ok()
}

fn origin_of<'a>(args: &'a ImportArgs, config: &client::Config, clock: Clock) -> Origin<'a> {
    let reading = Reading {
        form: args.form.clone(),
        redis: args.redis.clone(),
        from_line: args.from_line,
        timeout: config.timeout,
        limits: config.limits,
        clock,
        interrupt: config.interrupt.clone().unwrap_or_default(),
    };
    Origin::new(&args.file, reading)
}

/// Opens the source, or reports why it cannot be read.
fn open(origin: &Origin<'_>, args: &ImportArgs) -> Option<(Box<dyn Source>, Amount)> {
    match origin.open() {
        Ok(Ok(opened)) => return Some(opened),
        Ok(Err(why)) => complain(&format!("{}: {why}; nothing was stored", shown(&args.file))),
        Err(error) => complain(&format!("cannot read {}: {error}", shown(&args.file))),
    }
    None
}
