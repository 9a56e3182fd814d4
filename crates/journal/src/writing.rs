//! Appends to the log, and compacts it into a snapshot.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::LOG;
use crate::error::{Error, failed};
use crate::lines::write_line;

/// A wrapper that runs the given sync call, so that the caller can time it.
pub type SyncHook = fn(&dyn Fn() -> io::Result<()>) -> io::Result<()>;

/// The settings of a journal.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The name of the snapshot's file.
    pub snapshot: &'static str,
    /// The length of the log above which a snapshot is due.
    pub log_len_max: u64,
    /// The wrapper through which every sync call runs.
    pub sync: SyncHook,
}

/// The operations that the log needs from a file. Tests replace them to simulate failures.
pub trait LogFile {
    /// Appends all bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn append(&self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the contents durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync(&self) -> io::Result<()>;

    /// Removes all but the first `len` bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn truncate(&self, len: u64) -> io::Result<()>;
}

impl LogFile for File {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        (&mut &*self).write_all(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.set_len(len)
    }
}

/// A journal that is open for writing.
#[derive(Debug)]
pub struct Journal<F = File> {
    dir: PathBuf,
    options: Options,
    file: F,
    /// The length of the complete, durable lines in bytes.
    len: u64,
    /// The log's length above which the next snapshot is due.
    due_len: u64,
    /// Whether a failed append may have left bytes after `len`.
    has_tail: bool,
}

impl Journal {
    /// Opens the log in `dir`, to append after its first `len` bytes, and removes the rest.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(dir: &Path, len: u64, options: Options) -> Result<Self, Error> {
        let path = dir.join(LOG);
        let file = OpenOptions::new().create(true).append(true).open(&path);
        let file = file.map_err(failed(&path, "open"))?;
        let cut = file.set_len(len).and_then(|()| (options.sync)(&|| file.sync_all()));
        cut.map_err(failed(&path, "cut"))?;
        sync_folders(dir, options.sync)?;
        Ok(Self::with_file(dir, file, len, options))
    }

    /// Makes sure that the lines that were read at start-up are durable. A sync alone is not
    /// enough: after a failed sync in an earlier run, some lines may be only in the page cache, and
    /// another sync would wrongly report success. So this writes the lines again, as `snapshot`, or
    /// on a full disk by rewriting the log in place.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn rewrite(&mut self, snapshot: impl FnOnce() -> String) -> Result<(), Error> {
        if self.len == 0 || self.compact(&snapshot())? {
            return Ok(());
        }
        let path = self.dir.join(LOG);
        let written = fs::read(&path).and_then(|bytes| {
            let file = OpenOptions::new().write(true).open(&path)?;
            (&file).write_all(&bytes)?;
            (self.options.sync)(&|| file.sync_data())
        });
        written.map_err(failed(&path, "write"))
    }
}

impl<F: LogFile> Journal<F> {
    /// Returns a journal whose log is `file`, which has `len` bytes.
    pub fn with_file(dir: &Path, file: F, len: u64, options: Options) -> Self {
        let (dir, due_len) = (dir.to_owned(), options.log_len_max);
        Self { dir, options, file, len, due_len, has_tail: false }
    }

    /// Appends a line for each text, with one sync.
    ///
    /// # Errors
    /// [`Error::Io`]. The lines may not be durable; the next append removes any part of them that
    /// was written.
    pub fn append(&mut self, texts: &[String]) -> Result<(), Error> {
        let path = self.dir.join(LOG);
        if self.has_tail {
            self.file.truncate(self.len).map_err(failed(&path, "cut"))?;
        }
        let bytes = lines_of(texts.iter().map(String::as_str));
        self.has_tail = true;
        self.file.append(&bytes).map_err(failed(&path, "write"))?;
        (self.options.sync)(&|| self.file.sync()).map_err(failed(&path, "sync"))?;
        (self.len, self.has_tail) = (self.len + bytes.len() as u64, false);
        Ok(())
    }

    /// Returns the length of the log in bytes.
    pub fn log_len(&self) -> u64 {
        self.len
    }

    /// Returns whether a snapshot is due.
    pub fn is_long(&self) -> bool {
        self.len > self.due_len
    }

    /// Replaces the log with a snapshot of the lines of `snapshot`. Returns `false` if the disk is
    /// full. The log then stays, and the next snapshot is due after another `log_len_max` bytes.
    ///
    /// # Errors
    /// [`Error::Io`]. Nothing is lost.
    pub fn compact(&mut self, snapshot: &str) -> Result<bool, Error> {
        match self.replace(snapshot) {
            Err(error) if error.is_full() => {
                log::warn!("{error}; keeping the old log");
                self.due_len = self.len.saturating_add(self.options.log_len_max);
                Ok(false)
            }
            replaced => replaced.map(|()| true),
        }
    }

    /// Replaces the snapshot with the lines of `snapshot`, and empties the log.
    ///
    /// # Errors
    /// [`Error::Io`], including on a full disk. Nothing is lost.
    pub fn replace(&mut self, snapshot: &str) -> Result<(), Error> {
        write_snapshot(&self.dir, snapshot, self.options)?;
        let path = self.dir.join(LOG);
        self.file.truncate(0).map_err(failed(&path, "cut"))?;
        (self.len, self.due_len, self.has_tail) = (0, self.options.log_len_max, false);
        (self.options.sync)(&|| self.file.sync()).map_err(failed(&path, "sync"))
    }
}

/// Durably replaces the snapshot in `dir` with the lines of `snapshot`.
///
/// # Errors
/// [`Error::Io`]. The folder has the old snapshot or the new one.
pub fn write_snapshot(dir: &Path, snapshot: &str, options: Options) -> Result<(), Error> {
    replace_file(dir, options.snapshot, &lines_of(snapshot.lines()), options.sync)
}

/// Replaces a file durably: `<name>.new` is written, synced and renamed.
///
/// # Errors
/// [`Error::Io`]. The folder has the old file or the new one.
pub fn replace_file(dir: &Path, name: &str, bytes: &[u8], sync: SyncHook) -> Result<(), Error> {
    let (path, new) = (dir.join(name), dir.join(format!("{name}.new")));
    let written = File::create(&new).and_then(|file| {
        (&file).write_all(bytes)?;
        sync(&|| file.sync_all())
    });
    if let Err(cause) = written {
        // Remove the unfinished file, because it takes space that the log may need.
        fs::remove_file(&new).unwrap_or_default();
        return Err(failed(&new, "write")(cause));
    }
    fs::rename(&new, &path).map_err(failed(&path, "put in place"))?;
    sync_folders(dir, sync)
}

fn lines_of<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let mut bytes = Vec::new();
    texts.for_each(|text| write_line(&mut bytes, text));
    bytes
}

/// Syncs the folder and its parent, so that a new folder's files survive a power loss too.
fn sync_folders(dir: &Path, sync: SyncHook) -> Result<(), Error> {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    [Some(dir), parent].into_iter().flatten().try_for_each(|dir| {
        sync(&|| File::open(dir)?.sync_all()).map_err(failed(dir, "sync folder"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{read_log, read_snapshot};

    const OPTIONS: Options = Options { snapshot: "all", log_len_max: 22, sync: |sync| sync() };

    #[test]
    fn a_snapshot_is_due_one_byte_past_the_limit_and_empties_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::open(dir.path(), 0, OPTIONS).unwrap();
        journal.append(&["a".into(), "b".into()]).unwrap();
        assert_eq!((journal.log_len(), journal.is_long()), (22, false));
        journal.append(&["c".into()]).unwrap();
        assert!(journal.is_long() && journal.compact("a\nb\nc\n").unwrap() && !journal.is_long());
        journal.append(&["d".into()]).unwrap();
        assert_eq!(read_snapshot(&dir.path().join("all")).unwrap(), ["a", "b", "c"]);
        assert_eq!(read_log(&dir.path().join(LOG), false).unwrap().texts, ["d"]);
    }

    #[test]
    fn on_a_full_disk_the_log_stays_and_is_written_again_in_place() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal::open(dir.path(), 0, OPTIONS).unwrap();
        journal.append(&["a".into(), "b".into(), "c".into()]).unwrap();
        std::os::unix::fs::symlink("/dev/full", dir.path().join("all.new")).unwrap();
        journal.rewrite(|| "a\nb\nc".into()).unwrap();
        assert!(!journal.is_long(), "the next attempt comes later");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing unfinished stays");
        assert_eq!(read_log(&dir.path().join(LOG), false).unwrap().texts, ["a", "b", "c"]);
    }

    #[test]
    fn a_damaged_last_line_is_dropped_only_if_the_caller_asks_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let (path, mut bytes) = (dir.path().join(LOG), lines_of(["a", "b"].into_iter()));
        bytes[20] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert_eq!(read_log(&path, true).unwrap().texts, ["a"]);
        assert!(matches!(read_log(&path, false), Err(Error::Damaged { line: 2, .. })));
    }
}
