//! The frames of a file, which are those of a backup in one file.
//!
//! ```text
//! frame:  length 4 │ body │ checksum 4                  little-endian
//! ```
//!
//! A checksum is the CRC-32 of the lengths and bodies of all frames so far. So it also shows a frame
//! that is missing or out of order, and the last one is the checksum of the whole file.

use std::fmt;
use std::io::{self, Read};

use crc32fast::Hasher;

use super::name::FileName;

/// The longest body. A record's value has up to 128 MiB.
const BODY_LEN_MAX: u32 = 512 << 20;

/// What is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// The disk's error.
    Unreadable(String),
    /// It is cut off, or has wrong bytes.
    Damaged {
        /// Where the first bad frame begins.
        offset: u64,
    },
    /// It does not begin like a file of a history.
    NoHistory,
    /// It was written under another name, or for another chain.
    Foreign,
    /// Its format or its source's format level is newer than this program's.
    TooNew,
    /// It is not in the folder.
    Missing {
        /// The file that names it.
        needed_by: FileName,
        /// How many increments right before it are missing too.
        earlier_count: u64,
    },
}

impl From<io::Error> for Flaw {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

impl fmt::Display for Flaw {
    /// Writes the rest of a sentence that begins with the file's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(why) => write!(f, "cannot be read: {why}"),
            Self::Damaged { offset } => write!(f, "is damaged or cut off after byte {offset}"),
            Self::NoHistory => write!(f, "is damaged or foreign: it is no file of a history"),
            Self::Foreign => write!(f, "is foreign: it belongs to another history, or was renamed"),
            Self::TooNew => write!(f, "was written by a later version, and needs a newer kvclient"),
            Self::Missing { needed_by, earlier_count: 0 } => {
                write!(f, "is missing; {needed_by} follows it")
            }
            Self::Missing { needed_by, earlier_count } => {
                write!(f, "is missing, with {earlier_count} before it; {needed_by} follows it")
            }
        }
    }
}

/// Puts bodies into frames.
#[derive(Debug, Default)]
pub(super) struct Framer(Hasher);

impl Framer {
    /// Appends the frame of `body` to `out`, and returns its checksum.
    pub(super) fn frame(&mut self, body: &[u8], out: &mut Vec<u8>) -> io::Result<u32> {
        let len = u32::try_from(body.len()).ok().filter(|len| *len <= BODY_LEN_MAX);
        let len = len.ok_or_else(|| io::Error::other("a record is too long"))?.to_le_bytes();
        self.0.update(&len);
        self.0.update(body);
        let checksum = self.0.clone().finalize();
        for bytes in [&len, body, &checksum.to_le_bytes()] {
            out.extend_from_slice(bytes);
        }
        Ok(checksum)
    }
}

/// Reads frames. It returns nothing of a frame before it has checked it.
pub(super) struct Frames<'f> {
    input: Box<dyn Read + 'f>,
    bytes: Vec<u8>,
    hasher: Hasher,
    /// Where the next frame begins.
    pub(super) offset: u64,
}

impl<'f> Frames<'f> {
    /// Begins to read a file, whose frames follow `magic`.
    pub(super) fn open(input: Box<dyn Read + 'f>, magic: &[u8]) -> Result<Self, Flaw> {
        let offset = magic.len() as u64;
        let mut frames = Self { input, bytes: Vec::new(), hasher: Hasher::new(), offset };
        if frames.read_up_to(offset)? == magic { Ok(frames) } else { Err(Flaw::NoHistory) }
    }

    /// Reads `len` bytes, or all that are left. Memory grows only with the bytes that are there.
    pub(super) fn read_up_to(&mut self, len: u64) -> io::Result<&[u8]> {
        self.bytes.clear();
        self.input.by_ref().take(len).read_to_end(&mut self.bytes)?;
        Ok(&self.bytes)
    }

    /// Returns the next body.
    pub(super) fn next(&mut self) -> Result<&[u8], Flaw> {
        let offset = self.offset;
        let damaged = || Flaw::Damaged { offset };
        let len_bytes = *self.read_up_to(4)?.first_chunk().ok_or_else(damaged)?;
        let len = u32::from_le_bytes(len_bytes);
        if len > BODY_LEN_MAX {
            return Err(damaged());
        }
        self.read_up_to(u64::from(len) + 4)?;
        let frame = self.bytes.split_last_chunk().filter(|(body, _)| body.len() == len as usize);
        let (body, checksum) = frame.ok_or_else(damaged)?;
        self.hasher.update(&len_bytes);
        self.hasher.update(body);
        if self.hasher.clone().finalize() != u32::from_le_bytes(*checksum) {
            return Err(damaged());
        }
        self.offset += u64::from(len) + 8;
        Ok(body)
    }

    /// Returns the checksum of the frames so far.
    pub(super) fn checksum(&self) -> u32 {
        self.hasher.clone().finalize()
    }
}
