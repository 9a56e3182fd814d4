//! Reads a payload of `DUMP`.

use super::input::Counted;
use super::value::ValueReader;
use crate::codes::{CRC, Dialect};
use crate::element::{Element, Kind};
use crate::error::{Error, Result, ensure};
use crate::spool::Storage;

/// The maximum total size to which a payload's compressed strings may decompress. LZF can expand
/// its input 88 times.
const UNPACKED_LEN_MAX: u64 = 512 << 20;

/// Checks the footer of a payload, and returns the body before it.
pub(super) fn open_body(payload: &[u8], string_len_max: u64) -> Result<(Counted<&[u8]>, Dialect)> {
    let (summed, checksum) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    let (body, version) = summed.split_last_chunk().ok_or(Error::Checksum)?;
    if CRC.checksum(summed) != u64::from_le_bytes(*checksum) {
        return Err(Error::Checksum);
    }
    let found = u16::from_le_bytes(*version);
    let dialect = Dialect::of(found).ok_or(Error::Version { found })?;
    let mut counted = Counted::new(body, string_len_max);
    counted.unpacked_len_left = UNPACKED_LEN_MAX;
    Ok((counted, dialect))
}

/// Reads a `DUMP` payload, one element at a time.
pub struct PayloadReader<'p> {
    counted: Counted<&'p [u8]>,
    value: ValueReader,
}

impl<'p> PayloadReader<'p> {
    /// Checks the version and the checksum. No string or node may be longer than `string_len_max`.
    ///
    /// # Errors
    /// [`Error::Checksum`] or [`Error::Version`] for a wrong footer, and others for a wrong value.
    pub fn open(payload: &'p [u8], string_len_max: u64) -> Result<Self> {
        let (mut counted, dialect) = open_body(payload, string_len_max)?;
        let code = counted.input().byte()?;
        let value = ValueReader::open(code, dialect, Storage::Memory, counted.input())?;
        Ok(Self { counted, value })
    }

    /// Returns the type of the value.
    pub fn kind(&self) -> Kind {
        self.value.kind()
    }

    /// Returns the next element.
    ///
    /// # Errors
    /// The value is damaged, or exceeds a limit.
    pub fn next_element(&mut self) -> Result<Option<Element>> {
        let element = self.value.next(self.counted.input())?;
        ensure(element.is_some() || self.counted.reader.is_empty(), "the end of the payload")?;
        Ok(element)
    }
}
