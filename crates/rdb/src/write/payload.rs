//! Writes a payload of `DUMP`.

use super::length_form::LengthForm;
use super::value::ValueWriter;
use crate::codes::CRC;
use crate::element::{Element, Kind};
use crate::error::Result;
use crate::spool::Storage;

/// Writes a payload, with [`LengthForm::Padded`].
pub struct PayloadWriter(ValueWriter);

impl PayloadWriter {
    /// Begins a value.
    pub fn new(kind: Kind) -> Self {
        Self(ValueWriter::new(kind, Storage::Memory, LengthForm::Padded))
    }

    /// Adds an element, by the rules of [`FileWriter::add`](crate::FileWriter::add).
    ///
    /// # Errors
    /// The element breaks these rules.
    pub fn add(&mut self, element: &Element) -> Result<()> {
        self.0.add(element)
    }

    /// Returns the payload.
    ///
    /// # Errors
    /// The value is empty and not a stream.
    pub fn finish(self) -> Result<Vec<u8>> {
        let version = self.0.version();
        let mut payload = vec![self.0.encoding()];
        self.0.finish(&mut payload)?;
        Ok(with_footer(payload, version))
    }
}

/// Appends the version and the checksum.
pub(super) fn with_footer(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend(version.to_le_bytes());
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    payload
}
