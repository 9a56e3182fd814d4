//! Hint files. A hint file lists the keydir entries of one sealed data file, so that recovery need
//! not read the values.
//!
//! ```text
//! | header 32 | block | block | … | end block |
//!
//! header     0 magic "RCHINT2\n" | 8 store id 16 | 24 file id 4 | 28 crc of bytes 0..28
//! block      0 payload length 4 | 4 crc of length and payload, seeded by store, file and offset | 8 payload
//! payload    entries: lsn 8 | generation 4 | offset 4 | record length and flags 4 | key length 2 | extensions | key
//! flags      bits 31 tombstone, 30 expiry, 29 request id, 28 a request alone, 28 and 31 a remembered one
//! extensions expiry 8 and request id 17, each as in the record
//! end block  payload: zero 8 | generation "none" 4 | entry count 8 | crc of the data file's footer 4
//! ```
//!
//! Hint files of version 1 have no extensions. They are ignored and rewritten.
//!
//! A hint file is only a cache. It is used if all its checksums are right and its end block matches
//! the data file's footer. Otherwise it is rebuilt from the data file: written to a temporary name,
//! synced and renamed.

use std::path::PathBuf;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile};
use crate::error::{Context, Result};
use crate::format::codec::{Reader, put_at, to_u32};
use crate::format::data_file::{DataFile, Footer, HEADER_SIZE, header};
use crate::format::file_id::FileId;
use crate::format::record::Seed;
use crate::format::record_info::{Content, RecordInfo};
use crate::format::scan::{Item, Scan};
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;
use crate::rules::damage;
use crate::slot_id::Generation;
use crate::write::Request;

const MAGIC: &[u8; 8] = b"RCHINT2\n";
const HEADER_LEN: u64 = HEADER_SIZE as u64;
const BLOCK_HEADER_LEN: usize = 8;
/// Length of an entry before its key, in bytes.
pub(crate) const ENTRY_LEN: u64 = 22;
/// A block is written when its payload has this many bytes.
const BLOCK_LEN: usize = 64 * 1024;
/// The longest payload that is read: a block and one entry with the longest key.
const PAYLOAD_LEN_MAX: usize = BLOCK_LEN + 128 * 1024;
const TOMBSTONE: u32 = 1 << 31;
const EXPIRY: u32 = 1 << 30;
const REQUEST: u32 = 1 << 29;
const REQUEST_ONLY: u32 = 1 << 28;
const RECORD_LEN: u32 = (1 << 28) - 1;
/// A generation that no slot has. It identifies the end block.
const NO_GENERATION: u32 = 0;

impl<'a> RecordInfo<'a> {
    fn flags(&self) -> u32 {
        let flag = |is_set: bool, flag: u32| if is_set { flag } else { 0 };
        let content = match self.content {
            Content::Key => flag(self.entry.is_tombstone, TOMBSTONE),
            Content::Request => REQUEST_ONLY,
            Content::Remembered => REQUEST_ONLY | TOMBSTONE,
        };
        content | flag(self.expires_at_ms.is_some(), EXPIRY) | flag(self.request.is_some(), REQUEST)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let flags = (self.entry.record_len & RECORD_LEN) | self.flags();
        out.extend_from_slice(&self.entry.lsn.0.to_le_bytes());
        out.extend_from_slice(&self.generation.0.to_le_bytes());
        out.extend_from_slice(&self.entry.offset.to_le_bytes());
        out.extend_from_slice(&flags.to_le_bytes());
        let key_len = u16::try_from(self.key.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&key_len.to_le_bytes());
        if let Some(expires_at_ms) = self.expires_at_ms {
            out.extend_from_slice(&expires_at_ms.to_le_bytes());
        }
        if let Some(request) = self.request {
            out.extend_from_slice(&request.encode());
        }
        out.extend_from_slice(self.key);
    }

    fn parse(reader: &mut Reader<'a>, file: FileId) -> Option<Self> {
        let lsn = Lsn(reader.u64()?);
        let generation = Generation(reader.u32()?);
        let offset = reader.u32()?;
        let flags = reader.u32()?;
        let key_len = reader.u16()?;
        let has = |flag| flags & flag != 0;
        let expires_at_ms = if has(EXPIRY) { Some(reader.u64()?) } else { None };
        let request = if has(REQUEST) { Some(Request::read(reader)?) } else { None };
        let key = reader.bytes(usize::from(key_len))?;
        let content = match (has(REQUEST_ONLY), has(TOMBSTONE)) {
            (false, _) => Content::Key,
            (true, false) => Content::Request,
            (true, true) => Content::Remembered,
        };
        // A request-only record has a request, and no key or expiry.
        if content != Content::Key && (request.is_none() || has(EXPIRY) || !key.is_empty()) {
            return None;
        }
        let is_tombstone = content == Content::Key && has(TOMBSTONE);
        let (record_len, has_expiry) = (flags & RECORD_LEN, has(EXPIRY));
        let space = Space::of(key);
        let entry = Entry { lsn, file, offset, record_len, is_tombstone, has_expiry, space };
        Some(Self { generation, content, entry, expires_at_ms, request, key, bytes: None })
    }
}

/// The error for a hint file that cannot be used, and must be rebuilt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unusable;

fn footer_crc(footer: &Footer, seed: Seed) -> u32 {
    crc32fast::hash(&footer.encode(seed))
}

/// Writes blocks of entries to a file under a temporary name.
struct Writer<'f> {
    data: &'f DataFile,
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    offset: u64,
    block: Vec<u8>,
    count: u64,
}

impl Writer<'_> {
    fn add(&mut self, info: &RecordInfo<'_>) -> Result<()> {
        info.encode(&mut self.block);
        self.count += 1;
        if self.block.len() < BLOCK_LEN { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<()> {
        let payload_len = self.block.len() - BLOCK_HEADER_LEN;
        put_at(&mut self.block, 0, &to_u32(payload_len).to_le_bytes());
        let crc = block_crc(&self.block, self.data.seed, self.offset);
        put_at(&mut self.block, 4, &crc.to_le_bytes());
        self.file.write_at(&self.block, self.offset).context("write", || self.path.clone())?;
        // Start the write-back now. Otherwise the log's syncs would wait behind one large sync of
        // the whole hint file.
        self.file.begin_write_back(self.offset, self.block.len() as u64);
        self.offset += self.block.len() as u64;
        self.block.truncate(BLOCK_HEADER_LEN);
        Ok(())
    }

    fn finish(mut self, footer: &Footer) -> Result<()> {
        if self.block.len() > BLOCK_HEADER_LEN {
            self.flush()?;
        }
        self.block.extend_from_slice(&0_u64.to_le_bytes());
        self.block.extend_from_slice(&NO_GENERATION.to_le_bytes());
        self.block.extend_from_slice(&self.count.to_le_bytes());
        self.block.extend_from_slice(&footer_crc(footer, self.data.seed).to_le_bytes());
        self.flush()?;
        self.file.sync().context("sync", || self.path.clone())
    }
}

/// Returns the checksum of a block: over its length field and its payload.
fn block_crc(block: &[u8], seed: Seed, offset: u64) -> u32 {
    let payload = block.get(BLOCK_HEADER_LEN..).unwrap_or_default();
    let len_crc = block.get(..4).map_or(0, |len| seed.crc(offset, len));
    let mut hasher = crc32fast::Hasher::new_with_initial(len_crc);
    hasher.update(payload);
    hasher.finalize()
}

/// What to do about the hint file if its data file contains bytes that are not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDamage {
    /// Write no hint file, so that each recovery finds the damage again and reports it.
    Fail,
    /// List the intact records only, because an operator has accepted the loss.
    Skip,
}

/// Builds the hint file of a sealed data file by scanning the data file. Calls `pace` with the
/// number of bytes processed, for rate limiting.
pub(crate) fn write(
    folder: &Arc<dyn Disk>,
    store_id: u128,
    data: &DataFile,
    footer: &Footer,
    on_damage: OnDamage,
    pace: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<()> {
    let name = data.id.hint_name();
    let temporary = format!("{name}.new");
    let path = folder.path().join(&temporary);
    if folder.list().context("list", || folder.path().to_owned())?.contains(&temporary) {
        folder.remove(&temporary).context("remove", || path.clone())?;
    }
    let file = folder.create(&temporary).context("create", || path.clone())?;
    let block = vec![0; BLOCK_HEADER_LEN];
    let writer = Writer { data, file, path: path.clone(), offset: HEADER_LEN, block, count: 0 };
    if let Err(error) = fill(writer, store_id, footer, on_damage, pace) {
        // Remove the partial file: the disk may be full, and merges need the space.
        return folder.remove(&temporary).context("remove", || path).and(Err(error));
    }
    folder.rename(&temporary, &name).context("rename", || path.clone())?;
    folder.sync_folder().context("sync", || folder.path().to_owned())?;
    data.note_hint();
    Ok(())
}

/// Writes all hints of the writer's data file.
fn fill(
    mut writer: Writer<'_>,
    store_id: u128,
    footer: &Footer,
    on_damage: OnDamage,
    pace: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<()> {
    let data = writer.data;
    let header = header(MAGIC, store_id, data.id);
    writer.file.write_at(&header, 0).context("write", || writer.path.clone())?;
    let (mut scan, mut paced_at) = (Scan::new(data, footer.data_end), 0);
    while let Some((at, item)) = scan.next()? {
        let head = match item {
            Item::Record(head) => head,
            Item::Damage(_) if on_damage == OnDamage::Skip => continue,
            Item::Damage(_) => return Err(data.damaged(at, "record header")),
        };
        if let Some(info) = RecordInfo::of_head(&head, data.id, at) {
            writer.add(&info)?;
        }
        if at - paced_at > BLOCK_LEN as u64 {
            pace(at - paced_at)?;
            paced_at = at;
        }
    }
    writer.finish(footer)
}

/// Returns a hint file made of `payloads`, with valid checksums and an end block that has
/// `footer`'s record count.
#[cfg(any(test, feature = "sim"))]
pub(crate) fn compose(
    data: &DataFile,
    store_id: u128,
    footer: &Footer,
    payloads: &[&[u8]],
) -> Vec<u8> {
    let mut end = vec![0; 12];
    end.extend_from_slice(&footer.record_count.to_le_bytes());
    end.extend_from_slice(&footer_crc(footer, data.seed).to_le_bytes());
    let mut bytes = header(MAGIC, store_id, data.id).to_vec();
    for payload in payloads.iter().copied().chain([&end[..]]) {
        let mut block = to_u32(payload.len()).to_le_bytes().to_vec();
        block.extend_from_slice(&[0; 4]);
        block.extend_from_slice(payload);
        let crc = block_crc(&block, data.seed, bytes.len() as u64);
        put_at(&mut block, 4, &crc.to_le_bytes());
        bytes.extend_from_slice(&block);
    }
    bytes
}

/// A hint file being read, block by block.
struct Blocks<'f> {
    data: &'f DataFile,
    file: Arc<dyn DiskFile>,
    offset: u64,
    payload: Vec<u8>,
}

impl Blocks<'_> {
    /// Reads the next block's payload.
    fn next(&mut self) -> std::result::Result<&[u8], Unusable> {
        let mut fixed = [0; BLOCK_HEADER_LEN];
        self.read(&mut fixed, self.offset)?;
        let mut reader = Reader::new(&fixed);
        let payload_len = reader.u32().map(|len| len as usize);
        let payload_len = payload_len.filter(|len| *len <= PAYLOAD_LEN_MAX).ok_or(Unusable)?;
        let crc = reader.u32().ok_or(Unusable)?;
        let mut block = std::mem::take(&mut self.payload);
        block.clear();
        block.extend_from_slice(&fixed);
        block.resize(BLOCK_HEADER_LEN + payload_len, 0);
        let place = block.get_mut(BLOCK_HEADER_LEN..).unwrap_or_default();
        self.read(place, self.offset + BLOCK_HEADER_LEN as u64)?;
        let is_whole = block_crc(&block, self.data.seed, self.offset) == crc;
        if !damage::is_hint_usable(is_whole) {
            return Err(Unusable);
        }
        self.offset += block.len() as u64;
        self.payload = block;
        Ok(self.payload.get(BLOCK_HEADER_LEN..).unwrap_or_default())
    }

    fn read(&self, buf: &mut [u8], offset: u64) -> std::result::Result<(), Unusable> {
        let is_whole = matches!(self.file.read_at(buf, offset), Ok(len) if len == buf.len());
        if is_whole { Ok(()) } else { Err(Unusable) }
    }
}

/// Returns the entry count and the footer's checksum, if `payload` belongs to the end block.
fn parse_end(payload: &[u8]) -> Option<(u64, u32)> {
    let mut reader = Reader::new(payload);
    reader.u64().filter(|zero| *zero == 0)?;
    reader.u32().filter(|generation| *generation == NO_GENERATION)?;
    let end = (reader.u64()?, reader.u32()?);
    reader.is_empty().then_some(end)
}

/// Returns the length of a data file's hint file, or `None` if that cannot be opened.
pub(crate) fn len(folder: &Arc<dyn Disk>, id: FileId) -> Option<u64> {
    folder.open(&id.hint_name()).and_then(|file| file.file_len()).ok()
}

/// Reads a whole hint file, and checks it against its data file's footer.
fn check(
    blocks: &mut Blocks<'_>,
    store_id: u128,
    footer: &Footer,
) -> std::result::Result<(), Unusable> {
    let mut found = [0; HEADER_SIZE];
    blocks.read(&mut found, 0)?;
    if found != header(MAGIC, store_id, blocks.data.id) {
        return Err(Unusable);
    }
    let (count, crc) = each_entry(blocks, &mut |info| is_inside(info, footer))?;
    let is_whole = crc == footer_crc(footer, blocks.data.seed) && count <= footer.record_count;
    if is_whole { Ok(()) } else { Err(Unusable) }
}

/// Returns whether `data` has a usable hint file, read directly from the medium.
pub(crate) fn is_whole(
    folder: &Arc<dyn Disk>,
    store_id: u128,
    data: &DataFile,
    footer: &Footer,
) -> bool {
    folder.open_uncached(&data.id.hint_name()).is_ok_and(|file| {
        let mut blocks = Blocks { data, file, offset: HEADER_LEN, payload: Vec::new() };
        check(&mut blocks, store_id, footer).is_ok()
    })
}

/// Calls `visit` for every entry in the hint file of `data`, whose footer is `footer`.
///
/// The file is read twice. The first pass verifies its checksums, so that no entry of a damaged
/// file is ever used.
pub(crate) fn read(
    folder: &Arc<dyn Disk>,
    store_id: u128,
    data: &DataFile,
    footer: &Footer,
    visit: &mut dyn FnMut(&RecordInfo<'_>),
) -> std::result::Result<(), Unusable> {
    let Ok(file) = folder.open(&data.id.hint_name()) else { return Err(Unusable) };
    let mut blocks = Blocks { data, file, offset: HEADER_LEN, payload: Vec::new() };
    check(&mut blocks, store_id, footer)?;
    blocks.offset = HEADER_LEN;
    let visit_all = &mut |info: &RecordInfo<'_>| {
        visit(info);
        true
    };
    each_entry(&mut blocks, visit_all)?;
    data.note_hint();
    Ok(())
}

fn is_inside(info: &RecordInfo<'_>, footer: &Footer) -> bool {
    let end = u64::from(info.entry.offset) + u64::from(info.entry.record_len);
    end <= footer.data_end && info.entry.lsn <= footer.lsn_max
}

/// Calls `visit` for each entry, and returns the end block's entry count and footer checksum.
fn each_entry(
    blocks: &mut Blocks<'_>,
    visit: &mut dyn FnMut(&RecordInfo<'_>) -> bool,
) -> std::result::Result<(u64, u32), Unusable> {
    let id = blocks.data.id;
    let mut count = 0;
    loop {
        let payload = blocks.next()?;
        if let Some((end_count, crc)) = parse_end(payload) {
            return if end_count == count { Ok((count, crc)) } else { Err(Unusable) };
        }
        let mut reader = Reader::new(payload);
        while !reader.is_empty() {
            let info = RecordInfo::parse(&mut reader, id).ok_or(Unusable)?;
            if !visit(&info) {
                return Err(Unusable);
            }
            count += 1;
        }
    }
}
