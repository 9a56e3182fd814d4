//! Exports all keys as a Redis dump (RDB), from the consistent copy that a backup pulls.

use std::fs::File;
use std::io::{self, Seek as _, Write};

use client::Client;

use crate::data::entry::Found;
use crate::data::rdb_sink::RdbSink;
use crate::data::source::Source as _;
use crate::follow::unfinished::Unfinished;
use crate::progress;
use crate::whole::pulled_copy::PulledCopy;

use super::export::{Form, Written};

/// Writes the keys into an empty file.
pub(super) fn to_file(client: &mut Client, file: &File, form: Form<'_>) -> io::Result<Written> {
    // A move that ends before the cut leaves no shifted deadline, so looking early is safe.
    let mut moves = Unfinished::find(client);
    let mut copy = PulledCopy::open(client, form.prefix).map_err(io::Error::other)?;
    let progress = progress::bar(progress::RECORDS, "exporting", Some(copy.key_count));
    let mut sink = RdbSink::new(file, form.loader)?;
    let mut left_out = Vec::new();
    for source in copy.libraries() {
        if !sink.write_library(&source)? {
            let name = rdb::library_name(&source);
            left_out.push(format!("the function library {name}; Redis 6 has no functions"));
        }
    }
    let mut count = 0;
    loop {
        match moves.as_finished(copy.next()?) {
            Found::Entry(entry) => {
                count += 1;
                sink.write(entry)?;
            }
            Found::Piece(piece) => {
                count += u64::from(piece.is_last);
                sink.write_piece(piece)?;
            }
            Found::Nothing => {}
            Found::Bad(why) | Found::Hopeless(why) => return Err(io::Error::other(why)),
            Found::End => break,
        }
        progress.set_position(copy.position());
    }
    let mut notes = [copy.notes(), moves.notes_of_export()].concat();
    notes.push(format!("note: loading this dump needs {}", sink.finish()?));
    left_out.extend(copy.left_out());
    Ok(Written { count, left_out, notes })
}

/// Writes them to a pipe. The dump's header is written last, so it is made in a temporary file.
pub(super) fn to_pipe(
    client: &mut Client,
    mut pipe: impl Write,
    form: Form<'_>,
) -> io::Result<Written> {
    let mut file = tempfile::tempfile()?;
    let written = to_file(client, &file, form)?;
    file.rewind()?;
    io::copy(&mut file, &mut pipe)?;
    pipe.flush()?;
    Ok(written)
}
