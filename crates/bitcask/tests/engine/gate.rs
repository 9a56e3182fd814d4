//! A disk that blocks a thread while it creates a file or a folder, so that a test can check what
//! other threads can do meanwhile.

use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};

use bitcask::{Disk, DiskFile, DiskLock, SimDisk};

/// What a thread cannot create while the gate is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    Files,
    Folders,
}

#[derive(Debug, Default)]
struct State {
    held: Option<Held>,
    is_somebody_waiting: bool,
}

/// A disk with a gate: while the gate is closed, the chosen kind of creation blocks.
#[derive(Clone, Debug)]
pub(crate) struct GateDisk {
    disk: SimDisk,
    state: Arc<(Mutex<State>, Condvar)>,
}

impl GateDisk {
    pub(crate) fn new(disk: SimDisk) -> Self {
        Self { disk, state: Arc::default() }
    }

    pub(crate) fn close(&self, held: Held) {
        self.state.0.lock().unwrap().held = Some(held);
    }

    pub(crate) fn open_up(&self) {
        self.state.0.lock().unwrap().held = None;
        self.state.1.notify_all();
    }

    /// Waits until a thread is blocked at the gate.
    pub(crate) fn wait_for_somebody(&self) {
        let state = self.state.0.lock().unwrap();
        drop(self.state.1.wait_while(state, |state| !state.is_somebody_waiting).unwrap());
    }

    fn pass(&self, what: Held) {
        let mut state = self.state.0.lock().unwrap();
        if state.held == Some(what) {
            state.is_somebody_waiting = true;
            self.state.1.notify_all();
            drop(self.state.1.wait_while(state, |state| state.held == Some(what)).unwrap());
        }
    }
}

impl Disk for GateDisk {
    fn path(&self) -> &Path {
        self.disk.path()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.pass(Held::Files);
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn sync_folder(&self) -> io::Result<()> {
        self.disk.sync_folder()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(name)
    }

    fn create_folder(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        self.pass(Held::Folders);
        self.disk.create_folder(path)
    }

    fn link(&self, name: &str, to: &Path) -> io::Result<()> {
        self.disk.link(name, to)
    }

    fn free_len(&self) -> io::Result<u64> {
        self.disk.free_len()
    }
}
