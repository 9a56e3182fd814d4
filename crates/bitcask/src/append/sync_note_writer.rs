//! Keeps the [sync note](crate::format::sync_note) up to date. The note is a small file that says
//! how much of the log is durable, so that recovery can detect lost records (R99).
//!
//! The note is written when the store has opened, about once a second, before commit points are
//! stored, and when the store closes. It is overwritten in place, and writes never wait for a sync
//! of it: a power loss leaves an older note or a torn one, and neither claims too much.
//!
//! A failed write of the note is ignored, because it too leaves an older note or a torn one. The
//! next update tries again.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use crate::disk::{Disk, DiskFile};
use crate::engine::Engine;
use crate::format::data_file::DataFile;
use crate::format::sync_note::{NAME, SyncNote};

/// How soon a note must reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flush {
    /// The note is not flushed, because the caller must not be delayed.
    Later,
    /// Write-back of the note is started, but not awaited.
    Begin,
    /// The note is synced.
    Wait,
}

/// Writes the sync note, and keeps its file open.
#[derive(Debug, Default)]
pub(crate) struct SyncNoteWriter(Mutex<NoteFile>);

#[derive(Debug, Default)]
struct NoteFile {
    file: Option<Arc<dyn DiskFile>>,
    /// The last note that this process wrote completely.
    written: Option<SyncNote>,
    is_flushed: bool,
}

impl NoteFile {
    fn write(&mut self, disk: &dyn Disk, note: SyncNote, flush: Flush) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(open_or_create(disk)?),
        };
        if self.written.as_ref() != Some(&note) {
            self.written = None;
            self.is_flushed = false;
            file.write_at(&note.encode(), 0)?;
            self.written = Some(note);
        }
        match flush {
            Flush::Begin if !self.is_flushed => {
                // A length of zero stands for the whole file.
                file.begin_write_back(0, 0);
                self.is_flushed = true;
                Ok(())
            }
            Flush::Later | Flush::Begin => Ok(()),
            Flush::Wait => file.sync(),
        }
    }
}

/// Opens the note's file, or creates it. A new file's name is durable before the next data file
/// receives a record.
fn open_or_create(disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
    match disk.open(NAME) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(NAME),
        opened => opened,
    }
}

impl Engine {
    /// Writes a sync note that says what is durable now. The caller must not hold the manifest's
    /// lock.
    pub(crate) fn write_sync_note(&self, flush: Flush) {
        if self.health.cause().is_some() {
            return;
        }
        // Build the note under the lock, so that an older note never replaces a newer one.
        let mut file = self.sync_note.0.lock().unwrap_or_else(PoisonError::into_inner);
        file.write(&*self.disk, self.current_sync_note(), flush).unwrap_or_default();
    }

    fn current_sync_note(&self) -> SyncNote {
        let manifest = self.lock_manifest();
        let progress = manifest.state.progress;
        let growing = manifest.state.growing.clone();
        drop(manifest);
        let end_of = |file: &DataFile| {
            if mutant!("unsynced bytes noted") { file.data_end() } else { file.synced_end() }
        };
        let ends =
            growing.into_iter().filter_map(|id| Some((id, self.files.with(id, |it| end_of(it))?)));
        SyncNote { store_id: self.id, server_id: self.server_id, progress, ends: ends.collect() }
    }
}
