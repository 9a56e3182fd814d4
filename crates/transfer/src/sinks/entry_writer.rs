//! Writes entries in any of the text formats, so that an import reads them back exactly.

use std::io::{self, Write};

use protocol::Request;
use redis::indexes::SavedIndex;
use serde::Serializer as _;
use serde::ser::SerializeMap;

use crate::formats::cells::{self, WRITTEN_AS};
use crate::formats::format::Format;
use crate::formats::header::{EXPIRES_AT, VERSION};
use crate::formats::json_indexes::IndexLine;
use crate::formats::json_pieces::{self, DATABASE, MORE, PIECE};
use crate::keys::entry::Entry;
use crate::keys::piece::{Piece, shown_key};

/// Which optional fields are written besides keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extras {
    /// Whether expiry times are written.
    pub has_ends: bool,
    /// Whether the versions of values are written.
    pub has_versions: bool,
}

/// Writes entries to `W`.
pub struct EntryWriter<W: Write> {
    form: Form<W>,
    extras: Extras,
    buffer: Vec<u8>,
}

enum Form<W: Write> {
    Put(W),
    Rows(Box<csv::Writer<W>>),
    Json(W),
}

impl<W: Write> EntryWriter<W> {
    /// Begins the output, with a header if the format has one.
    pub fn new(output: W, format: Format, extras: Extras) -> io::Result<Self> {
        let rows =
            |output, delimiter| csv::WriterBuilder::new().delimiter(delimiter).from_writer(output);
        let form = match format {
            Format::Put => Form::Put(output),
            Format::Jsonl => Form::Json(output),
            Format::Rdb => return Err(io::ErrorKind::Unsupported.into()),
            Format::Csv => Form::Rows(Box::new(rows(output, b','))),
            Format::Tsv => Form::Rows(Box::new(rows(output, b'\t'))),
        };
        let mut writer = Self { form, extras, buffer: Vec::new() };
        if let Form::Rows(rows) = &mut writer.form {
            let mut names = vec!["key", "value", WRITTEN_AS];
            names.extend(extras.has_ends.then_some(EXPIRES_AT));
            names.extend(extras.has_versions.then_some(VERSION));
            rows.write_record(names)?;
        }
        Ok(writer)
    }

    /// Writes an entry.
    pub fn write(&mut self, entry: &Entry) -> io::Result<()> {
        let Extras { has_ends, has_versions } = self.extras;
        let end = entry.end.filter(|_| has_ends).map(|end| end.to_string());
        let version = entry.version.filter(|_| has_versions);
        self.buffer.clear();
        match &mut self.form {
            Form::Put(output) => {
                let request =
                    Request::Put { key: (&entry.key).into(), value: (&entry.value).into() };
                request.encode_into(&mut self.buffer);
                output.write_all(&self.buffer)?;
            }
            Form::Rows(rows) => {
                let mut written_as = String::new();
                for (name, bytes) in [("key", &entry.key), ("value", &entry.value)] {
                    self.buffer.clear();
                    cells::write(name, bytes, &mut self.buffer, &mut written_as);
                    rows.write_field(&self.buffer)?;
                }
                rows.write_field(written_as)?;
                if has_ends {
                    rows.write_field(end.unwrap_or_default())?;
                }
                if has_versions {
                    rows.write_field(
                        version.map(|version| version.to_string()).unwrap_or_default(),
                    )?;
                }
                rows.write_record(None::<&[u8]>)?;
            }
            Form::Json(output) => {
                let mut serializer = serde_json::Serializer::new(&mut self.buffer);
                let mut object = serializer.serialize_map(None)?;
                add_bytes(&mut object, "key", &entry.key)?;
                add_bytes(&mut object, "value", &entry.value)?;
                if let Some(end) = end {
                    object.serialize_entry(EXPIRES_AT, &end)?;
                }
                if let Some(version) = version {
                    object.serialize_entry(VERSION, &version)?;
                }
                object.end()?;
                self.buffer.push(b'\n');
                output.write_all(&self.buffer)?;
            }
        }
        Ok(())
    }

    /// Writes a piece. Only JSON Lines can hold one.
    pub fn write_piece(&mut self, piece: &Piece) -> io::Result<()> {
        let Form::Json(output) = &mut self.form else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        self.buffer.clear();
        let mut serializer = serde_json::Serializer::new(&mut self.buffer);
        let mut object = serializer.serialize_map(None)?;
        if piece.database != 0 {
            object.serialize_entry(DATABASE, &piece.database)?;
        }
        add_bytes(&mut object, "key", &piece.key)?;
        if piece.number > 1 {
            object.serialize_entry(PIECE, &piece.number)?;
        }
        // `serde_json` refuses a document that uses the one member name that it reserves for
        // itself.
        let rows = json_pieces::write(piece.part, &piece.rows).map_err(|error| {
            let key = shown_key(piece.database, &piece.key);
            io::Error::other(format!("key {key}: {error}; a file named .rdb holds this document"))
        })?;
        object.serialize_entry(piece.part.name(), &rows)?;
        if let Some(end) = piece.end.filter(|_| self.extras.has_ends) {
            object.serialize_entry(EXPIRES_AT, &end.to_string())?;
        }
        if !piece.is_last {
            object.serialize_entry(MORE, &true)?;
        }
        object.end()?;
        self.buffer.push(b'\n');
        output.write_all(&self.buffer)
    }

    /// Writes the definition of an index. Only JSON Lines can hold one.
    pub fn write_index(&mut self, index: &SavedIndex) -> io::Result<()> {
        let Form::Json(output) = &mut self.form else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        serde_json::to_writer(&mut *output, &IndexLine::from(index))?;
        output.write_all(b"\n")
    }

    /// Flushes all buffered output.
    pub fn finish(self) -> io::Result<()> {
        match self.form {
            Form::Put(mut output) | Form::Json(mut output) => output.flush(),
            Form::Rows(mut rows) => rows.flush(),
        }
    }
}

/// Adds `bytes` as a text field, or, if they are not text, in Base64 under `<name>_base64`.
fn add_bytes<M: SerializeMap>(object: &mut M, name: &str, bytes: &[u8]) -> Result<(), M::Error> {
    match cells::text(bytes) {
        Some(text) => object.serialize_entry(name, text),
        // Use Base64, which is shorter than JSON's escapes of six bytes per control character. That
        // matters because a line's length is limited.
        None => object.serialize_entry(&format!("{name}_base64"), &cells::to_base64(bytes)),
    }
}
