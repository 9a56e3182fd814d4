//! Remembers across a restart that the site is closed (R214).
//!
//! The *mark*, the flag that says that the site is closed, is stored in the settings. But a
//! restarted server may serve other slots before it can read the settings. So the server keeps the
//! empty file `CLOSED` for as long as its last read of the settings showed the mark.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use applications::Site;

const FILE_NAME: &str = "CLOSED";

/// This server's copy of the mark of a closed site.
#[derive(Debug)]
pub struct SiteMark {
    dir: PathBuf,
    state: Mutex<MarkState>,
}

#[derive(Clone, Copy, Debug)]
struct MarkState {
    /// Whether the server keeps clients out.
    is_closed: bool,
    has_file: bool,
    /// When the server first read that no client is left, in milliseconds since 1970.
    closed_at_ms: Option<u64>,
}

impl SiteMark {
    /// Restores the mark from before the server's start. If the site was closed, tells `redis` to
    /// keep clients out.
    #[must_use]
    pub fn open(dir: &Path, redis: &redis::Shared) -> Self {
        let has_file = dir.join(FILE_NAME).exists();
        if has_file {
            redis.applications.assume_closed_site();
        }
        let state = MarkState { is_closed: has_file, has_file, closed_at_ms: None };
        Self { dir: dir.to_owned(), state: Mutex::new(state) }
    }

    fn lock(&self) -> MutexGuard<'_, MarkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies the mark that the server has just read. Only one thread calls this.
    pub(crate) fn follow(&self, site: Site, now_ms: u64) {
        let old = *self.lock();
        let is_closed = !site.is_open();
        let mut has_file = old.has_file;
        if has_file != is_closed {
            match self.store(site) {
                Ok(()) => has_file = is_closed,
                Err(error) if old.is_closed != is_closed => {
                    log::warn!("cannot note whether the site is closed: {error}");
                }
                // The next read of the settings tries again.
                Err(_) => {}
            }
        }
        let closed_at_ms = (site == Site::Closed).then(|| old.closed_at_ms.unwrap_or(now_ms));
        *self.lock() = MarkState { is_closed, has_file, closed_at_ms };
    }

    fn store(&self, site: Site) -> io::Result<()> {
        let path = self.dir.join(FILE_NAME);
        if !site.is_open() {
            File::create(path)?;
        } else if path.exists() {
            fs::remove_file(path)?;
        }
        File::open(&self.dir)?.sync_all()
    }

    /// Returns whether the server keeps clients out.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Returns whether a restart would forget that the site is closed.
    pub(crate) fn lacks_file(&self) -> bool {
        let state = self.lock();
        state.is_closed && !state.has_file
    }

    /// Returns when the server first read that no client is left.
    pub(crate) fn closed_at_ms(&self) -> Option<u64> {
        self.lock().closed_at_ms
    }
}
