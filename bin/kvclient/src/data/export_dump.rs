//! Exports all keys as a Redis dump (RDB), from the consistent copy that a backup pulls.

use std::fs::File;
use std::io::{self, Seek as _, Write};

use client::Client;
use redis::indexes::SavedIndex;

use terminal::progress;
use transfer::formats::backup_contents::SavedApplication;
use transfer::keys::entry::Found;
use transfer::moves::unfinished::Unfinished;
use transfer::sinks::omissions::{Omission, Omittable, of_library};
use transfer::sinks::rdb_sink::RdbSink;
use transfer::sinks::sink;
use transfer::sources::cluster::pulled_copy::{Extent, PulledCopy};
use transfer::sources::source::Source as _;

use super::export::{Form, Written};

/// Writes the keys into an empty file.
pub(super) fn to_file(client: &mut Client, file: &File, form: Form<'_>) -> io::Result<Written> {
    // A move that ends before the cut leaves no shifted deadline, so looking early is safe.
    let mut moves = Unfinished::find(client, form.scope);
    let extent = form.scope.name().map_or(Extent::Plain, Extent::Application);
    let mut copy = PulledCopy::open(client, extent, form.prefix).map_err(io::Error::other)?;
    let application = copy.contents.applications.first().cloned();
    let progress = progress::bar(progress::RECORDS, "exporting", Some(copy.key_count));
    let mut sink = RdbSink::new(file, form.loader, copy.cut_at)?;
    let mut omissions = Vec::new();
    let libraries = match &application {
        _ if !form.wants_functions() => Vec::new(),
        Some(application) => application.libraries.clone(),
        None => copy.libraries(),
    };
    // The indexes among them were refused before, unless the user has asked to leave them out.
    for source in libraries.into_iter().filter(|it| SavedIndex::in_source(it).is_none()) {
        if !sink.write_library(&source)? {
            let library = of_library(&source);
            let what = format!("{}; Redis 6 has no functions", library.what);
            omissions.push(Omission { what, ..library });
        }
    }
    let adapt =
        |found| wanted_part(moves.as_finished(with_own_number(found, application.as_ref())), form);
    let count = sink::copy(&mut copy, &mut sink, &progress, adapt)?;
    let mut notes = [copy.notes(), moves.notes_of_export()].concat();
    notes.push(format!("note: loading this dump needs {}", sink.finish()?));
    Ok(Written { count, omissions, unread: copy.left_out(), notes, ..Written::default() })
}

/// Returns a key without what the user has asked to leave out.
fn wanted_part(mut found: Found, form: Form<'_>) -> Found {
    let end = match &mut found {
        Found::Piece(_) if !form.wants(Omittable::OtherKeys) => return Found::Nothing,
        Found::Piece(piece) => &mut piece.end,
        Found::Entry(entry) => &mut entry.end,
        _ => return found,
    };
    if !form.wants(Omittable::Expiry) {
        *end = None;
    }
    found
}

/// Returns a key in the database in which its application has it.
fn with_own_number(found: Found, application: Option<&SavedApplication>) -> Found {
    let Some(((stored, _), application)) = found.key().zip(application) else { return found };
    match (0..).zip(&application.databases).find(|(_, number)| **number == stored) {
        Some((database, _)) => found.moved_to(database),
        None => Found::Bad("a server has sent a key of another application".to_owned()),
    }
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
