//! Checks every record of a data file, and tells damage from a torn tail: a write that a crash cut short.

use std::path::PathBuf;

use crate::error::Result;
use crate::format::data_file::{DataFile, FILE_HEADER_LEN};
use crate::format::record::Kind;
use crate::format::scan::{Item, Scan};
use crate::rules;

/// Bytes that are not what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Where in it, in bytes from its start.
    pub offset: u64,
    /// How many bytes.
    pub len: u64,
    /// What is wrong there.
    pub what: &'static str,
}

pub(crate) fn damage(file: &DataFile, offset: u64, len: u64, what: &'static str) -> Damage {
    Damage { path: file.path(), offset, len, what }
}

/// What checking every record of a file found.
pub(crate) struct Survey {
    /// Where the log ends: at its tear, or at the file's end.
    pub(crate) end: u64,
    /// Records with good checksums, those behind a tear among them.
    pub(crate) record_count: u64,
    pub(crate) torn_len: u64,
    pub(crate) corruption: Vec<Damage>,
}

/// Checks every record of `file`, which is known to have been durable up to `durable_min`.
pub(crate) fn survey(file: &DataFile, durable_min: u64) -> Result<Survey> {
    let file_end = file.data_end();
    let mut scan = Scan::new(file, file_end);
    let (mut durable_upto, mut bad) = (durable_min, Vec::new());
    let mut record_count = 0;
    // Nobody may see half of a group. So a log that is torn within a group ends before it: for each bad place, that is here.
    let (mut group_start, mut ends) = (None, Vec::new());
    while let Some((at, item)) = scan.next()? {
        match item {
            Item::Record(head) if head.kind == Kind::Mark => {
                durable_upto = durable_upto.max(head.lsn.0);
            }
            Item::Record(head) => {
                let start = group_start.unwrap_or(at);
                group_start = head.has_more.then_some(start);
                let (len, head_len, crc) = (head.record_len(), head.len(), head.value_crc);
                let record = scan.record_bytes(at, len)?;
                let value = record.get(head_len..).unwrap_or_default();
                if record.len() < len || crc32fast::hash(value) != crc {
                    bad.push(damage(file, at, len as u64, "value checksum"));
                    ends.push(start);
                } else {
                    record_count += 1;
                }
            }
            Item::Damage(len) => {
                bad.push(damage(file, at, len, "record header"));
                ends.push(group_start.unwrap_or(at));
            }
        }
    }
    let corruption_end = rules::damage::corruption_end(durable_upto, file_end);
    let tear = bad.iter().position(|bad| bad.offset >= corruption_end);
    let end = match tear {
        Some(index) => ends.get(index).copied(),
        None => group_start.filter(|start| *start >= corruption_end),
    };
    let end = end.unwrap_or(file_end);
    bad.truncate(tear.unwrap_or(bad.len()));
    if file.is_damaged() && corruption_end > 0 {
        bad.insert(0, damage(file, 0, FILE_HEADER_LEN, "file header"));
    }
    Ok(Survey { end, record_count, torn_len: file_end - end, corruption: bad })
}

/// Checks every record of `file`, which was sealed once and has no footer any more: something is wrong with its end,
/// if nowhere else.
pub(crate) fn survey_once_sealed(file: &DataFile) -> Result<Survey> {
    let mut found = survey(file, file.data_end())?;
    if found.corruption.is_empty() {
        found.corruption.push(damage(file, found.end, 0, "cut off"));
    }
    Ok(found)
}
