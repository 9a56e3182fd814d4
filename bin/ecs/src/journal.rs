//! Makes a node's writes durable.
//!
//! | the disk … | then |
//! |---|---|
//! | is full | the write is repeated every [`FULL_RETRY`]; until it succeeds, the node sends nothing |
//! | fails otherwise | the node ends, because the disk's contents are unknown; the next start reads them |

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use consensus::{Stored, Write};
use crossbeam_channel::Receiver;
use journal::LogFile;

use crate::error::Error;
use crate::folder::Folder;
use crate::host::Host;

/// Delay between two write attempts on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(250);

/// The log in the ECS's folder.
#[derive(Debug)]
pub(crate) struct Log<F> {
    /// Held so that the folder stays locked.
    folder: Folder,
    files: journal::Journal<F>,
    /// Set at shutdown, to stop retrying writes on a full disk.
    is_ending: Arc<AtomicBool>,
}

impl Log<File> {
    /// Opens the log of `folder`, and ensures that all of `stored` is durable. `stored` is the
    /// state that was read from the snapshot and from the first `len` bytes of the log.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn open(
        folder: Folder,
        (stored, len): (&Stored, u64),
        is_ending: Arc<AtomicBool>,
    ) -> Result<Self, Error> {
        let mut files = folder.open_log(len)?;
        files.rewrite(|| stored.snapshot())?;
        Ok(Self { folder, files, is_ending })
    }
}

impl<F: LogFile> Log<F> {
    /// Makes a write durable, and returns whether a snapshot is due.
    ///
    /// # Errors
    /// After an error, the write may not be durable.
    pub(crate) fn write(&mut self, write: &Write) -> Result<bool, Error> {
        let mut was_logged = false;
        while let Some(why) = self.try_write(write)? {
            if !std::mem::replace(&mut was_logged, true) {
                log::error!("{why}; nothing is decided until there is free space");
            }
            thread::park_timeout(FULL_RETRY);
        }
        if was_logged {
            log::info!("{}: there is free space again", self.folder.path(journal::LOG).display());
        }
        Ok(self.files.is_long())
    }

    /// Attempts the write once. Returns `Some` error if the disk is full and the write must be
    /// retried.
    fn try_write(&mut self, write: &Write) -> Result<Option<journal::Error>, Error> {
        let len = self.files.log_len();
        let written = match write {
            Write::Append(line) => self.files.append(std::slice::from_ref(line)),
            Write::Replace(snapshot) => self.files.replace(snapshot),
            Write::Compact(snapshot) => self.files.compact(snapshot).map(|is_done| {
                if is_done {
                    log::info!("wrote a snapshot and emptied the log of {len} bytes");
                }
            }),
        };
        match written {
            Err(error) if !error.is_full() || self.is_ending.load(Ordering::Relaxed) => {
                Err(error.into())
            }
            written => Ok(written.err()),
        }
    }
}

/// Executes the host's writes until the host ends. A panic during a write ends the host.
pub(crate) fn store(
    host: &Host,
    writes: &Receiver<Write>,
    mut write: impl FnMut(&Write) -> Result<bool, Error>,
) {
    for next in writes {
        let outcome = catch_unwind(AssertUnwindSafe(|| write(&next)));
        host.stored(outcome.unwrap_or_else(|_| Err(Error::after_panic())));
    }
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
