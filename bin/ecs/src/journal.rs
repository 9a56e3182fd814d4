//! Makes decisions durable, behind a small trait, so that a log on several machines could replace the file.
//!
//! Many decisions share one sync if many wait.
//!
//! | the disk … | then |
//! |---|---|
//! | is full | the append is repeated every [`FULL_RETRY`]; until it succeeds, nothing is sent |
//! | fails otherwise | the ECS ends, because the disk's contents are unknown; the next start reads them |

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, thread};

use cluster::coordinator::Entry;
use journal::LogFile;

use crate::error::Error;
use crate::folder::{Folder, StoredCluster, with_head};

/// Pause between two attempts on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(250);

/// Makes decisions durable.
pub(crate) trait Journal: Send + fmt::Debug {
    /// Makes `entries` durable, in order, before it returns.
    ///
    /// # Errors
    /// The entries may not be durable, and must not be revealed.
    fn append(&mut self, entries: &[&Entry]) -> Result<(), Error>;

    /// Returns whether a snapshot is due.
    fn is_long(&self) -> bool;

    /// Replaces the log by a snapshot that includes all appended entries.
    ///
    /// # Errors
    /// Like [`Journal::append`].
    fn cut(&mut self, snapshot: &str) -> Result<(), Error>;
}

/// The log in the ECS's folder.
#[derive(Debug)]
pub(crate) struct Log<F> {
    /// Stays locked.
    folder: Folder,
    cluster: u128,
    files: journal::Journal<F>,
    /// Stops waiting for a full disk.
    is_ending: Arc<AtomicBool>,
}

impl Log<File> {
    /// Opens the log of `folder`, from which `stored` was read, and makes sure that all of that is on the disk.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn open(
        folder: Folder,
        stored: &StoredCluster,
        is_ending: Arc<AtomicBool>,
    ) -> Result<Self, Error> {
        let (mut files, cluster) = (folder.open_log(stored.log_len)?, stored.cluster);
        files.rewrite(|| with_head(cluster, &stored.machine.snapshot()))?;
        Ok(Self { folder, cluster, files, is_ending })
    }
}

impl<F: LogFile + Send + fmt::Debug> Journal for Log<F> {
    fn append(&mut self, entries: &[&Entry]) -> Result<(), Error> {
        let texts: Vec<String> = entries.iter().map(|entry| entry.to_line()).collect();
        let mut is_told = false;
        while let Err(error) = self.files.append(&texts) {
            if !error.is_full() || self.is_ending.load(Ordering::Relaxed) {
                return Err(error.into());
            }
            if !std::mem::replace(&mut is_told, true) {
                log::error!("{error}; nothing is decided until there is room");
            }
            thread::park_timeout(FULL_RETRY);
        }
        if is_told {
            log::info!("{}: there is room again", self.folder.path(journal::LOG).display());
        }
        Ok(())
    }

    fn is_long(&self) -> bool {
        self.files.is_long()
    }

    fn cut(&mut self, snapshot: &str) -> Result<(), Error> {
        let len = self.files.log_len();
        if self.files.compact(&with_head(self.cluster, snapshot))? {
            log::info!("wrote a snapshot and emptied the log of {len} bytes");
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
