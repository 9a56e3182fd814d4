//! Preserves data that is about to be dropped, so that an operator can still recover it (R103).
//! This applies to a slot's copy that an operator has discarded as wrong, or that has diverged from
//! the history which the cluster keeps.
//!
//! The folder is `aside-<seconds since 1970>` in the data folder. It is a backup by hard links, so
//! it takes space only as the store's own files are merged away. The operator deletes it.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use cluster::Event;

use crate::node::Node;
use crate::wall_clock::now_ms;

impl Node {
    /// Sets the files aside on a new thread, because linking them waits for a running merge.
    /// Reports the outcome to the state machine.
    pub(crate) fn set_files_aside(self: &Arc<Self>) {
        let node = Arc::clone(self);
        let started = thread::Builder::new().name("aside".into()).spawn(move || {
            let is_done = node.link_files_aside();
            node.handle(Event::SetAside(is_done));
        });
        if let Err(error) = started {
            log::error!("cannot set the files aside, so the wrong copies stay: {error}");
            self.handle(Event::SetAside(false));
        }
    }

    fn link_files_aside(&self) -> bool {
        let folder = self.free_aside_folder();
        match self.store.backup(&folder) {
            Ok(_) => {
                log::warn!("the files of the wrong copies are kept in {}", folder.display());
                true
            }
            Err(error) => {
                log::error!("cannot set the files aside, so the wrong copies stay: {error}");
                // Remove the unfinished folder. The next try uses a new one, so its links would
                // only take up space.
                std::fs::remove_dir_all(&folder).unwrap_or_default();
                false
            }
        }
    }

    /// Returns a folder that does not exist yet, named after the time.
    fn free_aside_folder(&self) -> PathBuf {
        let mut seconds = now_ms() / 1000;
        loop {
            let folder = self.disk.dir.join(format!("aside-{seconds}"));
            if !folder.exists() {
                return folder;
            }
            seconds += 1;
        }
    }
}
