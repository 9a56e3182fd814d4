//! The manifest is a list of *edits*. This file defines them and encodes their payloads.
//!
//! | first byte | edit | then |
//! |---|---|---|
//! | 1 | a data file was begun, and all files named before are sealed | id 4 |
//! | 2 | a merge replaced files | count of removed files 4, count of added files 4, the ids of both 4 each |
//! | 3 | a slot was created | generation 4 |
//! | 4 | a slot was dropped | generation 4 |
//! | 5 | a tombstone floor rose | generation 4, lsn 8 |
//! | 6 | the highest file id so far | id 4 |
//! | 7 | there is a data file that may not be sealed | id 4 |
//! | 8 | several edits that count together | for each of them: length 4, payload |
//! | 9 | the end | nothing |
//! | 10 | commit points rose | for each: generation 4, lsn 8 |
//! | 11 | request floors rose | for each: generation 4, lsn 8 |
//! | 12 | the server's id, if it is not the store's | id 16 |
//!
//! Lengths are in bytes, and numbers are little-endian. Version 1 of the manifest has no edits from 10 on.

use crate::format::codec::{Reader, put_at, to_u32};
use crate::format::file_id::FileId;
use crate::lsn::Lsn;
use crate::slot_id::Generation;

/// The first byte of an edit that contains other edits.
const TOGETHER: u8 = 8;

/// One change of the manifest's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Edit {
    Begun(FileId),
    Found(FileId),
    Merged {
        removed: Vec<FileId>,
        added: Vec<FileId>,
    },
    SlotCreated(Generation),
    SlotDropped(Generation),
    TombstoneFloor(Generation, Lsn),
    LastFile(FileId),
    CommitPoints(Vec<(Generation, Lsn)>),
    RequestFloors(Vec<(Generation, Lsn)>),
    Server(u128),
    /// Several edits that apply atomically. They cannot be nested.
    Together(Vec<Edit>),
    End,
}

impl Edit {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Begun(id) => put_u32s(out, 1, [id.0]),
            Self::Found(id) => put_u32s(out, 7, [id.0]),
            Self::Merged { removed, added } => {
                put_u32s(out, 2, [to_u32(removed.len()), to_u32(added.len())]);
                out.extend(removed.iter().chain(added).flat_map(|id| id.0.to_le_bytes()));
            }
            Self::SlotCreated(generation) => put_u32s(out, 3, [generation.0]),
            Self::SlotDropped(generation) => put_u32s(out, 4, [generation.0]),
            Self::TombstoneFloor(generation, lsn) => {
                put_u32s(out, 5, [generation.0]);
                out.extend_from_slice(&lsn.0.to_le_bytes());
            }
            Self::LastFile(id) => put_u32s(out, 6, [id.0]),
            Self::End => out.push(9),
            Self::CommitPoints(points) => put_points(out, 10, points),
            Self::RequestFloors(floors) => put_points(out, 11, floors),
            Self::Server(server) => {
                out.push(12);
                out.extend_from_slice(&server.to_le_bytes());
            }
            Self::Together(edits) => {
                out.push(TOGETHER);
                for edit in edits {
                    let start = out.len();
                    out.extend_from_slice(&[0; 4]);
                    edit.encode(out);
                    let len = to_u32(out.len() - start - 4);
                    put_at(out, start, &len.to_le_bytes());
                }
            }
        }
    }

    /// Reads an edit's payload. Returns `None` if it is not valid.
    pub(super) fn parse(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        if payload.first() != Some(&TOGETHER) {
            return Self::parse_one(payload);
        }
        reader.u8()?;
        let mut edits = Vec::new();
        while !reader.is_empty() {
            let len = reader.u32()? as usize;
            edits.push(Self::parse_one(reader.bytes(len)?)?);
        }
        Some(Self::Together(edits))
    }

    fn parse_one(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        let edit = match reader.u8()? {
            1 => Self::Begun(FileId(reader.u32()?)),
            7 => Self::Found(FileId(reader.u32()?)),
            2 => {
                let (removed_count, added_count) = (reader.u32()?, reader.u32()?);
                let mut ids = |count| (0..count).map(|_| reader.u32().map(FileId)).collect();
                let removed: Option<Vec<FileId>> = ids(removed_count);
                let added: Option<Vec<FileId>> = ids(added_count);
                Self::Merged { removed: removed?, added: added? }
            }
            3 => Self::SlotCreated(Generation(reader.u32()?)),
            4 => Self::SlotDropped(Generation(reader.u32()?)),
            5 => Self::TombstoneFloor(Generation(reader.u32()?), Lsn(reader.u64()?)),
            6 => Self::LastFile(FileId(reader.u32()?)),
            9 => Self::End,
            10 => Self::CommitPoints(read_points(&mut reader)?),
            11 => Self::RequestFloors(read_points(&mut reader)?),
            12 => Self::Server(reader.u128()?),
            _ => return None,
        };
        reader.is_empty().then_some(edit)
    }
}

fn put_u32s<const N: usize>(out: &mut Vec<u8>, tag: u8, numbers: [u32; N]) {
    out.push(tag);
    out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
}

fn put_points(out: &mut Vec<u8>, tag: u8, points: &[(Generation, Lsn)]) {
    out.push(tag);
    for (generation, lsn) in points {
        out.extend_from_slice(&generation.0.to_le_bytes());
        out.extend_from_slice(&lsn.0.to_le_bytes());
    }
}

fn read_points(reader: &mut Reader<'_>) -> Option<Vec<(Generation, Lsn)>> {
    let mut points = Vec::new();
    while !reader.is_empty() {
        points.push((Generation(reader.u32()?), Lsn(reader.u64()?)));
    }
    Some(points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_commit_points_request_floors_and_a_server_are_fixed() {
        let points = vec![(Generation(0x0010_0002), Lsn::new(1, 3))];
        let table: [(Edit, &str); 3] = [
            (Edit::CommitPoints(points.clone()), "0a020010000300000000010000"),
            (Edit::RequestFloors(points), "0b020010000300000000010000"),
            (Edit::Server(5), "0c05000000000000000000000000000000"),
        ];
        for (edit, expected) in table {
            let mut bytes = Vec::new();
            edit.encode(&mut bytes);
            let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(text, expected);
            assert_eq!(Edit::parse(&bytes), Some(edit));
        }
    }
}
