//! The end of the log: one data file at a time takes all appends.
//!
//! An append holds the append lock and writes a whole batch with one system call. When the file is full, the next one is begun in this order: create
//! the new file, seal and sync the old one, sync the folder, name the new file in the manifest, write. If no new file can be
//! created because the disk is full or descriptors are missing, the old one goes on growing. The log tries again a mebibyte later.
//!
//! A failed write may leave part of a record behind, and nothing may be appended after that. What follows depends on the cause
//! (see [`error`](crate::error)):
//!
//! * The disk was full, for example: the log cuts off the partial record and refuses the write.
//! * The cut finds no room either: the outcome of the write is *unknown*, since a crash could bring its records back. Appends are refused until the
//!   partial record is cut off.
//! * Any other cause: the store takes no more writes.
//!
//! | free on the disk, with what the store holds there | appends that are taken |
//! |---|---|
//! | the reserve and more | all |
//! | less | deletes, merges, and puts that have a [share](super::free_space) of the reserve (R8) |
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

/// The most that is held for the store on its disk: room for 100,000 deletes, or for a merge of what is mostly dead.
const HELD_LEN_MAX: u64 = 8 << 20;
/// Where a file ends at the latest: offsets of records have 32 bits.
const FILE_END_MAX: u64 = u32::MAX as u64;

/// The share of dead bytes in the file that grows from which it is worth sealing early, in percent.
const EARLY_DEAD_PERCENT: u64 = 20;

/// How often a thread looks again for the append lock before it lets others run; about 3 µs.
const SPIN_COUNT: u32 = 60;
/// How often it lets others run, among them a holder that was taken off its processor, before it sleeps.
const YIELD_COUNT: u32 = 8;

/// The append lock and what it guards.
#[derive(Debug)]
pub(crate) struct Log {
    tail: Mutex<Tail>,
    /// Held by a thread that seals or begins a file on behalf of others, and taken before `tail`. So
    /// whoever gets this lock at once does not wait for that thread's syncs.
    file_change: Mutex<()>,
    /// Less than the reserve was free. It changes under the lock, but every put reads it without.
    is_full: AtomicBool,
    /// The records that were appended since the opening. It changes under the lock of `tail`.
    record_count: AtomicU64,
}

#[derive(Debug, Default)]
struct Tail {
    active: Option<Active>,
    position: u64,
    /// Bytes appended since the free space was looked at.
    unchecked_len: u64,
    space: FreeSpace,
    /// Length at which the growing file is sealed early, so that a merge can remove its dead bytes.
    early_seal_len: Option<u64>,
    /// Length of the growing file at which the log tries again to begin another, after the disk had no room for one.
    next_try_len: u64,
    /// Files from before the opening that had no room for a footer. They must have one before another file begins.
    unsealed: Vec<(Arc<DataFile>, Footer)>,
}

/// The growing file.
#[derive(Debug)]
struct Active {
    file: Arc<DataFile>,
    /// What the footer will say.
    footer: Footer,
    /// The log's position at the file's first record.
    first_position: u64,
    /// How far the last mark says that the file is durable.
    marked_upto: u64,
    /// A failed write left bytes behind the end. They must be cut off before the next write.
    has_remains: bool,
}

impl Active {
    /// Returns how far the file is durable, if that is more than its last mark says.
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

    /// Takes the append lock. Its holder is a microsecond or two in one system call, which is less than a thread
    /// takes to fall asleep and be woken, so it is worth a short wait awake; asleep, one waiter brings the next,
    /// and every append then costs two wake-ups.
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

    /// Keeps other threads from sealing or beginning a file, unless one is doing so.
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

    /// Appends a batch, or gives it back if the growing file cannot take it without a sync.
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

    /// Makes sure that the growing file can take `len` bytes without a sync.
    pub(crate) fn make_ready(&self, len: u64, context: &LogContext<'_>) -> Result<()> {
        let _file_change = self.begin_file_change();
        let mut tail = self.lock();
        context.health.check()?;
        prepare_file(&mut tail, len, context)
    }

    /// Writes a batch to the growing file, which is ready for it.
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

    /// Keeps appends out while the value lives: only a planted defect does.
    pub(crate) fn hold(&self) -> impl Drop + '_ {
        self.lock()
    }

    /// Raises the log's position by one without a byte in a file, for a commit point that is owed there, and returns it.
    pub(crate) fn promise_commit_point(
        &self,
        point: (Generation, Lsn),
        context: &LogContext<'_>,
    ) -> Position {
        let mut tail = self.lock();
        tail.position += 1;
        // Offsets in the file are told from positions. Until the log is durable up to here, what is durable is one byte too low.
        if let Some(active) = tail.active.as_mut() {
            active.first_position += 1;
        }
        context.durability.promise_commit_point(tail.position, point);
        context.durability.note_appended(tail.position);
        Position(tail.position)
    }

    /// Seals every file that is not, the one that grows among them; the next append begins another.
    pub(crate) fn seal(&self, context: &LogContext<'_>) -> Result<()> {
        let _file_change = self.begin_file_change();
        let mut tail = self.lock();
        let sealed =
            seal_earlier(&mut tail, context).and_then(|()| seal_active(&mut tail, context));
        context.health.poison_on_failure(sealed)
    }

    /// Notes a file that is whole and synced, and is to be sealed before another begins.
    pub(crate) fn seal_before_next(&self, file: Arc<DataFile>, footer: Footer) {
        self.lock().unsealed.push((file, footer));
    }

    /// Returns whether the last look at the free space found too little.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns whether the last look found less than a full file beside the reserve.
    pub(crate) fn is_tight(&self) -> bool {
        self.lock().space.is_tight
    }

    /// Returns whether the last look found not even half of the reserve.
    pub(crate) fn is_scarce(&self) -> bool {
        self.lock().space.is_scarce
    }

    /// Returns what the last look found.
    pub(crate) fn space(&self) -> FreeSpace {
        self.lock().space
    }

    /// Keeps `len` bytes for the running merge, and looks again if space is short. If the disk does
    /// not tell, the last look stands.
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

    /// Looks at the free space, and returns it.
    pub(crate) fn free_len(&self, context: &LogContext<'_>) -> Result<u64> {
        check_free_space(self, &mut self.lock(), 0, context)
    }

    /// Looks at the free space again if the last look found too little.
    pub(crate) fn look_for_room(&self, context: &LogContext<'_>) -> Result<()> {
        let mut tail = self.lock();
        if self.is_full() {
            check_free_space(self, &mut tail, 0, context).map(drop)
        } else {
            Ok(())
        }
    }
}

/// Returns how a write that failed is told, after taking back what it left.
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

/// Cuts off what a failed write left behind the file's end. The cut is synced before the refusal is told: a power cut would
/// else bring back those records of the batch that fitted.
fn truncate_remains(active: &mut Active, context: &LogContext<'_>) -> Result<()> {
    let (file, end) = (&active.file, active.footer.data_end);
    let cut = context.durability.replace_file(|| {
        file.set_len(end)?;
        // The records before the cut need no further sync, so the note must learn of this one (R99).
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

/// Returns the refusal for an error of an operation whose effects are undone, if it passes.
fn as_refusal(error: Error, context: &LogContext<'_>) -> Error {
    match error.into_refusal() {
        Error::Full { .. } => {
            let free_len = context.disk.free_len().unwrap_or(0);
            Error::Full { folder: context.folder(), free_len }
        }
        error => error,
    }
}

/// Looks whether `len` bytes fit beside the reserve, and returns how much is free.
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

/// Holds a part of the reserve on the disk, so that no other program can take that.
pub(crate) fn hold_room(context: &LogContext<'_>) {
    let len = (context.config.reserve_len / 2).min(HELD_LEN_MAX);
    // Where nothing can be held, the reserve is what others leave.
    context.disk.hold_room(len).unwrap_or_default();
}

/// Refuses puts when less than the reserve is free (R8). Deletes may use the reserve: they are how space is won.
/// A store that has failed or is closed refuses everything.
fn check_space(log: &Log, tail: &mut Tail, batch: &Batch, context: &LogContext<'_>) -> Result<()> {
    context.health.check()?;
    let len = batch.len_max() as u64;
    tail.unchecked_len = tail.unchecked_len.saturating_add(len);
    if !log.is_full() && tail.unchecked_len < SPACE_CHECK_LEN {
        return Ok(());
    }
    let free_len = check_free_space(log, tail, len, context)?;
    let last_len = free_space::last_len(context.config);
    let has_least = free_len >= last_len.saturating_add(len) || last_len == 0;
    if log.is_full() && (batch.is_refused_when_full() || !has_least) {
        return Err(Error::Full { folder: context.folder(), free_len });
    }
    Ok(())
}

/// Wakes the merges when dead bytes have passed their trigger, and returns the length at which the file that grows is
/// sealed then: merges cannot take it before, and where little lives, most of what is dead may be in it.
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

/// Makes sure that the growing file can take `len` bytes, and ends with a whole record.
fn prepare_file(tail: &mut Tail, len: u64, context: &LogContext<'_>) -> Result<()> {
    if !has_room(tail, len, context) {
        context.health.poison_on_failure(make_room(tail, len, context))?;
    }
    if let Some(active) = tail.active.as_mut().filter(|active| active.has_remains) {
        truncate_remains(active, context).map_err(|error| as_refusal(error, context))?;
    }
    Ok(())
}

/// Returns whether there is a file that can take `len` bytes.
fn has_room(tail: &Tail, len: u64, context: &LogContext<'_>) -> bool {
    let Some(Active { footer, .. }) = &tail.active else { return false };
    let len_max =
        tail.space.file_len_max(context.config).min(tail.early_seal_len.unwrap_or(u64::MAX));
    footer.record_count == 0 || footer.data_end + len <= len_max.max(tail.next_try_len)
}

/// Begins a file for `len` bytes. If that is refused, the old one goes on growing.
fn make_room(tail: &mut Tail, len: u64, context: &LogContext<'_>) -> Result<()> {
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

/// Seals the file that grows, if there is one, and begins another. A refusal leaves either the old one growing or none.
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
                // The manifest does not know it, and it is empty.
                drop(context.disk.remove(&id.data_name()));
            }
            Err(error)
        }
    }
}

/// Seals files of an earlier life that had no room for it then.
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
        // Perhaps the name was not even made.
        drop(context.disk.remove(&id.data_name()));
        as_refusal(error, context)
    })
}

/// Begins a data file: in its folder and in the manifest before the first record is in it.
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
