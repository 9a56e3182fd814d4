//! Exports keys as a Redis dump (RDB). Redis refuses a dump that contains a key twice, so a dump is
//! always made from a snapshot.

use std::fs::File;
use std::io::{self, Seek as _, Write};

use client::Client;

use transfer::inventory::gaps::{Gap, Kind};
use transfer::sinks::rdb_sink::RdbSink;

use super::form::Form;
use super::report::Written;
use super::snapshot::Snapshot;

/// Writes the keys into an empty file.
pub(super) fn to_file(client: &mut Client, file: &File, form: Form<'_>) -> io::Result<Written> {
    let mut snapshot = Snapshot::open(client, form)?;
    let mut sink = RdbSink::new(file, form.loader, snapshot.taken_at())?;
    let mut gaps = Vec::new();
    let functions = if form.wants(Kind::Functions) { snapshot.functions() } else { Vec::new() };
    for source in functions {
        if !sink.write_library(&source)? {
            gaps.push(Gap::library(&source).because("Redis 6 has no functions"));
        }
    }
    let mut written = snapshot.write(&mut sink, form)?;
    written.notes.push(format!("note: loading this dump needs {}", sink.finish()?));
    Ok(Written { gaps, ..written })
}

/// Writes the keys to a pipe. The dump's header is written last, so the dump is built in a
/// temporary file first.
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
