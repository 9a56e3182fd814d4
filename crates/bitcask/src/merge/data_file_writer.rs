//! Writes copies of records to new data files, for merges and for recovery.
//!
//! Nothing points to the copies before [`finish`](DataFileWriter::finish) has sealed and synced the files. Until then they can be deleted.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::disk::Disk;
use crate::engine::Engine;
use crate::error::{Context, Result};
use crate::format::data_file::{DataFile, FILE_HEADER_LEN, Footer};
use crate::format::file_id::FileId;
use crate::format::record::{Head, stamp};
use crate::lsn::Lsn;
use crate::rules::durable_writes;

/// Bytes that are buffered before they are written.
const CHUNK_LEN: usize = 1 << 20;

pub(crate) struct DataFileWriter<'a> {
    engine: &'a Engine,
    file_len_max: u64,
    finished: Vec<Arc<DataFile>>,
    current: Option<OpenFile>,
}

/// The file that copies are written to.
pub(crate) struct OpenFile {
    file: DataFile,
    /// The file's future footer. Its `data_end` includes the buffered bytes.
    footer: Footer,
    buffer: Vec<u8>,
    written_to: u64,
}

impl OpenFile {
    /// Appends a piece of the value whose record was [begun](DataFileWriter::begin_copy) last.
    pub(crate) fn append(&mut self, piece: &[u8]) -> Result<()> {
        self.buffer.extend_from_slice(piece);
        self.flush_if_full()
    }

    fn flush_if_full(&mut self) -> Result<()> {
        if self.buffer.len() >= CHUNK_LEN { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.file.write(&self.buffer, self.written_to)?;
        // Start the write-back now. Otherwise the log's syncs would queue behind the final sync of
        // this whole file.
        self.file.begin_write_back(self.written_to, self.buffer.len() as u64);
        self.written_to += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

impl<'a> DataFileWriter<'a> {
    /// Returns a writer with no file yet. It begins a new file whenever one reaches `file_len_max`
    /// bytes.
    pub(crate) fn new(engine: &'a Engine, file_len_max: u64) -> Self {
        Self { engine, file_len_max, finished: Vec::new(), current: None }
    }

    /// Copies the head of a record of `record_len` bytes, and returns the file to which the caller
    /// must append the whole value. The head's checksum is recomputed for its new location. The
    /// value's checksum is kept.
    pub(crate) fn begin_copy(
        &mut self,
        head: &[u8],
        record_len: usize,
        lsn: Lsn,
    ) -> Result<&mut OpenFile> {
        let current = self.file_with_room(record_len)?;
        let start = current.buffer.len();
        current.buffer.extend_from_slice(head);
        let place = current.buffer.get_mut(start..).unwrap_or_default();
        stamp(place, head.len(), current.file.seed, current.footer.data_end);
        current.footer.count(lsn, record_len);
        // Flush here too, because the caller appends nothing for a tombstone, which has no value.
        current.flush_if_full()?;
        Ok(current)
    }

    /// Copies a complete record whose value has been verified.
    pub(crate) fn copy(&mut self, record: &[u8], head_len: usize, lsn: Lsn) -> Result<()> {
        let (head, value) = record.split_at(head_len);
        self.begin_copy(head, record.len(), lsn)?.append(value)
    }

    /// Writes a new record, as opposed to a copy.
    pub(crate) fn write(&mut self, head: &Head<'_>, value: &[u8]) -> Result<()> {
        let mut record = Vec::with_capacity(head.record_len());
        head.encode(value, &mut record);
        self.copy(&record, head.len(), head.lsn)
    }

    /// Returns the file to write `len` bytes to.
    fn file_with_room(&mut self, len: usize) -> Result<&mut OpenFile> {
        let is_full = self.current.as_ref().is_some_and(|current| {
            current.footer.record_count > 0
                && current.footer.data_end + len as u64 > self.file_len_max
        });
        if is_full {
            self.finish_current()?;
        }
        match &mut self.current {
            Some(current) => Ok(current),
            empty => {
                let file = self.engine.create_data_file()?;
                let (footer, buffer) = (Footer::empty(), Vec::with_capacity(CHUNK_LEN));
                Ok(empty.insert(OpenFile { file, footer, buffer, written_to: FILE_HEADER_LEN }))
            }
        }
    }

    fn finish_current(&mut self) -> Result<()> {
        if let Some(current) = &mut self.current {
            current.flush()?;
            current.file.seal(&current.footer)?;
        }
        self.finished.extend(self.current.take().map(|current| Arc::new(current.file)));
        Ok(())
    }

    pub(crate) fn finish(&mut self) -> Result<Vec<Arc<DataFile>>> {
        self.finish_current()?;
        let folder = || self.engine.disk.path().to_owned();
        durable_writes::sync_names_of_copies(&*self.engine.disk).context("sync", folder)?;
        Ok(std::mem::take(&mut self.finished))
    }

    /// Deletes the files. Any that cannot be deleted now are removed at the next start, since the
    /// manifest does not list them.
    pub(crate) fn discard(&mut self) {
        let current = self.current.take().map(|current| current.file.id);
        for id in self.finished.drain(..).map(|file| file.id).chain(current) {
            drop(remove(&*self.engine.disk, &id.data_name()));
        }
    }
}

fn remove(disk: &dyn Disk, name: &str) -> Result<()> {
    disk.remove(name).context("remove", || PathBuf::from(name))
}

/// Deletes a data file and its hint file, if they are there.
pub(crate) fn remove_file(disk: &dyn Disk, id: FileId) -> Result<()> {
    for name in [id.hint_name(), id.data_name()] {
        allow_missing(disk.remove(&name)).context("remove", || disk.path().join(&name))?;
    }
    Ok(())
}

/// Deletes a merge's input file and its hint file. Readers that have the input open can keep
/// reading.
pub(crate) fn remove_input(disk: &dyn Disk, file: Arc<DataFile>) -> Result<()> {
    let id = file.id;
    if !file.handle().pin() {
        return remove_file(disk, id);
    }
    // Readers share this handle. So dropping it ends the pin, which prevents truncation, unless a
    // reader still has the file.
    drop(file);
    // Remove the hint file without truncating it, because a snapshot may have it open without a
    // pin.
    let name = id.hint_name();
    allow_missing(disk.remove(&name)).context("remove", || disk.path().join(&name))?;
    let name = id.data_name();
    allow_missing(disk.remove_gradually(&name)).context("remove", || disk.path().join(&name))
}

fn allow_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
