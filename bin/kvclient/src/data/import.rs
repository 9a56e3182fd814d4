//! `import`: stores every entry of a file or of a running Redis.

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
use transfer::preflight;
use transfer::preflight::forecast::Forecast;
use transfer::sources::open;
use transfer::sources::source::Amount;
use transfer::sources::source::Source;
use transfer::writer::pieces::Existing;
use transfer::writer::store::{Rules, store};

use super::dry_run;
use super::follow::FollowArgs;
use crate::answer;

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
    match open(args, config, Clock::LOCAL) {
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
    let adopted = server_info::adopt_limits(client);
    let Ok(has_pieces) = adopted.inspect_err(|error| complain(&answer::explain(error))) else {
        return Ok(Status::Refused);
    };
    let clock = if has_pieces { Clock::beside(client) } else { Clock::LOCAL };
    let Some((source, amount)) = open(args, client.config(), clock) else {
        return Ok(Status::Refused);
    };
    let scope = args.redis.scope.clone();
    let routes = Routes::within(&scope);
    let moves = if has_pieces { Unfinished::find(client, &scope) } else { Unfinished::default() };
    for note in
        moves.notes("Its keys do not expire; --finish --without-source ends it and keeps them")
    {
        complain(&note);
    }
    let rules = Rules {
        moves,
        from: args.from_line,
        keep_going: args.keep_going,
        has_pieces,
        existing: Existing::Replace,
        clock,
        forecast: if has_pieces { foresee(client, args, &routes) } else { Forecast::default() },
        scope,
        routes,
        libraries: Vec::new(),
    };
    store(client, source, amount, &args.file, rules)
}

/// Warns of what the policies of a running Redis tell, and returns what warns of the rest.
fn foresee(client: &mut Client, args: &ImportArgs, routes: &Routes) -> Forecast {
    let forecast = Forecast::read(client, routes);
    let Ok(redis) = Redis::parse(&args.file, &args.redis, client.config().timeout) else {
        return forecast;
    };
    preflight::warn_before_scan(client, &redis);
    forecast.without_policies()
}

/// Opens the source, or reports why it cannot be read.
fn open(
    args: &ImportArgs,
    config: &client::Config,
    clock: Clock,
) -> Option<(Box<dyn Source>, Amount)> {
    let reading = Reading {
        form: args.form.clone(),
        redis: args.redis.clone(),
        from_line: args.from_line,
        timeout: config.timeout,
        limits: config.limits,
        clock,
        interrupt: config.interrupt.clone().unwrap_or_default(),
    };
    match open::open(&args.file, reading) {
        Ok(Ok(opened)) => return Some(opened),
        Ok(Err(why)) => complain(&format!("{}: {why}; nothing was stored", shown(&args.file))),
        Err(error) => complain(&format!("cannot read {}: {error}", shown(&args.file))),
    }
    None
}
