//! Makes the first copy of a migration by replication: receives the Redis's snapshot, and stores
//! its keys.
//!
//! Like all batches, those of the first copy are conditional on the checkpoint, so a killed
//! process's batch cannot land in the next copy. An interrupted copy must start again, because its
//! snapshot is gone. Only `--start-over` deletes the keys that it left behind.

use std::io::BufReader;
use std::time::Duration;

use crate::inventory::Inventory;
use crate::inventory::gaps::Kind;
use crate::keys::entry::{End, Found};
use crate::keys::piece::Piece;
use crate::keys::skew::Skew;
use crate::sources::files::rdb_source::RdbSource;
use crate::sources::source::Source;
use terminal::exit_status::complain;
use terminal::progress;
use terminal::show;

use super::link::{Link, READ_LEN};
use super::stream::Stream;
use super::translate::Translator;
use crate::follow::completeness::Completeness;
use crate::follow::options::Options;
use crate::follow::report::say;
use crate::follow::{beginning, libraries};
use crate::migrations::checkpoint::{Checkpoint, Phase, Position};
use crate::migrations::stop::Stop;
use crate::writer::batches::Unit;
use crate::writer::target::Target;

/// Makes the first copy, and returns the stream of later changes.
pub(super) fn run(
    inventory: &Inventory,
    target: &mut Target,
    options: &Options,
) -> Result<Stream, Stop> {
    let redis = &inventory.redis;
    beginning::check(redis, target, options)?;
    let completeness = Completeness::of_replica(inventory, target)?;
    completeness.refuse_gaps()?;
    let mut link = Link::begin(redis)?;
    // Copy the event setting only now that the Redis has accepted `PSYNC`, so that the migration is
    // certain to use replication rather than events.
    completeness.copy_event_setting(target)?;
    say("following as a replica; waiting for the Redis's snapshot");
    let first = Checkpoint {
        replication_id: link.replication_id.clone(),
        // The initial database does not matter, because a primary selects a database before its
        // first write.
        position: Position { offset: link.offset, database: 0 },
        databases: redis.databases.clone(),
        application: redis.scope().name().map(str::to_owned),
        skew: link.clock.map(|clock| Skew::between(clock, target.clock)).unwrap_or_default(),
        ..Checkpoint::default()
    };
    let (snapshot, len) = link.snapshot().map_err(|error| {
        format!("cannot receive the snapshot: {}", link.explain_loss(redis, &error))
    })?;
    let stream = Stream::start(redis, link, first.position.database)?;
    let snapshot = BufReader::with_capacity(READ_LEN, snapshot);
    let mut source = RdbSource::open(snapshot, target.link.config.limits, redis.databases.clone())?;
    beginning::begin(redis, target, options, &first)?;
    let key_count = store(&mut source, len, target)?;
    if options.without.wants(Kind::Functions) {
        let sources = source.libraries();
        libraries::replace_all(
            redis,
            target,
            &sources.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        )?;
    }
    target.update(|checkpoint| checkpoint.phase = Phase::Following)?;
    say(&format!("copied {}", show::count(key_count, "key")));
    Ok(stream)
}

/// Stores all keys of a snapshot of `len` bytes, and returns their number.
fn store(source: &mut dyn Source, len: u64, target: &mut Target) -> Result<u64, Stop> {
    let bar = progress::bar(progress::BYTES, "copying", Some(len));
    let mut key_count = 0;
    loop {
        let found = source.next().map_err(|error| format!("cannot read the snapshot: {error}"))?;
        let refusal = |why| format!("cannot copy {}: {why}", source.place());
        let piece = match found {
            Found::Entry(entry) => Piece::from(entry),
            Found::Piece(piece) => piece,
            Found::Nothing => continue,
            Found::Bad(why) | Found::Hopeless(why) => return Err(refusal(why).into()),
            Found::End => break,
        };
        key_count += u64::from(piece.is_last);
        let mut unit = Unit::default();
        let received_at = End::after(Duration::ZERO);
        Translator { database: piece.database, received_at, out: &mut unit.commands }
            .store(&piece, target.link.config.limits)
            .map_err(refusal)?;
        target.push(unit)?;
        bar.set_position(source.position());
    }
    bar.finish_and_clear();
    for note in source.notes() {
        complain(&format!("note: {note}"));
    }
    match source.left_out().as_slice() {
        [] => Ok(key_count),
        lines => Err(format!("cannot copy {}", lines.join("; nor ")).into()),
    }
}
