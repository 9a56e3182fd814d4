//! The sync note: a small file that records how much of the store was durable when the note was
//! written (R99).
//!
//! A data file that has lost its end looks like a file whose last write a crash tore. So the data
//! file alone cannot reveal the loss, but a comparison with the note can.
//!
//! ```text
//! 0 magic "RCSYNC1\n" | 8 store id 16 | 24 server id 16 | 40 slot changes 8 | 48 sum of points 16
//! 64 count of files 1 | 65 for each file: id 4, synced end 8 | zeros | 508 crc of bytes 0..508
//! ```
//!
//! Everything in a note stays true: synced records are never truncated, file ids are never reused,
//! and the manifest's [progress](Progress) never falls. So a stale note is never wrong, even after
//! an older version has run on the folder; it only proves less. A torn note is ignored.

use std::collections::BTreeMap;

use crate::disk::Disk;
use crate::error::{Context, Result, shortage};
use crate::format::codec::{Reader, put_at};
use crate::format::file_id::FileId;
use crate::format::manifest::{Progress, State};

/// The file's name. Older versions ignore this file.
pub(crate) const NAME: &str = "SYNCED";

const MAGIC: &[u8; 8] = b"RCSYNC1\n";

/// The note fills one sector. The length is fixed, so that a new note needs no more space than the
/// old one.
const NOTE_LEN: usize = 512;

/// The bytes that the checksum covers.
const BODY_LEN: usize = NOTE_LEN - 4;

/// The most files that fit into a note. A note lists more than one file only after a crash during a
/// merge.
const FILE_COUNT_MAX: u8 = 36;

/// What was durable when the note was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SyncNote {
    pub(crate) store_id: u128,
    pub(crate) server_id: u128,
    pub(crate) progress: Progress,
    /// For each file that the manifest does not know to be sealed, the offset at which its synced
    /// records end.
    pub(crate) ends: BTreeMap<FileId, u64>,
}

impl SyncNote {
    /// Returns the folder's note, if it is valid and belongs to this manifest's store and server.
    ///
    /// # Errors
    /// Fails only for a lack of descriptors or memory. Any other failure counts as a missing note.
    pub(crate) fn load(disk: &dyn Disk, store_id: u128, state: &State) -> Result<Option<Self>> {
        let mut bytes = [0; NOTE_LEN];
        match disk.open(NAME).and_then(|file| file.read_at(&mut bytes, 0)) {
            Ok(_) => {}
            Err(error) if shortage(&error).is_some() => {
                return Err(error).context("open", || disk.path().join(NAME));
            }
            Err(_) => return Ok(None),
        }
        // Ignore the note of another server. A backup has a different server id, and reuses file
        // ids if it is restored over this folder, so the old note does not apply to it.
        let is_own = |note: &Self| {
            let is_same_server = state.server.is_none_or(|id| id == note.server_id);
            note.store_id == store_id && (is_same_server || mutant!("note of another server used"))
        };
        Ok(Self::parse(&bytes).filter(is_own))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let count = u8::try_from(self.ends.len()).unwrap_or(u8::MAX).min(FILE_COUNT_MAX);
        let mut bytes = MAGIC.to_vec();
        bytes.extend(self.store_id.to_le_bytes());
        bytes.extend(self.server_id.to_le_bytes());
        bytes.extend(self.progress.slot_changes.to_le_bytes());
        bytes.extend(self.progress.point_sum.to_le_bytes());
        bytes.push(count);
        for (id, end) in self.ends.iter().take(count.into()) {
            bytes.extend(id.0.to_le_bytes());
            bytes.extend(end.to_le_bytes());
        }
        bytes.resize(NOTE_LEN, 0);
        let crc = bytes.get(..BODY_LEN).map_or(0, crc32fast::hash);
        put_at(&mut bytes, BODY_LEN, &crc.to_le_bytes());
        bytes
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (body, crc) = bytes.split_at_checked(BODY_LEN)?;
        if crc != crc32fast::hash(body).to_le_bytes() {
            return None;
        }
        let mut reader = Reader::new(body.strip_prefix(MAGIC)?);
        let store_id = reader.u128()?;
        let server_id = reader.u128()?;
        let progress = Progress { slot_changes: reader.u64()?, point_sum: reader.u128()? };
        let mut ends = BTreeMap::new();
        for _ in 0..reader.u8()? {
            ends.insert(FileId(reader.u32()?), reader.u64()?);
        }
        Some(Self { store_id, server_id, progress, ends })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(file_count: u8) -> SyncNote {
        SyncNote {
            store_id: 1,
            server_id: 2,
            progress: Progress { slot_changes: 3, point_sum: 4 },
            ends: (1..=file_count).map(|id| (FileId(id.into()), 1_000)).collect(),
        }
    }

    #[test]
    fn a_sync_note_is_accepted_only_if_intact() {
        let bytes = note(1).encode();
        assert_eq!(SyncNote::parse(&bytes), Some(note(1)));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert_eq!(SyncNote::parse(&flipped), None, "byte {at}");
            assert_eq!(SyncNote::parse(&bytes[..at]), None, "cut at {at}");
        }
    }

    #[test]
    fn files_beyond_the_limit_are_left_out() {
        for file_count in [FILE_COUNT_MAX, FILE_COUNT_MAX + 1] {
            assert_eq!(SyncNote::parse(&note(file_count).encode()), Some(note(FILE_COUNT_MAX)));
        }
    }
}
