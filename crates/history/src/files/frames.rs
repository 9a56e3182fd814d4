//! The checksummed framing that a history's files and single-file backups share.
//!
//! ```text
//! file:   magic  frame …
//! frame:  length 4 │ body │ checksum 4                  little-endian
//! ```
//!
//! A frame's checksum is the CRC-32 of the lengths and bodies of all frames so far. So it also
//! detects a frame that is missing or out of order, and the last checksum covers the whole file.

use std::io::{self, Read, Write};

use crc32fast::Hasher;

/// The maximum length of a body. A backup's piece may hold a field and a value of 128 MiB each.
pub const BODY_LEN_MAX: u32 = 512 << 20;

/// The size of a frame besides its body: the length and the checksum.
pub const OVERHEAD_LEN: u64 = 8;

/// Why a frame cannot be read. Each file format turns this into its own messages.
#[derive(Debug)]
pub enum FrameError {
    /// Reading the input failed.
    Io(io::Error),
    /// The file does not begin with the format's magic bytes.
    WrongMagic,
    /// The input ends before the frame does. A damaged length can look the same.
    CutOff {
        /// Where the frame begins.
        offset: u64,
    },
    /// The frame has a wrong checksum or an impossible length.
    Damaged {
        /// Where the frame begins.
        offset: u64,
    },
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Wraps the bodies of one file in frames.
#[derive(Debug, Default)]
pub struct Framer(Hasher);

impl Framer {
    /// Writes the frame of `body` to `out`, and returns its checksum.
    ///
    /// # Errors
    /// The body is longer than [`BODY_LEN_MAX`], or `out` fails.
    pub fn frame(&mut self, body: &[u8], out: &mut impl Write) -> io::Result<u32> {
        let len = u32::try_from(body.len()).ok().filter(|len| *len <= BODY_LEN_MAX);
        let len = len.ok_or_else(|| io::Error::other("a record or an element is too long"))?;
        let len_bytes = len.to_le_bytes();
        self.0.update(&len_bytes);
        self.0.update(body);
        let checksum = self.0.clone().finalize();
        for bytes in [&len_bytes, body, &checksum.to_le_bytes()] {
            out.write_all(bytes)?;
        }
        Ok(checksum)
    }
}

/// Reads the frames of one file. Each frame is checked before any of its data is returned.
#[derive(Debug)]
pub struct Frames<R> {
    input: R,
    bytes: Vec<u8>,
    hasher: Hasher,
    offset: u64,
}

impl<R: Read> Frames<R> {
    /// Begins to read a file, whose frames follow `magic`.
    ///
    /// # Errors
    /// The input fails, or begins with other bytes.
    pub fn open(input: R, magic: &[u8]) -> Result<Self, FrameError> {
        let offset = magic.len() as u64;
        let mut frames = Self { input, bytes: Vec::new(), hasher: Hasher::new(), offset };
        if frames.read_up_to(offset)? == magic { Ok(frames) } else { Err(FrameError::WrongMagic) }
    }

    /// Reads and checks the next frame, and returns its body.
    ///
    /// # Errors
    /// The input fails, or the frame is cut off or damaged.
    pub fn next_body(&mut self) -> Result<&[u8], FrameError> {
        let offset = self.offset;
        let len_bytes = *self.read_up_to(4)?.first_chunk().ok_or(FrameError::CutOff { offset })?;
        let len = u32::from_le_bytes(len_bytes);
        if len > BODY_LEN_MAX {
            return Err(FrameError::Damaged { offset });
        }
        self.read_up_to(u64::from(len) + 4)?;
        let frame = self.bytes.split_last_chunk().filter(|(body, _)| body.len() == len as usize);
        let (body, checksum) = frame.ok_or(FrameError::CutOff { offset })?;
        self.hasher.update(&len_bytes);
        self.hasher.update(body);
        if self.checksum() != u32::from_le_bytes(*checksum) {
            return Err(FrameError::Damaged { offset });
        }
        self.offset += u64::from(len) + OVERHEAD_LEN;
        Ok(body)
    }

    /// Returns whether bytes follow the frame that was read last. No frame can be read afterwards.
    ///
    /// # Errors
    /// The input fails.
    pub fn has_trailing_bytes(&mut self) -> io::Result<bool> {
        Ok(!self.read_up_to(1)?.is_empty())
    }

    /// Returns where the next frame begins.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the checksum of the frames so far.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        self.hasher.clone().finalize()
    }

    /// Reads `len` bytes, or all that are left. Memory is allocated only for the bytes that exist.
    fn read_up_to(&mut self, len: u64) -> io::Result<&[u8]> {
        self.bytes.clear();
        self.input.by_ref().take(len).read_to_end(&mut self.bytes)?;
        Ok(&self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_written_and_read_in_the_released_format() {
        let stored = b"M\x02\0\0\0ab\x3a\x5a\x50\x23\0\0\0\0\x99\x40\x25\xc7";
        let bodies = [&b"ab"[..], b""];
        let mut written = b"M".to_vec();
        let mut framer = Framer::default();
        let mut frames = Frames::open(&stored[..], b"M").unwrap();
        for body in bodies {
            let checksum = framer.frame(body, &mut written).unwrap();
            assert_eq!(frames.next_body().unwrap(), body);
            assert_eq!((frames.checksum(), frames.offset()), (checksum, written.len() as u64));
        }
        assert_eq!(written, stored);
        assert!(!frames.has_trailing_bytes().unwrap());
    }
}
