//! Writes a file key by key.
//!
//! The version is known only after the last key, but stands in the header, which the checksum
//! covers. So the header is written again at the end, and each possible header has a checksum.

use std::io::{self, BufWriter, Seek, Write};

use super::length_form::LengthForm;
use super::output::Output as _;
use super::value::ValueWriter;
use crate::codes::{CRC, Checksum, opcode, version};
use crate::element::{Element, Key, Kind};
use crate::error::{Error, Result};
use crate::spool::Storage;

/// How many bytes are collected for one write.
const WRITE_LEN: usize = 256 * 1024;

/// Writes a file.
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

    /// Writes a library of functions.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn add_library(&mut self, source: &[u8]) -> Result<()> {
        self.version = self.version.max(version::FUNCTIONS);
        self.out.write_all(&[opcode::FUNCTIONS])?;
        Ok(self.out.string(source)?)
    }

    /// Begins a value. One that has not been ended is dropped.
    pub fn begin(&mut self, kind: Kind) {
        self.value = Some(ValueWriter::new(kind, Storage::Disk, self.form));
    }

    /// Adds an element to the value. No member or field may come twice.
    ///
    /// The parts of a stream may be mixed. A group must come before its consumers and pending
    /// entries. The ids of entries must rise, and so must those of a group's pending entries.
    ///
    /// # Errors
    /// The element is out of order or of another type, or a temporary file cannot be written.
    pub fn add(&mut self, element: &Element) -> Result<()> {
        self.value.as_mut().ok_or(Error::Unwritable { expected: "its beginning" })?.add(element)
    }

    /// Writes the value under a key. No key may come twice.
    ///
    /// # Errors
    /// The value is empty and no stream, or the file cannot be written.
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

    /// Returns which servers load the keys that have been written.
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
    /// It cannot be written.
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
