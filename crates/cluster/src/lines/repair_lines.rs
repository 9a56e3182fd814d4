//! The wire format of each [`RepairMessage`]: the fields after its name, slot and epoch. The table
//! of all lines is in the parent module.

use super::error::LineError;
use super::limits::RECORD_COUNT_MAX;
use super::text;
use super::words::Words;
use crate::message::{ListRequest, Listing, RecordName, RepairMessage, SlotMessage};
use crate::types::Bytes;

/// A message without its records, and how many records follow.
type Parsed = Result<(SlotMessage, usize), LineError>;

pub(super) fn verb(message: &RepairMessage) -> &'static [u8] {
    match message {
        RepairMessage::Fetch(_) => b"fetch",
        RepairMessage::Fetched { .. } => b"fetched",
        RepairMessage::List(_) => b"list",
        RepairMessage::Listing(_) => b"listing",
        RepairMessage::Unlisted => b"unlisted",
        RepairMessage::Committed(_) => b"committed",
    }
}

/// Appends the rest of a message's first line.
pub(super) fn write(out: &mut Vec<u8>, message: &RepairMessage) {
    match message {
        RepairMessage::Fetch(name) => write_name(out, name),
        RepairMessage::Fetched { name, records } => {
            write_name(out, name);
            text::count(out, records.len());
        }
        RepairMessage::List(request) => {
            text::lsn(out, request.above);
            text::lsn(out, request.floor);
            text::flags(
                out,
                [("names", request.wants_names), ("unverified", request.is_unverified)],
            );
        }
        RepairMessage::Listing(listing) => {
            for lsn in [listing.commit, listing.above, listing.upto, listing.floor] {
                text::lsn(out, lsn);
            }
            text::number(out, listing.now_ms);
            text::number(out, listing.digest);
            text::flags(out, [("names", listing.has_names), ("unverified", listing.is_unverified)]);
            text::count(out, listing.records.len());
        }
        RepairMessage::Unlisted => {}
        RepairMessage::Committed(lsn) => text::lsn(out, *lsn),
    }
}

fn write_name(out: &mut Vec<u8>, name: &RecordName) {
    text::lsn(out, name.lsn);
    text::token(out, &name.key);
}

fn read_name(words: &mut Words<'_>) -> Result<RecordName, LineError> {
    let lsn = words.lsn("lsn")?;
    let key = Bytes::from(&*words.token("key", bitcask::Config::KEY_LEN_CEILING)?);
    Ok(RecordName { lsn, key })
}

pub(super) fn read_fetch(words: &mut Words<'_>) -> Parsed {
    Ok((RepairMessage::Fetch(read_name(words)?).into(), 0))
}

pub(super) fn read_fetched(words: &mut Words<'_>) -> Parsed {
    let name = read_name(words)?;
    let count = words.count("records", 1)?;
    Ok((RepairMessage::Fetched { name, records: Vec::new() }.into(), count))
}

pub(super) fn read_committed(words: &mut Words<'_>) -> Parsed {
    Ok((RepairMessage::Committed(words.lsn("lsn")?).into(), 0))
}

pub(super) fn read_list(words: &mut Words<'_>) -> Parsed {
    let above = words.lsn("lsn")?;
    let floor = words.lsn("tombstone floor")?;
    let [wants_names, is_unverified] = words.flags("mark", ["names", "unverified"])?;
    Ok((RepairMessage::List(ListRequest { above, floor, wants_names, is_unverified }).into(), 0))
}

pub(super) fn read_listing(words: &mut Words<'_>) -> Parsed {
    let commit = words.lsn("commit point")?;
    let above = words.lsn("lsn")?;
    let upto = words.lsn("lsn")?;
    let floor = words.lsn("tombstone floor")?;
    let now_ms = words.number("time")?;
    let digest = words.number("digest")?;
    let [has_names, is_unverified] = words.flags("mark", ["names", "unverified"])?;
    let count = words.count("records", RECORD_COUNT_MAX)?;
    let records = Vec::new();
    let listing =
        Listing { commit, above, upto, floor, now_ms, digest, has_names, is_unverified, records };
    Ok((RepairMessage::Listing(listing).into(), count))
}
