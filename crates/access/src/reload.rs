//! Notices that files have changed, so that they are read again without a restart or a signal.
//!
//! It compares what the file system says about the files, through links, so it also sees one that is replaced or linked elsewhere. A
//! change counts when two looks in a row agree: an editor may be in the middle of a file, or between a certificate and its key.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Weak;
use std::thread;
use std::time::Duration;

use crate::error::Error;

/// Time between two looks. A change holds after two of them.
const LOOK_EVERY: Duration = Duration::from_millis(400);

/// For each file: its inode, length and time of the last change; `None` if it is missing.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

/// Files that are read together.
#[derive(Debug)]
pub(crate) struct Watch {
    /// What they hold, for the log.
    what: &'static str,
    paths: Vec<PathBuf>,
    loaded: Stamps,
}

impl Watch {
    /// Notes the state of the files. Call it before they are read, so that no change is missed.
    pub(crate) fn new<'a>(what: &'static str, paths: impl Iterator<Item = &'a PathBuf>) -> Self {
        let paths: Vec<_> = paths.cloned().collect();
        Self { what, loaded: stamps(&paths), paths }
    }

    /// Starts a thread that calls `reload` after each change, and `look` each time, as long as `owner` exists.
    pub(crate) fn start<T: Send + Sync + 'static>(
        mut self,
        owner: Weak<T>,
        reload: fn(&T) -> Result<(), Error>,
        mut look: impl FnMut(&T) + Send + 'static,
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
                        // It tries again in silence: descriptors may have been short, or a certificate not valid yet.
                        Err(_) if seen == failed => {}
                        Err(error) => {
                            log::error!("keeping the old {what}: {error}");
                            failed = before;
                        }
                    }
                }
                look(&owner);
                drop(owner);
                thread::sleep(LOOK_EVERY);
            }
        };
        thread::Builder::new().name("reload".into()).spawn(run).map(drop).map_err(Error::Thread)
    }
}

fn stamps(paths: &[PathBuf]) -> Stamps {
    let stamp = |file: std::fs::Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    paths.iter().map(|path| path.metadata().ok().map(stamp)).collect()
}
