//! A queue of bytes in temporary files.
//!
//! Redis buffers in memory what a replica has not read, and drops the replica at a limit. So
//! changes wait here instead, during the first copy and whenever the target is slower than the
//! source. The files are unnamed, so even `kill -9` leaves none behind. Only the free space in
//! `TMPDIR` limits their size.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;

/// A file accepts no more bytes once it reaches this size. Its space is freed when it has been read
/// completely.
const FILE_LEN_FULL: u64 = if cfg!(test) { 4 } else { 64 << 20 };

#[derive(Debug)]
struct Segment {
    file: File,
    written_len: u64,
    read_len: u64,
}

/// A first-in, first-out queue of bytes on disk.
#[derive(Debug, Default)]
pub(super) struct Spool(VecDeque<Segment>);

impl Spool {
    pub(super) fn is_empty(&self) -> bool {
        self.0.front().is_none_or(|first| first.read_len == first.written_len)
    }

    /// Appends bytes. After an error, the spool may only be read.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.0.back().is_none_or(|last| last.written_len >= FILE_LEN_FULL) {
            let file = tempfile::tempfile().map_err(explain)?;
            self.0.push_back(Segment { file, written_len: 0, read_len: 0 });
        }
        if let Some(last) = self.0.back_mut() {
            last.file.write_all(bytes).map_err(explain)?;
            last.written_len += bytes.len() as u64;
        }
        Ok(())
    }
}

impl io::Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(first) = self.0.front_mut() else { return Ok(0) };
        let left_len = usize::try_from(first.written_len - first.read_len).unwrap_or(usize::MAX);
        let len = left_len.min(buffer.len());
        first.file.read_exact_at(buffer.split_at_mut(len).0, first.read_len).map_err(explain)?;
        first.read_len += len as u64;
        if first.read_len >= first.written_len.max(FILE_LEN_FULL) {
            self.0.pop_front();
        }
        Ok(len)
    }
}

fn explain(error: io::Error) -> io::Error {
    let folder = std::env::temp_dir();
    let folder = folder.display();
    io::Error::other(format!("a temporary file in {folder}: {error}; TMPDIR names another folder"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    #[test]
    fn bytes_are_read_in_order_and_exhausted_files_are_closed() {
        let mut spool = Spool::default();
        let rounds = [(&["abc"][..], 1), (&["d"], 0), (&["efghi", "jklm", "n"], 1)];
        for (parts, file_count) in rounds {
            parts.iter().for_each(|part| spool.push(part.as_bytes()).unwrap());
            assert!(!spool.is_empty());
            let mut text = String::new();
            spool.read_to_string(&mut text).unwrap();
            assert_eq!((text, spool.0.len(), spool.is_empty()), (parts.concat(), file_count, true));
        }
    }
}
