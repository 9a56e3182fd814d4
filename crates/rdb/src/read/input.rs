//! Reads RDB's numbers and strings, and computes the checksum of all bytes read. It never reads
//! ahead.
//!
//! | first byte | a number, or the length of the string that follows |
//! |---|---|
//! | `00xxxxxx` | these 6 bits |
//! | `01xxxxxx` | these bits and the next byte |
//! | `80`, `81` | the next 4 or 8 bytes, the highest first |
//!
//! | first byte | a string in another form |
//! |---|---|
//! | `c0`, `c1`, `c2` | an integer of 1, 2 or 4 bytes, the lowest first |
//! | `c3` | packed length, unpacked length, LZF |

use std::io::{self, Read};

use super::lzf;
use crate::codes::{CRC, Checksum};
use crate::element::Id;
use crate::error::{Error, Result};

/// A string's buffer grows by this many bytes at a time, because its declared length cannot be
/// trusted.
const STEP_LEN: u64 = 64 * 1024;

/// A reader that counts its bytes and computes their checksum.
pub(crate) struct Counted<R: ?Sized> {
    pub(crate) offset: u64,
    checksum: Checksum,
    pub(super) string_len_max: u64,
    /// How many more bytes the compressed strings may decompress to, in total.
    pub(crate) unpacked_len_left: u64,
    pub(crate) reader: R,
}

/// A `Counted` over any reader, so that the parsers are compiled only once.
pub(crate) type Input<'r> = Counted<dyn Read + 'r>;

impl<R: Read> Counted<R> {
    pub(crate) fn new(reader: R, string_len_max: u64) -> Self {
        let checksum = CRC.digest();
        Self { offset: 0, checksum, string_len_max, unpacked_len_left: u64::MAX, reader }
    }

    pub(crate) fn input(&mut self) -> &mut Input<'_> {
        self
    }
}

impl Input<'_> {
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum.clone().finalize()
    }

    fn fill(&mut self, target: &mut [u8]) -> Result<()> {
        self.reader.read_exact(target).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Cut,
            _ => Error::Io(error),
        })?;
        self.checksum.update(target);
        self.offset += target.len() as u64;
        Ok(())
    }

    pub(crate) fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN]> {
        let mut bytes = [0; LEN];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        self.array().map(|[byte]| byte)
    }

    /// Reads a time of 8 bytes. A time before 1970 becomes 0.
    pub(crate) fn time_ms(&mut self) -> Result<u64> {
        Ok(i64::from_le_bytes(self.array()?).try_into().unwrap_or(0))
    }

    /// Reads an id that is written as two numbers.
    pub(crate) fn id(&mut self) -> Result<Id> {
        Ok(Id { ms: self.number()?, sequence: self.number()? })
    }

    pub(crate) fn number(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.rest_of_number(first)
    }

    pub(crate) fn skip_numbers(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    fn rest_of_number(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(Error::Damaged { expected: "a length" }),
        })
    }

    pub(crate) fn string(&mut self) -> Result<Vec<u8>> {
        match self.byte()? {
            0xc0 => Ok(i8::from_le_bytes(self.array()?).to_string().into()),
            0xc1 => Ok(i16::from_le_bytes(self.array()?).to_string().into()),
            0xc2 => Ok(i32::from_le_bytes(self.array()?).to_string().into()),
            0xc3 => self.compressed_string(),
            first => {
                let len = self.rest_of_number(first)?;
                self.bytes(len)
            }
        }
    }

    fn compressed_string(&mut self) -> Result<Vec<u8>> {
        let packed_len = self.number()?;
        let len = self.number()?;
        check_len(len, self.string_len_max.min(self.unpacked_len_left))?;
        self.unpacked_len_left -= len;
        let packed = self.bytes(packed_len)?;
        lzf::unpack(&packed, len).ok_or(Error::Damaged { expected: "a compressed string" })
    }

    pub(crate) fn bytes(&mut self, len: u64) -> Result<Vec<u8>> {
        check_len(len, self.string_len_max)?;
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < len {
            let start = bytes.len();
            let end = len.min(start as u64 + STEP_LEN);
            bytes.resize(usize::try_from(end).map_err(io::Error::other)?, 0);
            self.fill(bytes.split_at_mut(start).1)?;
        }
        Ok(bytes)
    }
}

pub(super) fn check_len(len: u64, len_max: u64) -> Result<()> {
    if len > len_max { Err(Error::TooLong { len, len_max }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compressed_strings_share_one_limit() {
        let five_bytes = b"\xc3\x04\x05\x00a\x40\x00".repeat(2);
        for (len_left, fits) in [(10, true), (9, false)] {
            let mut counted = Counted::new(&five_bytes[..], 5);
            counted.unpacked_len_left = len_left;
            assert_eq!(counted.input().string().unwrap(), b"aaaaa");
            assert_eq!(counted.input().string().is_ok(), fits);
        }
        assert!(Counted::new(&five_bytes[..], 4).input().string().is_err());
    }
}
