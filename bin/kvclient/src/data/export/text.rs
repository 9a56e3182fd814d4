//! Exports keys as `put` lines, CSV, TSV or JSON Lines, and counts those that the format cannot hold.

use std::io::{self, BufWriter, Write};

use client::Client;

use terminal::show;
use transfer::formats::format::Format;
use transfer::inventory::gaps::{Gap, Kind};
use transfer::inventory::own::indexes_in;
use transfer::keys::entry::{Entry, Found};
use transfer::keys::piece::{Part, Piece, Tally};
use transfer::sinks::entry_writer::{EntryWriter, Extras};
use transfer::sinks::sink::Sink;
use transfer::sources::cluster::pulled_copy::may_pull;

use super::form::Form;
use super::live;
use super::report::Written;
use super::snapshot::Snapshot;
use super::versions::Versions;

/// Size of the output buffer, in bytes.
const WRITE_LEN: usize = 1024 * 1024;

/// The reason shown when a format leaves out keys that it cannot hold.
const ONLY_STRINGS: &str = "this format holds only the strings of database 0";

/// A sink that writes an export in a text format.
struct TextSink<W: Write> {
    writer: EntryWriter<BufWriter<W>>,
    format: Format,
    /// The entries that are waiting for their versions, if the user asked for versions.
    versions: Option<Versions>,
    /// The number of keys written, and the number of written entries that expire.
    count: u64,
    expiring_count: u64,
    /// The keys that the format cannot hold.
    others: Tally,
}

/// Exports from a snapshot if the user may make backups. Otherwise reads the keys one by one.
pub(super) fn export(
    client: &mut Client,
    output: impl Write,
    form: Form<'_>,
) -> io::Result<Written> {
    let wants_indexes = form.wants(Kind::Indexes) && form.format == Format::Jsonl;
    if form.wants(Kind::Snapshot) && may_pull(client)? {
        let mut snapshot = Snapshot::open(client, form)?;
        let mut sink = TextSink::new(client, output, form)?;
        let written = snapshot.write(&mut sink, form)?;
        if wants_indexes {
            snapshot.indexes().iter().try_for_each(|index| sink.writer.write_index(index))?;
        }
        return sink.finish(written);
    }
    let mut sink = TextSink::new(client, output, form)?;
    let mut written = live::write(client, &mut sink, form)?;
    if wants_indexes {
        match indexes_in(client, form.scope) {
            Ok(indexes) => indexes.iter().try_for_each(|index| sink.writer.write_index(index))?,
            Err(error) => written.unread.push(format!("indexes, if there are any: {error}")),
        }
    }
    sink.finish(written)
}

impl<W: Write> TextSink<W> {
    fn new(client: &Client, output: W, form: Form<'_>) -> io::Result<Self> {
        let extras = Extras { has_ends: form.wants(Kind::Expiry), has_versions: form.has_versions };
        let output = BufWriter::with_capacity(WRITE_LEN, output);
        Ok(Self {
            writer: EntryWriter::new(output, form.format, extras)?,
            format: form.format,
            versions: form.has_versions.then(|| Versions::beside(client)),
            count: 0,
            expiring_count: 0,
            others: Tally::default(),
        })
    }

    fn write_entry(&mut self, entry: Entry) -> io::Result<()> {
        self.count += 1;
        self.expiring_count += u64::from(entry.end.is_some());
        let Some(versions) = &mut self.versions else { return self.writer.write(&entry) };
        versions.add(entry);
        if versions.is_full() { self.write_waiting() } else { Ok(()) }
    }

    /// Writes the entries that wait for their versions.
    fn write_waiting(&mut self) -> io::Result<()> {
        let Some(versions) = &mut self.versions else { return Ok(()) };
        versions.take()?.iter().try_for_each(|entry| self.writer.write(entry))
    }

    /// Completes the output. Returns `read`, the result of reading the keys, extended by the key
    /// count and by the data that the format could not hold.
    fn finish(mut self, read: Written) -> io::Result<Written> {
        self.write_waiting()?;
        self.writer.finish()?;
        let mut written = Written { count: self.count, ..read };
        for what in self.others.lines(ONLY_STRINGS) {
            written.gaps.push(Gap { kind: Kind::OtherKeys, what });
        }
        if self.format == Format::Put && self.expiring_count > 0 {
            let what = format!("the expiry of {}", show::count(self.expiring_count, "key"));
            written.gaps.push(Gap { kind: Kind::Expiry, what });
        }
        Ok(written)
    }
}

impl<W: Write> Sink for TextSink<W> {
    fn write(&mut self, piece: Piece) -> io::Result<()> {
        // The line protocol has no empty key, so an empty key cannot be written as an entry.
        if piece.database == 0 && piece.part == Part::String && !piece.key.is_empty() {
            let Found::Entry(entry) = piece.into() else { unreachable!("it is such a string") };
            return self.write_entry(entry);
        }
        if self.format == Format::Jsonl {
            self.count += u64::from(piece.is_last);
            return self.writer.write_piece(&piece);
        }
        if piece.is_last {
            self.others.add(piece.part.type_name(), piece.database, &piece.key);
        }
        Ok(())
    }
}
