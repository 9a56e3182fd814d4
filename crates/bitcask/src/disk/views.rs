//! Two views of a data file for finding damage: one bypasses the page cache, and the other
//! tolerates bad sectors.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::OFlags;

use super::DiskFile;
use crate::format::codec::to_usize;

/// The largest usual sector size. Direct reads are aligned to it, and disks fail by whole sectors.
const SECTOR_LEN: usize = 4096;

/// A file that is read with direct I/O. The page cache would hide damage on the medium, and a scrub
/// would evict the clients' data from that cache.
#[derive(Debug)]
pub(super) struct Uncached(File);

impl Uncached {
    /// Opens a file. Returns `None` if its file system has no direct reads.
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        let direct = OFlags::DIRECT.bits().cast_signed();
        let opened = OpenOptions::new().read(true).custom_flags(direct).open(path).map(Self);
        // Try a read, because some file systems accept the flag but refuse the reads.
        match opened.and_then(|file| file.read_at(&mut [0], 0).map(|_| file)) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
            Err(error) if is_bad_sector(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }
}

impl DiskFile for Uncached {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let skipped_len = to_usize(offset % SECTOR_LEN as u64);
        let len = (skipped_len + buf.len()).next_multiple_of(SECTOR_LEN);
        let mut spare = vec![0; len + SECTOR_LEN];
        let start = spare.as_ptr().align_offset(SECTOR_LEN);
        let aligned = spare.get_mut(start..start + len).unwrap_or_default();
        // A direct read is short only at the end of the file.
        let read_len = self.0.read_at(aligned, offset - skipped_len as u64)?;
        let found = aligned.get(skipped_len..read_len).unwrap_or_default();
        let len = found.len().min(buf.len());
        if let (Some(to), Some(from)) = (buf.get_mut(..len), found.get(..len)) {
            to.copy_from_slice(from);
        }
        Ok(len)
    }

    fn file_len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A file whose unreadable sectors read as zeros, so that checksums show which records are
/// affected.
#[derive(Debug)]
pub(crate) struct Tolerant(pub(crate) Arc<dyn DiskFile>);

/// Returns whether an error says that the medium or the file system has lost these bytes.
fn is_bad_sector(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let lost = [Errno::IO, Errno::BADMSG, Errno::UCLEAN, Errno::NODATA, Errno::ILSEQ];
    Errno::from_io_error(error).is_some_and(|errno| lost.contains(&errno))
}

impl DiskFile for Tolerant {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.0.read_at(buf, offset) {
            Err(error) if is_bad_sector(&error) => {}
            read => return read,
        }
        let mut done_len = 0;
        while let Some(rest) = buf.get_mut(done_len..).filter(|rest| !rest.is_empty()) {
            let at = offset + done_len as u64;
            let len = rest.len().min(SECTOR_LEN - to_usize(at % SECTOR_LEN as u64));
            let (sector, _) = rest.split_at_mut(len);
            match self.0.read_at(sector, at) {
                Ok(read_len) if read_len < len => return Ok(done_len + read_len),
                Ok(_) => {}
                Err(error) if is_bad_sector(&error) => sector.fill(0),
                Err(error) => return Err(error),
            }
            done_len += len;
        }
        Ok(done_len)
    }

    fn file_len(&self) -> io::Result<u64> {
        self.0.file_len()
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_uncached_file_gives_the_same_bytes_at_any_offset_and_length() {
        let folder = tempfile::tempdir().unwrap();
        let bytes: Vec<u8> = (0..3 * SECTOR_LEN + 7).map(|at| at.to_le_bytes()[0] ^ 0x5a).collect();
        let path = folder.path().join("file");
        std::fs::write(&path, &bytes).unwrap();
        let disk = crate::RealDisk::open(folder.path()).unwrap();
        let file = crate::Disk::open_uncached(&disk, "file").unwrap();
        for (offset, len) in
            [(0, 1), (1, 4096), (4095, 2), (5000, 20_000), (12_295, 5), (99_999, 1)]
        {
            let mut buf = vec![0; len];
            let read_len = file.read_at(&mut buf, offset as u64).unwrap();
            let expected = &bytes[offset.min(bytes.len())..(offset + len).min(bytes.len())];
            assert_eq!(&buf[..read_len], expected, "{len} bytes at {offset}");
        }
    }
}
