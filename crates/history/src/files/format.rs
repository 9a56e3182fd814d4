//! Writes and reads a history's files, in the format `RCHIST1`. A *base* holds all data, and an
//! *increment* holds the changes since the previous increment. A *chain* is an unbroken sequence of
//! increments.
//!
//! ```text
//! file:       "RINGCASK HISTORY\n"  head  (records | settled) …  end          all four are frames
//! head:       JSON
//! records:    'r'  slot  record …         committed records of one slot
//! settled:    's'  slot  record …         the changes of its open votes that are committed (R129)
//! end:        'e'  length  its name  position …                    one for each slot
//! position:   epoch  the lsn's epoch  its counter
//! record:     lsn  deadline + 1  length  name  length + 1  value              0: none, a tombstone
//! ```
//!
//! Numbers are LEB128.

use std::io::{self, Read};

use cluster::history::{Position, SourceId};
use cluster::{Epoch, Level, Lsn, Placements, Record, SlotId};
use record_names::varint::{put_bytes, put_number, take_bytes, take_len, take_number};
use serde::{Deserialize, Serialize};

use super::flaw::Flaw;
use super::folder::{Draft, Folder};
use super::frames::{Framer, Frames};
use super::name::FileName;

const MAGIC: &[u8] = b"RINGCASK HISTORY\n";

/// The name of the format, which each file's head states.
const FORMAT: &str = "RCHIST1";

const RECORDS: u8 = b'r';
const SETTLED: u8 = b's';
const END: u8 = b'e';

/// No more records are added to a frame once it has this many bytes.
const FRAME_LEN: usize = 1 << 20;

/// A reference to a file, by which each file is chained to the increment before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The name of the referenced file.
    pub name: FileName,
    /// The checksum of all frames of that file.
    pub checksum: u32,
}

/// The first frame of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The source's format level.
    pub level: Level,
    /// The id of the source store, and, for a standalone server, its incarnation.
    pub source: String,
    /// The id of the recorder that began the chain.
    pub recorder: u64,
    /// The file's chain, as in its name.
    pub chain: u64,
    /// The file's number, as in its name.
    pub number: u64,
    /// The preceding increment. The first file of a chain has none.
    pub previous: Option<Link>,
    /// The chain's newest base so far. It is recorded so that the loss of that base is noticed.
    pub base: Option<FileName>,
    /// A bit mask of the databases whose keys this file omits.
    pub left_out: u64,
    /// A bit mask of the databases omitted by the newest base or by any file since.
    pub incomplete: u64,
    /// The placements of the databases at the increment's restore point.
    #[serde(rename = "forms")]
    pub placements: Placements,
}

impl Head {
    /// Returns the id of the store. Version 0.1.15 wrote 0 for every standalone server, so such a
    /// file matches no store that has an id.
    pub(crate) fn store(&self) -> Option<u128> {
        let (digits, _) = self.source.split_once('-')?;
        u128::from_str_radix(digits, 16).ok()
    }
}

/// Formats a source's id for a file's head.
pub(crate) fn source_name(source: SourceId) -> String {
    format!("{:032x}-{:016x}", source.store, source.life)
}

/// Returns the id of the store whose records a file holds, if its head is readable and has an id.
pub fn store_of(folder: &dyn Folder, name: FileName) -> Option<u128> {
    FileReader::open(folder, name).ok()?.head.store()
}

/// The body of the first frame. `head` is parsed only if `format` is known.
#[derive(Serialize, Deserialize)]
struct Versioned<H> {
    format: String,
    head: H,
}

/// The last frame of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The file's name and checksum.
    pub link: Link,
    /// Each slot's position after an increment. Empty for a base.
    pub positions: Vec<Position>,
}

/// Writes a draft. After an error the draft must be discarded.
#[derive(Debug)]
pub(crate) struct FileWriter {
    draft: Draft,
    framer: Framer,
    /// The frames that have not been appended to the folder's draft yet.
    unwritten: Vec<u8>,
    /// The number of bytes appended so far.
    pub(crate) len: u64,
}

impl FileWriter {
    pub(crate) fn new(draft: Draft, head: &Head) -> io::Result<Self> {
        let unwritten = MAGIC.to_vec();
        let mut writer = Self { draft, framer: Framer::default(), unwritten, len: 0 };
        let body = serde_json::to_vec(&Versioned { format: FORMAT.to_owned(), head })?;
        writer.framer.frame(&body, &mut writer.unwritten)?;
        Ok(writer)
    }

    /// Adds committed records of a slot.
    pub(crate) fn add_records(&mut self, slot: SlotId, records: &[Record]) -> io::Result<()> {
        self.add(RECORDS, slot, records)
    }

    /// Adds the changes of a slot's open votes that are committed.
    pub(crate) fn add_settled(&mut self, slot: SlotId, records: &[Record]) -> io::Result<()> {
        self.add(SETTLED, slot, records)
    }

    fn add(&mut self, tag: u8, slot: SlotId, records: &[Record]) -> io::Result<()> {
        let mut records = records.iter().peekable();
        while records.peek().is_some() {
            let mut body = vec![tag];
            put_number(slot.index().into(), &mut body);
            while let Some(record) = records.next_if(|_| body.len() < FRAME_LEN) {
                put_record(&mut body, record);
            }
            self.framer.frame(&body, &mut self.unwritten)?;
        }
        Ok(())
    }

    /// Appends the buffered frames to the folder's draft.
    pub(crate) fn write(&mut self, folder: &mut dyn Folder) -> io::Result<()> {
        folder.append(self.draft, &self.unwritten)?;
        self.len += self.unwritten.len() as u64;
        self.unwritten.clear();
        Ok(())
    }

    /// Writes the end frame, and gives the file its final name.
    pub(crate) fn finish(
        &mut self,
        name: FileName,
        positions: &[Position],
        folder: &mut dyn Folder,
    ) -> io::Result<Link> {
        let mut body = vec![END];
        let text = name.to_string();
        put_bytes(text.as_bytes(), &mut body);
        for Position { epoch, lsn } in positions {
            for number in [epoch.0.into(), lsn.epoch().into(), lsn.counter()] {
                put_number(number, &mut body);
            }
        }
        let checksum = self.framer.frame(&body, &mut self.unwritten)?;
        self.write(folder)?;
        folder.finish(self.draft, name)?;
        Ok(Link { name, checksum })
    }
}

/// A frame that follows the head.
#[derive(Debug)]
pub(crate) enum Body {
    Records(SlotId, Vec<Record>),
    Settled(SlotId, Vec<Record>),
    End(End),
}

/// Reads a file, and checks that its contents match its name.
pub(crate) struct FileReader<'f> {
    name: FileName,
    frames: Frames<Box<dyn Read + 'f>>,
    pub(crate) head: Head,
}

impl<'f> FileReader<'f> {
    pub(crate) fn open(folder: &'f dyn Folder, name: FileName) -> Result<Self, Flaw> {
        let mut frames = Frames::open(folder.open(name)?, MAGIC)?;
        let malformed = || Flaw::Damaged { offset: MAGIC.len() as u64 };
        let first = serde_json::from_slice::<Versioned<serde_json::Value>>(frames.next_body()?);
        let first = first.ok().ok_or_else(malformed)?;
        let level = first.head.get("level").and_then(serde_json::Value::as_u64);
        if first.format != FORMAT || level > Some(Level::OWN.0.into()) {
            return Err(Flaw::TooNew);
        }
        let head: Head = serde_json::from_value(first.head).ok().ok_or_else(malformed)?;
        if (head.chain, head.number) != (name.chain, name.number) {
            return Err(Flaw::Foreign);
        }
        Ok(Self { name, frames, head })
    }

    /// Returns the next frame. The frames of unwanted slots are checked and skipped.
    pub(crate) fn next(&mut self, is_wanted: &dyn Fn(SlotId) -> bool) -> Result<Body, Flaw> {
        loop {
            let offset = self.frames.offset();
            let malformed = || Flaw::Damaged { offset };
            let (&tag, mut body) = self.frames.next_body()?.split_first().ok_or_else(malformed)?;
            if tag == END {
                let (name, positions) = take_end(body).ok_or_else(malformed)?;
                return self.end(name, positions).map(Body::End);
            }
            let slot = take_slot(&mut body).ok_or_else(malformed)?;
            if !is_wanted(slot) {
                continue;
            }
            let mut records = Vec::new();
            while !body.is_empty() {
                records.push(take_record(&mut body).ok_or_else(malformed)?);
            }
            return match tag {
                RECORDS => Ok(Body::Records(slot, records)),
                SETTLED => Ok(Body::Settled(slot, records)),
                _ => Err(malformed()),
            };
        }
    }

    fn end(&mut self, name: FileName, positions: Vec<Position>) -> Result<End, Flaw> {
        if name != self.name {
            return Err(Flaw::Foreign);
        }
        if self.frames.has_trailing_bytes()? {
            return Err(Flaw::Damaged { offset: self.frames.offset() });
        }
        Ok(End { link: Link { name, checksum: self.frames.checksum() }, positions })
    }

    /// Returns how many bytes have been read.
    pub(crate) fn offset(&self) -> u64 {
        self.frames.offset()
    }

    /// Checks the rest of the file, and returns its head and its end.
    pub(crate) fn check(mut self) -> Result<(Head, End), Flaw> {
        loop {
            if let Body::End(end) = self.next(&|_| false)? {
                return Ok((self.head, end));
            }
        }
    }
}

fn take_slot(body: &mut &[u8]) -> Option<SlotId> {
    SlotId::new(u16::try_from(take_number(body)?).ok()?)
}

fn put_record(out: &mut Vec<u8>, record: &Record) {
    put_number(record.lsn.0, out);
    put_number(record.expires_at_ms.map_or(0, |at_ms| at_ms.saturating_add(1)), out);
    put_bytes(&record.key, out);
    put_number(record.value.as_ref().map_or(0, |value| value.len() as u64 + 1), out);
    out.extend_from_slice(record.value.as_deref().unwrap_or_default());
}

fn take_record(body: &mut &[u8]) -> Option<Record> {
    let lsn = Lsn(take_number(body)?);
    let expires_at_ms = take_number(body)?.checked_sub(1);
    let key = take_bytes(body)?.into();
    let value = match take_len(body)?.checked_sub(1) {
        Some(len) => Some(body.split_off(..len)?.into()),
        None => None,
    };
    Some(Record { lsn, key, value, expires_at_ms, request: None })
}

fn take_end(mut body: &[u8]) -> Option<(FileName, Vec<Position>)> {
    let body = &mut body;
    let name = FileName::parse(str::from_utf8(take_bytes(body)?).ok()?)?;
    let mut positions = Vec::new();
    let take_epoch = |body: &mut &[u8]| {
        u32::try_from(take_number(body)?).ok().filter(|epoch| *epoch <= Lsn::EPOCH_MAX)
    };
    while !body.is_empty() {
        let epoch = Epoch(take_epoch(body)?);
        let lsn_epoch = take_epoch(body)?;
        let counter = take_number(body).filter(|counter| *counter <= Lsn::COUNTER_MAX)?;
        positions.push(Position { epoch, lsn: Lsn::new(lsn_epoch, counter) });
    }
    Some((name, positions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::{Kind, MemoryFolder};

    const NAME: FileName =
        FileName { chain: 7, number: 0, kind: Kind::RestorePoint { time_ms: 9 } };

    fn records() -> Vec<Record> {
        let tombstone = Record::tombstone(Lsn::new(3, 1), b"\xff\0"[..].into());
        let value = Some(b""[..].into());
        vec![Record { value, expires_at_ms: Some(0), ..tombstone.clone() }, tombstone]
    }

    fn positions() -> Vec<Position> {
        vec![Position::default(), Position { epoch: Epoch(300), lsn: Lsn(u64::MAX) }]
    }

    fn folder_at(level: Level) -> MemoryFolder {
        let head = Head { level, chain: 7, ..Head::default() };
        let mut folder = MemoryFolder::default();
        let mut writer = FileWriter::new(Draft::Increment, &head).unwrap();
        writer.add_records(SlotId::FIRST, &records()).unwrap();
        writer.finish(NAME, &positions(), &mut folder).unwrap();
        folder
    }

    fn check(folder: &MemoryFolder, name: FileName) -> Result<Vec<Position>, Flaw> {
        Ok(FileReader::open(folder, name)?.check()?.1.positions)
    }

    #[test]
    fn a_file_is_read_as_written_and_any_cut_or_changed_byte_is_noticed_r135() {
        let mut folder = folder_at(Level::OWN);
        let body = FileReader::open(&folder, NAME).unwrap().next(&|_| true).unwrap();
        assert!(matches!(body, Body::Records(SlotId::FIRST, read) if read == records()));
        assert_eq!(check(&folder, NAME), Ok(positions()));
        let file = folder.files[&NAME.to_string()].clone();
        for offset in 0..file.len() {
            let mut changed = file.clone();
            changed[offset] ^= 1 << (offset % 8);
            for bytes in [changed, file[..offset].to_vec(), [&file, &file[..=offset]].concat()] {
                folder.files.insert(NAME.to_string(), bytes);
                assert!(check(&folder, NAME).is_err(), "at {offset}");
            }
        }
    }

    #[test]
    fn a_renamed_file_and_one_of_a_newer_level_are_refused_r135() {
        assert_eq!(check(&folder_at(Level(Level::OWN.0 + 1)), NAME), Err(Flaw::TooNew));
        let mut folder = folder_at(Level::OWN);
        let later = FileName { kind: Kind::RestorePoint { time_ms: 10 }, ..NAME };
        for name in [later, FileName { chain: 8, ..NAME }] {
            folder.files.insert(name.to_string(), folder.files[&NAME.to_string()].clone());
            assert_eq!(check(&folder, name), Err(Flaw::Foreign));
        }
    }
}
