//! Writes an RDB file, one key at a time.
//!
//! The format version is known only after the last key, but it is part of the header, which the
//! checksum covers. So a checksum is computed for each possible header, and the header is rewritten
//! at the end.

use std::io::{self, BufWriter, Seek, Write};

use super::length_form::LengthForm;
use super::output::Output as _;
use super::value::ValueWriter;
use crate::codes::{CRC, Checksum, opcode, version};
use crate::element::{Element, Key, Kind};
use crate::error::{Error, Result};
use crate::spool::Storage;

/// The size of the write buffer, in bytes.
const WRITE_LEN: usize = 256 * 1024;

/// Writes an RDB file.
pub struct FileWriter<W: Write> {
    out: BufWriter<Summed<W>>,
    version: u16,
    form: LengthForm,
    database: Option<u64>,
    value: Option<ValueWriter>,
}

struct Summed<W> {
    file: W,
    /// The checksum for each version.
    checksums: [(u16, Checksum); 3],
}

fn header(version: u16) -> Vec<u8> {
    format!("REDIS{version:04}").into()
}

impl<W: Write + Seek> FileWriter<W> {
    /// Writes the header into an empty file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn new(mut file: W, form: LengthForm) -> Result<Self> {
        file.write_all(&header(version::PLAIN))?;
        let versions = [version::PLAIN, version::STREAM_COUNTERS, version::FIELD_EXPIRY];
        let checksums = versions.map(|version| {
            let mut checksum = CRC.digest();
            checksum.update(&header(version));
            (version, checksum)
        });
        let out = BufWriter::with_capacity(WRITE_LEN, Summed { file, checksums });
        Ok(Self { out, version: version::PLAIN, form, database: None, value: None })
    }

    /// Writes a function library.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn add_library(&mut self, source: &[u8]) -> Result<()> {
        self.version = self.version.max(version::FUNCTIONS);
        self.out.write_all(&[opcode::FUNCTIONS])?;
        Ok(self.out.string(source)?)
    }

    /// Begins a value. A previous value that has not been ended is discarded.
    pub fn begin(&mut self, kind: Kind) {
        self.value = Some(ValueWriter::new(kind, Storage::Disk, self.form));
    }

    /// Adds an element to the value. No member or field may be added twice.
    ///
    /// The parts of a stream may be interleaved. A group must come before its consumers and pending
    /// entries. The ids of entries must increase, and so must those of a group's pending entries.
    ///
    /// # Errors
    /// The element is out of order or of another type, or a temporary file cannot be written.
    pub fn add(&mut self, element: &Element) -> Result<()> {
        self.value.as_mut().ok_or(Error::Unwritable { expected: "its beginning" })?.add(element)
    }

    /// Ends the value, and writes it under `key`. No key may be written twice.
    ///
    /// # Errors
    /// The value is empty and not a stream, or the file cannot be written.
    pub fn end(&mut self, key: &Key) -> Result<()> {
        let value = self.value.take().ok_or(Error::Unwritable { expected: "its beginning" })?;
        if self.database.replace(key.database) != Some(key.database) {
            self.out.write_all(&[opcode::DATABASE])?;
            self.out.number(key.database)?;
        }
        if let Some(ms) = key.expires_at_ms {
            self.out.write_all(&[opcode::DEADLINE_MS])?;
            self.out.time_ms(ms)?;
        }
        self.version = self.version.max(value.version());
        self.out.write_all(&[value.encoding()])?;
        self.out.string(&key.name)?;
        value.finish(&mut self.out)
    }

    /// Describes which servers can load the keys written so far.
    pub fn loaded_by(&self) -> &'static str {
        match self.version {
            version::PLAIN => "Redis 5 or later, or Valkey",
            version::STREAM_COUNTERS => "Redis 7.0 or later, or Valkey",
            _ => "Redis 7.4 or later",
        }
    }

    /// Completes the file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn finish(mut self) -> Result<()> {
        self.out.write_all(&[opcode::END])?;
        let Summed { mut file, checksums } = self.out.into_inner().map_err(io::Error::from)?;
        for (version, checksum) in checksums {
            if version == self.version {
                file.write_all(&checksum.finalize().to_le_bytes())?;
            }
        }
        file.rewind()?;
        file.write_all(&header(self.version))?;
        Ok(file.flush()?)
    }
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        for (_, checksum) in &mut self.checksums {
            checksum.update(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
