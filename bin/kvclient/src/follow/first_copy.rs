//! Stores the snapshot with which a move begins.
//!
//! Its batches are conditional like all others, so none from a process that was killed can land in
//! the next copy. A copy that was interrupted begins again, because its snapshot is gone.

use std::io::BufReader;

use crate::data::entry::Found;
use crate::data::piece::Piece;
use crate::data::rdb_source::RdbSource;
use crate::data::redis_address::Redis;
use crate::data::source::Source;
use crate::exit_status::complain;
use crate::{progress, show};

use super::batches::Unit;
use super::checkpoint::{Checkpoint, Phase, Position};
use super::link::{Link, READ_LEN};
use super::stream::Stream;
use super::target::Target;
use super::translate::Translator;
use super::{FollowArgs, Stop, say};

/// Makes the copy, and returns the changes that follow it.
pub(super) fn run(redis: &Redis, target: &mut Target, args: &FollowArgs) -> Result<Stream, Stop> {
    let earlier = target.checkpoint.clone();
    if earlier.is_none() {
        check_empty(redis, target)?;
    }
    say("waiting for the Redis's snapshot");
    let mut link = Link::begin(redis)?;
    let is_other = |earlier: &Checkpoint| earlier.replication_id != link.replication_id;
    if earlier.as_ref().is_some_and(is_other) && !args.start_over {
        return Err("an interrupted copy is there, of another Redis or from long ago; --start-over deletes all keys in its databases".into());
    }
    let first = Checkpoint {
        replication_id: link.replication_id.clone(),
        // A primary selects a database before its first write.
        position: Position { offset: link.offset, database: 0 },
        databases: redis.databases.clone(),
        ..Checkpoint::default()
    };
    let (snapshot, len) =
        link.snapshot().map_err(|error| format!("cannot receive the snapshot: {error}"))?;
    let stream = Stream::start(redis, link, first.position.database)?;
    let snapshot = BufReader::with_capacity(READ_LEN, snapshot);
    let mut source = RdbSource::open(snapshot, target.config.limits, redis.databases.clone())?;
    if earlier.is_some() {
        say("deleting the earlier copy");
        target.take_over(|checkpoint| checkpoint.clone_from(&first))?;
        redis.databases.targets().into_iter().try_for_each(|database| target.clear(database))?;
    } else {
        check_empty(redis, target)?;
        target.replace(Some(first))?;
    }
    let key_count = store(&mut source, len, target)?;
    target.update(|checkpoint| checkpoint.phase = Phase::Following)?;
    say(&format!("copied {}", show::count(key_count, "key")));
    Ok(stream)
}

/// Checks that the move cannot delete or change a key that is not its own.
fn check_empty(redis: &Redis, target: &mut Target) -> Result<(), Stop> {
    for database in redis.databases.targets() {
        if target.key_count(database)? > 0 {
            return Err(format!(
                "database {database} of Ringcask has keys, and --follow needs it empty; --map-db chooses other databases"
            ).into());
        }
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
        Translator { database: piece.database, out: &mut unit.commands }
            .store(&piece, target.config.limits)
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
