//! An in-memory disk for tests, which can lose power or fail at any chosen operation.
//!
//! [`SimWorld`] is a machine's storage: folders, files, locks, and a seed. [`SimDisk`] is one of
//! its folders, as the engine sees it. Each file and each folder exists in two versions: the
//! *volatile* one that the process sees, and the *durable* one. They differ by the changes that are
//! not synced yet, and the crash mode decides which of those changes survive:
//!
//! | mode | of the bytes not yet synced | of the names not yet synced |
//! |---|---|---|
//! | `Kept` | all stay, still unsynced: the process died, the machine did not | all stay |
//! | `Lost` | none | none |
//! | `Cut` | the oldest writes, the last in part | the oldest |
//! | `Zeroed` | as `Cut`, then zeros to the end of the page, or of all that was written | any |
//! | `Reordered` | any 4 KiB pages; zeros or old bytes where one is missing | any |
//! | `Any` | one of the above, file by file | one of the above |
//!
//! After a crash, the handles and folders from before it return errors, and all locks are released.
//! So a store that is left over from before the crash can do no harm. The same seed and the same
//! calls give the same world.
//!
//! Not simulated: torn 4 KiB pages at rest (the engine does not overwrite), sparse files,
//! permissions, and time.
//!
//! **Owns** the simulated files and the planned faults.
//!
//! **May call** nothing outside `disk/`.

mod fault;
mod folder;
mod inode;
mod ops;
mod state;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fastrand::Rng;

use super::{Disk, DiskFile, DiskLock};
pub use fault::{Fault, FaultKind, Operation};
use state::{Handle, State};

/// The limit on a simulated file's length: 4 GiB, because all of it is in memory.
const FILE_LEN_MAX: usize = 1 << 32;

/// Which unsynced changes survive a crash. See the module's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashMode {
    /// All changes survive: only the process died.
    Kept,
    /// No unsynced change survives.
    Lost,
    /// The oldest changes survive. The last of them may be cut at any byte.
    Cut,
    /// The oldest changes survive, and are followed by zeros.
    Zeroed,
    /// A random subset of the pages survives.
    Reordered,
    /// One of the other power-cut modes, chosen separately for each file.
    Any,
}

impl CrashMode {
    /// Every mode.
    pub const ALL: [Self; 6] =
        [Self::Kept, Self::Lost, Self::Cut, Self::Zeroed, Self::Reordered, Self::Any];

    /// Resolves `Any` to a random power-cut mode. Other modes are returned unchanged.
    fn or_any(self, rng: &mut Rng) -> Self {
        match (self, rng.u8(..4)) {
            (Self::Any, 0) => Self::Lost,
            (Self::Any, 1) => Self::Cut,
            (Self::Any, 2) => Self::Zeroed,
            (Self::Any, _) => Self::Reordered,
            (mode, _) => mode,
        }
    }
}

/// One operation in the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traced {
    /// The operation's number, from 1.
    pub number: u64,
    /// The kind of operation.
    pub operation: Operation,
    /// The file's name, as it was opened; empty for a folder.
    pub name: String,
    /// Where in the file, in bytes.
    pub offset: u64,
    /// The error that was injected, if any.
    pub failure: Option<FaultKind>,
}

/// A simulated machine's storage. Clones share it.
#[derive(Clone, Debug)]
pub struct SimWorld(Arc<Mutex<State>>);

impl SimWorld {
    /// Returns an empty world whose random choices all derive from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: a test that panicked under the lock cannot have left a step half done.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the folder `path`, which is created if necessary. The handle is valid until the next
    /// crash.
    #[must_use]
    pub fn folder(&self, path: impl AsRef<Path>) -> SimDisk {
        let mut state = self.state();
        state.ensure_folder(path.as_ref());
        SimDisk { world: self.clone(), life: state.life, path: path.as_ref().to_owned() }
    }

    /// Crashes the machine, or the process, and starts it again.
    pub fn crash(&self, mode: CrashMode) {
        self.state().crash(mode);
    }

    /// Plans a crash at the operation numbered `at`, or at the next operation if that number has
    /// passed.
    pub fn crash_at(&self, at: u64) {
        self.state().crash_at = Some(at);
    }

    /// Adds a failure to those that are already planned.
    pub fn fail(&self, fault: Fault) {
        self.state().faults.push(fault);
    }

    /// Forgets every planned failure, and the planned crash.
    pub fn heal(&self) {
        let mut state = self.state();
        state.faults.clear();
        state.crash_at = None;
    }

    /// Limits the disk to `capacity` bytes of files, or lifts the limit.
    pub fn set_capacity(&self, capacity: Option<u64>) {
        self.state().capacity = capacity;
    }

    /// Returns how many operations there have been, those that failed included.
    #[must_use]
    pub fn op_count(&self) -> u64 {
        self.state().op_count
    }

    /// Returns the latest operations, oldest first.
    #[must_use]
    pub fn trace(&self) -> Vec<Traced> {
        self.state().trace.iter().cloned().collect()
    }
}

/// A folder of a [`SimWorld`]. The handle is valid until the world's next crash.
#[derive(Clone, Debug)]
pub struct SimDisk {
    world: SimWorld,
    life: u64,
    path: PathBuf,
}

impl SimDisk {
    /// Returns the only folder of a new world. Use [`SimWorld`] for several folders.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        SimWorld::new(seed).folder("/sim")
    }

    /// Returns the machine the folder is on.
    #[must_use]
    pub fn world(&self) -> &SimWorld {
        &self.world
    }

    /// Returns the sorted names of the files. This method and the following ones let tests access
    /// files directly: they do not count as operations, and cannot fail.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.world.state().names(&self.path)
    }

    /// Returns the contents of the file `name`, if it exists.
    #[must_use]
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        self.world.state().contents(&self.path, name)
    }

    /// Creates or replaces the file `name`. It is durable at once.
    pub fn place(&self, name: &str, bytes: Vec<u8>) {
        self.world.state().place(&self.path, name, bytes);
    }

    /// Removes the file `name` durably.
    pub fn take(&self, name: &str) {
        self.world.state().take(&self.path, name);
    }

    /// Flips the bits of `mask` in the byte at `offset`.
    pub fn flip(&self, name: &str, offset: usize, mask: u8) {
        self.world.state().tamper(&self.path, name, |bytes| {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= mask;
            }
        });
    }

    /// Truncates the file to `len` bytes.
    pub fn cut(&self, name: &str, len: usize) {
        self.world.state().tamper(&self.path, name, |bytes| bytes.truncate(len));
    }

    /// Overwrites `range` of the file with zeros, stopping at the file's end.
    pub fn zero(&self, name: &str, range: Range<usize>) {
        self.world.state().tamper(&self.path, name, |bytes| {
            let end = range.end.min(bytes.len());
            if let Some(place) = bytes.get_mut(range.start..end) {
                place.fill(0);
            }
        });
    }

    fn file(&self, inode: u64, name: &str) -> Arc<dyn DiskFile> {
        let handle = Handle { life: self.life, inode, name: name.to_owned() };
        Arc::new(SimFile { world: self.world.clone(), handle })
    }
}

impl Disk for SimDisk {
    fn path(&self) -> &Path {
        &self.path
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let inode = self.world.state().create(self.life, &self.path, check_name(name)?)?;
        Ok(self.file(inode, name))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let inode = self.world.state().open(self.life, &self.path, check_name(name)?)?;
        Ok(self.file(inode, name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (check_name(from)?, check_name(to)?);
        self.world.state().rename(self.life, &self.path, from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.world.state().remove(self.life, &self.path, check_name(name)?)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.world.state().list(self.life, &self.path)
    }

    fn sync_folder(&self) -> io::Result<()> {
        self.world.state().sync_folder(self.life, &self.path)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DiskLock>> {
        self.world.state().lock(self.life, &self.path, check_name(name)?)?;
        Ok(Box::new(SimLock { disk: self.clone(), name: name.to_owned() }))
    }

    fn create_folder(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        self.world.state().create_folder(self.life, path)?;
        Ok(Arc::new(Self { path: path.to_owned(), ..self.clone() }))
    }

    fn link(&self, name: &str, to: &Path) -> io::Result<()> {
        self.world.state().link(self.life, &self.path, check_name(name)?, to)
    }

    fn free_len(&self) -> io::Result<u64> {
        self.world.state().free_len(self.life)
    }
}

/// Refuses a name that would lead out of the folder.
fn check_name(name: &str) -> io::Result<&str> {
    let is_plain = !name.is_empty() && !name.contains('/') && name != "." && name != "..";
    if is_plain { Ok(name) } else { Err(io::ErrorKind::InvalidInput.into()) }
}

#[derive(Debug)]
struct SimFile {
    world: SimWorld,
    handle: Handle,
}

impl DiskFile for SimFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.world.state().write(&self.handle, bytes, to_index(offset)?)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        // An offset that does not fit is past the end of any file, so the read returns nothing.
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.world.state().read(&self.handle, buf, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.world.state().sync(&self.handle)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.world.state().set_len(&self.handle, to_index(len)?)
    }

    fn file_len(&self) -> io::Result<u64> {
        self.world.state().file_len(&self.handle)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.world.state().release(self.handle.life, self.handle.inode);
    }
}

fn to_index(offset: u64) -> io::Result<usize> {
    // No simulated file is anywhere near this long; such an offset was read from damaged bytes.
    let index = usize::try_from(offset).ok().filter(|&index| index < FILE_LEN_MAX);
    index.ok_or_else(|| io::ErrorKind::FileTooLarge.into())
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    name: String,
}

impl DiskLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.disk.world.state().unlock(self.disk.life, &self.disk.path, &self.name);
    }
}
