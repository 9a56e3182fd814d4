//! The wire format of a map change: the JSON of a [`Delta`] at the end of a line, as in the
//! coordinator's log.
//!
//! Changes are JSON because they are rare, have many parts, and should be readable by other tools.
//! The JSON contains no newline, because strings escape it. Unknown fields are ignored, so the
//! coordinator can add fields to its answers without breaking older servers.

use serde::{Deserialize, Serialize};

use super::error::{Fault, LineError};
use super::limits::DELTA_LEN_MAX;
use super::words::Words;
use crate::map::Delta;
use crate::map::level::Guarded;
use crate::types::Lsn;

const PART: &str = "change of the map";

/// Appends a space and a change.
pub(super) fn write(out: &mut Vec<u8>, delta: &Delta) {
    write_json(out, &Guarded(delta));
}

fn write_json(out: &mut Vec<u8>, delta: &impl Serialize) {
    out.push(b' ');
    let is_written = serde_json::to_writer(out, delta).is_ok();
    assert!(is_written, "writing to memory cannot fail, and a change always has a JSON form");
}

/// A change together with the operator's `--min-copies`: how many complete copies must store a
/// write.
#[derive(Serialize)]
struct Wanting<'a> {
    #[serde(flatten)]
    delta: &'a Delta,
    min_copies: usize,
}

/// The `min_copies` field, which is parsed separately from the change.
#[derive(Deserialize)]
struct Wanted {
    min_copies: Option<usize>,
}

/// Appends a space and a change, with the ECS's `--min-copies` if that is set.
pub(super) fn write_wanted(out: &mut Vec<u8>, delta: &Delta, min_copies: Option<usize>) {
    match min_copies {
        Some(min_copies) => write_json(out, &Wanting { delta, min_copies }),
        None => write_json(out, delta),
    }
}

/// Returns the ECS's `--min-copies`, if the line has that field. [`read`] checks the rest of the
/// line.
pub(super) fn read_wanted(mut words: Words<'_>) -> Option<usize> {
    let (text, _) = words.rest_as_spelled(PART, DELTA_LEN_MAX).ok()?;
    let wanted = serde_json::from_slice::<Wanted>(text).ok()?;
    wanted.min_copies.map(|count| count.max(1))
}

/// Parses a change, which is the rest of the line.
pub(super) fn read(words: &mut Words<'_>) -> Result<Delta, LineError> {
    let (text, before) = words.rest_as_spelled(PART, DELTA_LEN_MAX)?;
    let Guarded(delta) = serde_json::from_slice(text).map_err(|error| {
        // The JSON parser counts columns from 1, like `LineError`, but reports 0 if the text is
        // empty.
        before.ahead(error.column().saturating_sub(1)).error(Fault::NotJson, PART)
    })?;
    // An epoch with more than 24 bits does not fit into an lsn.
    let is_epoch = |epoch: u32| epoch <= Lsn::EPOCH_MAX;
    if delta.slots.iter().all(|(_, slot)| is_epoch(slot.epoch.0) && is_epoch(slot.term.0)) {
        Ok(delta)
    } else {
        Err(before.error(Fault::TooLarge { max: u64::from(Lsn::EPOCH_MAX) }, "epoch"))
    }
}
