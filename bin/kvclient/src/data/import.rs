//! `import`: stores every entry of a file or of a running Redis.
//!
//! If any data of a Redis or a dump would be left out, the import is refused before the first write
//! (R113). Databases that hold keys but were not selected are only reported, and the exit code
//! stays 0.

use std::io;
use std::path::PathBuf;

use client::Client;
use terminal::exit_status::{Status, complain};
use transfer::connections::clock::Clock;
use transfer::connections::redis_address::{Redis, RedisOptions, is_address, shown};
use transfer::connections::routes::Routes;
use transfer::connections::server_info;
use transfer::formats::reading::{Form, Reading};
use transfer::inventory::Inventory;
use transfer::inventory::dump::DumpInventory;
use transfer::inventory::gaps::Without;
use transfer::inventory::present::{OwnedByMigration, Present};
use transfer::migrations::unfinished::Unfinished;
use transfer::preflight::admission::{Admission, Intake};
use transfer::sources::open::Origin;
use transfer::sources::source::Amount;
use transfer::sources::source::Source;
use transfer::writer::libraries::LibraryRule;
use transfer::writer::pieces::Existing;
use transfer::writer::store::{Rules, store};

use super::follow::FollowArgs;
use super::{audit, dry_run};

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
    #[command(flatten)]
    pub(crate) without: Without,
}

/// Runs `import --dry-run`. If there is a `client`, `config` holds the limits of its server.
pub(crate) fn show(
    args: &ImportArgs,
    config: &client::Config,
    mut client: Option<&mut Client>,
) -> io::Result<Status> {
    let Ok(inventory) = inventory_of(args, config).inspect_err(|why| complain(why)) else {
        return Ok(Status::Refused);
    };
    let has_limits = client.is_some();
    let mut status = Status::Done;
    if let Some(inventory) = &inventory {
        let present = client.as_deref_mut().map(|it| Present::beside(it, inventory)).transpose()?;
        if let Err(why) = refuse_gaps(inventory, &present.unwrap_or_default(), args) {
            complain(&why);
            status = Status::Refused;
        }
    }
    let origin = origin_of(args, config, Clock::LOCAL, inventory.as_ref());
    let Some((mut source, _)) = open(&origin, args) else { return Ok(Status::Refused) };
    if let Some(dump) = source.inventory()
        && let Err(why) = refuse_gaps_of_dump(client, dump, args)
    {
        complain(&why);
        status = Status::Refused;
    }
    let name = shown(&args.file);
    let scope = &args.redis.scope;
    let read = dry_run::run(&mut *source, &name, args.from_line, config.limits, scope, has_limits)?;
    Ok(status.max(read))
}

/// Stores the entries of a file, of standard input or of a Redis.
pub(crate) fn run(client: &mut Client, args: &ImportArgs) -> io::Result<Status> {
    let adopted = server_info::adopt_limits(client);
    let inventory = adopted.and_then(|()| inventory_of(args, client.config()));
    let Ok(inventory) = inventory.inspect_err(|why| complain(why)) else {
        return Ok(Status::Refused);
    };
    let inventory = inventory.as_ref();
    let clock = Clock::beside(client);
    let scope = args.redis.scope.clone();
    let routes = Routes::within(&scope);
    let mut origin = origin_of(args, client.config(), clock, inventory);
    let mut admission = Admission::begin(client, &routes);
    if let Some(inventory) = inventory {
        admission.compare_with_redis(client, inventory);
    }
    if examine(client, &mut admission, &mut origin, args).is_none() {
        return Ok(Status::Refused);
    }
    let Some((source, amount)) = open(&origin, args) else { return Ok(Status::Refused) };
    let Ok(forecast) = admission.decide(args.moving.accept_risks).inspect_err(|why| complain(why))
    else {
        return Ok(Status::Refused);
    };
    let admitted = match (inventory, source.inventory()) {
        (Some(inventory), _) => admit_inventory(client, inventory, args),
        (None, Some(dump)) => refuse_gaps_of_dump(Some(client), dump, args),
        (None, None) => Ok(()),
    };
    if let Err(why) = admitted {
        complain(&why);
        return Ok(Status::Refused);
    }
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
        library_rule: LibraryRule {
            without: args.without.clone(),
            protects_present: !inventory.map_or(args.redis.fills_application(), |it| {
                it.redis.databases.fills_application()
            }),
        },
    };
    let import = |client: &mut Client| {
        let status = store(client, source, amount, &args.file, rules)?;
        Ok(status.max(admission.confirm(client)))
    };
    match inventory {
        Some(inventory) => audit::around(client, inventory, import),
        None => import(client),
    }
}

/// If the source is a running Redis, takes an inventory of what it holds. Returns `None` for a
/// file.
fn inventory_of(args: &ImportArgs, config: &client::Config) -> Result<Option<Inventory>, String> {
    if !is_address(&args.file) {
        return Ok(None);
    }
    let name = shown(&args.file);
    let redis = Redis::parse(&args.file, &args.redis, config.timeout)
        .map_err(|why| format!("{name}: {why}; nothing was stored"))?;
    let inventory = Inventory::take(&redis, &args.without);
    inventory.map(Some).map_err(|error| format!("cannot read {name}: {error}"))
}

/// Refuses a Redis if any of its data would be left out. Otherwise copies its keyspace event
/// setting.
fn admit_inventory(
    client: &mut Client,
    inventory: &Inventory,
    args: &ImportArgs,
) -> Result<(), String> {
    let explain = |error| format!("Ringcask: {error}; nothing was stored");
    let present = Present::beside(client, inventory).map_err(explain)?;
    refuse_gaps(inventory, &present, args)?;
    if inventory.has_events_to_copy(&present) {
        let mut target = args.redis.scope.beside(client).map_err(explain)?;
        inventory.copy_events(&present, &mut target).map_err(explain)?;
    }
    Ok(())
}

fn refuse_gaps(inventory: &Inventory, present: &Present, args: &ImportArgs) -> Result<(), String> {
    inventory.print_notes("imported");
    let mut gaps = inventory.gaps(present, &OwnedByMigration::default());
    gaps.extend(inventory.event_gap(present));
    args.without.refuse(&gaps)
}

/// Refuses a dump if any of its data would be left out. A dry run may have no `client`.
fn refuse_gaps_of_dump(
    client: Option<&mut Client>,
    dump: &DumpInventory,
    args: &ImportArgs,
) -> Result<(), String> {
    let mut gaps = Vec::from_iter(dump.index_gap(&args.without));
    if let Some(client) = client.filter(|_| !args.redis.fills_application()) {
        let clashes = dump.library_gaps(client, &args.redis.scope, &args.without);
        gaps.extend(clashes.map_err(|error| format!("Ringcask: {error}; nothing was stored"))?);
    }
    args.without.refuse(&gaps)
}

/// Measures the source, to compare it with the target's limits. If the source cannot be read,
/// reports why and returns `None`.
fn examine(
    client: &mut Client,
    admission: &mut Admission,
    origin: &mut Origin<'_>,
    args: &ImportArgs,
) -> Option<()> {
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

fn origin_of<'a>(
    args: &'a ImportArgs,
    config: &client::Config,
    clock: Clock,
    inventory: Option<&'a Inventory>,
) -> Origin<'a> {
    let reading = Reading {
        form: args.form.clone(),
        redis: args.redis.clone(),
        from_line: args.from_line,
        timeout: config.timeout,
        limits: config.limits,
        clock,
        interrupt: config.interrupt.clone().unwrap_or_default(),
    };
    Origin::new(&args.file, reading, inventory)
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
