//! Writes RDB's numbers and strings. `read/input.rs` describes their formats.

use std::io::{self, Write};

use crate::element::Id;

pub(super) trait Output: Write {
    fn number(&mut self, number: u64) -> io::Result<()> {
        match number.to_be_bytes() {
            [0, 0, 0, 0, 0, 0, 0, low @ ..0x40] => self.write_all(&[low]),
            [0, 0, 0, 0, 0, 0, high @ ..0x40, low] => self.write_all(&[0x40 | high, low]),
            [0, 0, 0, 0, bytes @ ..] => {
                self.write_all(&[0x80])?;
                self.write_all(&bytes)
            }
            bytes => {
                self.write_all(&[0x81])?;
                self.write_all(&bytes)
            }
        }
    }

    fn string(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.number(bytes.len() as u64)?;
        self.write_all(bytes)
    }

    /// Writes a time in 8 bytes, which Redis reads as a signed number.
    fn time_ms(&mut self, ms: u64) -> io::Result<()> {
        self.write_all(&i64::try_from(ms).unwrap_or(i64::MAX).to_le_bytes())
    }

    fn id(&mut self, id: Id) -> io::Result<()> {
        self.number(id.ms)?;
        self.number(id.sequence)
    }
}

impl<W: Write + ?Sized> Output for W {}
