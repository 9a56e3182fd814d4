//! Writes a payload of `FUNCTION DUMP`.

use super::output::Output as _;
use super::payload::with_footer;
use crate::codes::{opcode, version};

/// Returns a payload that holds the libraries with these sources.
pub fn write_libraries<'s>(sources: impl IntoIterator<Item = &'s [u8]>) -> Vec<u8> {
    let mut payload = Vec::new();
    for source in sources {
        payload.push(opcode::FUNCTIONS);
        // Writing to memory does not fail.
        payload.string(source).unwrap_or_default();
    }
    with_footer(payload, version::FUNCTIONS)
}
