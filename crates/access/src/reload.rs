//! Detects changed files by polling, so that they are reloaded without a restart or a signal.
//!
//! It compares the files' metadata, following symbolic links, so it also notices a file that is
//! replaced or relinked. A change counts only when two successive polls agree, because an editor
//! may be halfway through a file, or between a certificate and its key.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Weak;
use std::thread;
use std::time::Duration;

use crate::error::Error;

/// The polling interval. A change takes effect after two polls.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);

/// For each file: its inode, length and time of the last change; `None` if it is missing.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

/// Watches a set of files that are loaded together.
#[derive(Debug)]
pub(crate) struct Watch {
    /// What the files contain, for the log.
    what: &'static str,
    paths: Vec<PathBuf>,
    loaded: Stamps,
}

impl Watch {
    /// Records the state of the files. Call this function before they are read, so that no change
    /// is missed.
    pub(crate) fn new<'a>(what: &'static str, paths: impl Iterator<Item = &'a PathBuf>) -> Self {
        let paths: Vec<_> = paths.cloned().collect();
        Self { what, loaded: stamps(&paths), paths }
    }

    /// Starts a thread that polls the files for as long as `owner` exists. The thread calls
    /// `reload` after each change, and `on_poll` at every poll.
    pub(crate) fn start<T: Send + Sync + 'static>(
        mut self,
        owner: Weak<T>,
        reload: fn(&T) -> Result<(), Error>,
        mut on_poll: impl FnMut(&T) + Send + 'static,
    ) -> Result<(), Error> {
        if self.paths.is_empty() {
            return Ok(());
        }
        let (what, mut seen, mut failed) = (self.what, Stamps::new(), Stamps::new());
        let run = move || {
            while let Some(owner) = owner.upgrade() {
                let before = std::mem::replace(&mut seen, stamps(&self.paths));
                if seen == before && seen != self.loaded {
                    match reload(&owner) {
                        Ok(()) => {
                            log::info!("reloaded the {what}");
                            self.loaded = before;
                        }
                        // This failure was logged already. Keep retrying, because the cause may
                        // pass: the process may have run out of descriptors, or a certificate may
                        // not be valid yet.
                        Err(_) if seen == failed => {}
                        Err(error) => {
                            log::error!("keeping the old {what}: {error}");
                            failed = before;
                        }
                    }
                }
                on_poll(&owner);
                drop(owner);
                thread::sleep(CHECK_INTERVAL);
            }
        };
        thread::Builder::new().name("reload".into()).spawn(run).map(drop).map_err(Error::Thread)
    }
}

fn stamps(paths: &[PathBuf]) -> Stamps {
    let stamp = |file: std::fs::Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    paths.iter().map(|path| path.metadata().ok().map(stamp)).collect()
}
