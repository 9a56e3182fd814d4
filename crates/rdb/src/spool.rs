//! A byte buffer that spills to disk: the newest bytes are in memory, and the others in a temporary
//! file.
//!
//! The file is in `TMPDIR` and has no name, so it disappears with the process.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt as _;

/// The maximum number of bytes in memory. Most values are shorter, and so need no file.
const MEMORY_LEN_MAX: usize = 1024 * 1024;

/// A queue of bytes. Writing appends, and reading continues where it last stopped.
#[derive(Debug, Default)]
pub struct Spool {
    storage: Storage,
    file: Option<File>,
    file_len: u64,
    /// The newest bytes, which follow those in the file.
    tail: Vec<u8>,
    read_offset: u64,
}

/// Where a spool keeps its bytes when there are many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Storage {
    #[default]
    Disk,
    Memory,
}

impl Spool {
    pub(crate) fn new(storage: Storage) -> Self {
        Self { storage, ..Self::default() }
    }

    /// Returns how many bytes have been written.
    pub fn written_len(&self) -> u64 {
        self.file_len + self.tail.len() as u64
    }

    /// Moves the read position to `offset`.
    pub fn read_from(&mut self, offset: u64) {
        self.read_offset = offset;
    }

    /// Appends the bytes in memory (`tail`), and then `bytes`, to the file.
    fn spill(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        file.write_all(&self.tail)?;
        file.write_all(bytes)?;
        self.file_len += (self.tail.len() + bytes.len()) as u64;
        self.tail.clear();
        Ok(())
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.storage == Storage::Memory || self.tail.len() + bytes.len() <= MEMORY_LEN_MAX {
            self.tail.extend_from_slice(bytes);
        } else if let Err(error) = self.spill(bytes) {
            let why = format!("cannot write a temporary file (TMPDIR names its folder): {error}");
            return Err(io::Error::new(error.kind(), why));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Spool {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = match &self.file {
            Some(file) if self.read_offset < self.file_len => {
                file.read_at(target, self.read_offset)?
            }
            _ => {
                let index = usize::try_from(self.read_offset - self.file_len).unwrap_or(usize::MAX);
                self.tail.get(index..).unwrap_or_default().read(target)?
            }
        };
        self.read_offset += len as u64;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_beyond_the_limit_spill_to_a_file_and_are_read_back_in_order() {
        for storage in [Storage::Disk, Storage::Memory] {
            let mut spool = Spool::new(storage);
            spool.write_all(&vec![b'a'; MEMORY_LEN_MAX]).unwrap();
            assert!(spool.file.is_none());
            spool.write_all(b"b").unwrap();
            assert_eq!(spool.tail.is_empty(), storage == Storage::Disk);
            spool.write_all(b"c").unwrap();
            spool.read_from(MEMORY_LEN_MAX as u64 - 1);
            assert_eq!(io::read_to_string(spool).unwrap(), "abc");
        }
    }
}
