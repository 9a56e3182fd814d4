//! Recovery: opens a store by rebuilding the keydir from the files in its folder.
//!
//! * The manifest lists the data files. If one is missing, the store does not open. Other data
//!   files are leftovers of a merge, and are removed at the end.
//! * Sealed files are read through their hint files, or record by record if there is none.
//! * The order of the records does not matter, because the highest lsn of a key wins (R1).
//! * If a slot has a commit point, records above it become pending and not visible (R2).
//!
//! A file without a footer was active when its process ended. Its complete records are copied to a
//! new file, which is synced before anything is served. Two things say how far such a file was
//! durable: *marks*, which are records in the file, and the *sync note*, a separate file. Bad bytes
//! in the file can mean two things:
//!
//! * **Before an offset that a mark or the sync note proves durable**, they are corruption. The
//!   records after them are kept, the damage is reported, and the old file stays as `….damaged`.
//!   Reading a key whose newest value is damaged returns an error, never an older value.
//! * **After all such offsets**, they are a torn write, and the log ends there. This includes the
//!   trailing zeros that ext4 leaves after a power cut.
//!
//! A file that ends before the offset in the sync note has [lost records](super::losses). That is
//! unnamed damage: the lost keys are unknown.
//!
//! If there is no space for the copy and nothing is damaged, the file's bytes are rewritten in
//! place, so that a store can open on a full disk. If not even a footer fits, the next write waits
//! until it does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use crate::append::log;
use crate::append::sync_note_writer::Flush;
use crate::damage::removal::{self, SET_ASIDE_SUFFIX};
use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::codec::{to_u32, to_usize};
use crate::format::data_file::{DataFile, FILE_HEADER_LEN, Footer};
use crate::format::file_id::FileId;
use crate::format::hint_file;
use crate::format::manifest::Edit;
use crate::format::record::{Head, Kind};
use crate::format::record_info::RecordInfo;
use crate::format::scan::{Item, Scan};
use crate::merge::data_file_writer::{DataFileWriter, remove_file};
use crate::merge::sweep;
use crate::recovery::loader::Loader;
use crate::recovery::losses::Expected;
use crate::recovery::passes::{Estimate, LoadedRecords, Loading};
use crate::recovery::survey::{
    Damage, Survey, damage, lost_end, survey_growing, survey_once_sealed,
};
use crate::rules;

/// The most threads that read data files during recovery. More would only wait for the same disk.
const THREAD_COUNT_MAX: usize = 4;

/// Bytes rewritten at a time when a file is sealed in place.
const REWRITE_LEN: usize = 1 << 20;

/// A data file with its footer.
type SealedFile = (Arc<DataFile>, Footer);

/// A report of what recovery found when the store was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The number of data files read.
    pub file_count: usize,
    /// The number of data files that were read through their hint files.
    pub hint_count: usize,
    /// The number of records found, including dead ones.
    pub record_count: u64,
    /// The bytes of a torn tail that were dropped: writes that were never acknowledged as durable.
    pub torn_len: u64,
    /// Damage to bytes that were durable.
    pub damage: Vec<Damage>,
    /// The number of leftover files that were removed.
    pub leftover_count: usize,
}

impl Recovery {
    fn add(&mut self, other: Self) {
        self.file_count += other.file_count;
        self.hint_count += other.hint_count;
        self.record_count += other.record_count;
        self.torn_len += other.torn_len;
        self.damage.extend(other.damage);
        self.leftover_count += other.leftover_count;
    }
}

/// Fills the engine's keydir and file table from its folder.
pub(crate) fn run(engine: &Engine, loading: Loading<'_>) -> Result<Recovery> {
    let mut recovery = Recovery::default();
    let mut expected = Expected::load(&*engine.disk, engine.id, &engine.lock_manifest().state)?;
    recovery.damage.extend(expected.manifest_damage.take());
    let (leftovers, adopted) = sort_names(engine)?;
    if !adopted.is_empty() {
        engine.lock_manifest().commit(&adopted)?;
    }
    let (ids, growing) = {
        let manifest = engine.lock_manifest();
        (manifest.state.files.clone(), manifest.state.growing.clone())
    };
    let (mut sealed, mut unsealed) = (Vec::new(), Vec::new());
    for id in ids {
        let file = Arc::new(DataFile::open(&engine.disk, engine.id, id)?);
        match file.read_footer()? {
            Some(footer) => {
                if growing.contains(&id) {
                    // Seal the file again. Its last sync may have failed, leaving the footer only
                    // in the page cache, and once another file has begun, a missing footer counts
                    // as damage.
                    file.seal(&footer)?;
                }
                recovery.damage.extend(lost_end(&file, footer.data_end, expected.synced_end(id)));
                sealed.push((file, footer));
            }
            None => unsealed.push(file),
        }
    }
    if !recovery.damage.is_empty() {
        removal::mark_unnamed(engine)?;
    }
    let files: Vec<_> = sealed.iter().map(|(file, _)| Arc::clone(file)).collect();
    engine.files.change(&[], &files);
    for file in unsealed {
        recovery.add(salvage(engine, &file, expected.synced_end(file.id), &mut sealed)?);
    }
    recovery.add(load_in_passes(engine, &sealed, loading)?);
    recovery.damage.sort_by(|a, b| (&a.path, a.offset).cmp(&(&b.path, b.offset)));
    recovery.leftover_count = leftovers.len();
    for name in leftovers {
        let path = || engine.disk.path().join(&name);
        engine.disk.remove(&name).context("remove", path)?;
    }
    // Replace the old sync note only now that the losses that it revealed are recorded. They must
    // not be reported again.
    engine.write_sync_note(if recovery.damage.is_empty() { Flush::Begin } else { Flush::Wait });
    if has_space(engine, 0) {
        log::hold_room(&engine.log_context());
    }
    Ok(recovery)
}

/// Classifies the folder's files. Returns the leftovers to remove, and edits that adopt the data
/// files which the manifest does not list yet.
///
/// Adopted files have higher ids than any in the manifest. They hold either unacknowledged writes
/// or copies of records in other files, so adopting them is always safe. Removing them would be
/// wrong if the manifest's last edit was lost to damage.
fn sort_names(engine: &Engine) -> Result<(Vec<String>, Vec<Edit>)> {
    let mut names = engine.disk.list().context("list", || engine.disk.path().to_owned())?;
    names.sort();
    removal::load_unnamed_marker(engine, &names);
    let state = engine.lock_manifest().state.clone();
    for id in &state.files {
        if names.binary_search(&id.data_name()).is_err() {
            let path = engine.disk.path().join(id.data_name());
            let what = "missing, although the manifest names it";
            return Err(Error::Missing { path, what });
        }
    }
    let (mut leftovers, mut adopted) = (Vec::new(), Vec::new());
    for name in names {
        let data = FileId::from_name(&name, ".data");
        let info = FileId::from_name(&name, ".hint");
        match data.or(info) {
            Some(id) if state.files.contains(&id) => {}
            Some(id) if id > state.last_file => {
                adopted.extend(data.map(Edit::Found));
                engine.files.note_used(id);
            }
            Some(_) => leftovers.push(name),
            None if name.ends_with(".hint.new") => leftovers.push(name),
            // Leave other files alone, such as an operator's notes or damaged files that were set
            // aside.
            None => {}
        }
    }
    Ok((leftovers, adopted))
}

/// Loads the keydir from sealed files, in as many passes as the memory limit requires.
fn load_in_passes(
    engine: &Engine,
    sealed: &[SealedFile],
    loading: Loading<'_>,
) -> Result<Recovery> {
    let keys_len_max = loading.keys_len_max();
    let estimate = Estimate::of(engine, sealed);
    let mut recovery = Recovery::default();
    for pass in estimate.passes(keys_len_max) {
        let records = pass.records(engine, loading);
        // Reserve capacity, because tables that grow key by key are copied many times. Reserve only
        // if all records are loaded and memory is ample: the capacity is divided evenly, so it is
        // wasted if one slot has most of the keys, or a filter skips most of them.
        if matches!(loading, Loading::All { .. }) && estimate.fits(keys_len_max / 2) {
            engine.keydir.reserve(estimate.count, estimate.entries_len);
        }
        let loaded = load_all(engine, sealed, &records)?;
        if pass.is_first() {
            recovery = loaded;
        }
        engine.remove_cleared();
        for slot in pass.slots() {
            if !estimate.fits(keys_len_max) {
                sweep::sweep(engine, slot);
                engine.keydir.compact_early(slot);
            }
            engine.keydir.shrink(slot);
            engine.keydir.reset_expired_count(slot);
        }
    }
    Ok(recovery)
}

/// Loads all sealed files. Uses several threads if the store is configured with background threads.
fn load_all(
    engine: &Engine,
    sealed: &[SealedFile],
    records: &LoadedRecords<'_>,
) -> Result<Recovery> {
    let next = AtomicUsize::new(0);
    let total = Mutex::new(Ok(Recovery::default()));
    let work = || {
        while let Some((file, footer)) = sealed.get(next.fetch_add(1, Ordering::Relaxed)) {
            let loaded = load(engine, file, footer, records);
            let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
            match (&mut *total, loaded) {
                (Ok(total), Ok(loaded)) => total.add(loaded),
                (Ok(_), Err(error)) => *total = Err(error),
                (Err(_), _) => return,
            }
        }
    };
    let thread_count = match engine.config.has_background {
        true => {
            thread::available_parallelism().map_or(1, |count| count.get().min(THREAD_COUNT_MAX))
        }
        false => 1,
    };
    thread::scope(|scope| {
        for _ in 1..thread_count.min(sealed.len()) {
            // If no thread can be started, loading just takes longer.
            if thread::Builder::new().spawn_scoped(scope, work).is_err() {
                break;
            }
        }
        work();
    });
    total.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Loads those records of one sealed file that belong to a pass.
fn load(
    engine: &Engine,
    file: &Arc<DataFile>,
    footer: &Footer,
    records: &LoadedRecords<'_>,
) -> Result<Recovery> {
    let mut recovery = Recovery { file_count: 1, ..Recovery::default() };
    if file.is_damaged() {
        recovery.damage.push(damage(file, 0, FILE_HEADER_LEN, "file header"));
    }
    let mut loader = Loader::new(engine, file);
    let mut load_record = |info: &RecordInfo<'_>| {
        if records.contains(info.generation.slot(), info.key) {
            loader.push(info);
        }
    };
    let mut count = 0;
    let visit = &mut |info: &RecordInfo<'_>| {
        load_record(info);
        count += 1;
    };
    if hint_file::read(&engine.disk, engine.id, file, footer, visit).is_ok() {
        (recovery.hint_count, recovery.record_count) = (1, count);
        loader.flush();
        return Ok(recovery);
    }
    let mut scan = Scan::new(file, footer.data_end);
    while let Some((at, item)) = scan.next()? {
        match item {
            Item::Record(head) => {
                recovery.record_count += 1;
                if let Some(info) = RecordInfo::of_head(&head, file.id, at) {
                    load_record(&info);
                }
            }
            Item::Damage(_) if rules::damage::is_given_up(recovery.damage.len()) => break,
            Item::Damage(len) => {
                file.note_unnamed_damage();
                engine.damage.note_unnamed(file.id, at, len);
                recovery.damage.push(damage(file, at, len, "record header"));
            }
        }
    }
    loader.flush();
    Ok(recovery)
}

/// Reads an unsealed file, and replaces it with a new file that contains its complete records. Adds
/// the result to `sealed`, whose files are loaded and counted later.
///
/// A file that was once sealed, and whose footer is now damaged, cannot have a torn tail: all bad
/// bytes in it are corruption.
fn salvage(
    engine: &Engine,
    file: &Arc<DataFile>,
    synced_end: u64,
    sealed: &mut Vec<SealedFile>,
) -> Result<Recovery> {
    let may_be_torn = engine.lock_manifest().state.growing.contains(&file.id);
    let surveyed =
        if may_be_torn { survey_growing(file, synced_end)? } else { survey_once_sealed(file)? };
    let Survey { end, torn_len, corruption, .. } = surveyed;
    let recovery = Recovery { torn_len, damage: corruption, ..Recovery::default() };
    let is_copied = rules::opening::is_copied(has_space(engine, end));
    if recovery.damage.is_empty() && !is_copied {
        let footer = rewrite_in_place(file, engine.id, end)?;
        match file.seal_in_place(&footer) {
            Err(error) if error.shortage().is_some() => {
                engine.log.seal_before_next(Arc::clone(file), footer);
            }
            outcome => outcome?,
        }
        engine.files.change(&[], &[Arc::clone(file)]);
        sealed.push((Arc::clone(file), footer));
        return Ok(recovery);
    }
    // Write a single file, however long. With two, a power cut could keep only the second. The next
    // recovery would adopt it, and the log would have a hole.
    let mut output = DataFileWriter::new(engine, u64::MAX);
    let mut scan = Scan::new(file, end);
    while let Some((at, item)) = scan.next()? {
        let Item::Record(head) = item else { continue };
        if head.kind == Kind::Mark {
            continue;
        }
        let is_damaged = recovery.damage.iter().any(|damage| damage.offset == at);
        if rules::damage::must_note_loss(is_damaged) {
            write_lost(file, at, &head, &mut output)?;
        } else {
            let (len, head_len, lsn) = (head.record_len(), head.len(), head.lsn);
            let record = rules::damage::copied(scan.bytes_at(at, len)?, head_len);
            output.copy(&record, head_len, lsn)?;
        }
    }
    let outputs = output.finish()?;
    if !recovery.damage.is_empty() {
        removal::mark_unnamed(engine)?;
        // Have the new files inspected, so that their placeholders for lost records are listed as
        // damaged.
        outputs.iter().for_each(|file| file.note_suspect());
    }
    let added = outputs.iter().map(|file| file.id).collect();
    engine.lock_manifest().commit(&[Edit::Merged { removed: vec![file.id], added }])?;
    engine.files.change(&[], &outputs);
    for output in &outputs {
        if let Some(footer) = output.read_footer()? {
            sealed.push((Arc::clone(output), footer));
        }
    }
    set_aside(engine, file, !recovery.damage.is_empty())?;
    Ok(recovery)
}

/// Returns whether `len` bytes can be copied without touching the reserve.
fn has_space(engine: &Engine, len: u64) -> bool {
    let needed_len = len.saturating_add(engine.config.reserve_len);
    engine.disk.free_len().is_ok_and(|free_len| free_len > needed_len)
}

/// Rewrites an unsealed file in place up to `end`, when there is no space for a copy, and returns
/// its footer. Rewriting every byte makes the following sync write it to disk, even if an earlier
/// sync failed. The operation can be interrupted at any point and repeated.
fn rewrite_in_place(file: &DataFile, store_id: u128, end: u64) -> Result<Footer> {
    let mut chunk = vec![0; REWRITE_LEN];
    // Rewrite the header too. It may be torn if no record after it was ever durable.
    file.write_header(store_id)?;
    let (mut at, upto) = (FILE_HEADER_LEN, rules::opening::written_again_upto(end));
    while at < upto {
        let left_len = to_usize(upto - at).min(REWRITE_LEN);
        let place = chunk.get_mut(..left_len).unwrap_or_default();
        file.read(place, at)?;
        file.write(place, at)?;
        at += left_len as u64;
    }
    let mut footer = Footer::empty();
    let mut scan = Scan::new(file, end);
    while let Some((_, item)) = scan.next()? {
        if let Item::Record(head) = item
            && head.kind != Kind::Mark
        {
            footer.count(head.lsn, 0);
        }
    }
    footer.data_end = end;
    file.set_data_end(end);
    file.sync_records()?;
    Ok(footer)
}

/// Writes a placeholder which says that the newest record of a key was damaged.
fn write_lost(
    file: &DataFile,
    at: u64,
    head: &Head<'_>,
    output: &mut DataFileWriter<'_>,
) -> Result<()> {
    let note = format!("{}@{at}", file.path().display());
    let lost = Head {
        kind: Kind::Lost,
        value_len: to_u32(note.len()),
        value_crc: crc32fast::hash(note.as_bytes()),
        ..*head
    };
    output.write(&lost, note.as_bytes())
}

/// Deletes an unsealed file, or renames it to `….damaged` if `is_kept`, so that its damage can be
/// examined.
fn set_aside(engine: &Engine, file: &DataFile, is_kept: bool) -> Result<()> {
    if !is_kept {
        return remove_file(&*engine.disk, file.id);
    }
    let name = file.id.data_name();
    let renamed = engine.disk.rename(&name, &format!("{name}{SET_ASIDE_SUFFIX}"));
    renamed.context("rename", || file.path())?;
    engine.disk.sync_folder().context("sync", || engine.disk.path().to_owned())
}
