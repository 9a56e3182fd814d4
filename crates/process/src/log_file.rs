//! The log and its file, which can be reopened while the process runs.
//!
//! Tools that rotate logs rename the file and then ask the process to reopen it. Until then the process writes to the
//! renamed file, so no line is lost.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use log::LevelFilter;

/// A log file that is appended to. Clones write to the same file.
#[derive(Clone, Debug)]
pub struct LogFile {
    path: Arc<Path>,
    file: Arc<Mutex<File>>,
}

impl LogFile {
    /// Opens the file at `path`, or creates it.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn open(path: &Path) -> io::Result<Self> {
        // With an absolute path, the same file is reopened even if the process changes its folder.
        let path = std::path::absolute(path)?;
        let file = open(&path)?;
        Ok(Self { path: path.into(), file: Arc::new(Mutex::new(file)) })
    }

    /// Returns the file's absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reopens the file at the same path, and writes there from now on.
    ///
    /// # Errors
    /// The operating system's error. The old file then remains in use.
    pub fn reopen(&self) -> io::Result<()> {
        let file = open(&self.path)?;
        *self.lock() = file;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, File> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Write the whole line at once, so that a reopen cannot split it between two files.
        self.lock().write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.lock().flush()
    }
}

/// Starts logging at `level` and above: to the file at `path`, which is returned, or else to
/// standard error.
///
/// # Errors
/// If the file cannot be opened.
pub fn start_log(level: LevelFilter, path: Option<&Path>) -> io::Result<Option<LogFile>> {
    let file = path.map(LogFile::open).transpose()?;
    let mut builder = env_logger::Builder::new();
    builder.filter_level(level).format_timestamp_millis();
    if let Some(file) = &file {
        builder.target(env_logger::Target::Pipe(Box::new(file.clone())));
    }
    // This fails only if the process has a logger already, and then that one is used.
    builder.try_init().unwrap_or_default();
    Ok(file)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_was_moved_away_is_written_to_until_it_is_opened_again() {
        let folder = tempfile::tempdir().unwrap();
        let (path, moved) = (folder.path().join("log"), folder.path().join("log.1"));
        let mut log = LogFile::open(&path).unwrap();
        log.write_all(b"one\n").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        log.write_all(b"two\n").unwrap();
        log.reopen().unwrap();
        log.write_all(b"three\n").unwrap();
        assert_eq!(std::fs::read(&moved).unwrap(), b"one\ntwo\n");
        assert_eq!(std::fs::read(&path).unwrap(), b"three\n");
    }

    #[test]
    fn a_path_that_cannot_be_opened_again_leaves_the_file_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("inner");
        std::fs::create_dir(&inner).unwrap();
        let mut log = LogFile::open(&inner.join("log")).unwrap();
        let moved = folder.path().join("moved");
        std::fs::rename(&inner, &moved).unwrap();
        assert!(log.reopen().is_err());
        log.write_all(b"here\n").unwrap();
        assert_eq!(std::fs::read(moved.join("log")).unwrap(), b"here\n");
    }
}
