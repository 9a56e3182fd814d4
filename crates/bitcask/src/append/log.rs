//! Appends records to the log. All appends go to one data file, the *active* file.
//!
//! An append holds the append lock and writes a whole batch with one system call. When the file is
//! full, the log switches to the next one in this order: create the new file, seal and sync the old
//! one, sync the folder, name the new file in the manifest, write. If no new file can be created
//! for lack of disk space or descriptors, the old file keeps growing, and the log tries again a
//! mebibyte later.
//!
//! A failed write may leave part of a record behind, and nothing may be appended after that. What follows depends on the cause
//! (see [`error`](crate::error)):
//!
//! * A shortage, such as a full disk: the log truncates the partial record and refuses the write.
//! * The truncation also fails for lack of space: the outcome of the write is *unknown*, since a
//!   crash could bring its records back. Appends are refused until the truncation succeeds.
//! * Any other cause: the store accepts no more writes.
//!
//! | free space, including what the store has preallocated | appends that are accepted |
//! |---|---|
//! | the reserve and more | all |
//! | less | deletes, merges, and puts that have a quota ([share](super::free_space)) in the reserve (R8) |
//! | less than a mebibyte, or a 64th of a small reserve | none: the rest is for the manifest |

use std::hint;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::thread;

use crate::append::batch::{Appended, Batch};
use crate::append::durability::{Durability, Position};
use crate::append::free_space::{self, FreeSpace};
use crate::background::signals::Background;
use crate::config::Config;
use crate::disk::Disk;
use crate::error::{Context, Error, Result, Shortage, shortage};
use crate::file_table::FileTable;
use crate::format::data_file::{DataFile, FILE_HEADER_LEN, Footer};
use crate::format::manifest::{Edit, Manifest};
use crate::health::Health;
use crate::lsn::Lsn;
use crate::merge::trigger::{SpaceUsage, merge_len};
use crate::rules::durable_writes;
use crate::slot_id::Generation;

/// Bytes that are appended before the free space is checked again.
const SPACE_CHECK_LEN: u64 = 1 << 20;

/// The most disk space that the store preallocates for itself: enough for 100,000 deletes, or for a
/// merge of mostly dead files.
const HELD_LEN_MAX: u64 = 8 << 20;
/// The hard limit on a file's length, because record offsets have 32 bits.
const FILE_END_MAX: u64 = u32::MAX as u64;

/// The percentage of dead bytes at which the active file is worth sealing early.
const EARLY_DEAD_PERCENT: u64 = 20;

/// How often a thread spins for the append lock before it yields; about 3 µs in total.
const SPIN_COUNT: u32 = 60;
/// How often a thread yields before it sleeps on the append lock. Yielding lets a preempted holder
/// of the lock run.
const YIELD_COUNT: u32 = 8;

/// The append lock, and the end of the log (the *tail*) that the lock guards.
#[derive(Debug)]
pub(crate) struct Log {
    tail: Mutex<Tail>,
    /// Held by a thread that seals or begins a file on behalf of others, and taken before `tail`.
    /// So a caller that gets this lock without blocking never waits for that thread's syncs.
    file_change: Mutex<()>,
    /// Whether less than the reserve was free at the last check. Written under the append lock, but
    /// every put reads it without the lock.
    is_full: AtomicBool,
    /// The number of records appended since the store was opened. Written under the lock of `tail`.
    record_count: AtomicU64,
}

#[derive(Debug, Default)]
struct Tail {
    active: Option<Active>,
    position: u64,
    /// Bytes appended since the free space was last checked.
    unchecked_len: u64,
    space: FreeSpace,
    /// The length at which the active file is sealed early, so that a merge can remove its dead
    /// bytes.
    early_seal_len: Option<u64>,
    /// The length of the active file at which the log retries to begin a new file, after an attempt
    /// failed for lack of space.
    next_try_len: u64,
    /// Files from before the restart whose footers could not be written for lack of space. They
    /// must be sealed before another file begins.
    unsealed: Vec<(Arc<DataFile>, Footer)>,
}

/// The active file, which receives the appends.
#[derive(Debug)]
struct Active {
    file: Arc<DataFile>,
    /// The footer that will be written when the file is sealed.
    footer: Footer,
    /// The log's position at the file's first record.
    first_position: u64,
    /// The offset up to which the file is durable according to its last *mark*, a record that
    /// states this offset. A new mark is written only when more of the file is durable.
    marked_upto: u64,
    /// Whether a failed write left bytes after the last record. They must be truncated before the
    /// next write.
    has_remains: bool,
}

impl Active {
    /// Returns the offset for a new mark: how far the file is durable. Returns `None` if the last
    /// mark already covers that offset.
    fn mark(&self, durable: Position) -> Option<u64> {
        let upto = durable.0.checked_sub(self.first_position)? + FILE_HEADER_LEN;
        Some(upto).filter(|upto| *upto > self.marked_upto)
    }
}

/// The parts of the store that the log works with.
pub(crate) struct LogContext<'a> {
    pub(crate) config: &'a Config,
    pub(crate) disk: &'a Arc<dyn Disk>,
    pub(crate) files: &'a FileTable,
    pub(crate) manifest: &'a Mutex<Manifest>,
    pub(crate) durability: &'a Durability,
    pub(crate) health: &'a Health,
    pub(crate) background: &'a Background,
}

impl LogContext<'_> {
    fn folder(&self) -> PathBuf {
        self.disk.path().to_owned()
    }
}

impl Log {
    pub(crate) fn new() -> Self {
        let tail = Tail { unchecked_len: SPACE_CHECK_LEN, ..Tail::default() };
        Self {
            tail: Mutex::new(tail),
            file_change: Mutex::default(),
            is_full: AtomicBool::new(false),
            record_count: AtomicU64::new(0),
        }
    }

    pub(crate) fn record_count(&self) -> u64 {
        self.record_count.load(Ordering::Relaxed)
    }

    /// Takes the append lock, spinning briefly before it sleeps. The lock is held for one system
    /// call of a microsecond or two, which is less than it takes to put a thread to sleep and wake
    /// it. Also, once one waiter sleeps, the next one has to sleep too, and every append then costs
    /// two wake-ups.
    fn lock(&self) -> MutexGuard<'_, Tail> {
        for round in 0..SPIN_COUNT + YIELD_COUNT {
            match self.tail.try_lock() {
                Ok(tail) => return tail,
                Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
                Err(TryLockError::WouldBlock) if round < SPIN_COUNT => hint::spin_loop(),
                Err(TryLockError::WouldBlock) => thread::yield_now(),
            }
        }
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prevents other threads from sealing or beginning a file while the guard lives. Returns
    /// `None` if a thread is already doing so.
    pub(crate) fn try_hold_file(&self) -> Option<MutexGuard<'_, ()>> {
        match self.file_change.try_lock() {
            Ok(held) => Some(held),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    fn begin_file_change(&self) -> MutexGuard<'_, ()> {
        self.file_change.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn append(&self, batch: Batch, context: &LogContext<'_>) -> Result<Appended> {
        let mut tail = self.lock();
        check_space(self, &mut tail, &batch, context)?;
        prepare_file(&mut tail, batch.len_max() as u64, context)?;
        self.write(&mut tail, batch, context)
    }

    /// Appends a batch, or returns it as `Err` if the active file cannot take it without a sync.
    pub(crate) fn try_append(
        &self,
        batch: Batch,
        context: &LogContext<'_>,
    ) -> std::result::Result<Result<Appended>, Batch> {
        let Some(_same_file) = self.try_hold_file() else { return Err(batch) };
        let mut tail = self.lock();
        if let Err(error) = check_space(self, &mut tail, &batch, context) {
            return Ok(Err(error));
        }
        let has_remains = tail.active.as_ref().is_some_and(|active| active.has_remains);
        if has_remains || !has_room(&tail, batch.len_max() as u64, context) {
            return Err(batch);
        }
        Ok(self.write(&mut tail, batch, context))
    }

    /// Makes sure that the active file can take `len` bytes without a sync.
    pub(crate) fn make_ready(&self, len: u64, context: &LogContext<'_>) -> Result<()> {
        let _file_change = self.begin_file_change();
        let mut tail = self.lock();
        context.health.check()?;
        prepare_file(&mut tail, len, context)
    }

    /// Writes a batch to the active file, which must have been prepared for it.
    fn write(
        &self,
        tail: &mut Tail,
        mut batch: Batch,
        context: &LogContext<'_>,
    ) -> Result<Appended> {
        let Some(active) = tail.active.as_mut() else { unreachable!("room was just made") };
        let mark = active.mark(context.durability.durable());
        let (start, mut footer) = (active.footer.data_end, active.footer);
        let bytes = batch.place(&active.file, mark, &mut footer);
        let written_len = bytes.len() as u64;
        if let Err(error) = active.file.try_write(bytes, start) {
            if shortage(&error) == Some(Shortage::Space)
                && mutant!("append behind a partial record")
            {
                active.footer.data_end += written_len / 2;
                return Err(Error::Full { folder: context.folder(), free_len: 0 });
            }
            return Err(undo_write(active, error, context));
        }
        let new_count = footer.record_count - active.footer.record_count;
        self.record_count.store(self.record_count() + new_count, Ordering::Relaxed);
        active.footer = footer;
        active.marked_upto = mark.unwrap_or(active.marked_upto);
        active.file.set_data_end(footer.data_end);
        let file = Arc::clone(&active.file);
        tail.position += written_len;
        let position = Position(tail.position);
        context.durability.note_appended(tail.position);
        let appended = Appended::new(file, position, footer.data_end, batch);
        appended.file.add_unpublished(appended.count() as u64);
        Ok(appended)
    }

    /// Blocks appends while the guard lives. Only a planted defect calls this.
    pub(crate) fn hold(&self) -> impl Drop + '_ {
        self.lock()
    }

    /// Gives a promised commit point its own log position, and returns that position. The position
    /// advances by one, although no byte is written to a file.
    pub(crate) fn promise_commit_point(
        &self,
        point: (Generation, Lsn),
        context: &LogContext<'_>,
    ) -> Position {
        let mut tail = self.lock();
        tail.position += 1;
        // File offsets are derived from positions, so compensate for the step that wrote no byte.
        // Until the log is durable up to here, the derived durable offset is one byte too low.
        if let Some(active) = tail.active.as_mut() {
            active.first_position += 1;
        }
        context.durability.promise_commit_point(tail.position, point);
        context.durability.note_appended(tail.position);
        Position(tail.position)
    }

    /// Seals all unsealed files, including the active one. The next append begins a new file.
    pub(crate) fn seal(&self, context: &LogContext<'_>) -> Result<()> {
        let _file_change = self.begin_file_change();
        let mut tail = self.lock();
        let sealed =
            seal_earlier(&mut tail, context).and_then(|()| seal_active(&mut tail, context));
        context.health.poison_on_failure(sealed)
    }

    /// Registers a complete, synced file that must be sealed before another file begins.
    pub(crate) fn seal_before_next(&self, file: Arc<DataFile>, footer: Footer) {
        self.lock().unsealed.push((file, footer));
    }

    /// Returns whether less than the reserve was free at the last check.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns whether less than one full file was free beyond the reserve at the last check.
    pub(crate) fn is_tight(&self) -> bool {
        self.lock().space.is_tight
    }

    /// Returns whether less than half of the reserve was free at the last check.
    pub(crate) fn is_scarce(&self) -> bool {
        self.lock().space.is_scarce
    }

    /// Returns the result of the last check of the free space.
    pub(crate) fn space(&self) -> FreeSpace {
        self.lock().space
    }

    /// Sets `len` bytes aside for the running merge, and rechecks the free space if it is tight. If
    /// that check fails, the previous result stands.
    pub(crate) fn keep_for_merge(&self, len: u64, context: &LogContext<'_>) -> FreeSpace {
        let mut tail = self.lock();
        tail.space.merging_len = len;
        if tail.space.is_tight
            && let Ok(free_len) = context.disk.free_len()
        {
            let files_len = context.files.space_usage().total_len();
            tail.space.note(free_len, files_len, 0, context.config);
            self.is_full.store(tail.space.is_full(), Ordering::Relaxed);
        }
        tail.space
    }

    /// Checks the free space, and returns it in bytes.
    pub(crate) fn free_len(&self, context: &LogContext<'_>) -> Result<u64> {
        check_free_space(self, &mut self.lock(), 0, context)
    }

    /// Rechecks the free space if the disk was full at the last check.
    pub(crate) fn look_for_room(&self, context: &LogContext<'_>) -> Result<()> {
        let mut tail = self.lock();
        if self.is_full() {
            check_free_space(self, &mut tail, 0, context).map(drop)
        } else {
            Ok(())
        }
    }
}

/// Undoes a failed write if possible, and returns the error to report for it.
fn undo_write(active: &mut Active, source: io::Error, context: &LogContext<'_>) -> Error {
    let failed = Error::Io { op: "write", path: active.file.path(), source };
    if failed.shortage().is_none() {
        context.health.poison(&failed);
        return failed;
    }
    active.has_remains = true;
    match truncate_remains(active, context) {
        Ok(()) => as_refusal(failed, context),
        Err(cut) if cut.shortage().is_some() => failed,
        Err(cut) => cut,
    }
}

/// Truncates the bytes that a failed write left after the file's last record. The truncation is
/// synced before the refusal is reported. Otherwise a power loss could bring back the part of the
/// batch that did fit.
fn truncate_remains(active: &mut Active, context: &LogContext<'_>) -> Result<()> {
    let (file, end) = (&active.file, active.footer.data_end);
    let cut = context.durability.replace_file(|| {
        file.set_len(end)?;
        // No later sync may cover the remaining records. So use `sync_records`, which lets the sync
        // note report them as durable (R99).
        file.sync_records()?;
        Ok(Some(Arc::clone(file)))
    });
    match cut {
        Err(error) if error.shortage().is_some() => Err(error),
        cut => {
            context.health.poison_on_failure(cut)?;
            active.has_remains = false;
            Ok(())
        }
    }
}

/// Converts the transient error of an operation that was undone into a refusal. Other errors are
/// returned unchanged.
fn as_refusal(error: Error, context: &LogContext<'_>) -> Error {
    match error.into_refusal() {
        Error::Full { .. } => {
            let free_len = context.disk.free_len().unwrap_or(0);
            Error::Full { folder: context.folder(), free_len }
        }
        error => error,
    }
}

/// Checks whether `len` bytes fit without using the reserve, and returns the free bytes.
fn check_free_space(log: &Log, tail: &mut Tail, len: u64, context: &LogContext<'_>) -> Result<u64> {
    let free_len =
        context.disk.free_len().context("read the free space of", || context.folder())?;
    let space_usage = context.files.space_usage();
    tail.unchecked_len = 0;
    tail.space.note(free_len, space_usage.total_len(), len, context.config);
    tail.early_seal_len = early_seal_len(tail, space_usage, context);
    log.is_full.store(tail.space.is_full(), Ordering::Relaxed);
    if !log.is_full() {
        hold_room(context);
    }
    Ok(free_len)
}

/// Preallocates a part of the reserve on the disk, so that no other program can take it.
pub(crate) fn hold_room(context: &LogContext<'_>) {
    let len = (context.config.reserve_len / 2).min(HELD_LEN_MAX);
    // If preallocation fails, the reserve is whatever other programs leave free.
    context.disk.hold_room(len).unwrap_or_default();
}

/// Refuses puts when less than the reserve is free (R8). Deletes may use the reserve, because they
/// are the way to free space. A store that has failed or is closed refuses everything.
fn check_space(log: &Log, tail: &mut Tail, batch: &Batch, context: &LogContext<'_>) -> Result<()> {
    context.health.check()?;
    let len = batch.len_max() as u64;
    tail.unchecked_len = tail.unchecked_len.saturating_add(len);
    if !log.is_full() && tail.unchecked_len < SPACE_CHECK_LEN {
        return Ok(());
    }
    let free_len = check_free_space(log, tail, len, context)?;
    let last_len = free_space::last_len(context.config);
    let leaves_manifest_space = free_len >= last_len.saturating_add(len) || last_len == 0;
    if log.is_full() && (batch.is_refused_when_full() || !leaves_manifest_space) {
        return Err(Error::Full { folder: context.folder(), free_len });
    }
    Ok(())
}

/// Wakes the merge thread if the dead bytes have reached the merge trigger, and returns the length
/// at which the active file should then be sealed early. Only sealed files can be merged, and in a
/// store with little live data, most dead bytes may be in the active file.
fn early_seal_len(tail: &Tail, space_usage: SpaceUsage, context: &LogContext<'_>) -> Option<u64> {
    if !space_usage.has_reached(
        context.config.merge_trigger(context.background.is_busy(), tail.space.is_tight),
    ) {
        return None;
    }
    context.background.wake();
    let active = tail.active.as_ref()?;
    let is_worth = active.file.dead_len() * 100 >= active.file.data_end() * EARLY_DEAD_PERCENT;
    is_worth.then(|| merge_len(space_usage.live_len(), context.config.file_len_max))
}

/// Makes sure that the active file can take `len` bytes, and ends with a whole record.
fn prepare_file(tail: &mut Tail, len: u64, context: &LogContext<'_>) -> Result<()> {
    if !has_room(tail, len, context) {
        context.health.poison_on_failure(begin_next_file(tail, len, context))?;
    }
    if let Some(active) = tail.active.as_mut().filter(|active| active.has_remains) {
        truncate_remains(active, context).map_err(|error| as_refusal(error, context))?;
    }
    Ok(())
}

/// Returns whether there is an active file that can take `len` bytes.
fn has_room(tail: &Tail, len: u64, context: &LogContext<'_>) -> bool {
    let Some(Active { footer, .. }) = &tail.active else { return false };
    let len_max =
        tail.space.file_len_max(context.config).min(tail.early_seal_len.unwrap_or(u64::MAX));
    footer.record_count == 0 || footer.data_end + len <= len_max.max(tail.next_try_len)
}

/// Begins a new file for a write of `len` bytes. If a transient error prevents that, the old file
/// keeps growing.
fn begin_next_file(tail: &mut Tail, len: u64, context: &LogContext<'_>) -> Result<()> {
    match tail.active.as_ref().map(|active| active.footer.data_end + len) {
        None => change_file(tail, context),
        Some(end) => match change_file(tail, context) {
            Err(error) if error.is_passing() && tail.active.is_some() && end <= FILE_END_MAX => {
                tail.next_try_len = end + SPACE_CHECK_LEN;
                Ok(())
            }
            changed => changed,
        },
    }
}

/// Seals the active file, if there is one, and begins another. After a refusal, either the old file
/// is still active or no file is.
fn change_file(tail: &mut Tail, context: &LogContext<'_>) -> Result<()> {
    seal_earlier(tail, context)?;
    let next = create(context)?;
    let id = next.id;
    let was_growing = tail.active.is_some();
    let begun = seal_active(tail, context).and_then(|()| begin(next, tail.position, context));
    match begun {
        Ok(begun) => {
            tail.active = Some(begun);
            tail.next_try_len = 0;
            if was_growing {
                tail.early_seal_len = None;
                context.background.wake();
            }
            Ok(())
        }
        Err(error) => {
            if error.is_passing() {
                // The new file is empty, and the manifest does not list it.
                drop(context.disk.remove(&id.data_name()));
            }
            Err(error)
        }
    }
}

/// Seals the files from before the restart whose footers could not be written for lack of space.
fn seal_earlier(tail: &mut Tail, context: &LogContext<'_>) -> Result<()> {
    while let Some((file, footer)) = tail.unsealed.last() {
        file.seal_in_place(footer).map_err(|error| as_refusal(error, context))?;
        tail.unsealed.pop();
    }
    Ok(())
}

fn seal_active(tail: &mut Tail, context: &LogContext<'_>) -> Result<()> {
    let Some(active) = &mut tail.active else { return Ok(()) };
    if active.has_remains {
        truncate_remains(active, context).map_err(|error| as_refusal(error, context))?;
    }
    let (file, footer) = (&active.file, &active.footer);
    let sealed = context.durability.replace_file(|| file.seal(footer).map(|()| None));
    match sealed {
        Err(error) if error.shortage().is_some() => {
            active.has_remains = true;
            truncate_remains(active, context).map_err(|error| as_refusal(error, context))?;
            Err(as_refusal(error, context))
        }
        sealed => {
            sealed?;
            tail.active = None;
            Ok(())
        }
    }
}

/// Creates a new data file, which the manifest does not know yet.
fn create(context: &LogContext<'_>) -> Result<DataFile> {
    let store_id = context.manifest.lock().unwrap_or_else(PoisonError::into_inner).store_id;
    let id = context.files.next_id();
    DataFile::create(context.disk, store_id, id).map_err(|error| {
        // The file may not even exist, so ignore errors.
        drop(context.disk.remove(&id.data_name()));
        as_refusal(error, context)
    })
}

/// Makes `file` the active file. It is durable in the folder and in the manifest before its first
/// record is written.
fn begin(file: DataFile, position: u64, context: &LogContext<'_>) -> Result<Active> {
    let mut manifest = context.manifest.lock().unwrap_or_else(PoisonError::into_inner);
    durable_writes::sync_name_of_log_file(&**context.disk).context("sync", || context.folder())?;
    manifest.commit(&[Edit::Begun(file.id)])?;
    let file = Arc::new(file);
    context.files.change(&[], &[Arc::clone(&file)]);
    drop(manifest);
    context.durability.replace_file(|| Ok(Some(Arc::clone(&file))))?;
    Ok(Active {
        file,
        footer: Footer::empty(),
        first_position: position,
        marked_upto: FILE_HEADER_LEN,
        has_remains: false,
    })
}
