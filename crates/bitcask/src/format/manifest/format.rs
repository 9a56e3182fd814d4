//! The file format of the manifest.
//!
//! ```text
//! file    | header 28 | edit | edit | … | end |
//! header  0 magic 8 | 8 store id 16 | 24 crc 4
//! edit    0 payload length 4 | 4 crc 4 | 8 payload
//! ```
//!
//! An edit's checksum covers its length and its payload. It also depends on the store's id and on the edit's offset, so an edit in the wrong place
//! is not valid. The payloads are described in [`edit`](crate::format::manifest::edit).
//!
//! Each edit is synced before the next one is written. So only the last edit can be torn, and it is
//! ignored because it never took effect. An invalid edit that is followed by a valid one is
//! corruption, and the manifest is rejected: one wrong edit could bring deleted data back.
//!
//! The *end* is a final edit that changes nothing. Its presence shows that the edit before it was
//! written completely. The next edit overwrites the end.
//!
//! | magic | version |
//! |---|---|
//! | `RCMANI1` | fewer kinds of edits; read, and always written as version 2 |
//! | `RCMANI2` | no data file has a [group](crate::Prepared::group) |
//! | `RCMANI3` | data files may have groups, which earlier programs cannot read |
//! | `RCMANI4` | they may also have [reserved keys](crate::reserved), which earlier programs would take for users' keys |
//! | `RCMANI5` | they may also have further databases and collections, which earlier programs would hide or take for strings |
//! | `RCMANI6` | they may also have hashes with expiring fields, which earlier programs cannot read |
//! | `RCMANI7` | they may also have strings in pages, which earlier programs would take for damaged collections, and clearings of further databases |
//! | `RCMANI8` | they may also have keys of pinned databases, which earlier programs would place in other slots |
//! | `RCMANI9` | they may also have keys of databases above 15, which earlier programs would leave out of counts, copies and backups |
//! | `RCMANIA` | they may also have JSON documents, which earlier programs would take for damaged collections |
//! | `RCMANIB` | the store's owner has [excluded older programs](crate::Store::exclude_older_programs) |
//!
//! Unless older programs are excluded, a folder has the lowest [`Version`] that its records need.
//! The manifest is rewritten and synced before the first record that needs a higher version is
//! appended. The version never falls.

use crate::error::LATER_VERSION;
use crate::format::codec::{Reader, put_at, to_u32};
use crate::format::manifest::edit::Edit;
use crate::format::manifest::state::{State, Version};
use crate::format::record::Seed;

const MAGIC: &[u8; 8] = b"RCMANI2\n";
/// The magic of version 3.
const MAGIC_WITH_GROUPS: &[u8; 8] = b"RCMANI3\n";
/// The magic of version 4.
const MAGIC_WITH_RESERVED_KEYS: &[u8; 8] = b"RCMANI4\n";
/// The magic of version 5.
const MAGIC_WITH_COLLECTIONS: &[u8; 8] = b"RCMANI5\n";
/// The magic of version 6.
const MAGIC_WITH_EXPIRING_FIELDS: &[u8; 8] = b"RCMANI6\n";
/// The magic of version 7.
const MAGIC_WITH_PAGED_STRINGS: &[u8; 8] = b"RCMANI7\n";
/// The magic of version 8.
const MAGIC_WITH_PINNED_DATABASES: &[u8; 8] = b"RCMANI8\n";
/// The magic of version 9.
const MAGIC_WITH_HIGH_DATABASES: &[u8; 8] = b"RCMANI9\n";
/// The magic of version 10.
const MAGIC_WITH_DOCUMENTS: &[u8; 8] = b"RCMANIA\n";
/// The magic of version 11.
const MAGIC_OF_LEVEL_TEN: &[u8; 8] = b"RCMANIB\n";
/// The magic of version 1.
const OLD_MAGIC: &[u8; 8] = b"RCMANI1\n";
const HEADER_LEN: usize = 28;
const EDIT_HEADER_LEN: usize = 8;
/// The longest edit that is read, in bytes: a merge of a hundred thousand files.
const PAYLOAD_LEN_MAX: usize = 1 << 20;
/// The file id that seeds the manifest's checksums. No data file has it, because their ids begin
/// at 1.
const SEED_ID: u32 = 0;

/// Returns the seed of the checksums in a store's manifest.
pub(super) fn seed_of(store_id: u128) -> Seed {
    Seed::new(store_id, SEED_ID)
}

/// Appends `edit` to `out`, with the checksum for its `offset` in the file.
pub(super) fn push_edit(edit: &Edit, seed: Seed, offset: u64, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; EDIT_HEADER_LEN]);
    edit.encode(out);
    let payload_len = out.len() - start - EDIT_HEADER_LEN;
    assert!(payload_len <= PAYLOAD_LEN_MAX, "an edit that could not be read again");
    put_at(out, start, &to_u32(payload_len).to_le_bytes());
    let crc = edit_crc(out.get(start..).unwrap_or_default(), seed, offset);
    put_at(out, start + 4, &crc.to_le_bytes());
}

/// Returns the checksum of an edit: over its length field and its payload.
fn edit_crc(edit: &[u8], seed: Seed, offset: u64) -> u32 {
    let payload = edit.get(EDIT_HEADER_LEN..).unwrap_or_default();
    let mut hasher = crc32fast::Hasher::new_with_initial(seed.crc(offset, payload));
    hasher.update(edit.get(..4).unwrap_or_default());
    hasher.finalize()
}

fn encode_header(magic: &[u8; 8], store_id: u128) -> [u8; HEADER_LEN] {
    let mut bytes = [0; HEADER_LEN];
    put_at(&mut bytes, 0, magic);
    put_at(&mut bytes, 8, &store_id.to_le_bytes());
    let crc = bytes.get(..24).map_or(0, crc32fast::hash);
    put_at(&mut bytes, 24, &crc.to_le_bytes());
    bytes
}

/// A parsed manifest.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Parsed {
    pub(crate) store_id: u128,
    pub(crate) state: State,
    /// The number of trailing bytes that are not a complete edit.
    pub(crate) tail_len: usize,
}

/// Parses a manifest. An error gives the offset and the kind of the damage.
pub(crate) fn parse(bytes: &[u8]) -> std::result::Result<Parsed, (usize, &'static str)> {
    let mut reader = Reader::new(bytes);
    let header = (|| {
        let magic = reader.array::<8>()?;
        let store_id = reader.u128()?;
        reader.u32().filter(|_| bytes.starts_with(&encode_header(&magic, store_id)))?;
        Some((magic, store_id))
    })();
    let (magic, store_id) = header.ok_or((0, "not a manifest of this version"))?;
    // The checksum is right, so an unknown magic means a later version, not damage.
    let version = match &magic {
        OLD_MAGIC | MAGIC => Version::Plain,
        MAGIC_WITH_GROUPS => Version::Groups,
        MAGIC_WITH_RESERVED_KEYS => Version::ReservedKeys,
        MAGIC_WITH_COLLECTIONS => Version::Collections,
        MAGIC_WITH_EXPIRING_FIELDS => Version::ExpiringFields,
        MAGIC_WITH_PAGED_STRINGS => Version::PagedStrings,
        MAGIC_WITH_PINNED_DATABASES => Version::PinnedDatabases,
        MAGIC_WITH_HIGH_DATABASES => Version::HighDatabases,
        MAGIC_WITH_DOCUMENTS => Version::Documents,
        MAGIC_OF_LEVEL_TEN => Version::LevelTen,
        _ => return Err((0, LATER_VERSION)),
    };
    let seed = seed_of(store_id);
    let mut state = State { version, ..State::default() };
    let mut at = HEADER_LEN;
    while at < bytes.len() {
        let rest = bytes.get(at..).unwrap_or_default();
        let Some((edit, len)) = parse_edit(rest, seed, at as u64) else {
            return match has_edit_after(rest, seed, at) {
                true => Err((at, "edit checksum")),
                false => Ok(Parsed { store_id, state, tail_len: rest.len() }),
            };
        };
        state.apply(&edit);
        at += len;
    }
    Ok(Parsed { store_id, state, tail_len: 0 })
}

fn parse_edit(bytes: &[u8], seed: Seed, offset: u64) -> Option<(Edit, usize)> {
    let mut reader = Reader::new(bytes);
    let payload_len = reader.u32()? as usize;
    let crc = reader.u32()?;
    let len = EDIT_HEADER_LEN + payload_len;
    let edit = bytes.get(..len).filter(|_| payload_len <= PAYLOAD_LEN_MAX)?;
    let is_whole = edit_crc(edit, seed, offset) == crc;
    let payload = edit.get(EDIT_HEADER_LEN..).filter(|_| is_whole)?;
    Some((Edit::parse(payload)?, len))
}

/// Returns whether a valid edit follows the invalid one at the start of `bytes`. That means
/// corruption: edits are synced one by one, so only the last can be torn.
fn has_edit_after(bytes: &[u8], seed: Seed, offset: usize) -> bool {
    (1..bytes.len()).any(|skip| {
        let rest = bytes.get(skip..).unwrap_or_default();
        parse_edit(rest, seed, (offset + skip) as u64).is_some()
    })
}

/// Encodes `state` as a manifest. Returns its bytes, and the offset for the next edit.
pub(crate) fn encode(store_id: u128, state: &State) -> (Vec<u8>, u64) {
    let seed = seed_of(store_id);
    let magic = match state.version {
        Version::Plain => MAGIC,
        Version::Groups => MAGIC_WITH_GROUPS,
        Version::ReservedKeys => MAGIC_WITH_RESERVED_KEYS,
        Version::Collections => MAGIC_WITH_COLLECTIONS,
        Version::ExpiringFields => MAGIC_WITH_EXPIRING_FIELDS,
        Version::PagedStrings => MAGIC_WITH_PAGED_STRINGS,
        Version::PinnedDatabases => MAGIC_WITH_PINNED_DATABASES,
        Version::HighDatabases => MAGIC_WITH_HIGH_DATABASES,
        Version::Documents => MAGIC_WITH_DOCUMENTS,
        Version::LevelTen => MAGIC_OF_LEVEL_TEN,
    };
    let mut bytes = encode_header(magic, store_id).to_vec();
    for edit in state.edits() {
        let offset = bytes.len() as u64;
        push_edit(&edit, seed, offset, &mut bytes);
    }
    let len = bytes.len() as u64;
    push_edit(&Edit::End, seed, len, &mut bytes);
    (bytes, len)
}

/// Returns a manifest made of `payloads`, with valid checksums.
#[cfg(any(test, feature = "sim"))]
pub(crate) fn compose(store_id: u128, payloads: &[&[u8]]) -> Vec<u8> {
    let mut bytes = encode_header(MAGIC, store_id).to_vec();
    for payload in payloads {
        let offset = bytes.len() as u64;
        let mut edit = to_u32(payload.len()).to_le_bytes().to_vec();
        edit.extend_from_slice(&[0; 4]);
        edit.extend_from_slice(payload);
        let crc = edit_crc(&edit, seed_of(store_id), offset);
        put_at(&mut edit, 4, &crc.to_le_bytes());
        bytes.extend_from_slice(&edit);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::file_id::FileId;
    use crate::lsn::Lsn;
    use crate::slot_id::{Generation, SlotId};

    fn sample() -> (State, Vec<u8>) {
        let mut state = State::default();
        let slot = |index, life| Generation::new(SlotId::new(index).unwrap(), life);
        for edit in [
            Edit::Begun(FileId(1)),
            Edit::Begun(FileId(2)),
            Edit::Found(FileId(4)),
            Edit::SlotCreated(slot(0, 1)),
            Edit::SlotCreated(slot(7, 1)),
            Edit::SlotDropped(slot(7, 1)),
            Edit::TombstoneFloor(slot(0, 1), Lsn(5)),
            Edit::CommitPoints(vec![(slot(0, 1), Lsn(7)), (slot(7, 1), Lsn(8))]),
            Edit::CommitPoints(vec![(slot(0, 1), Lsn(6))]),
            Edit::RequestFloors(vec![(slot(0, 1), Lsn(4)), (slot(0, 2), Lsn(9))]),
            Edit::Server(11),
            Edit::Merged { removed: vec![FileId(1)], added: vec![FileId(3)] },
        ] {
            state.apply(&edit);
        }
        let mut bytes = encode_header(MAGIC, 9).to_vec();
        for edit in state.edits() {
            let offset = bytes.len() as u64;
            push_edit(&edit, seed_of(9), offset, &mut bytes);
        }
        (state, bytes)
    }

    #[test]
    fn a_state_is_rebuilt_from_its_edits() {
        let (state, bytes) = sample();
        assert_eq!(state.files, [FileId(2), FileId(3), FileId(4)].into());
        assert_eq!(state.growing, [FileId(2), FileId(4)].into());
        assert_eq!(state.last_file, FileId(4));
        let slot = state.slots.get(&SlotId::new(0).unwrap()).unwrap();
        assert_eq!((slot.commit_point, slot.request_floor), (Some(Lsn(7)), Lsn(4)));
        let dropped = state.slots.get(&SlotId::new(7).unwrap()).unwrap();
        assert_eq!((dropped.commit_point, state.server), (None, Some(11)));
        assert_eq!(parse(&bytes), Ok(Parsed { store_id: 9, state, tail_len: 0 }));
    }

    #[test]
    fn a_manifest_of_each_known_version_is_read_and_one_of_an_unknown_version_refused() {
        let edit = Edit::Begun(FileId(3));
        let unknown = b"RCMANIZ\n";
        for (magic, is_read) in [
            (OLD_MAGIC, true),
            (MAGIC, true),
            (MAGIC_WITH_GROUPS, true),
            (MAGIC_WITH_RESERVED_KEYS, true),
            (MAGIC_WITH_COLLECTIONS, true),
            (MAGIC_WITH_EXPIRING_FIELDS, true),
            (MAGIC_WITH_PAGED_STRINGS, true),
            (MAGIC_WITH_PINNED_DATABASES, true),
            (MAGIC_WITH_HIGH_DATABASES, true),
            (MAGIC_WITH_DOCUMENTS, true),
            (MAGIC_OF_LEVEL_TEN, true),
            (unknown, false),
        ] {
            let mut bytes = encode_header(magic, 9).to_vec();
            push_edit(&edit, seed_of(9), HEADER_LEN as u64, &mut bytes);
            let parsed = parse(&bytes).map(|parsed| parsed.state.last_file);
            let refused = Err((0, LATER_VERSION));
            assert_eq!(parsed, if is_read { Ok(FileId(3)) } else { refused });
        }
    }

    #[test]
    fn a_truncated_manifest_parses_as_the_state_before_the_torn_edit() {
        let (_, bytes) = sample();
        for len in HEADER_LEN..bytes.len() {
            let parsed = parse(&bytes[..len]).unwrap();
            assert_eq!(parsed.store_id, 9);
            assert!(parsed.tail_len < len);
        }
        assert!(parse(&bytes[..HEADER_LEN - 1]).is_err());
    }

    #[test]
    fn damage_before_the_last_edit_is_reported_with_its_offset() {
        let (_, bytes) = sample();
        let last_edit_len = EDIT_HEADER_LEN + 17;
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x20;
            match parse(&flipped) {
                Ok(parsed) => assert!(at >= bytes.len() - last_edit_len && parsed.tail_len > 0),
                Err((offset, _)) => assert!(offset <= at),
            }
        }
    }
}
