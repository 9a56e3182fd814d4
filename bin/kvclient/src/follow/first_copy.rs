//! Stores the snapshot with which a move begins.
//!
//! Its batches are conditional like all others, so none from a process that was killed can land in
//! the next copy. A copy that was interrupted must begin again, because its snapshot is gone.
//! Only `--start-over` deletes what it has left.

use std::io::BufReader;
use std::time::Duration;

use crate::data::entry::{End, Found};
use crate::data::piece::Piece;
use crate::data::piece_writer::Existing;
use crate::data::rdb_source::RdbSource;
use crate::data::redis_address::Redis;
use crate::data::source::Source;
use crate::exit_status::complain;
use crate::transfer::libraries;
use crate::{progress, show};

use super::batches::Unit;
use super::checkpoint::{self, Checkpoint, Phase, Position};
use super::link::{Link, READ_LEN};
use super::mutants::is_planted;
use super::stream::Stream;
use super::target::Target;
use super::translate::Translator;
use super::{FollowArgs, START_OVER, Stop, say};

/// Makes the copy, and returns the changes that follow it.
pub(super) fn run(redis: &Redis, target: &mut Target, args: &FollowArgs) -> Result<Stream, Stop> {
    let starts_over = args.start_over || is_planted("a first copy deletes without a flag");
    let may_delete = starts_over && target.checkpoint.is_some();
    if !may_delete {
        check_empty(redis, target)?;
    }
    say("waiting for the Redis's snapshot");
    let mut link = Link::begin(redis)?;
    let first = Checkpoint {
        replication_id: link.replication_id.clone(),
        // A primary selects a database before its first write.
        position: Position { offset: link.offset, database: 0 },
        databases: redis.databases.clone(),
        ..Checkpoint::default()
    };
    let (snapshot, len) = link.snapshot().map_err(|error| {
        format!("cannot receive the snapshot: {}", link.explain_loss(redis, &error))
    })?;
    let stream = Stream::start(redis, link, first.position.database)?;
    let snapshot = BufReader::with_capacity(READ_LEN, snapshot);
    let mut source = RdbSource::open(snapshot, target.config.limits, redis.databases.clone())?;
    if target.checkpoint.is_none() {
        check_empty(redis, target)?;
        target.replace(Some(first))?;
    } else {
        // From here on, no late batch of the earlier copy can add a key.
        target.take_over(|checkpoint| {
            let has_field_deadlines = checkpoint.has_field_deadlines && !may_delete;
            *checkpoint = Checkpoint { has_field_deadlines, ..first.clone() };
        })?;
        if may_delete {
            say("deleting the earlier copy");
            redis.databases.targets().into_iter().try_for_each(|it| target.clear(it))?;
        } else {
            check_empty(redis, target)?;
        }
    }
    let key_count = store(&mut source, len, target)?;
    target.update(|checkpoint| checkpoint.phase = Phase::Following)?;
    say(&format!("copied {}", show::count(key_count, "key")));
    Ok(stream)
}

/// Checks that the move cannot delete or change a key. Nothing tells the keys of an earlier copy
/// from those that clients have written since, so both count (R86).
fn check_empty(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    let home = checkpoint::home(&redis.databases);
    for database in redis.databases.targets() {
        let checkpoint_count = u64::from(database == home && target.checkpoint.is_some());
        if target.key_count(database)? <= checkpoint_count {
            continue;
        }
        let why = match target.checkpoint {
            None => ", and --follow needs it empty; --map-db chooses other databases".to_owned(),
            Some(_) => format!(
                " of a first copy that is not complete, or of clients. --finish --without-source keeps them and ends the move. {START_OVER}"
            ),
        };
        return Err(format!("database {database} of Ringcask has keys{why}").into());
    }
    Ok(())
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
            .store(&piece, target.config.limits)
            .map_err(refusal)?;
        target.push(unit)?;
        bar.set_position(source.position());
    }
    bar.finish_and_clear();
    for library in source.libraries() {
        target.retry(|connection| libraries::load(connection, &library, Existing::Replace))?;
    }
    for note in source.notes() {
        complain(&format!("note: {note}"));
    }
    match source.left_out().as_slice() {
        [] => Ok(key_count),
        lines => Err(format!("cannot copy {}", lines.join("; nor ")).into()),
    }
}
