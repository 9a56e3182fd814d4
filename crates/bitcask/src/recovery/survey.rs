//! Checks every record of a data file, and distinguishes corruption from a torn tail (a write that
//! a crash cut short).

use std::path::PathBuf;

use crate::error::Result;
use crate::format::data_file::{DataFile, FILE_HEADER_LEN};
use crate::format::record::Kind;
use crate::format::scan::{Item, Scan, ValuePlace};
use crate::rules;

/// A range of corrupted bytes in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// The offset of the damage in the file.
    pub offset: u64,
    /// The length of the damage, in bytes.
    pub len: u64,
    /// What is wrong there.
    pub what: &'static str,
}

pub(crate) fn damage(file: &DataFile, offset: u64, len: u64, what: &'static str) -> Damage {
    Damage { path: file.path(), offset, len, what }
}

/// The result of checking every record of a file.
pub(crate) struct Survey {
    /// The offset at which the log ends: the start of the torn tail, or else the file's end.
    pub(crate) end: u64,
    /// The number of records with valid checksums, including those after a tear.
    pub(crate) record_count: u64,
    pub(crate) torn_len: u64,
    pub(crate) corruption: Vec<Damage>,
}

/// What is known of a file's end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The file was sealed, so it has no torn tail, and each record is checked on its own.
    Sealed,
    /// The file may have been active, so it must end with a complete atomic batch.
    Open,
}

/// Checks every record of a file with a footer.
pub(crate) fn survey_sealed(file: &DataFile) -> Result<Survey> {
    survey(file, file.data_end(), Ending::Sealed)
}

/// Checks every record of a file that may have been active, and whose records were synced up to
/// `synced_end`. Missing synced records are damage, not a torn tail (R99).
pub(crate) fn survey_growing(file: &DataFile, synced_end: u64) -> Result<Survey> {
    let mut found = survey(file, synced_end, Ending::Open)?;
    if let Some(loss) = lost_end(file, found.end, synced_end) {
        found.corruption.push(loss);
        found.torn_len = file.data_end().saturating_sub(synced_end);
    }
    Ok(found)
}

/// Returns the damage if a file's records end at `end`, although they were synced up to a later
/// `synced_end`.
pub(crate) fn lost_end(file: &DataFile, end: u64, synced_end: u64) -> Option<Damage> {
    (end < synced_end).then(|| damage(file, end, synced_end - end, "synced records are missing"))
}

/// Checks every record of `file`, which is known to have been durable up to `durable_min`.
fn survey(file: &DataFile, durable_min: u64, ending: Ending) -> Result<Survey> {
    let file_end = file.data_end();
    let mut scan = Scan::new(file, file_end);
    let (mut durable_upto, mut bad) = (durable_min, Vec::new());
    let mut record_count = 0;
    let mut ends_in_garbage = false;
    // Half an atomic batch must never be visible, so a log that is torn within a batch ends before
    // that batch. For each bad range, `ends` holds the offset at which the log would end.
    let (mut group_start, mut ends) = (None, Vec::new());
    while let Some((at, item)) = scan.next()? {
        ends_in_garbage = matches!(item, Item::Damage(_));
        match item {
            Item::Record(head) if head.kind == Kind::Mark => {
                durable_upto = durable_upto.max(head.lsn.0);
            }
            Item::Record(head) => {
                let start = group_start.unwrap_or(at);
                group_start = head.has_more.then_some(start);
                let len = head.record_len();
                let value = ValuePlace::of(&head, at);
                if scan.check_value(value)? {
                    record_count += 1;
                } else {
                    bad.push(damage(file, at, len as u64, "value checksum"));
                    ends.push(start);
                }
            }
            Item::Damage(len) => {
                bad.push(damage(file, at, len, "record header"));
                ends.push(group_start.unwrap_or(at));
            }
        }
    }
    let corruption_end = rules::damage::corruption_end(durable_upto, file_end);
    // If synced bytes are missing at the file's end, the log likewise ends before the atomic batch
    // that was cut.
    let has_lost_end = ending == Ending::Open
        && (file_end < durable_min || ends_in_garbage && durable_min > 0)
        && !mutant!("half a batch kept before a cut");
    let is_last = |bad: &Damage| bad.offset + bad.len >= file_end;
    let tear =
        bad.iter().position(|bad| bad.offset >= corruption_end || has_lost_end && is_last(bad));
    let end = match tear {
        Some(index) => ends.get(index).copied(),
        None => group_start.filter(|start| *start >= corruption_end || has_lost_end),
    };
    let end = end.unwrap_or(file_end);
    bad.truncate(tear.unwrap_or(bad.len()));
    if file.is_damaged() && corruption_end > 0 {
        bad.insert(0, damage(file, 0, FILE_HEADER_LEN, "file header"));
    }
    Ok(Survey { end, record_count, torn_len: file_end - end, corruption: bad })
}

/// Checks every record of `file`, which was once sealed but has lost its footer. If no other damage
/// is found, the file's end is reported as damaged.
pub(crate) fn survey_once_sealed(file: &DataFile) -> Result<Survey> {
    let mut found = survey_sealed(file)?;
    if found.corruption.is_empty() {
        found.corruption.push(damage(file, found.end, 0, "cut off"));
    }
    Ok(found)
}
