//! A change of the map at the end of a line: the JSON of a [`Delta`], as in the coordinator's log.
//!
//! Changes are rare and have many parts, and other tools should be able to read them, so they are JSON. The JSON contains no line
//! end, because strings escape it. Unknown names are ignored. So the coordinator can add fields to its answers that older servers
//! do not know.

use serde::{Deserialize, Serialize};

use super::error::{Fault, LineError};
use super::limits::DELTA_LEN_MAX;
use super::words::Words;
use crate::map::Delta;
use crate::map::level::Guarded;
use crate::types::Lsn;

const PART: &str = "change of the map";

/// Appends a change, with a space before it.
pub(super) fn write(out: &mut Vec<u8>, delta: &Delta) {
    write_json(out, &Guarded(delta));
}

fn write_json(out: &mut Vec<u8>, delta: &impl Serialize) {
    out.push(b' ');
    let is_written = serde_json::to_writer(out, delta).is_ok();
    assert!(is_written, "writing to memory cannot fail, and a change always has a JSON form");
}

/// A change, and how many complete copies a write must be on, if an operator has chosen that.
#[derive(Serialize)]
struct Wanting<'a> {
    #[serde(flatten)]
    delta: &'a Delta,
    min_copies: usize,
}

/// The field that is parsed in addition to the change.
#[derive(Deserialize)]
struct Wanted {
    min_copies: Option<usize>,
}

/// Appends a change with the ECS's `--min-copies`, and a space before it.
pub(super) fn write_wanted(out: &mut Vec<u8>, delta: &Delta, min_copies: Option<usize>) {
    match min_copies {
        Some(min_copies) => write_json(out, &Wanting { delta, min_copies }),
        None => write_json(out, delta),
    }
}

/// Returns the ECS's `--min-copies`, if it has one. [`read`] checks the rest of the line.
pub(super) fn read_wanted(mut words: Words<'_>) -> Option<usize> {
    let (text, _) = words.rest_as_spelled(PART, DELTA_LEN_MAX).ok()?;
    let wanted = serde_json::from_slice::<Wanted>(text).ok()?;
    wanted.min_copies.map(|count| count.max(1))
}

/// Parses a change, which is the rest of the line.
pub(super) fn read(words: &mut Words<'_>) -> Result<Delta, LineError> {
    let (text, before) = words.rest_as_spelled(PART, DELTA_LEN_MAX)?;
    let Guarded(delta) = serde_json::from_slice(text).map_err(|error| {
        // The columns of JSON errors count from 1 too, and are 0 if the text is empty.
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
