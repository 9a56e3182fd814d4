//! A data file: header, records, and a footer once it is sealed.
//!
//! ```text
//! | header 32 | record | record | … | footer 48 |
//!
//! header  0 magic "RCDATA1\n" | 8 store id 16 | 24 file id 4 | 28 crc of bytes 0..28
//! footer  0 magic "RCSEALED"  | 8 records 8 | 16 lowest lsn 8 | 24 highest lsn 8 | 32 offset of the footer 8
//!         40 zero 4 | 44 crc of bytes 0..44, seeded by store, file and offset
//! ```
//!
//! A file is named `<id>.data`, with the id in ten decimal digits. Ids rise and are never reused.
//! Only the newest file, the *active* one, grows. It is synced and sealed before the next file
//! receives a write. So a power cut never keeps a later file's records and loses an earlier file's.
//!
//! A file without a footer was active when its process ended. Recovery copies its intact records to
//! a new file, which it syncs and seals, because after a failed sync the page cache may show bytes
//! that are not on the disk.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{Disk, DiskFile, Tolerant};
use crate::error::{Context, Error, Result};
use crate::format::codec::{Reader, put_at};
use crate::format::file_id::FileId;
use crate::format::record::{Head, Seed};
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::merge::expiry::ExpiryCounts;
use crate::rules::durable_writes;

const HEADER_MAGIC: &[u8; 8] = b"RCDATA1\n";
const FOOTER_MAGIC: &[u8; 8] = b"RCSEALED";
/// Length of the file header, in bytes; the first record's offset.
pub(crate) const FILE_HEADER_LEN: u64 = HEADER_SIZE as u64;
/// Length of the footer, in bytes.
pub(crate) const FOOTER_LEN: u64 = FOOTER_SIZE as u64;
/// Length of the header of a data file or a hint file, in bytes.
pub(crate) const HEADER_SIZE: usize = 32;
const FOOTER_SIZE: usize = 48;

/// The contents of a data file's footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) record_count: u64,
    pub(crate) lsn_min: Lsn,
    pub(crate) lsn_max: Lsn,
    /// Where the records end and the footer begins.
    pub(crate) data_end: u64,
}

impl Footer {
    /// Returns the footer of a file without records.
    pub(crate) fn empty() -> Self {
        Self { record_count: 0, lsn_min: Lsn(u64::MAX), lsn_max: Lsn(0), data_end: FILE_HEADER_LEN }
    }

    /// Counts a record of `len` bytes.
    pub(crate) fn count(&mut self, lsn: Lsn, len: usize) {
        self.record_count += 1;
        self.lsn_min = self.lsn_min.min(lsn);
        self.lsn_max = self.lsn_max.max(lsn);
        self.data_end += len as u64;
    }

    pub(crate) fn encode(&self, seed: Seed) -> [u8; FOOTER_SIZE] {
        let mut bytes = [0; FOOTER_SIZE];
        put_at(&mut bytes, 0, FOOTER_MAGIC);
        put_at(&mut bytes, 8, &self.record_count.to_le_bytes());
        put_at(&mut bytes, 16, &self.lsn_min.0.to_le_bytes());
        put_at(&mut bytes, 24, &self.lsn_max.0.to_le_bytes());
        put_at(&mut bytes, 32, &self.data_end.to_le_bytes());
        let crc = bytes.get(..44).map_or(0, |covered| seed.crc(self.data_end, covered));
        put_at(&mut bytes, 44, &crc.to_le_bytes());
        bytes
    }

    pub(crate) fn parse(bytes: &[u8], seed: Seed, offset: u64) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        reader.array::<8>().filter(|magic| magic == FOOTER_MAGIC)?;
        let record_count = reader.u64()?;
        let (lsn_min, lsn_max) = (Lsn(reader.u64()?), Lsn(reader.u64()?));
        let data_end = reader.u64().filter(|end| *end == offset)?;
        reader.u32()?;
        let crc = reader.u32()?;
        let is_whole = reader.is_empty() && crc == seed.crc(offset, bytes.get(..44)?);
        is_whole.then_some(Self { record_count, lsn_min, lsn_max, data_end })
    }
}

/// Returns the header of the data file `id`, or of its hint file. `magic` tells the two kinds
/// apart.
pub(crate) fn header(magic: &[u8; 8], store_id: u128, id: FileId) -> [u8; HEADER_SIZE] {
    let mut bytes = [0; HEADER_SIZE];
    put_at(&mut bytes, 0, magic);
    put_at(&mut bytes, 8, &store_id.to_le_bytes());
    put_at(&mut bytes, 24, &id.0.to_le_bytes());
    let crc = bytes.get(..28).map_or(0, crc32fast::hash);
    put_at(&mut bytes, 28, &crc.to_le_bytes());
    bytes
}

/// An open data file, with its counters and flags.
pub(crate) struct DataFile {
    pub(crate) id: FileId,
    pub(crate) seed: Seed,
    file: Arc<dyn DiskFile>,
    folder: Arc<dyn Disk>,
    /// The offset at which the records end.
    data_end: AtomicU64,
    /// The offset at which the synced records end. Zero if not even the header is known to be
    /// durable.
    synced_end: AtomicU64,
    /// Bytes of the records that the keydir points to.
    live_len: AtomicU64,
    /// Counts of the live records that have an expiry time, for users' keys.
    expiry_counts: Mutex<ExpiryCounts>,
    /// Counts of the live records that have an expiry time, for the servers' own keys. These
    /// records are included in byte totals, but not in key counts.
    internal_expiry_counts: Mutex<ExpiryCounts>,
    /// The number of records that are appended and not yet published. While there are any, a merge
    /// must leave the file alone.
    unpublished_count: AtomicU64,
    is_sealed: AtomicBool,
    /// Whether some of the file's bytes are unreadable. If so, a merge must not delete the file.
    is_damaged: AtomicBool,
    /// Whether the file needs an inspection, because a read has failed since the last one.
    is_suspect: AtomicBool,
    /// Whether recovery could not tell which records lay in the file's damaged bytes.
    has_unnamed_damage: AtomicBool,
    has_hint: AtomicBool,
}

impl fmt::Debug for DataFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataFile").field("path", &self.path()).finish_non_exhaustive()
    }
}

impl DataFile {
    /// Creates the file and writes its header; nothing is synced.
    pub(crate) fn create(folder: &Arc<dyn Disk>, store_id: u128, id: FileId) -> Result<Self> {
        let name = id.data_name();
        let file = folder.create(&name).context("create", || folder.path().join(&name))?;
        let this = Self::new(folder, Seed::new(store_id, id.0), id, file);
        this.write_header(store_id)?;
        Ok(this)
    }

    /// Writes the header. All its fields follow from the file's name and the manifest.
    pub(crate) fn write_header(&self, store_id: u128) -> Result<()> {
        self.write(&header(HEADER_MAGIC, store_id, self.id), 0)?;
        self.is_damaged.store(false, Ordering::Release);
        Ok(())
    }

    /// Opens the file. A damaged header is noted as damage but is not an error, since the store id
    /// and the file id are already known.
    pub(crate) fn open(folder: &Arc<dyn Disk>, store_id: u128, id: FileId) -> Result<Self> {
        let name = id.data_name();
        let file = folder.open(&name).context("open", || folder.path().join(&name))?;
        let this = Self::new(folder, Seed::new(store_id, id.0), id, file);
        let is_whole = this.has_whole_header(store_id)?;
        let len = this.file.file_len().context("read the length of", || this.path())?;
        this.data_end.store(len.max(FILE_HEADER_LEN), Ordering::Release);
        if !is_whole && len > FILE_HEADER_LEN {
            this.note_damage();
        }
        Ok(this)
    }

    pub(crate) fn has_whole_header(&self, store_id: u128) -> Result<bool> {
        let mut found = [0; HEADER_SIZE];
        self.read(&mut found, 0)?;
        Ok(found == header(HEADER_MAGIC, store_id, self.id))
    }

    /// Returns a view of the file in its current state that reads through `handle`. Damage that is
    /// noted in the view is not noted in `self`.
    pub(crate) fn through(&self, handle: Arc<dyn DiskFile>) -> Self {
        let view = Self::new(&self.folder, self.seed, self.id, handle);
        // Read the sealed flag before the end, because the end is final only once the file is
        // sealed.
        view.is_sealed.store(self.is_sealed(), Ordering::Release);
        view.set_data_end(self.data_end());
        view
    }

    /// Returns a view of the file in which unreadable sectors read as zeros.
    pub(crate) fn tolerant(&self) -> Self {
        self.through(Arc::new(Tolerant(self.handle())))
    }

    pub(crate) fn handle(&self) -> Arc<dyn DiskFile> {
        Arc::clone(&self.file)
    }

    fn new(folder: &Arc<dyn Disk>, seed: Seed, id: FileId, file: Arc<dyn DiskFile>) -> Self {
        Self {
            id,
            seed,
            file,
            folder: Arc::clone(folder),
            data_end: AtomicU64::new(FILE_HEADER_LEN),
            synced_end: AtomicU64::new(0),
            live_len: AtomicU64::new(0),
            expiry_counts: Mutex::default(),
            internal_expiry_counts: Mutex::default(),
            unpublished_count: AtomicU64::new(0),
            is_sealed: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            is_suspect: AtomicBool::new(false),
            has_unnamed_damage: AtomicBool::new(false),
            has_hint: AtomicBool::new(false),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join(self.id.data_name())
    }

    pub(crate) fn write(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.try_write(bytes, offset).context("write", || self.path())
    }

    /// Starts writing back a range of the file, without waiting.
    pub(crate) fn begin_write_back(&self, offset: u64, len: u64) {
        self.file.begin_write_back(offset, len);
    }

    pub(crate) fn try_write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    pub(crate) fn read(&self, buf: &mut [u8], offset: u64) -> Result<usize> {
        self.file.read_at(buf, offset).context("read", || self.path())
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync().context("sync", || self.path())
    }

    /// Syncs the file, and records that everything appended before the sync is durable.
    pub(crate) fn sync_records(&self) -> Result<()> {
        let end = self.data_end();
        self.sync()?;
        self.synced_end.store(end, Ordering::Release);
        Ok(())
    }

    pub(crate) fn synced_end(&self) -> u64 {
        self.synced_end.load(Ordering::Acquire)
    }

    pub(crate) fn set_len(&self, len: u64) -> Result<()> {
        self.file.set_len(len).context("cut", || self.path())
    }

    /// Reads the footer. If there is one, marks the file as sealed.
    pub(crate) fn read_footer(&self) -> Result<Option<Footer>> {
        let len = self.file.file_len().context("read the length of", || self.path())?;
        let Some(offset) = len.checked_sub(FOOTER_LEN).filter(|at| *at >= FILE_HEADER_LEN) else {
            return Ok(None);
        };
        let footer = self.footer_at(offset)?;
        if let Some(footer) = footer {
            self.note_sealed(footer.data_end);
        }
        Ok(footer)
    }

    /// Reads the footer at `offset`, if there is a valid one.
    pub(crate) fn footer_at(&self, offset: u64) -> Result<Option<Footer>> {
        let mut bytes = [0; FOOTER_SIZE];
        self.read(&mut bytes, offset)?;
        Ok(Footer::parse(&bytes, self.seed, offset))
    }

    /// Appends the footer and syncs. The file never changes afterwards.
    ///
    /// The records are synced before the footer is written. Otherwise a power cut or a failed sync
    /// could leave a footer that vouches for missing records.
    pub(crate) fn seal(&self, footer: &Footer) -> Result<()> {
        durable_writes::sync_to_seal(|| self.sync())?;
        self.write(&footer.encode(self.seed), footer.data_end)?;
        durable_writes::sync_to_seal(|| self.sync())?;
        self.note_sealed(footer.data_end);
        Ok(())
    }

    /// Seals a file whose records are durable, but may be followed by a torn write. The footer is
    /// written before the truncation, so that on a full disk it can reuse the torn write's space.
    pub(crate) fn seal_in_place(&self, footer: &Footer) -> Result<()> {
        self.write(&footer.encode(self.seed), footer.data_end)?;
        self.set_len(footer.data_end + FOOTER_LEN)?;
        self.seal(footer)
    }

    fn note_sealed(&self, data_end: u64) {
        self.data_end.store(data_end, Ordering::Release);
        self.synced_end.store(data_end, Ordering::Release);
        self.is_sealed.store(true, Ordering::Release);
    }

    pub(crate) fn data_end(&self) -> u64 {
        self.data_end.load(Ordering::Acquire)
    }

    pub(crate) fn set_data_end(&self, end: u64) {
        self.data_end.store(end, Ordering::Release);
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.is_sealed.load(Ordering::Acquire)
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    pub(crate) fn note_damage(&self) {
        self.is_damaged.store(true, Ordering::Release);
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Acquire)
    }

    pub(crate) fn note_suspect(&self) {
        self.is_suspect.store(true, Ordering::Release);
    }

    /// Returns and clears the suspect flag, at the start of an inspection.
    pub(crate) fn take_suspect(&self) -> bool {
        self.is_suspect.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn has_unnamed_damage(&self) -> bool {
        self.has_unnamed_damage.load(Ordering::Acquire)
    }

    pub(crate) fn note_unnamed_damage(&self) {
        self.note_damage();
        self.has_unnamed_damage.store(true, Ordering::Release);
    }

    pub(crate) fn forget_hint(&self) {
        self.has_hint.store(false, Ordering::Release);
    }

    pub(crate) fn has_hint(&self) -> bool {
        self.has_hint.load(Ordering::Acquire)
    }

    pub(crate) fn note_hint(&self) {
        self.has_hint.store(true, Ordering::Release);
    }

    pub(crate) fn live_len(&self) -> u64 {
        self.live_len.load(Ordering::Relaxed)
    }

    pub(crate) fn add_live(&self, len: u64) {
        self.live_len.fetch_add(len, Ordering::Relaxed);
    }

    pub(crate) fn sub_live(&self, len: u64) {
        self.live_len.fetch_sub(len, Ordering::Relaxed);
    }

    /// Counts a record that the keydir now points to as live.
    pub(crate) fn count_newest(&self, entry: &Entry, expires_at_ms: Option<u64>) {
        self.add_live(entry.live_len());
        self.count_expiring(entry, expires_at_ms);
    }

    /// Adds a record to the expiry counts. The keydir now points to the record, and it is already
    /// counted as live.
    pub(crate) fn count_expiring(&self, entry: &Entry, expires_at_ms: Option<u64>) {
        if let Some(expires_at_ms) = expires_at_ms.filter(|_| entry.has_expiry) {
            self.expiry_counts(!entry.is_users()).add(expires_at_ms, entry.live_len());
        }
    }

    /// Removes a record from the live and expiry counts, because the keydir no longer points to it.
    pub(crate) fn uncount_newest(&self, entry: &Entry) {
        self.sub_live(entry.live_len());
        if entry.has_expiry {
            self.expiry_counts(!entry.is_users()).remove(entry.live_len());
        }
    }

    /// Returns how many live records have certainly expired by `now_ms`, and their bytes.
    pub(crate) fn expired(&self, now_ms: u64) -> (usize, u64) {
        let mut ended = self.expiry_counts(false).expired(now_ms);
        ended.add(self.expiry_counts(true).expired(now_ms));
        (usize::try_from(ended.count).unwrap_or(0), ended.len.unsigned_abs())
    }

    /// Returns how many live records of users' keys have certainly expired by `now_ms`.
    pub(crate) fn expired_key_count(&self, now_ms: u64) -> usize {
        usize::try_from(self.expiry_counts(false).expired(now_ms).count).unwrap_or(0)
    }

    /// Returns how many live records of users' keys have an expiry time, and may not have expired
    /// by `now_ms`.
    pub(crate) fn expiring_count(&self, now_ms: u64) -> usize {
        let counts = self.expiry_counts(false);
        usize::try_from(counts.count() - counts.expired(now_ms).count).unwrap_or(0)
    }

    fn expiry_counts(&self, is_internal: bool) -> MutexGuard<'_, ExpiryCounts> {
        let counts = if is_internal { &self.internal_expiry_counts } else { &self.expiry_counts };
        // Ignore poisoning: the updates are additions that cannot be left half done.
        counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the bytes of records that the keydir does not point to.
    pub(crate) fn dead_len(&self) -> u64 {
        (self.data_end() - FILE_HEADER_LEN).saturating_sub(self.live_len())
    }

    pub(crate) fn has_unpublished(&self) -> bool {
        self.unpublished_count.load(Ordering::Acquire) > 0
    }

    pub(crate) fn add_unpublished(&self, count: u64) {
        self.unpublished_count.fetch_add(count, Ordering::AcqRel);
    }

    pub(crate) fn sub_unpublished(&self, count: u64) {
        self.unpublished_count.fetch_sub(count, Ordering::AcqRel);
    }

    /// Marks the file as damaged, and returns the error for damage at `offset`.
    pub(crate) fn damaged(&self, offset: u64, what: &'static str) -> Error {
        self.note_damage();
        Error::Corrupt { path: self.path(), offset, what }
    }

    /// Returns the error for a read that finds the placeholder for a lost record at `offset`.
    pub(crate) fn lost(&self, offset: u64) -> Error {
        let what = "the newest record of this key was damaged";
        Error::Corrupt { path: self.path(), offset, what }
    }

    /// Fills `buf` with the beginning of the record at `offset`. If the head is valid, returns it
    /// with the first bytes of the value, which are not checked.
    pub(crate) fn read_head<'b>(
        &self,
        offset: u64,
        buf: &'b mut [u8],
    ) -> Option<(Head<'b>, &'b [u8])> {
        let read_len = self.read(buf, offset).ok()?;
        let bytes = buf.get(..read_len)?;
        let head = Head::parse(bytes, self.seed, offset)?;
        Some((head, bytes.get(head.len()..)?))
    }

    /// Reads the record of `len` bytes at `offset` into the front of `buf` and checks all of it.
    pub(crate) fn read_record<'b>(
        &self,
        offset: u64,
        len: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<(Head<'b>, &'b [u8])> {
        if buf.len() < len {
            buf.resize(len, 0);
        }
        let read_len = buf.get_mut(..len).map_or(Ok(0), |place| self.read(place, offset))?;
        let bytes = buf.get(..read_len).unwrap_or_default();
        let Some(head) = Head::parse(bytes, self.seed, offset) else {
            return Err(self.damaged(offset, "record header"));
        };
        let value = bytes.get(head.len()..).unwrap_or_default();
        if head.record_len() != len || value.len() != head.value_len as usize {
            return Err(self.damaged(offset, "record cut off"));
        }
        if !head.is_value_whole(value) {
            return Err(self.damaged(offset, "value checksum"));
        }
        Ok((head, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_footer_is_accepted_only_if_intact_and_at_its_own_offset() {
        let seed = Seed::new(1, 2);
        let footer = Footer { record_count: 3, lsn_min: Lsn(4), lsn_max: Lsn(9), data_end: 1_000 };
        let bytes = footer.encode(seed);
        assert_eq!(Footer::parse(&bytes, seed, 1_000), Some(footer));
        assert_eq!(Footer::parse(&bytes, seed, 1_001), None);
        for at in 0..bytes.len() {
            let mut flipped = bytes;
            flipped[at] ^= 0x10;
            assert_eq!(Footer::parse(&flipped, seed, 1_000), None, "byte {at}");
            assert_eq!(Footer::parse(&bytes[..at], seed, 1_000), None, "cut at {at}");
        }
    }
}
